//! The history record of one call that has ended or was rejected.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use holdfast_api::support::{AccessLineIds, SearchableCallFields, disconnect_reasons};
use holdfast_cluster::records::{Reason, SessionRow, Unverified, Why};
use holdfast_lns::rows::ipv6;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_members::traffic::TrafficTotals;
use holdfast_table::forwarding::route_sync;
use ipnet::{IpNet, Ipv6Net};

/// The stored form of a call. Text fields hold the unescaped bytes that the peer sent.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CallRecord {
    /// When the call ended, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub over_ms: u64,
    /// The duration of the call, in milliseconds.
    #[prost(uint64, tag = "2")]
    pub lasted_ms: u64,
    /// How long the subscriber was online, or 0 if the session never came up.
    #[prost(uint64, tag = "3")]
    pub online_ms: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub user: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub calling_number: Vec<u8>,
    /// The LAC's Host Name.
    #[prost(bytes = "vec", tag = "6")]
    pub lac: Vec<u8>,
    /// 4 or 16 bytes, like all addresses in this record.
    #[prost(bytes = "vec", tag = "7")]
    pub lac_address: Vec<u8>,
    #[prost(bytes = "vec", tag = "8")]
    pub address: Vec<u8>,
    /// 16 address bytes, followed by the prefix length.
    #[prost(bytes = "vec", tag = "9")]
    pub link_prefix: Vec<u8>,
    #[prost(bytes = "vec", tag = "10")]
    pub delegated_prefix: Vec<u8>,
    /// Bytes received from the subscriber.
    #[prost(uint64, tag = "11")]
    pub rx_octets: u64,
    #[prost(uint64, tag = "12")]
    pub tx_octets: u64,
    #[prost(enumeration = "Why", tag = "13")]
    pub why: i32,
    #[prost(bytes = "vec", tag = "14")]
    pub detail: Vec<u8>,
    /// The Acct-Session-Id, or empty if the call had none.
    #[prost(string, tag = "15")]
    pub session: String,
    /// The subscriber's negotiated MRU, in bytes.
    #[prost(uint32, tag = "16")]
    pub mru: u32,
    #[prost(string, tag = "17")]
    pub policy: String,
    /// Whether this was a site-to-site session.
    #[prost(bool, tag = "18")]
    pub is_line: bool,
    /// Agent Circuit ID (RFC 5515).
    #[prost(bytes = "vec", tag = "19")]
    pub circuit_id: Vec<u8>,
    /// Agent Remote ID.
    #[prost(bytes = "vec", tag = "20")]
    pub remote_id: Vec<u8>,
    /// The `[[site]]` that the call was dialled for.
    #[prost(string, tag = "21")]
    pub site: String,
    /// The networks that were routed to the subscriber, each with its length as the last byte.
    #[prost(bytes = "vec", repeated, tag = "22")]
    pub routes: Vec<Vec<u8>>,
    /// Empty for the default VRF.
    #[prost(string, tag = "23")]
    pub vrf: String,
    /// Set if `user` was only a claim.
    #[prost(message, optional, boxed, tag = "24")]
    pub unverified: Option<Box<Unverified>>,
    /// The first address for DHCPv6. The link prefix or one of the routes contains it.
    #[prost(bytes = "vec", tag = "25")]
    pub ipv6_address: Vec<u8>,
    /// Absent for a call that never had a row, and until the upgrade is finalized.
    #[prost(message, optional, tag = "26")]
    pub order: Option<CallOrder>,
}

/// The fields of a [`CallRecord`] that select it for deletion. Decoding them is several times faster.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct RecordHead {
    #[prost(uint64, tag = "1")]
    pub over_ms: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub user: Vec<u8>,
    #[prost(enumeration = "Why", tag = "13")]
    pub why: i32,
}

/// The place of a call among all others, which is the same on every member.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CallOrder {
    /// The ends of calls are numbered from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(uint64, tag = "2")]
    pub ended_table_ms: u64,
    #[prost(uint64, optional, tag = "3")]
    pub opened_table_ms: Option<u64>,
}

