//! `holdfast why ADDRESS --at TIME`: which subscriber had an address at a time.

use std::collections::BTreeMap;
use std::net::IpAddr;

use holdfast_api::support::RealmFilter;
use holdfast_api::support::stored_vrf_name;
use holdfast_api::{HolderReport, Tenure, UnverifiedLogin};
use holdfast_cluster::records::SessionRow;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_monitoring::history::{CallRecord, HistoryReader};
use holdfast_telemetry::names;
use ipnet::IpNet;

/// The maximum number of sessions reported for one point in time.
const HOLDERS_MAX: usize = 100;

/// Collects the sessions that had the address before, at and after the requested time.
#[derive(Debug)]
struct AddressHolderSearch {
    address: IpAddr,
    report: HolderReport,
    /// The longest matching prefix length among the holders found so far. Only the longest match receives the
    /// packets.
    longest: BTreeMap<String, u8>,
}

/// Searches the current sessions and the history, optionally of some realms only. Blocks.
pub(crate) fn find(
    shared: &NodeHandles,
    history: &mut HistoryReader,
    (address, vrf): (IpAddr, Option<String>),
    at_unix_s: u64,
    realms: Option<RealmFilter>,
) -> std::io::Result<HolderReport> {
    let is_visible = |call: &CallRecord| realms.as_ref().is_none_or(|it| it.includes(&call.user, &call.site));
    let is_in_vrf = |call: &CallRecord| vrf.as_deref().is_none_or(|vrf| stored_vrf_name(vrf) == call.vrf);
    let (published, now) = (shared.table.published(), clock::unix());
    let address = address.to_canonical();
    let mut search = AddressHolderSearch::new(address, at_unix_s, now.as_secs());
    let has_address =
        |_, row: &SessionRow| row.is_open() && CallRecord::networks_of(row).any(|net| net.contains(&address));
    for (ids @ (tunnel, _), row) in shared.directory.select_among(usize::MAX, |_, _| true, has_address) {
        let row = shared.config.load().login.routed(&row);
        let mut record = CallRecord::of_session(&row, None, published.table_ms(), published.elapsed_ms());
        record.over_ms = now.as_millis() as u64;
        record.vrf = shared.directory.vrfs().name(ids);
        record.unverified = shared.directory.granted(ids, |grant| grant.unverified.clone());
        if search.network(&record).is_some() && is_visible(&record) && is_in_vrf(&record) {
            record.lac = shared.directory.tunnel(tunnel).map_or_else(Vec::new, |lac| lac.host_name.to_vec());
            search.add(&record, true);
        }
    }
    search.report.since_unix_s = history.since_ms(is_visible)?.map(|ms| ms / 1_000);
    history.of_address(address, |record| {
        if is_visible(record) && is_in_vrf(record) {
            search.add(record, false);
        }
    })?;
    Ok(search.report)
}

impl AddressHolderSearch {
    fn new(address: IpAddr, at_unix_s: u64, now_unix_s: u64) -> Self {
        let report = HolderReport { now_unix_s, at_unix_s, ..HolderReport::default() };
        Self { address, report, longest: BTreeMap::new() }
    }

    fn network(&self, record: &CallRecord) -> Option<IpNet> {
        let containing = record.networks().filter(|network| network.contains(&self.address));
        containing.max_by_key(IpNet::prefix_len).filter(|_| record.was_online())
    }

    fn add(&mut self, record: &CallRecord, is_online: bool) {
        let Some(network) = self.network(record) else {
            return;
        };
        let (period, report) = (holding_period(record, network, is_online), &mut self.report);
        // A longer prefix hides a shorter one only in its own VRF.
        let longest = self.longest.entry(record.vrf.clone()).or_default();
        if period.from_unix_s > report.at_unix_s {
            report.after =
                report.after.take().into_iter().chain([period]).min_by_key(|held| held.from_unix_s);
        } else if period.until_unix_s.is_some_and(|until| until < report.at_unix_s) {
            report.before =
                report.before.take().into_iter().chain([period]).max_by_key(|held| held.until_unix_s);
        } else if network.prefix_len() >= *longest {
            if std::mem::replace(longest, network.prefix_len()) < *longest {
                report.holders.retain(|held| held.vrf != record.vrf);
            }
            // A session that ends during the search is found twice.
            let is_new = report.holders.iter().all(|held| held.acct_session_id != period.acct_session_id);
            report.holders.extend((is_new && report.holders.len() < HOLDERS_MAX).then_some(period));
        }
    }
}

fn holding_period(record: &CallRecord, network: IpNet, is_online: bool) -> Tenure {
    Tenure {
        user: names::text(&record.user),
        site: record.site.clone(),
        vrf: record.vrf.clone(),
        unverified: record.unverified.as_deref().map(UnverifiedLogin::of),
        calling_number: names::text(&record.calling_number),
        circuit_id: names::text(&record.circuit_id),
        remote_id: names::text(&record.remote_id),
        lac: names::text(&record.lac),
        acct_session_id: record.session.clone(),
        network: network.to_string(),
        from_unix_s: record.over_ms.saturating_sub(record.online_ms) / 1_000,
        until_unix_s: (!is_online).then_some(record.over_ms / 1_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(user: &str, network: &[u8], from_s: u64, until_s: u64) -> CallRecord {
        CallRecord {
            user: user.into(),
            session: user.into(),
            routes: vec![network.to_vec()],
            online_ms: (until_s - from_s) * 1_000,
            over_ms: until_s * 1_000,
            lac_address: vec![10, 0, 0, 1],
            ..CallRecord::default()
        }
    }

    #[test]
    fn address_lookup_finds_the_longest_prefix_assigned_at_that_time() {
        let calls = [
            call("last", &[10, 0, 0, 1, 32], 500, 600),
            call("next", &[10, 0, 0, 1, 32], 400, 500),
            call("network", &[10, 0, 0, 0, 24], 100, 350),
            call("host", &[10, 0, 0, 1, 32], 200, 300),
            call("refused", &[10, 0, 0, 1, 32], 250, 250),
            call("neighbour", &[10, 0, 0, 2, 32], 0, 900),
            call("first", &[10, 0, 0, 1, 32], 10, 20),
        ];
        let at = |at| {
            let mut search = AddressHolderSearch::new([10, 0, 0, 1].into(), at, 1_000);
            calls.iter().for_each(|call| search.add(call, false));
            let HolderReport { holders, before, after, .. } = search.report;
            [Vec::from_iter(before), holders, Vec::from_iter(after)]
                .map(|all| Vec::from_iter(all.into_iter().map(|held| held.user)).join(" "))
        };
        assert_eq!(at(250), ["first", "host", "next"]);
        assert_eq!(at(320), ["host", "network", "next"]);
        assert_eq!(at(380), ["network", "", "next"]);
        assert_eq!(at(500), ["network", "last next", ""]);
    }
}
