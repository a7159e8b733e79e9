//! Generates the configuration for the BIRD 2 instance next to a node.
//!
//! BIRD announces the routes in the kernel table that [`announcer`](super::announcer) maintains, and prepends the AS
//! path of last-resort routes. It detects a dead router with BFD. Graceful restart is off, because it would keep a dead
//! node's routes alive (for 123 s in a test). Packets for an address or pool that the node no longer serves hit a
//! blackhole route, so they neither loop nor trigger ICMP errors.

mod vrfs;

use std::fmt::{self, Write};
use std::net::IpAddr;
use std::num::NonZeroU16;

use holdfast_config::values::community::{BLACKHOLE_TAG, METRICS_PER_TAG};
use holdfast_config::{AnycastConfig, Config, Secret};
use ipnet::IpNet;

use super::announcer::{METRIC_FALLBACK, METRIC_LAST_RESORT};
use crate::netlink::ROUTE_PROTOCOL;

/// The text before the [`version`].
pub(super) const VERSION_PREFIX: &str = "Holdfast settings ";
/// How many extra times the local AS is prepended to last-resort routes.
const PREPENDED: usize = 3;

/// The reason why no BIRD configuration can be generated.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BirdConfigError {
    /// The node is not configured for anycast.
    #[error("the configuration has no [anycast] section")]
    NoAnycast,
    /// No neighbour has the address family of an anycast address.
    #[error(
        "anycast.neighbours has no {family} router to announce {address} to; add the router's {family} \
         address, or remove {address}"
    )]
    NoNeighbour {
        /// The address that cannot be announced.
        address: IpAddr,
        /// "IPv4" or "IPv6".
        family: &'static str,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Family {
    V4,
    V6,
}

impl Family {
    fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    fn name(self) -> &'static str {
        match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        }
    }

    /// BIRD's name of the channel.
    fn channel(self) -> &'static str {
        match self {
            Self::V4 => "ipv4",
            Self::V6 => "ipv6",
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V4 => "4",
            Self::V6 => "6",
        })
    }
}

/// Generates the complete BIRD configuration. `log` is the log destination in BIRD's syntax, and `port` replaces 179 as
/// the port on which BIRD listens. The daemon knows neither, so they are not part of the [`version`].
///
/// # Errors
/// The node's configuration lacks a required setting.
pub fn configuration(
    config: &Config,
    log: &str,
    port: Option<NonZeroU16>,
) -> Result<String, BirdConfigError> {
    let description =
        format!("\tlearn;\n\tdescription \"{VERSION_PREFIX}{}\";\n", version(config).unwrap_or_default());
    Ok(without_version(config, log, port)?.replacen("\tlearn;\n", &description, 1))
}

/// A checksum of the generated configuration, which BIRD shows as a description. Passwords are therefore left out.
pub fn version(config: &Config) -> Option<String> {
    let text = without_version(config, "", None).ok()?;
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.starts_with("\tpassword"));
    Some(format!("{:08x}", lines.fold(0, |sum, line| crc32c::crc32c_append(sum, line.as_bytes()))))
}

fn without_version(config: &Config, log: &str, port: Option<NonZeroU16>) -> Result<String, BirdConfigError> {
    let anycast = config.anycast.as_ref().ok_or(BirdConfigError::NoAnycast)?;
    for address in &anycast.addresses {
        let family = Family::of(*address);
        if !anycast.neighbours.iter().any(|n| Family::of(*n) == family) {
            return Err(BirdConfigError::NoNeighbour { address: *address, family: family.name() });
        }
    }
    let families: Vec<Family> = [Family::V4, Family::V6]
        .into_iter()
        .filter(|family| anycast.neighbours.iter().any(|n| Family::of(*n) == *family))
        .collect();
    let mut text = String::new();
    // Writing to a String cannot fail.
    let _ = write(&mut text, config, anycast, &families, log, port);
    Ok(text)
}

/// Returns the anycast addresses that LACs connect to.
pub fn addresses(config: &Config) -> Vec<IpNet> {
    let addresses = config.anycast.iter().flat_map(|anycast| &anycast.addresses);
    addresses.map(|address| IpNet::from(*address)).collect()
}

/// Returns the routes that a ready node announces even without sessions: the anycast addresses, the pools and
/// the blocks of static addresses.
fn always_announced(config: &Config) -> Vec<IpNet> {
    let mut always = addresses(config);
    always.extend(config.whole_networks());
    always
}

