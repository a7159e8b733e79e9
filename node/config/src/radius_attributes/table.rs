//! The one table that decides what happens to each attribute of an Access-Accept or CoA-Request.
//!
//! An attribute that is not listed has no effect and is reported. `cargo testbed chart-schema` copies this table
//! into docs/radius-attributes.md.

use holdfast_cluster::limits::MINIMUM_VERSION;

use super::Direction::{Down, Up};
use super::Family::{V4, V6};
use super::GrantField as F;
use super::dictionary::vendor::{
    ACCEL_PPP, AIRESPACE, ARUBA, ASCEND, CAMBIUM, CHILLISPOT, CISCO, COLUBRIS, DLINK, ELTEX, ERX, EXPPP, H3C,
    HUAWEI, JUNIPER, MICROSOFT, MIKROTIK, MPD, NETELASTIC, NOKIA, NOMADIX, PFSENSE, REDBACK, ROARING_PENGUIN,
    RUCKUS, VAS_EXPERTS, WISPR, ZTE, cisco, microsoft,
};
use super::dictionary::{self, attribute as a};
use super::{
    Action, AddressingAttribute as N, MppeAttribute, QuotaAttribute as Q, RateOrFilterAttribute as S,
    SessionAttribute, StoredValue, TunnelAttribute, UnsupportedRestriction as U,
};

/// A group of attributes with the same action.
#[derive(Debug)]
pub struct AttributeGroup {
    /// How the attributes are handled.
    pub action: Action,
    /// Describes the action for the manual and for `holdfast radius test`.
    pub effect: &'static str,
    /// The attributes in the group.
    pub attributes: &'static [KnownAttribute],
}

/// One attribute of the table.
#[derive(Debug)]
pub struct KnownAttribute {
    /// `None` for an attribute outside Vendor-Specific.
    pub vendor: Option<u32>,
    /// The attribute's type number.
    pub kind: u8,
    /// The name in FreeRADIUS's dictionaries.
    pub name: &'static str,
    /// For Cisco-AVPair, the pair's key, or `KEY=COMMAND` for an interface command. A trailing `*` matches
    /// any suffix.
    pub key: &'static str,
}

/// The key of the Cisco pair that carries interface commands.
pub const INTERFACE_CONFIG: &str = "lcp:interface-config";

const BIT: u64 = 1;
const KBIT: u64 = 1_000;

const fn standard(kind: u8) -> KnownAttribute {
    let name = dictionary::name(kind).expect("the dictionary has every standard attribute of the table");
    unassigned(kind, name)
}

/// A number outside Vendor-Specific that a vendor uses without an assignment by IANA.
const fn unassigned(kind: u8, name: &'static str) -> KnownAttribute {
    KnownAttribute { vendor: None, kind, name, key: "" }
}

const fn vsa(vendor: u32, kind: u8, name: &'static str) -> KnownAttribute {
    KnownAttribute { vendor: Some(vendor), ..unassigned(kind, name) }
}

const fn pair(key: &'static str) -> KnownAttribute {
    KnownAttribute { key, ..vsa(CISCO, cisco::AV_PAIR, "Cisco-AVPair") }
}

macro_rules! command {
    ($words:literal) => {
        pair(concat!("lcp:interface-config=", $words))
    };
}

macro_rules! rows {
    ($($action:expr, $effect:literal: $($known:expr),+;)*) => {
        &[$(AttributeGroup { action: $action, effect: $effect, attributes: &[$($known),+] }),*]
    };
}

