//! The arguments of `holdfast call` for L2TPv3. They correspond to the settings of a `[[site]]` section,
//! which configures an outbound tunnel.

use clap::{Args, ValueEnum};
use holdfast_config::Digest;
use holdfast_lns::rows::v3::{CookieLength, DialSettings};
use holdfast_protocol::v3::{Offer, Transport};

use super::{CliError, parse_name};

#[derive(Debug, Args)]
pub(super) struct L2tpv3Args {
    /// L2TP version: 2, 3, or 2,3 to let the LNS choose
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "2", value_parser = clap::value_parser!(u8).range(2..=3))]
    versions: Vec<u8>,
    /// In L2TPv3, use UDP or IP protocol 115, which needs root [default: udp]
    #[arg(long)]
    transport: Option<TransportArg>,
    /// In L2TPv3, the digest of control messages [default: md5 with a secret, else none]
    #[arg(long)]
    digest: Option<DigestArg>,
    /// In L2TPv3, ask for a cookie of 4 or 8 bytes
    #[arg(long, value_name = "BYTES", value_parser = parse_cookie)]
    cookie: Option<CookieLength>,
    /// In L2TPv3, ask for sequence numbers
    #[arg(long)]
    sequencing: bool,
    /// In L2TPv3, the name of the circuit; a number is sent as 4 bytes [default: the user name]
    #[arg(long, value_name = "ID", value_parser = parse_name)]
    remote_end_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TransportArg {
    Udp,
    Ip,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DigestArg {
    Md5,
    Sha1,
    None,
}

fn parse_cookie(text: &str) -> Result<CookieLength, &'static str> {
    text.parse().ok().and_then(CookieLength::new).ok_or("must be 0, 4 or 8")
}

impl L2tpv3Args {
    /// Validates the arguments and returns the L2TPv3 settings, or `None` if the call uses only L2TPv2.
    pub(super) fn into_dial_settings(
        self,
        user: &str,
        has_secret: bool,
        is_outgoing: bool,
    ) -> Result<Option<DialSettings>, CliError> {
        let usage = |text: &str| Err(CliError::Usage(text.to_owned()));
        let (fallback, is_over_ip) = (self.versions.contains(&2), self.transport == Some(TransportArg::Ip));
        let has_options =
            self.digest.is_some() || self.cookie.is_some() || self.sequencing || self.remote_end_id.is_some();
        match self.versions.contains(&3) {
            _ if fallback && is_over_ip => return usage("--transport ip needs --versions 3"),
            false if has_options => {
                return usage("--digest, --cookie, --sequencing and --remote-end-id need --versions 3");
            }
            false => return Ok(None),
            true if is_outgoing => return usage("--outgoing needs --versions 2"),
            true => {}
        }
        let digest = self.digest.map(|digest| match digest {
            DigestArg::Md5 => Digest::Md5,
            DigestArg::Sha1 => Digest::Sha1,
            DigestArg::None => Digest::None,
        });
        Ok(Some(DialSettings {
            offer: Offer { digest: Digest::algorithm(digest, has_secret), fallback },
            transport: if is_over_ip { Transport::Ip } else { Transport::Udp },
            cookie: self.cookie.unwrap_or_default(),
            sequencing: self.sequencing,
            remote_end_id: self.remote_end_id.unwrap_or_else(|| user.to_owned()),
        }))
    }
}
