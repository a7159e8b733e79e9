//! The text of a value, from which the members of a cluster compute the digests that they compare.
//!
//! Members of different releases must get the same text, so an existing text never changes. It resembles `Debug`
//! output, but all its names are string literals, which stay when a type or a field is renamed.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_dataplane::filter::rule::{self, Action, End, Options, Rule};
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_lns::rows::v3::CookieLength;
use holdfast_lns::subscriber_profile::Route;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::radius_attributes::Direction;
use crate::sections::http::TlsFiles;
use crate::values::community::{Community, TagCommunity};
use crate::{AutoFinalize, DefaultPools, MemberAddress, Pattern, Secret, Transport, UserPrefixes, Version};

/// The type of a key's field must implement this. `choices!` does so for its enums.
pub trait DigestText {
    /// It contains no secret.
    fn digest_text(&self) -> String;

    /// The text that replaces [`Self::digest_text`] if the key's value is a secret.
    fn secret_text(&self) -> Option<Vec<u8>> {
        None
    }
}

/// Like `format!`, but each `{}` becomes the [`DigestText`] of its argument.
#[macro_export]
macro_rules! digest_format {
    ($format:literal $(, $value:expr)* $(,)?) => {
        format!($format $(, $crate::digest_text::DigestText::digest_text(&$value))*)
    };
}

/// Implements [`DigestText`]. Each row has the types, a name for the value, and the text.
macro_rules! digest_texts {
    ($($($type:ty),+ => |$value:ident| $text:expr;)*) => {$($(
        impl $crate::digest_text::DigestText for $type {
            fn digest_text(&self) -> String {
                let $value = self;
                $text
            }
        }
    )+)*};
}
pub(crate) use digest_texts;

digest_texts! {
    bool, u8, u16, u32, u64, usize, NodeId, MemberAddress, LnsAddressOrHostname, crate::RadiusHost => |it| it.to_string();
    IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, IpNet, Ipv4Net, Ipv6Net => |it| it.to_string();
    RangeInclusive<u8>, RangeInclusive<u16> => |it| format!("{}..={}", it.start(), it.end());
    String => |it| quoted(it);
    PathBuf => |it| quoted(&it.to_string_lossy());
    [u8; 8] => |it| it[..].digest_text();
    Duration => |it| match it.as_millis() {
        0 => "0ns".into(),
        ms @ ..1_000 => format!("{ms}ms"),
        ms => format!("{}s", ms as f64 / 1e3),
    };
    AutoFinalize => |it| it.0.digest_text();
    TlsFiles => |it| digest_format!("{} {}", it.certificate, it.key);
    Pattern => |it| format!("Pattern({})", quoted(it.as_str()));
    CookieLength => |it| format!("CookieLength({})", it.get());
    Version => |it| match it { Self::V2 => "V2", Self::V3 => "V3" }.into();
    Direction => |it| match it { Self::Up => "Up", Self::Down => "Down" }.into();
    // Each node has its own certificate files.
    Transport => |it| match it {
        Self::Udp => "Udp".into(),
        Self::Tls(tls) => digest_format!("tls {}", tls.server_name),
    };
    Route => |it| digest_format!("Route {{ net: {}, metric: {} }}", it.net, it.metric);
    TagCommunity => |it| digest_format!("TagCommunity {{ tag: {}, community: {} }}", it.tag, it.community);
    Community => |it| match it {
        Self::Standard(asn, value) => format!("Standard({asn}, {value})"),
        Self::Large(asn, first, second) => format!("Large({asn}, {first}, {second})"),
    };
    DefaultPools => |it| digest_format!("DefaultPools {{ ipv4: {}, link: {}, delegated: {} }}", it.ipv4, it.link, it.delegated);
    UserPrefixes => |it| digest_format!(
        "UserPrefixes {{ enabled: {}, link_prefix: {}, delegated_prefix: {}, interface_id: {} }}",
        it.enabled, it.link_prefix, it.delegated_prefix, it.interface_id
    );
    Rule => |it| digest_format!(
        "Rule {{ action: {}, direction: {}, protocol: {}, from: {}, to: {}, options: {} }}",
        it.action, it.direction, it.protocol, it.from, it.to, it.options
    );
    Action => |it| match it { Self::Permit => "Permit", Self::Deny => "Deny" }.into();
    rule::Direction => |it| match it { Self::In => "In", Self::Out => "Out" }.into();
    End => |it| digest_format!("End {{ net: {}, except: {}, ports: {} }}", it.net, it.except, *it.ports);
    Options => |it| digest_format!(
        "Options {{ established: {}, setup: {}, fragment: {}, icmp_types: {} }}",
        it.established, it.setup, it.fragment, *it.icmp_types
    );
}

impl DigestText for Secret {
    fn digest_text(&self) -> String {
        "Secret(redacted)".into()
    }

    fn secret_text(&self) -> Option<Vec<u8>> {
        Some([b"=", self.expose()].concat())
    }
}

impl<T: DigestText> DigestText for Option<T> {
    fn digest_text(&self) -> String {
        self.as_ref().map_or_else(|| "None".into(), |value| digest_format!("Some({})", *value))
    }

    fn secret_text(&self) -> Option<Vec<u8>> {
        self.as_ref()?.secret_text()
    }
}

impl<T: DigestText> DigestText for [T] {
    fn digest_text(&self) -> String {
        format!("[{}]", Vec::from_iter(self.iter().map(T::digest_text)).join(", "))
    }
}

impl<T: DigestText> DigestText for Vec<T> {
    fn digest_text(&self) -> String {
        self[..].digest_text()
    }
}

/// Derives the text of a choice from its word in the file: `ms-chap-v2` becomes `MsChapV2`.
pub(crate) fn of_word(word: &str) -> String {
    word.split_inclusive('-').map(|part| part[..1].to_uppercase() + part[1..].trim_end_matches('-')).collect()
}

fn quoted(text: &str) -> String {
    let escaped = text.chars().flat_map(|it| it.escape_debug().skip(usize::from(it == '\'')));
    format!("\"{}\"", String::from_iter(escaped))
}