/// Every row, in the manual's order.
pub static TABLE: &[AttributeGroup] = rows! {
    Action::Session(SessionAttribute::Envelope), "part of the RADIUS exchange":
        standard(a::MESSAGE_AUTHENTICATOR), standard(a::PROXY_STATE), standard(a::EVENT_TIMESTAMP);
    Action::Session(SessionAttribute::ServiceType), "must be Framed-User, or Outbound-User for a switched session": standard(a::SERVICE_TYPE);
    Action::Session(SessionAttribute::FramedProtocol), "must be PPP": standard(a::FRAMED_PROTOCOL);
    Action::Session(SessionAttribute::UserName), "user name in accounting": standard(a::USER_NAME);
    Action::Session(SessionAttribute::Class), "repeated in accounting": standard(a::CLASS);
    Action::Stored(&StoredValue {
        field: F::Bytes(|grant| &mut grant.identity.chargeable_user),
        is_changeable: false, restricts: false, since: MINIMUM_VERSION,
    }), "repeated in accounting": standard(a::CHARGEABLE_USER_IDENTITY);
    Action::Session(SessionAttribute::State), "stored with the session": standard(a::STATE);
    Action::Session(SessionAttribute::ReplyMessage), "text of the PAP Ack or CHAP Success": standard(a::REPLY_MESSAGE);
    Action::Session(SessionAttribute::MsChapSuccess), "the authenticator response, which MS-CHAPv2 requires":
        vsa(MICROSOFT, microsoft::MS_CHAP2_SUCCESS, "MS-CHAP2-Success");
    Action::Mppe(MppeAttribute::Policy), "Encryption-Required makes MPPE required; Encryption-Allowed leaves it to the configuration":
        vsa(MICROSOFT, 7, "MS-MPPE-Encryption-Policy");
    Action::Mppe(MppeAttribute::Command), "makes MPPE optional, or required with the word required": command!("ppp encrypt");
    Action::Mppe(MppeAttribute::Types), "MPPE is used only if 128-bit keys are allowed": vsa(MICROSOFT, 8, "MS-MPPE-Encryption-Types");
    Action::Mppe(MppeAttribute::Key(Down)), "the MPPE key for downstream packets": vsa(MICROSOFT, microsoft::MPPE_SEND_KEY, "MS-MPPE-Send-Key");
    Action::Mppe(MppeAttribute::Key(Up)), "the MPPE key for upstream packets": vsa(MICROSOFT, microsoft::MPPE_RECV_KEY, "MS-MPPE-Recv-Key");
    Action::Session(SessionAttribute::TerminationAction), "a session always ends at its timeout; a request to reauthenticate is reported":
        standard(a::TERMINATION_ACTION);
    Action::Stored(&StoredValue {
        field: F::Timeout(|grant| grant.session_timeout_s.get_or_insert_default()),
        is_changeable: true, restricts: true, since: MINIMUM_VERSION,
    }), "maximum session time in seconds":
        standard(a::SESSION_TIMEOUT), vsa(ASCEND, 194, "Ascend-Maximum-Time"), vsa(CISCO, 194, "Cisco-Maximum-Time"),
        unassigned(194, "X-Ascend-Maximum-Time");
    Action::Stored(&StoredValue {
        field: F::Deadline(|grant| &mut grant.expires_unix_s),
        is_changeable: true, restricts: true, since: MINIMUM_VERSION,
    }), "date and time at which the session ends": vsa(WISPR, 9, "WISPr-Session-Terminate-Time");
    Action::Stored(&StoredValue {
        field: F::Timeout(|grant| grant.idle_timeout_s.get_or_insert_default()),
        is_changeable: true, restricts: true, since: MINIMUM_VERSION,
    }), "maximum time without traffic in seconds":
        standard(a::IDLE_TIMEOUT), vsa(ASCEND, 244, "Ascend-Idle-Limit"), vsa(CISCO, 244, "Cisco-Idle-Limit");
    Action::Stored(&StoredValue {
        field: F::Interval(|grant| grant.interim_interval_s.get_or_insert_default()),
        is_changeable: true, restricts: false, since: MINIMUM_VERSION,
    }), "seconds between Interim-Updates, at least 60": standard(a::ACCT_INTERIM_INTERVAL);

    Action::Quota(Q::Octets(Some(Up))), "upload quota in bytes":
        vsa(MIKROTIK, 1, "Mikrotik-Recv-Limit"), vsa(CHILLISPOT, 1, "ChilliSpot-Max-Input-Octets");
    Action::Quota(Q::Gigawords(Some(Up))), "adds multiples of 4 GiB to the upload quota":
        vsa(MIKROTIK, 14, "Mikrotik-Recv-Limit-Gigawords"), vsa(CHILLISPOT, 21, "ChilliSpot-Max-Input-Gigawords");
    Action::Quota(Q::Octets(Some(Down))), "download quota in bytes":
        vsa(MIKROTIK, 2, "Mikrotik-Xmit-Limit"), vsa(CHILLISPOT, 2, "ChilliSpot-Max-Output-Octets");
    Action::Quota(Q::Gigawords(Some(Down))), "adds multiples of 4 GiB to the download quota":
        vsa(MIKROTIK, 15, "Mikrotik-Xmit-Limit-Gigawords"), vsa(CHILLISPOT, 22, "ChilliSpot-Max-Output-Gigawords");
    Action::Quota(Q::Octets(None)), "total quota in bytes":
        vsa(MIKROTIK, 17, "Mikrotik-Total-Limit"), vsa(CHILLISPOT, 3, "ChilliSpot-Max-Total-Octets");
    Action::Quota(Q::Gigawords(None)), "adds multiples of 4 GiB to the total quota":
        vsa(MIKROTIK, 18, "Mikrotik-Total-Limit-Gigawords"), vsa(CHILLISPOT, 23, "ChilliSpot-Max-Total-Gigawords");
    Action::Quota(Q::SessionOctets), "quota in bytes, by default for the total":
        unassigned(227, "Session-Octets-Limit");
    Action::Quota(Q::SessionDirection),
        "what Session-Octets-Limit counts: 0 total, 1 upload, 2 download, 3 or 4 each direction":
        unassigned(228, "Octets-Direction");

    Action::Network(N::Address), "fixed IPv4 address": standard(a::FRAMED_IP_ADDRESS), pair("ip:addr");
    Action::Network(N::Netmask), "routes the network of the fixed address to the subscriber": standard(a::FRAMED_IP_NETMASK);
    Action::Network(N::Pool { is_standard: true }), "IPv4 pool": standard(a::FRAMED_POOL);
    Action::Network(N::Pool { is_standard: false }), "IPv4 pool, unless there is a Framed-Pool":
        vsa(ERX, 2, "ERX-Address-Pool-Name"), vsa(HUAWEI, 88, "Huawei-Framed-Pool"), pair("ip:addr-pool"), command!("peer default ip address pool");
    Action::Network(N::Route), "IPv4 route to the subscriber": standard(a::FRAMED_ROUTE), pair("ip:route");
    Action::Network(N::Route6), "IPv6 route to the subscriber": standard(a::FRAMED_IPV6_ROUTE), pair("ipv6:route");
    Action::Network(N::LinkPrefix), "IPv6 prefix of the link; a /64 is advertised, and a /128 is a single address":
        standard(a::FRAMED_IPV6_PREFIX), vsa(ERX, 129, "ERX-IPv6-NdRa-Prefix"), pair("ipv6:prefix");
    Action::Network(N::LinkPool), "pool for the /64 of the link":
        standard(a::FRAMED_IPV6_POOL), vsa(ERX, 157, "ERX-IPv6-NdRa-Pool-Name"), vsa(NOKIA, 181, "Alc-SLAAC-IPv6-Pool"),
        pair("ipv6:addr-pool"), command!("peer default ipv6 pool");
    Action::Network(N::StatefulPool), "pool for the /64 from which DHCPv6 leases the address":
        standard(a::STATEFUL_IPV6_ADDRESS_POOL), pair("ipv6:stateful-ipv6-address-pool");
    Action::Network(N::Address6), "single IPv6 address, leased by DHCPv6":
        standard(a::FRAMED_IPV6_ADDRESS), vsa(NOKIA, 99, "Alc-Ipv6-Address"), vsa(HUAWEI, 158, "Huawei-Framed-IPv6-Address"),
        pair("ipv6:addrv6");
    Action::Network(N::InterfaceId), "IPv6 interface identifier": standard(a::FRAMED_INTERFACE_ID);
    Action::Network(N::DelegatedPrefix), "prefix delegated by DHCPv6":
        standard(a::DELEGATED_IPV6_PREFIX), pair("ipv6:delegated-prefix");
    Action::Network(N::DelegatedPool), "pool for the delegated prefix":
        standard(a::DELEGATED_IPV6_PREFIX_POOL), vsa(ERX, 161, "ERX-IPv6-Delegated-Pool-Name"),
        vsa(MIKROTIK, 22, "Mikrotik-Delegated-IPv6-Pool"), vsa(NOKIA, 131, "Alc-Delegated-IPv6-Pool"),
        vsa(HUAWEI, 191, "Huawei-Delegated-IPv6-Prefix-Pool"), pair("ipv6:delegated-ipv6-pool");
    Action::Network(N::AftrName), "name of the DS-Lite tunnel endpoint, offered by DHCPv6":
        standard(a::DS_LITE_TUNNEL_NAME), vsa(HUAWEI, 166, "Huawei-DS-Lite-Tunnel-Name");
    Action::Network(N::Dns { is_primary: true }), "first IPv4 DNS server":
        vsa(MICROSOFT, 28, "MS-Primary-DNS-Server"), vsa(ERX, 4, "ERX-Primary-Dns"), vsa(NOKIA, 9, "Alc-Primary-Dns"),
        vsa(HUAWEI, 135, "Huawei-Primary-DNS"), vsa(ASCEND, 135, "Ascend-Client-Primary-DNS"),
        unassigned(135, "X-Ascend-Client-Primary-DNS"), pair("ip:primary-dns");
    Action::Network(N::Dns { is_primary: false }), "second IPv4 DNS server":
        vsa(MICROSOFT, 29, "MS-Secondary-DNS-Server"), vsa(ERX, 5, "ERX-Secondary-Dns"), vsa(NOKIA, 10, "Alc-Secondary-Dns"),
        vsa(HUAWEI, 136, "Huawei-Secondary-DNS"), vsa(ASCEND, 136, "Ascend-Client-Secondary-DNS"),
        unassigned(136, "X-Ascend-Client-Secondary-DNS"), pair("ip:secondary-dns");
    Action::Network(N::LineGroup), "line group, whose lines may share addresses": pair("holdfast:line-group");
    Action::Vrf, "name of the session's VRF":
        pair("ip:vrf-id"), pair("ip:vrf"), command!("ip vrf"), command!("vrf"),
        vsa(ERX, 1, "ERX-Virtual-Router-Name"), vsa(ERX, 45, "ERX-IpV6-Virtual-Router"), vsa(HUAWEI, 94, "Huawei-VPN-Instance"),
        vsa(ASCEND, 102, "Ascend-VRouter-Name"), vsa(REDBACK, 4, "Context-Name"), vsa(ACCEL_PPP, 1, "Accel-VRF-Name"),
        vsa(H3C, 104, "H3C-VPN-Instance"), vsa(ZTE, 4, "ZTE-Context-Name");
    Action::Network(N::DnsList), "IPv4 DNS servers": pair("ip:dns-servers"), command!("ppp ipcp dns");
    Action::Network(N::Dns6 { is_primary: true }), "first IPv6 DNS server":
        vsa(ERX, 47, "ERX-Ipv6-Primary-Dns"), vsa(NOKIA, 105, "Alc-Ipv6-Primary-Dns");
    Action::Network(N::Dns6 { is_primary: false }), "IPv6 DNS server":
        standard(a::DNS_SERVER_IPV6_ADDRESS), vsa(ERX, 48, "ERX-Ipv6-Secondary-Dns"), vsa(NOKIA, 106, "Alc-Ipv6-Secondary-Dns"),
        vsa(HUAWEI, 154, "Huawei-DNS-Server-IPv6-address");
    Action::Network(N::Dns6List), "IPv6 DNS servers": pair("ipv6:ipv6-dns-servers-addr"), pair("ipv6:dns-servers");
    Action::Network(N::Mtu), "largest IP packet to the subscriber; the lowest value applies":
        standard(a::FRAMED_MTU), command!("mtu"), command!("ip mtu"), command!("ipv6 mtu");
    Action::Network(N::Mss(V4)), "largest TCP segment; lowers the MTU to 40 bytes more": command!("ip tcp adjust-mss");
    Action::Network(N::Mss(V6)), "largest TCP segment; lowers the MTU to 60 bytes more": command!("ipv6 tcp adjust-mss");

    Action::Service(S::FilterId), "name of a filter or policy, or rate limits as DOWN/UP in kbit/s": standard(a::FILTER_ID);
    Action::Service(S::FilterRules), "filter rules of the session": standard(a::NAS_FILTER_RULE);
    Action::Service(S::Filter), "name of a filter or policy, for both directions":
        vsa(CISCO, 57, "Cisco-In-ACL"), vsa(CISCO, 58, "Cisco-Out-ACL"), vsa(CISCO, 60, "Cisco-Sub-Activate-Service"),
        pair("subscriber:service-name"), pair("subscriber:sa"),
        vsa(ERX, 10, "ERX-Ingress-Policy-Name"), vsa(ERX, 11, "ERX-Egress-Policy-Name"), vsa(ERX, 65, "ERX-Service-Activate"),
        vsa(ERX, 106, "ERX-IPv6-Ingress-Policy-Name"), vsa(ERX, 107, "ERX-IPv6-Egress-Policy-Name"),
        vsa(JUNIPER, 44, "Juniper-Firewall-filter-name"), vsa(REDBACK, 190, "Service-Name"),
        vsa(AIRESPACE, 6, "Airespace-ACL-Name");
    Action::Service(S::OptionalFilter), "name of a filter or policy; reported if the configuration has none of that name":
        vsa(MIKROTIK, 19, "Mikrotik-Address-List"), vsa(MIKROTIK, 3, "Mikrotik-Group"), vsa(NOKIA, 12, "Alc-Subsc-Prof-Str"),
        vsa(H3C, 140, "H3C-User-Group"), vsa(ARUBA, 1, "Aruba-User-Role"), vsa(REDBACK, 91, "Subscriber-Profile-Name"),
        vsa(VAS_EXPERTS, 2, "VasExperts-Service-Profile");
    Action::Service(S::Acl(Up, V4)), "access list for traffic from the subscriber": pair("ip:inacl");
    Action::Service(S::Acl(Down, V4)), "access list for traffic to the subscriber": pair("ip:outacl");
    Action::Service(S::AccessGroup(V4)), "access list for one direction": command!("ip access-group"), command!("ipv4 access-group");
    Action::Service(S::Acl(Up, V6)), "access list for IPv6 from the subscriber":
        pair("ipv6:inacl"), vsa(CISCO, 61, "Cisco-IPv6-In-ACL");
    Action::Service(S::Acl(Down, V6)), "access list for IPv6 to the subscriber":
        pair("ipv6:outacl"), vsa(CISCO, 62, "Cisco-IPv6-Out-ACL");
    Action::Service(S::AccessGroup(V6)), "IPv6 access list for one direction": command!("ipv6 traffic-filter"), command!("ipv6 access-group");
    Action::Service(S::Policy(Up)), "name of a policy; limited to the upload when the download has its own policy":
        vsa(CISCO, 37, "Cisco-Policy-Up"), vsa(CISCO, 55, "Cisco-Sub-QoS-Pol-In"), pair("ip:sub-qos-policy-in"),
        vsa(ERX, 26, "ERX-Qos-Profile-Name"), vsa(NOKIA, 13, "Alc-SLA-Prof-Str"), vsa(HUAWEI, 31, "Huawei-Qos-Profile-Name"),
        vsa(REDBACK, 87, "Qos-Policing-Profile-Name"),
        pair("ip:sub-policy-in"), vsa(ZTE, 94, "ZTE-QOS-Profile-Up"), vsa(HUAWEI, 95, "Huawei-Policy-Name"),
        vsa(NETELASTIC, 31, "NetElastic-Qos-Profile-Name"), vsa(NETELASTIC, 95, "NetElastic-Policy-Name"),
        vsa(VAS_EXPERTS, 1, "VasExperts-Policing-Profile"), vsa(NOMADIX, 14, "Nomadix-Qos-Policy");
    Action::Service(S::Policy(Down)), "name of a policy; limited to the download when the upload has its own policy":
        vsa(CISCO, 38, "Cisco-Policy-Down"), vsa(CISCO, 56, "Cisco-Sub-QoS-Pol-Out"), pair("ip:sub-qos-policy-out"),
        vsa(HUAWEI, 182, "Huawei-Down-QOS-Profile-Name"), vsa(REDBACK, 88, "Qos-Metering-Profile-Name"),
        pair("ip:sub-policy-out"), vsa(ZTE, 82, "ZTE-QoS-Profile-Down"), vsa(JUNIPER, 38, "Juniper-CoS-Traffic-Control-Profile");
    Action::Service(S::ServicePolicy), "name of a policy for one direction, or a rate limit in kbit/s": command!("service-policy");
    Action::Service(S::Rate(Up, BIT)), "upload rate limit in bit/s":
        vsa(WISPR, 7, "WISPr-Bandwidth-Max-Up"), vsa(HUAWEI, 2, "Huawei-Input-Average-Rate"),
        vsa(H3C, 2, "H3C-Input-Average-Rate"), vsa(PFSENSE, 1, "pfSense-Bandwidth-Max-Up");
    Action::Service(S::Rate(Down, BIT)), "download rate limit in bit/s":
        vsa(WISPR, 8, "WISPr-Bandwidth-Max-Down"), vsa(HUAWEI, 5, "Huawei-Output-Average-Rate"),
        vsa(ASCEND, 255, "Ascend-Xmit-Rate"), unassigned(255, "X-Ascend-Xmit-Rate"),
        vsa(H3C, 5, "H3C-Output-Average-Rate"), vsa(PFSENSE, 2, "pfSense-Bandwidth-Max-Down");
    Action::Service(S::Rate(Up, KBIT)), "upload rate limit in kbit/s":
        vsa(ROARING_PENGUIN, 1, "RP-Upstream-Speed-Limit"), vsa(CHILLISPOT, 4, "ChilliSpot-Bandwidth-Max-Up"),
        unassigned(230, "PPPD-Upstream-Speed-Limit"),
        vsa(NOMADIX, 1, "Nomadix-Bw-Up");
    Action::Service(S::Rate(Down, KBIT)), "download rate limit in kbit/s":
        vsa(ROARING_PENGUIN, 2, "RP-Downstream-Speed-Limit"), vsa(CHILLISPOT, 5, "ChilliSpot-Bandwidth-Max-Down"),
        unassigned(231, "PPPD-Downstream-Speed-Limit"),
        vsa(NOMADIX, 2, "Nomadix-Bw-Down");
    Action::Service(S::ZteRate(Up)), "upload rate limit in kbit/s, up to 1 Gbit/s":
        vsa(ZTE, 89, "ZTE-Rate-Ctrl-SCR-Up");
    Action::Service(S::ZteRate(Down)), "download rate limit in kbit/s, up to 1 Gbit/s":
        vsa(ZTE, 83, "ZTE-Rate-Ctrl-SCR-Down");
    Action::Service(S::MpdLimit), "rate limit in bit/s for all traffic of one direction":
        vsa(MPD, 7, "mpd-limit");
    Action::Service(S::PeakRate(Up)), "upload rate limit in bit/s, unless another attribute sets it":
        vsa(HUAWEI, 3, "Huawei-Input-Peak-Rate"), vsa(H3C, 1, "H3C-Input-Peak-Rate"), vsa(H3C, 3, "H3C-Input-Basic-Rate");
    Action::Service(S::PeakRate(Down)), "download rate limit in bit/s, unless another attribute sets it":
        vsa(HUAWEI, 6, "Huawei-Output-Peak-Rate"), vsa(H3C, 4, "H3C-Output-Peak-Rate"), vsa(H3C, 6, "H3C-Output-Basic-Rate");
    Action::Service(S::AscendDataRate), "upload rate limit in bit/s; also for the download, unless another attribute sets it":
        vsa(ASCEND, 197, "Ascend-Data-Rate"), unassigned(197, "X-Ascend-Data-Rate");
    Action::Service(S::MikrotikRate), "rate limits as UP/DOWN in bit/s": vsa(MIKROTIK, 8, "Mikrotik-Rate-Limit");
    Action::Service(S::RateLimit), "rate limit in bit/s for one direction": command!("rate-limit");
    Action::Service(S::TrafficShape), "download rate limit in bit/s": command!("traffic-shape");
    Action::Service(S::QosClass(Up)), "upload rate limit in bit/s, from shape() or police()": pair("ip:qos-policy-in");
    Action::Service(S::QosClass(Down)), "download rate limit in bit/s, from shape() or police()": pair("ip:qos-policy-out");
    Action::Service(S::AccountInfo), "Q: rate limits in bit/s; A: name of a policy or filter; other codes are reported":
        vsa(CISCO, 250, "Cisco-Account-Info"), vsa(CISCO, 251, "Cisco-Service-Info");
    Action::Service(S::Throttle), "rate limit in kbit/s for both directions; yes selects the policy named throttled": pair("throttle");

    Action::Tunnel(TunnelAttribute::Read), "switches the session to another LNS":
        standard(a::TUNNEL_TYPE), standard(a::TUNNEL_MEDIUM_TYPE), standard(a::TUNNEL_SERVER_ENDPOINT), standard(a::TUNNEL_PASSWORD),
        standard(a::TUNNEL_ASSIGNMENT_ID), standard(a::TUNNEL_PREFERENCE), standard(a::TUNNEL_CLIENT_AUTH_ID), pair("vpdn:*");
    Action::Tunnel(TunnelAttribute::Unused), "asks for tunnel switching, but the value is not used":
        standard(a::TUNNEL_CLIENT_ENDPOINT), standard(a::TUNNEL_PRIVATE_GROUP_ID), standard(a::TUNNEL_SERVER_AUTH_ID),
        vsa(ERX, 8, "ERX-Tunnel-Virtual-Router"), vsa(ERX, 9, "ERX-Tunnel-Password"), vsa(ASCEND, 127, "Ascend-Tunneling-Protocol");
    Action::Tunnel(TunnelAttribute::ForeignName), "names an LNS in a way that Holdfast cannot read, so the reply needs an endpoint too":
        vsa(ERX, 64, "ERX-Tunnel-Group"), vsa(ERX, 91, "ERX-Tunnel-Switch-Profile"), vsa(NOKIA, 46, "Alc-Tunnel-Group"),
        vsa(HUAWEI, 96, "Huawei-Tunnel-Group-Name"), vsa(ASCEND, 129, "Ascend-Primary-Home-Agent"),
        vsa(REDBACK, 15, "Tunnel-Domain"), vsa(REDBACK, 29, "Tunnel-Group"),
        vsa(MPD, 18, "mpd-action"), pair("vpdn:vpdn-group");

    Action::Unsupported(U::Vrf), "Holdfast selects a VRF only by its name":
        pair("ip:vpn-id"), vsa(ERX, 25, "ERX-Redirect-VR-Name"), vsa(NOKIA, 17, "Alc-Retail-Serv-Id"),
        vsa(NOKIA, 100, "Alc-Serv-Id"), vsa(ZTE, 190, "ZTE-VPN-ID");
    Action::Unsupported(U::Filter), "Holdfast cannot read this kind of filter":
        vsa(ASCEND, 90, "Ascend-Filter"), vsa(ASCEND, 242, "Ascend-Data-Filter"), unassigned(242, "X-Ascend-Data-Filter"),
        vsa(CISCO, 242, "Cisco-Data-Filter"), pair("ip:traffic-class"), pair("ACS:CiscoSecure-Defined-ACL"), command!("shutdown"),
        vsa(ERX, 191, "ERX-Input-Interface-Filter"), vsa(ERX, 192, "ERX-Output-Interface-Filter"), vsa(HUAWEI, 82, "Huawei-Data-Filter"),
        vsa(NOKIA, 134, "Alc-Subscriber-Filter"), vsa(NOKIA, 158, "Alc-Nas-Filter-Rule-Shared"),
        vsa(NOKIA, 159, "Alc-Ascend-Data-Filter-Host-Spec"), vsa(MICROSOFT, 22, "MS-Filter"), vsa(MICROSOFT, 36, "MS-Quarantine-IPFilter"),
        vsa(MICROSOFT, 51, "MS-IPv6-Filter"), vsa(REDBACK, 164, "Dynamic-Policy-Filter"),
        vsa(REDBACK, 70, "ACL-Definition"), vsa(MPD, 1, "mpd-rule"), vsa(MPD, 4, "mpd-table"), vsa(MPD, 5, "mpd-table-static"),
        vsa(MPD, 6, "mpd-filter"), vsa(MIKROTIK, 30, "Mikrotik-Switching-Filter"), vsa(JUNIPER, 48, "Juniper-Switching-Filter"),
        vsa(ERX, 198, "ERX-IPv4-Input-Service-Filter"), vsa(ERX, 199, "ERX-IPv4-Output-Service-Filter"),
        vsa(ERX, 202, "ERX-IPv6-Input-Service-Filter"), vsa(ERX, 203, "ERX-IPv6-Output-Service-Filter"),
        vsa(NETELASTIC, 82, "NetElastic-Data-Filter"), vsa(DLINK, 12, "Dlink-ACL-Profile"), vsa(DLINK, 13, "Dlink-ACL-Rule"),
        vsa(DLINK, 14, "Dlink-ACL-Script"), vsa(ARUBA, 51, "Aruba-NAS-Filter-Rule");
    Action::Unsupported(U::Block), "Holdfast blocks a subscriber only with a filter":
        vsa(MPD, 154, "mpd-drop-user"), vsa(VAS_EXPERTS, 7, "VasExperts-Restrict-User"),
        vsa(CAMBIUM, 160, "Cambium-Walled-Garden-State");
    Action::Unsupported(U::Redirect), "Holdfast redirects only with the portal of a filter":
        vsa(WISPR, 4, "WISPr-Redirection-URL"), pair("url-redirect"), pair("url-redirect-acl"), pair("ip:l4redirect"),
        pair("sub-pbr-policy-in"), command!("ip policy"), command!("ipv6 policy"), vsa(CISCO, 59, "Cisco-Sub-PBR-Policy-In"),
        vsa(CISCO, 209, "Cisco-IP-Direct"), vsa(ASCEND, 209, "Ascend-IP-Direct"), vsa(ERX, 175, "ERX-Redirect-GW-Address"),
        vsa(HUAWEI, 27, "Huawei-PortalURL"), vsa(HUAWEI, 87, "Huawei-Policy-Route"), vsa(HUAWEI, 140, "Huawei-HTTP-Redirect-URL"),
        vsa(NOKIA, 177, "Alc-Portal-Url"), vsa(REDBACK, 92, "Forward-Policy"), vsa(REDBACK, 107, "HTTP-Redirect-Profile-Name"),
        vsa(REDBACK, 165, "HTTP-Redirect-URL"),
        vsa(H3C, 27, "H3C-Portal-URL"), vsa(H3C, 250, "H3C-WEB-URL"), vsa(HUAWEI, 194, "Huawei-IPv6-Policy-Route"),
        vsa(HUAWEI, 253, "Huawei-Web-URL"), vsa(NETELASTIC, 27, "NetElastic-PortalURL"),
        vsa(NETELASTIC, 140, "NetElastic-HTTP-Redirect-URL"), vsa(NOKIA, 136, "Alc-Onetime-Http-Redirection-Filter-Id"),
        vsa(NOKIA, 178, "Alc-Ipv6-Portal-Url"), vsa(JUNIPER, 50, "Juniper-CWA-Redirect"),
        vsa(ASCEND, 84, "Ascend-Port-Redir-Server"), vsa(CHILLISPOT, 11, "ChilliSpot-Require-UAM"),
        vsa(CHILLISPOT, 12, "ChilliSpot-Require-Splash"), vsa(CHILLISPOT, 13, "ChilliSpot-Route-To-Interface"),
        vsa(NOMADIX, 3, "Nomadix-URL-Redirection"), vsa(ARUBA, 43, "Aruba-Captive-Portal-URL"),
        vsa(RUCKUS, 132, "Ruckus-Wispr-Redirect-Policy");
    Action::Unsupported(U::Rate), "Holdfast cannot read this kind of rate limit":
        vsa(ERX, 177, "ERX-Cos-Shaping-Rate"), vsa(NOKIA, 126, "Alc-Subscriber-QoS-Override"), vsa(REDBACK, 10, "Rate-Limit-Rate"),
        vsa(REDBACK, 12, "Police-Rate"), vsa(REDBACK, 156, "QOS-Rate-Inbound"), vsa(REDBACK, 157, "QOS-Rate-Outbound"),
        vsa(REDBACK, 101, "Shaping-Profile-Name"), vsa(REDBACK, 126, "Qos-Rate"), vsa(REDBACK, 196, "Dynamic-QoS-Param"),
        vsa(ERX, 82, "ERX-Qos-Parameters"), vsa(ERX, 108, "ERX-CoS-Shaping-Pmt-Type"),
        vsa(JUNIPER, 45, "Juniper-Policer-Parameter"), vsa(CISCO, 197, "Cisco-Data-Rate"), vsa(CISCO, 255, "Cisco-Xmit-Rate"),
        vsa(ASCEND, 98, "Ascend-Dsl-Upstream-Limit"), vsa(ASCEND, 99, "Ascend-Dsl-Downstream-Limit"),
        vsa(ASCEND, 100, "Ascend-Dsl-CIR-Recv-Limit"), vsa(ASCEND, 101, "Ascend-Dsl-CIR-Xmit-Limit"),
        vsa(ZTE, 86, "ZTE-Rate-Ctrl-PCR"), vsa(ZTE, 228, "ZTE-Rate-Ctrl-SCR-Up-v6"), vsa(ZTE, 233, "ZTE-Rate-Ctrl-SCR-Down-v6"),
        vsa(ZTE, 232, "ZTE-QoS-Profile-Up-v6"), vsa(ZTE, 237, "ZTE-QoS-Profile-Down-v6"), vsa(MPD, 2, "mpd-pipe"),
        vsa(MPD, 3, "mpd-queue"), vsa(EXPPP, 1, "Exppp-Traffic-Shape"), vsa(EXPPP, 15, "Exppp-Input-Pipe"),
        vsa(EXPPP, 16, "Exppp-Output-Pipe"), vsa(NETELASTIC, 2, "NetElastic-Input-Average-Rate"),
        vsa(NETELASTIC, 3, "NetElastic-Input-Peak-Rate"), vsa(NETELASTIC, 5, "NetElastic-Output-Average-Rate"),
        vsa(NETELASTIC, 6, "NetElastic-Output-Peak-Rate"), vsa(NOMADIX, 20, "Nomadix-Group-Bw-Max-Up"),
        vsa(NOMADIX, 21, "Nomadix-Group-Bw-Max-Down"), vsa(DLINK, 2, "Dlink-Ingress-Bandwidth-Assignment"),
        vsa(DLINK, 3, "Dlink-Egress-Bandwidth-Assignment"), vsa(CAMBIUM, 26, "Cambium-ePMP-Max-Burst-Uplink-Rate"),
        vsa(CAMBIUM, 27, "Cambium-ePMP-Max-Burst-Downlink-Rate"), vsa(AIRESPACE, 7, "Airespace-Data-Bandwidth-Average-Contract"),
        vsa(AIRESPACE, 8, "Airespace-Real-Time-Bandwidth-Average-Contract"),
        vsa(AIRESPACE, 13, "Airespace-Data-Bandwidth-Average-Contract-Upstream"),
        vsa(AIRESPACE, 14, "Airespace-Real-Time-Bandwidth-Average-Contract-Upstream");
    Action::Unsupported(U::Quota), "Holdfast cannot read this kind of quota":
        vsa(HUAWEI, 15, "Huawei-Remanent-Volume"), vsa(PFSENSE, 3, "pfSense-Max-Total-Octets"),
        vsa(H3C, 15, "H3C-Remanent-Volume"), vsa(NETELASTIC, 15, "NetElastic-Remanent-Volume"),
        vsa(ERX, 50, "Sdx-Session-Volume-Quota"), vsa(ERX, 67, "ERX-Service-Volume"),
        vsa(ERX, 179, "ERX-Service-Volume-Gigawords"), vsa(NOKIA, 95, "Alc-Credit-Control-CategoryMap"),
        vsa(NOKIA, 96, "Alc-Credit-Control-Quota"), vsa(REDBACK, 113, "Session-Traffic-Limit"),
        vsa(REDBACK, 186, "Class-Volume-limit"), vsa(NOMADIX, 7, "Nomadix-MaxBytesUp"), vsa(NOMADIX, 8, "Nomadix-MaxBytesDown"),
        vsa(EXPPP, 2, "Exppp-Traffic-Limit"), vsa(EXPPP, 3, "Exppp-Traffic-In-Limit"), vsa(EXPPP, 4, "Exppp-Traffic-Out-Limit"),
        vsa(EXPPP, 5, "Exppp-LocalTraffic-Limit"), vsa(EXPPP, 6, "Exppp-LocalTraffic-In-Limit"),
        vsa(EXPPP, 7, "Exppp-LocalTraffic-Out-Limit"), vsa(RUCKUS, 144, "Ruckus-Max-DL-UL-Quota"),
        vsa(RUCKUS, 146, "Ruckus-TC-Attr-Ids-With-Quota"), vsa(CAMBIUM, 151, "Cambium-Traffic-Quota-Limit-Up"),
        vsa(CAMBIUM, 152, "Cambium-Traffic-Quota-Limit-Down"), vsa(CAMBIUM, 153, "Cambium-Traffic-Quota-Limit-Up-Gigwords"),
        vsa(CAMBIUM, 154, "Cambium-Traffic-Quota-Limit-Down-Gigwords"), vsa(CAMBIUM, 155, "Cambium-Traffic-Quota-Limit-Total"),
        vsa(CAMBIUM, 156, "Cambium-Traffic-Quota-Limit-Total-Gigwords");
    Action::Unsupported(U::Time), "Holdfast cannot read this kind of time limit":
        command!("timeout absolute"), vsa(WISPR, 10, "WISPr-Session-Terminate-End-Of-Day"), vsa(NOMADIX, 5, "Nomadix-Expiration"),
        vsa(NOMADIX, 9, "Nomadix-EndofSession"), vsa(ERX, 68, "ERX-Service-Timeout"), vsa(HUAWEI, 128, "Huawei-Remain-Time"),
        vsa(NOKIA, 160, "Alc-Relative-Session-Timeout"), vsa(ASCEND, 125, "Ascend-Maximum-Call-Duration"),
        vsa(MICROSOFT, 37, "MS-Quarantine-Session-Timeout");
    Action::Unsupported(U::ControlInfo), "Holdfast does not apply Cisco's prepaid quotas and SSG filters":
        vsa(CISCO, 253, "Cisco-Control-Info");
    Action::Unsupported(U::Setting), "Holdfast cannot read a restriction in this form":
        vsa(HUAWEI, 188, "Huawei-AVpair"), vsa(H3C, 210, "H3C-Av-Pair"), vsa(ELTEX, 1, "Eltex-AVPair"),
        vsa(COLUBRIS, 0, "Colubris-AVPair"), vsa(CHILLISPOT, 6, "ChilliSpot-Config");

    Action::Ignore, "has no effect": vsa(MICROSOFT, 12, "MS-CHAP-MPPE-Keys"), vsa(MIKROTIK, 11, "Mikrotik-Mark-Id");
    Action::Harmless, "is not needed for the service":
        standard(a::FRAMED_ROUTING), standard(a::FRAMED_COMPRESSION), standard(a::PORT_LIMIT),
        standard(a::ROUTE_IPV6_INFORMATION), pair("ipv6:ipv6-unnumbered"), command!("ipv6 unnumbered"),
        pair("ip:ip-unnumbered"), command!("ip unnumbered"), command!("description"), command!("ipv6 enable"),
        command!("load-interval"), command!("ppp mtu adaptive"), command!("no ip proxy-arp"), command!("no ip redirects"),
        vsa(MICROSOFT, 30, "MS-Primary-NBNS-Server"),
        vsa(MICROSOFT, 31, "MS-Secondary-NBNS-Server"), vsa(WISPR, 1, "WISPr-Location-ID"), vsa(WISPR, 2, "WISPr-Location-Name"),
        vsa(WISPR, 3, "WISPr-Logoff-URL"), vsa(WISPR, 5, "WISPr-Bandwidth-Min-Up"), vsa(WISPR, 6, "WISPr-Bandwidth-Min-Down"),
        vsa(WISPR, 11, "WISPr-Billing-Class-Of-Service"), vsa(MIKROTIK, 21, "Mikrotik-Wireless-Comment"),
        vsa(HUAWEI, 1, "Huawei-Input-Burst-Size"), vsa(HUAWEI, 4, "Huawei-Output-Burst-Size"),
        vsa(HUAWEI, 77, "Huawei-Input-Peak-Burst-Size"), vsa(HUAWEI, 78, "Huawei-Output-Peak-Burst-Size"),
        vsa(H3C, 247, "H3C-Input-Committed-Burst-Size"), vsa(H3C, 248, "H3C-Output-Committed-Burst-Size"),
        vsa(ZTE, 84, "ZTE-Rate-Ctrl-Burst-Down"), vsa(ZTE, 91, "ZTE-Rate-Ctrl-Burst-Up");
};

/// Every attribute of the table, with its row.
pub fn all() -> impl Iterator<Item = (&'static KnownAttribute, &'static AttributeGroup)> {
    let with_row = |row: &'static AttributeGroup| row.attributes.iter().map(move |known| (known, row));
    TABLE.iter().flat_map(with_row)
}