impl CallRecord {
    /// Builds the record of a session that was removed from the table.
    pub fn of_session(row: &SessionRow, reason: Option<&Reason>, table_ms: u64, elapsed_ms: u64) -> Self {
        let ppp = row.ppp.as_ref().filter(|ppp| ppp.opened.is_some() || ppp.is_open());
        let unnamed = reason.map_or(&[][..], |reason| &reason.user);
        let [link_prefix, delegated_prefix] = ipv6::first_prefixes(&row.grant)
            .map(|net| net.map_or_else(Vec::new, |net| octets_of_net(net.into())));
        let (kind, line) = (SessionKind::of(row), AccessLineIds::of(row));
        Self {
            circuit_id: line.circuit_id.to_vec(),
            remote_id: line.remote_id.to_vec(),
            site: kind.site_name().to_owned(),
            lasted_ms: table_ms.saturating_sub(row.created_ms),
            online_ms: ppp.map_or(0, |ppp| (ppp.lasted(elapsed_ms).as_millis() as u64).max(1)),
            user: row.user().unwrap_or(unnamed).to_vec(),
            calling_number: row.calling_number.clone(),
            address: row.grant.ipv4_address().map_or_else(Vec::new, |address| address.octets().to_vec()),
            link_prefix,
            delegated_prefix,
            ipv6_address: ipv6::addresses(row)
                .next()
                .map_or_else(Vec::new, |address| address.octets().to_vec()),
            routes: routes(row).map(octets_of_net).collect(),
            session: row.acct_session_id.clone(),
            is_line: kind.site().is_some(),
            mru: ppp.map_or(0, |ppp| ppp.peer_mru),
            policy: ppp.map_or_else(String::new, |_| row.grant.service.policy.clone()),
            ..Self::default()
        }
        .because(reason)
    }

    /// Sets the reason why the call ended.
    pub fn because(self, reason: Option<&Reason>) -> Self {
        Self {
            why: reason.map_or(0, |reason| reason.why),
            detail: reason.map_or_else(Vec::new, |reason| reason.detail.clone()),
            ..self
        }
    }

    /// Sets the LAC that the call came from.
    pub fn by(self, lac: SocketAddr, host_name: &[u8]) -> Self {
        Self { lac: host_name.to_vec(), lac_address: octets(lac.ip()), ..self }
    }

    /// Sets the traffic totals.
    pub(crate) fn having_moved(self, totals: TrafficTotals) -> Self {
        Self { rx_octets: totals.rx_octets, tx_octets: totals.tx_octets, ..self }
    }

    /// Describes why the call ended, including the detail text, escaped for display.
    pub fn cause(&self) -> String {
        disconnect_reasons::cause(self.why(), &self.detail)
    }