fn write(
    to: &mut String,
    config: &Config,
    anycast: &AnycastConfig,
    families: &[Family],
    log: &str,
    port: Option<NonZeroU16>,
) -> fmt::Result {
    writeln!(
        to,
        "# BIRD 2 configuration for Holdfast node \"{}\", generated by `holdfast anycast bird-config`.\n\
         # The routes to announce are in kernel table {table}: ip route show table {table}\n",
        config.node.name.escape_default(),
        table = anycast.table
    )?;
    writeln!(to, "log {log} all;")?;
    if let Some(id) = anycast.router_id {
        writeln!(to, "router id {id};")?;
    }
    writeln!(to, "\nprotocol device {{\n\tscan time 10;\n}}\n")?;
    let bfd = !anycast.bfd_interval.is_zero();
    // Without a VRF of its own, a protocol would also use the interfaces of the other VRFs.
    let vrf = if config.vrfs.is_empty() { "" } else { "\tvrf default;\n" };
    write_bfd(to, anycast, "", vrf)?;
    for family in families {
        write_tables(to, config, anycast, *family)?;
    }
    write_filter(to, config, anycast, families)?;
    write_template(to, anycast, bfd, port)?;
    let options = vrf.to_owned() + &password_option(anycast.password.as_ref());
    for (number, neighbour) in (1..).zip(&anycast.neighbours) {
        write_router(
            to,
            &format!("holdfast_router{number}"),
            (*neighbour, anycast.neighbour_as),
            &options,
            "",
        )?;
    }
    config.vrfs.iter().try_for_each(|vrf| vrfs::write(to, anycast, vrf))
}

/// `name` is empty or ends with a space, and `options` are complete lines.
fn write_bfd(to: &mut String, anycast: &AnycastConfig, name: &str, options: &str) -> fmt::Result {
    if anycast.bfd_interval.is_zero() {
        return Ok(());
    }
    writeln!(
        to,
        "protocol bfd {name}{{\n{options}\tinterface \"*\" {{\n\t\tinterval {} us;\n\t\tmultiplier {};\n\t}};\n}}\n",
        anycast.bfd_interval.as_micros(),
        anycast.bfd_multiplier
    )
}

fn password_option(password: Option<&Secret>) -> String {
    let option =
        |password: &Secret| format!("\tpassword \"{}\";\n", String::from_utf8_lossy(password.expose()));
    password.map(option).unwrap_or_default()
}

/// Writes the protocols that import Holdfast's kernel table into BIRD, and that export BGP and blackhole
/// routes to the kernel's main table.
fn write_tables(to: &mut String, config: &Config, anycast: &AnycastConfig, family: Family) -> fmt::Result {
    let (channel, table) = (family.channel(), anycast.table);
    writeln!(to, "# {}: learn the routes that Holdfast wants announced.", family.name())?;
    writeln!(
        to,
        "{channel} table holdfast{family};\n\n\
         protocol kernel holdfast_learn{family} {{\n\tkernel table {table};\n\tlearn;\n\tscan time 10;\n\
         \t{channel} {{\n\t\ttable holdfast{family};\n\t\timport where krt_source = {ROUTE_PROTOCOL};\n\
         \t\texport none;\n\t}};\n}}\n\n\
         protocol pipe holdfast_pipe{family} {{\n\ttable master{family};\n\tpeer table holdfast{family};\n\
         \timport all;\n\texport none;\n}}\n"
    )?;
    let ours: Vec<IpNet> =
        always_announced(config).into_iter().filter(|net| Family::of(net.addr()) == family).collect();
    if !ours.is_empty() {
        writeln!(
            to,
            "# Drop packets that still arrive after the node has stopped serving.\n\
             protocol static holdfast_drop{family} {{\n\t{channel} {{ preference 1; }};"
        )?;
        for net in &ours {
            writeln!(to, "\troute {} blackhole;", net.trunc())?;
        }
        writeln!(to, "}}\n")?;
    }
    writeln!(
        to,
        "protocol kernel holdfast_main{family} {{\n\tscan time 10;\n\tmerge paths on limit 16;\n\
         \t{channel} {{\n\t\timport none;\n\t\texport where source = RTS_BGP || proto = \"holdfast_drop{family}\";\n\
         \t}};\n}}\n"
    )
}

