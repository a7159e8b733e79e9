//! Warns about configuration sections that some cluster member may not support. A member that runs an older
//! release would drop their settings whenever it writes a session's row.
//!
//! The check uses the session table's format version, which rises only when every member supports the next
//! one. The sections cause a warning and not an error, because a session keeps its settings while a node with
//! a newer release owns it.

use std::time::Duration;

use holdfast_cluster::limits::{
    COA_REQUESTS_FROM, IPSEC_FROM, MULTI_LINE_FROM, OUTGOING_CALLS_FROM, SITES_FROM, SWITCHING_FROM,
};
use holdfast_config::Config;
use holdfast_runtime::table::RuntimeHandles;

/// If all members start together, they agree on the table version within this time.
const STARTUP_DELAY: Duration = Duration::from_secs(30);

/// Checks the configuration once, shortly after startup. Spawn it as a task.
pub(crate) async fn check_after_startup(common: RuntimeHandles) {
    tokio::time::sleep(STARTUP_DELAY).await;
    warn(&common, &common.config.load());
}

/// Logs a warning if `config` has sections that the cluster's table version does not support.
pub fn warn(common: &RuntimeHandles, config: &Config) {
    let version = common.table.published().version();
    if version < MULTI_LINE_FROM && config.policies.iter().any(|policy| policy.line_metric().is_some()) {
        tracing::warn!(
            "multi_line in [[policy]] has no effect on logins until the upgrade is finalized; run \
             \"holdfast cluster finalize\""
        );
    }
    if version < holdfast_cluster::limits::VRFS_FROM && !config.vrfs.is_empty() {
        tracing::warn!(
            "logins to a VRF are rejected until the upgrade is finalized; run \"holdfast cluster finalize\""
        );
    }
    if version < holdfast_cluster::limits::UNVERIFIED_FROM
        && config.lacs.iter().any(|lac| lac.unverified.pool.is_some())
    {
        tracing::warn!(
            "failed logins get no unverified session until the upgrade is finalized; run \"holdfast cluster finalize\""
        );
    }
    let (sections, until) = unsupported_sections(config, version);
    if common.members.is_some() && !sections.is_empty() {
        tracing::warn!(
            version,
            sections = sections.join(", "),
            "some members run a version that does not support these configuration sections: such a member \
             discards their settings whenever it updates a session, and tunnel switching and site-to-site \
             tunnels stay disabled; remove the sections until `holdfast cluster status` shows version \
             {until}"
        );
    }
}

/// The first table version whose releases support `[[aggregate]]` rate limits, and rate limits derived from
/// the line speed.
const LINE_RATES_FROM: u32 = 10;

/// Returns the configured sections that table version `version` does not support, and the version that
/// supports them all.
fn unsupported_sections(config: &Config, version: u32) -> (Vec<&'static str>, u32) {
    let ipv6 =
        |pool: &holdfast_config::PoolConfig| !pool.ipv6.link.is_empty() || !pool.ipv6.delegated.is_empty();
    let sections = [
        ("[[radius]]", COA_REQUESTS_FROM, !config.radius.is_empty()),
        ("[[policy]]", COA_REQUESTS_FROM, !config.policies.is_empty()),
        ("[[filter]]", COA_REQUESTS_FROM, !config.filters.is_empty()),
        ("IPv6 in [[pool]]", COA_REQUESTS_FROM, config.pools.iter().any(ipv6)),
        ("[[forward]]", SWITCHING_FROM, !config.forwards.is_empty()),
        ("ipsec", IPSEC_FROM, config.uses_routed_ipsec() || config.uses_transport_ipsec()),
        ("[[pseudowire]]", holdfast_cluster::limits::L2TPV3_FROM, !config.pseudowires.is_empty()),
        ("[[aggregate]]", LINE_RATES_FROM, !config.aggregates.is_empty()),
        (
            "line_percent_up or line_percent_down in [[policy]]",
            LINE_RATES_FROM,
            config.policies.iter().any(|policy| policy.follows_line()),
        ),
        ("[[site]]", SITES_FROM, !config.sites.is_empty()),
        (
            "call_number in [[site]]",
            OUTGOING_CALLS_FROM,
            config.sites.iter().any(|site| site.call_number.is_some()),
        ),
    ];
    let early = sections.into_iter().filter(|(_, from, is_used)| *is_used && version < *from);
    early.fold((Vec::new(), 0), |(mut names, until), (name, from, _)| {
        names.push(name);
        (names, until.max(from))
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn unsupported_in(pool: &str, more: &str, version: u32) -> (Vec<&'static str>, u32) {
        let text = format!(
            "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n{pool}\n[[lac]]\nname = \"any\"\nhost_name = \"*\"\n{more}"
        );
        let config = Config::parse(Path::new("h.toml"), &text, []).expect("a good configuration");
        unsupported_sections(&config, version)
    }

    #[test]
    fn lists_sections_that_need_a_newer_table_version() {
        assert_eq!(unsupported_in("", "", 1), (Vec::new(), 0));
        let ipv6 = "link_prefixes = [\"2001:db8::/48\"]";
        let filter = "[[filter]]\nname = \"f\"\nrules = [\"deny in tcp from any to any 25\"]\n";
        let forward = "[[forward]]\nname = \"n\"\nlacs = [\"any\"]\nendpoints = [\"192.0.2.1\"]\n";
        assert_eq!(unsupported_in(ipv6, filter, 4), (vec!["[[filter]]", "IPv6 in [[pool]]"], 5));
        let all = [filter, forward].concat();
        assert_eq!(unsupported_in("", &all, 4), (vec!["[[filter]]", "[[forward]]"], 8));
        assert_eq!(unsupported_in("", &all, 7), (vec!["[[forward]]"], 8));
        assert_eq!(unsupported_in("", &all, 8).0, [""; 0]);
    }
}