    /// Returns the fields by which the record can be searched.
    pub fn identity(&self) -> SearchableCallFields<'_> {
        let [lac, own] = [self.lac_address(), ip(&self.address)].map(|address| address.map(IpNet::from));
        let [link, delegated] = self.prefixes().map(|prefix| prefix.map(IpNet::V6));
        SearchableCallFields {
            user: &self.user,
            site: &self.site,
            line: self.line(),
            lac: &self.lac,
            vrf: &self.vrf,
            further: None,
            networks: [lac, own, link, delegated, self.ipv6_address().map(IpNet::from)],
        }
    }

    /// Returns the identifiers of the subscriber's access line.
    pub fn line(&self) -> AccessLineIds<'_> {
        AccessLineIds {
            calling_number: &self.calling_number,
            circuit_id: &self.circuit_id,
            remote_id: &self.remote_id,
        }
    }

    /// Returns whether this record describes a LAC whose tunnel was rejected.
    pub(crate) fn is_lac_turned_away(&self) -> bool {
        matches!(self.why(), Why::LacUnknown | Why::LacSecret)
            || (self.session.is_empty() && self.detail.starts_with(holdfast_lns::reason::TUNNEL_SETUP_FAILED))
    }

    /// Whether the subscriber was online.
    pub fn was_online(&self) -> bool {
        self.online_ms > 0
    }

    /// The subscriber's IPv4 address.
    pub fn address(&self) -> Option<Ipv4Addr> {
        match ip(&self.address)? {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        }
    }

    /// The subscriber's IPv6 address.
    pub fn ipv6_address(&self) -> Option<IpAddr> {
        ip(&self.ipv6_address)
    }

    /// The subscriber's address, prefixes and routed networks.
    pub fn networks(&self) -> impl Iterator<Item = IpNet> {
        let route = |octets: &Vec<u8>| {
            let (length, address) = octets.split_last()?;
            IpNet::new(ip(address)?, *length).ok()
        };
        let prefixes = self.prefixes().into_iter().flatten().map(IpNet::V6);
        ip(&self.address)
            .map(IpNet::from)
            .into_iter()
            .chain(prefixes)
            .chain(self.routes.iter().filter_map(route))
    }

    /// [`Self::networks`] of a session, without the cost of its record.
    pub fn networks_of(row: &SessionRow) -> impl Iterator<Item = IpNet> {
        let address = row.grant.ipv4_address().map(|address| IpAddr::V4(address).into());
        let prefixes = ipv6::first_prefixes(&row.grant).into_iter().flatten().map(IpNet::V6);
        address.into_iter().chain(prefixes).chain(routes(row))
    }

    /// The LAC's IP address.
    pub fn lac_address(&self) -> Option<IpAddr> {
        ip(&self.lac_address)
    }

    /// The subscriber's IPv6 link prefix and delegated prefix.
    pub fn prefixes(&self) -> [Option<Ipv6Net>; 2] {
        [&self.link_prefix, &self.delegated_prefix].map(|octets| {
            let (length, address) = octets.split_last()?;
            let address: [u8; 16] = address.try_into().ok()?;
            Ipv6Net::new(Ipv6Addr::from(address), *length).ok()
        })
    }
}

fn routes(row: &SessionRow) -> impl Iterator<Item = IpNet> {
    route_sync::framed_routes(row).chain(ipv6::further_prefixes(&row.grant).map(IpNet::V6))
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address.to_canonical() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

fn octets_of_net(net: IpNet) -> Vec<u8> {
    let mut octets = match net.network() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    octets.push(net.prefix_len());
    octets
}

fn ip(octets: &[u8]) -> Option<IpAddr> {
    match octets.len() {
        4 => Some(IpAddr::from(<[u8; 4]>::try_from(octets).ok()?)),
        16 => Some(IpAddr::from(<[u8; 16]>::try_from(octets).ok()?)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{Prefix, Route};
    use prost::Message;

    use super::*;

    #[test]
    fn a_session_and_its_record_have_the_same_networks() {
        let all = ["192.0.2.7/32", "2001:db8:1::/64", "2001:db8:200::/56", "198.51.100.0/28"]
            .map(|text| text.parse::<IpNet>().expect("a prefix"));
        let [address, link, delegated, routed] =
            all.map(|net| Prefix { address: octets(net.addr()), length: net.prefix_len().into() });
        let mut row = SessionRow::default();
        row.grant.addresses = vec![address];
        (row.grant.link_prefix, row.grant.delegated_prefix) = (Some(link), Some(delegated));
        row.grant.routes = vec![Route { network: routed, ..Route::default() }];
        assert_eq!(Vec::from_iter(CallRecord::networks_of(&row)), all);
        assert_eq!(Vec::from_iter(CallRecord::of_session(&row, None, 0, 0).networks()), all);
    }

    /// A session's grant has the same bytes as the field.
    #[test]
    fn the_stored_mark_of_an_unverified_name_decodes() {
        let record =
            CallRecord::decode(&b"\x22\x03ada\xc2\x01\x0a\x08\x0d\x12\x06unpaid"[..]).expect("valid");
        let mark = record.unverified.expect("marked");
        assert_eq!(
            (mark.why(), mark.kind(), &mark.detail[..]),
            (Why::RadiusRefused, "rejected", &b"unpaid"[..])
        );
    }
}