fn write_filter(
    to: &mut String,
    config: &Config,
    anycast: &AnycastConfig,
    families: &[Family],
) -> fmt::Result {
    let ours = families
        .iter()
        .map(|family| format!("proto = \"holdfast_learn{family}\""))
        .chain(config.vrfs.first().map(|_| "proto ~ \"holdfast_vrf*_learn?\"".to_owned()))
        .collect::<Vec<_>>()
        .join(" || ");
    // The thousands of a metric are the route's tag, and BIRD has no operator for the remainder.
    let metric = format!("(krt_metric - (krt_metric / {METRICS_PER_TAG}) * {METRICS_PER_TAG})");
    writeln!(
        to,
        "# A node without a quorum, or without a route to the LACs or the core, is the last resort:\n\
         # it announces a longer AS path than the other nodes.\n\
         # Routes outside the pools whose session another node owns are prepended once.\n\
         filter holdfast_export {{\n\tif !({ours}) then reject;\n\tif {metric} >= {METRIC_LAST_RESORT} then {{"
    )?;
    for _ in 0..PREPENDED {
        writeln!(to, "\t\tbgp_path.prepend({});", anycast.local_as)?;
    }
    write!(
        to,
        "\t}} else if {metric} >= {METRIC_FALLBACK} then {{\n\t\tbgp_path.prepend({});\n",
        anycast.local_as
    )?;
    writeln!(to, "\t}}")?;
    write_communities(to, anycast)?;
    writeln!(to, "\taccept;\n}}\n")
}

fn write_communities(to: &mut String, anycast: &AnycastConfig) -> fmt::Result {
    let tagged = anycast.communities.iter().map(|entry| (entry.tag, entry.community));
    for (tag, community) in tagged.chain(anycast.blackhole_communities.iter().map(|it| (BLACKHOLE_TAG, *it)))
    {
        let (value, attribute) = community.in_bird();
        writeln!(to, "\tif krt_metric / {METRICS_PER_TAG} = {tag} then {attribute}.add({value});")?;
    }
    Ok(())
}

fn write_template(
    to: &mut String,
    anycast: &AnycastConfig,
    bfd: bool,
    port: Option<NonZeroU16>,
) -> fmt::Result {
    let port = port.map(|port| format!("port {port} ")).unwrap_or_default();
    writeln!(
        to,
        "template bgp holdfast_router {{\n\tlocal {port}as {};\n\thold time 9;\n\tkeepalive time 3;\n\
         \tconnect delay time 1;\n\tconnect retry time 1;\n\terror wait time 1, 2;\n\
         \tgraceful restart off;\n\tlong lived graceful restart off;",
        anycast.local_as
    )?;
    if bfd {
        writeln!(to, "\tbfd on;")?;
    }
    writeln!(to, "}}")
}

/// Writes a BGP session. The options of the protocol and of its channel are complete lines.
fn write_router(
    to: &mut String,
    name: &str,
    (neighbour, asn): (IpAddr, u32),
    options: &str,
    channel_options: &str,
) -> fmt::Result {
    let channel = Family::of(neighbour).channel();
    writeln!(
        to,
        "\nprotocol bgp {name} from holdfast_router {{\n\tneighbor {neighbour} as {asn};\n{options}\
         \t{channel} {{\n{channel_options}\t\timport all;\n\t\texport filter holdfast_export;\n\
         \t\tnext hop self;\n\t}};\n}}"
    )
}

#[cfg(test)]
mod tests {
    use holdfast_config::test_config::with as config;

    use super::*;

    #[test]
    fn generation_fails_without_anycast_or_matching_neighbours() {
        assert_eq!(configuration(&config(""), "syslog", None), Err(BirdConfigError::NoAnycast));
        let no_v6_router =
            config("[anycast]\naddresses = [\"192.0.2.1\", \"2001:db8::1\"]\nneighbours = [\"10.1.1.1\"]\n");
        let error = configuration(&no_v6_router, "syslog", None).expect_err("no IPv6 router");
        assert_eq!(
            error.to_string(),
            "anycast.neighbours has no IPv6 router to announce 2001:db8::1 to; add the router's IPv6 address, or \
             remove 2001:db8::1"
        );
    }

    #[test]
    fn generated_config_contains_only_the_configured_features() {
        let text = configuration(&config(
            "[anycast]\naddresses = [\"192.0.2.1\"]\nneighbours = [\"10.1.1.1\", \"10.2.1.1\"]\nlocal_as = 64600\n\
             bfd_interval = \"100ms\"\n",
        ), "syslog", None)
        .expect("complete");
        for line in [
            "interval 100000 us;",
            "multiplier 3;",
            "kernel table 1701;",
            "route 192.0.2.1/32 blackhole;",
            "route 100.64.0.0/16 blackhole;",
            "bgp_path.prepend(64600);",
            "neighbor 10.2.1.1 as 65000;",
            "graceful restart off;",
        ] {
            assert!(text.contains(line), "{line} is missing in:\n{text}");
        }
        assert!(!text.contains("ipv6"));
        let without = configuration(&config(
            "[anycast]\naddresses = [\"192.0.2.1\"]\nneighbours = [\"10.1.1.1\"]\nbfd_interval = \"0s\"\n",
        ), "syslog", None)
        .expect("complete");
        assert!(!without.contains("bfd"));
    }
}
