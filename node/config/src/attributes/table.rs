//! The one table that decides what happens to each attribute of an Access-Accept or CoA-Request.
//!
//! An attribute that is not listed has no effect and is reported. docs/radius-attributes.md shows this table, and a test compares the two.

use super::Direction::{Down, Up};
use super::Family::{V4, V6};
use super::dictionary::vendor::{
    ACCEL_PPP, ASCEND, CHILLISPOT, CISCO, ERX, HUAWEI, MICROSOFT, MIKROTIK, NOKIA, REDBACK, ROARING_PENGUIN,
    WISPR, cisco, microsoft,
};
use super::dictionary::{self, attribute as a};
use super::{Action, Mppe, Network as N, Service as S, Session, Unsupported as U};

/// Attributes that Holdfast treats alike.
#[derive(Debug)]
pub struct Row {
    /// What happens to them.
    pub action: Action,
    /// The same in words, for the manual and for `holdfast radius test`.
    pub effect: &'static str,
    /// Which attributes.
    pub attributes: &'static [Known],
}

/// One attribute of the table.
#[derive(Debug)]
pub struct Known {
    /// `None` for an attribute outside Vendor-Specific.
    pub vendor: Option<u32>,
    /// Its number.
    pub kind: u8,
    /// As in FreeRADIUS's dictionaries.
    pub name: &'static str,
    /// For Cisco-AVPair the pair's key, or `KEY=COMMAND` for an interface command. A key that ends in `*` stands for all that begin so.
    pub key: &'static str,
}

/// The key of the Cisco pair that carries interface commands.
pub const INTERFACE_CONFIG: &str = "lcp:interface-config";

const BIT: u64 = 1;
const KBIT: u64 = 1_000;

const fn standard(kind: u8) -> Known {
    let name = dictionary::name(kind).expect("the dictionary has every standard attribute of the table");
    unassigned(kind, name)
}

/// A number outside Vendor-Specific that a vendor uses without an assignment by IANA.
const fn unassigned(kind: u8, name: &'static str) -> Known {
    Known {
        vendor: None,
        kind,
        name,
        key: "",
    }
}

const fn vsa(vendor: u32, kind: u8, name: &'static str) -> Known {
    Known {
        vendor: Some(vendor),
        ..unassigned(kind, name)
    }
}

const fn pair(key: &'static str) -> Known {
    Known {
        key,
        ..vsa(CISCO, cisco::AV_PAIR, "Cisco-AVPair")
    }
}

macro_rules! command {
    ($words:literal) => {
        pair(concat!("lcp:interface-config=", $words))
    };
}

macro_rules! rows {
    ($($action:expr, $effect:literal: $($known:expr),+;)*) => {
        &[$(Row { action: $action, effect: $effect, attributes: &[$($known),+] }),*]
    };
}

/// Every row, in the manual's order.
pub static TABLE: &[Row] = rows! {
    Action::Session(Session::Envelope), "part of the RADIUS exchange":
        standard(a::MESSAGE_AUTHENTICATOR), standard(a::PROXY_STATE), standard(a::EVENT_TIMESTAMP);
    Action::Session(Session::ServiceType), "must be Framed-User, or Outbound-User for a switched session": standard(a::SERVICE_TYPE);
    Action::Session(Session::FramedProtocol), "must be PPP": standard(a::FRAMED_PROTOCOL);
    Action::Session(Session::UserName), "user name in accounting": standard(a::USER_NAME);
    Action::Session(Session::Class), "repeated in accounting": standard(a::CLASS);
    Action::Session(Session::ChargeableUser), "repeated in accounting": standard(a::CHARGEABLE_USER_IDENTITY);
    Action::Session(Session::State), "stored with the session": standard(a::STATE);
    Action::Session(Session::ReplyMessage), "text of the PAP Ack or CHAP Success": standard(a::REPLY_MESSAGE);
    Action::Session(Session::MsChapSuccess), "the authenticator response, which MS-CHAPv2 requires":
        vsa(MICROSOFT, microsoft::MS_CHAP2_SUCCESS, "MS-CHAP2-Success");
    Action::Mppe(Mppe::Policy), "Encryption-Required makes MPPE required; Encryption-Allowed leaves it to the configuration":
        vsa(MICROSOFT, 7, "MS-MPPE-Encryption-Policy");
    Action::Mppe(Mppe::Command), "makes MPPE optional, or required with the word required": command!("ppp encrypt");
    Action::Mppe(Mppe::Types), "MPPE is used only if 128-bit keys are allowed": vsa(MICROSOFT, 8, "MS-MPPE-Encryption-Types");
    Action::Mppe(Mppe::Key(Down)), "the MPPE key for downstream packets": vsa(MICROSOFT, microsoft::MPPE_SEND_KEY, "MS-MPPE-Send-Key");
    Action::Mppe(Mppe::Key(Up)), "the MPPE key for upstream packets": vsa(MICROSOFT, microsoft::MPPE_RECV_KEY, "MS-MPPE-Recv-Key");
    Action::Session(Session::TerminationAction), "a session always ends at its timeout; a request to reauthenticate is reported":
        standard(a::TERMINATION_ACTION);
    Action::Session(Session::SessionTimeout), "maximum session time in seconds":
        standard(a::SESSION_TIMEOUT), vsa(ASCEND, 194, "Ascend-Maximum-Time"), vsa(CISCO, 194, "Cisco-Maximum-Time");
    Action::Session(Session::IdleTimeout), "maximum time without traffic in seconds":
        standard(a::IDLE_TIMEOUT), vsa(ASCEND, 244, "Ascend-Idle-Limit"), vsa(CISCO, 244, "Cisco-Idle-Limit");
    Action::Session(Session::InterimInterval), "seconds between Interim-Updates, at least 60": standard(a::ACCT_INTERIM_INTERVAL);

    Action::Network(N::Address), "fixed IPv4 address": standard(a::FRAMED_IP_ADDRESS);
    Action::Network(N::Netmask), "routes the network of the fixed address to the subscriber": standard(a::FRAMED_IP_NETMASK);
    Action::Network(N::Pool { is_standard: true }), "IPv4 pool": standard(a::FRAMED_POOL);
    Action::Network(N::Pool { is_standard: false }), "IPv4 pool, unless there is a Framed-Pool":
        vsa(ERX, 2, "ERX-Address-Pool-Name"), pair("ip:addr-pool"), command!("peer default ip address pool");
    Action::Network(N::Route), "IPv4 route to the subscriber": standard(a::FRAMED_ROUTE), pair("ip:route");
    Action::Network(N::Route6), "IPv6 route to the subscriber": standard(a::FRAMED_IPV6_ROUTE);
    Action::Network(N::LinkPrefix), "the /64 of the link; a /128 is read as Framed-IPv6-Address":
        standard(a::FRAMED_IPV6_PREFIX), vsa(ERX, 129, "ERX-IPv6-NdRa-Prefix");
    Action::Network(N::LinkPool), "pool for the /64 of the link":
        standard(a::FRAMED_IPV6_POOL), vsa(ERX, 157, "ERX-IPv6-NdRa-Pool-Name");
    Action::Network(N::StatefulPool), "pool for the /64 of the link, if nothing else names one": standard(a::STATEFUL_IPV6_ADDRESS_POOL);
    Action::Network(N::Address6), "the /64 of the link and the interface identifier":
        standard(a::FRAMED_IPV6_ADDRESS), vsa(NOKIA, 99, "Alc-Ipv6-Address");
    Action::Network(N::InterfaceId), "IPv6 interface identifier": standard(a::FRAMED_INTERFACE_ID);
    Action::Network(N::DelegatedPrefix), "prefix delegated by DHCPv6": standard(a::DELEGATED_IPV6_PREFIX);
    Action::Network(N::DelegatedPool), "pool for the delegated prefix":
        standard(a::DELEGATED_IPV6_PREFIX_POOL), vsa(ERX, 161, "ERX-IPv6-Delegated-Pool-Name"),
        vsa(MIKROTIK, 22, "Mikrotik-Delegated-IPv6-Pool");
    Action::Network(N::Dns { is_primary: true }), "first IPv4 DNS server":
        vsa(MICROSOFT, 28, "MS-Primary-DNS-Server"), vsa(ERX, 4, "ERX-Primary-Dns"), vsa(NOKIA, 9, "Alc-Primary-Dns"),
        vsa(HUAWEI, 135, "Huawei-Primary-DNS"), vsa(ASCEND, 135, "Ascend-Client-Primary-DNS"),
        unassigned(135, "X-Ascend-Client-Primary-DNS");
    Action::Network(N::Dns { is_primary: false }), "second IPv4 DNS server":
        vsa(MICROSOFT, 29, "MS-Secondary-DNS-Server"), vsa(ERX, 5, "ERX-Secondary-Dns"), vsa(NOKIA, 10, "Alc-Secondary-Dns"),
        vsa(HUAWEI, 136, "Huawei-Secondary-DNS"), vsa(ASCEND, 136, "Ascend-Client-Secondary-DNS"),
        unassigned(136, "X-Ascend-Client-Secondary-DNS");
    Action::Network(N::DnsList), "IPv4 DNS servers": pair("ip:dns-servers");
    Action::Network(N::Dns6 { is_primary: true }), "first IPv6 DNS server": vsa(ERX, 47, "ERX-Ipv6-Primary-Dns");
    Action::Network(N::Dns6 { is_primary: false }), "IPv6 DNS server":
        standard(a::DNS_SERVER_IPV6_ADDRESS), vsa(ERX, 48, "ERX-Ipv6-Secondary-Dns"), vsa(NOKIA, 105, "Alc-Ipv6-Primary-Dns"),
        vsa(NOKIA, 106, "Alc-Ipv6-Secondary-Dns");
    Action::Network(N::Mtu), "largest IP packet to the subscriber": standard(a::FRAMED_MTU);

    Action::Service(S::FilterId), "name of a filter or policy, or rate limits as DOWN/UP in kbit/s": standard(a::FILTER_ID);
    Action::Service(S::FilterRules), "filter rules of the session": standard(a::NAS_FILTER_RULE);
    Action::Service(S::Filter), "name of a filter or policy, for both directions":
        vsa(CISCO, 57, "Cisco-In-ACL"), vsa(CISCO, 58, "Cisco-Out-ACL"), vsa(CISCO, 60, "Cisco-Sub-Activate-Service"),
        pair("subscriber:service-name"), pair("subscriber:sa"),
        vsa(ERX, 10, "ERX-Ingress-Policy-Name"), vsa(ERX, 11, "ERX-Egress-Policy-Name"), vsa(ERX, 65, "ERX-Service-Activate"),
        vsa(ERX, 106, "ERX-IPv6-Ingress-Policy-Name"), vsa(ERX, 107, "ERX-IPv6-Egress-Policy-Name");
    Action::Service(S::OptionalFilter), "name of a filter or policy; reported if the configuration has none of that name":
        vsa(MIKROTIK, 19, "Mikrotik-Address-List"), vsa(MIKROTIK, 3, "Mikrotik-Group"), vsa(NOKIA, 12, "Alc-Subsc-Prof-Str");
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
        vsa(REDBACK, 87, "Qos-Policing-Profile-Name");
    Action::Service(S::Policy(Down)), "name of a policy; limited to the download when the upload has its own policy":
        vsa(CISCO, 38, "Cisco-Policy-Down"), vsa(CISCO, 56, "Cisco-Sub-QoS-Pol-Out"), pair("ip:sub-qos-policy-out"),
        vsa(HUAWEI, 182, "Huawei-Down-QOS-Profile-Name"), vsa(REDBACK, 88, "Qos-Metering-Profile-Name");
    Action::Service(S::ServicePolicy), "name of a policy for one direction, or a rate limit in kbit/s": command!("service-policy");
    Action::Service(S::Rate(Up, BIT)), "upload rate limit in bit/s":
        vsa(WISPR, 7, "WISPr-Bandwidth-Max-Up"), vsa(HUAWEI, 2, "Huawei-Input-Average-Rate");
    Action::Service(S::Rate(Down, BIT)), "download rate limit in bit/s":
        vsa(WISPR, 8, "WISPr-Bandwidth-Max-Down"), vsa(HUAWEI, 5, "Huawei-Output-Average-Rate"),
        vsa(ASCEND, 255, "Ascend-Xmit-Rate"), unassigned(255, "X-Ascend-Xmit-Rate");
    Action::Service(S::Rate(Up, KBIT)), "upload rate limit in kbit/s":
        vsa(ROARING_PENGUIN, 1, "RP-Upstream-Speed-Limit"), vsa(CHILLISPOT, 4, "ChilliSpot-Bandwidth-Max-Up"),
        unassigned(230, "PPPD-Upstream-Speed-Limit");
    Action::Service(S::Rate(Down, KBIT)), "download rate limit in kbit/s":
        vsa(ROARING_PENGUIN, 2, "RP-Downstream-Speed-Limit"), vsa(CHILLISPOT, 5, "ChilliSpot-Bandwidth-Max-Down"),
        unassigned(231, "PPPD-Downstream-Speed-Limit");
    Action::Service(S::PeakRate(Up)), "upload rate limit in bit/s, unless another attribute sets it": vsa(HUAWEI, 3, "Huawei-Input-Peak-Rate");
    Action::Service(S::PeakRate(Down)), "download rate limit in bit/s, unless another attribute sets it": vsa(HUAWEI, 6, "Huawei-Output-Peak-Rate");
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

    Action::Tunnel { is_read: true }, "switches the session to another LNS":
        standard(a::TUNNEL_TYPE), standard(a::TUNNEL_MEDIUM_TYPE), standard(a::TUNNEL_SERVER_ENDPOINT), standard(a::TUNNEL_PASSWORD),
        standard(a::TUNNEL_ASSIGNMENT_ID), standard(a::TUNNEL_PREFERENCE), standard(a::TUNNEL_CLIENT_AUTH_ID), pair("vpdn:*");
    Action::Tunnel { is_read: false }, "asks for tunnel switching, but the value is not used":
        standard(a::TUNNEL_CLIENT_ENDPOINT), standard(a::TUNNEL_PRIVATE_GROUP_ID), standard(a::TUNNEL_SERVER_AUTH_ID),
        vsa(ERX, 8, "ERX-Tunnel-Virtual-Router"), vsa(ERX, 9, "ERX-Tunnel-Password"), vsa(ERX, 64, "ERX-Tunnel-Group"),
        vsa(ERX, 91, "ERX-Tunnel-Switch-Profile"), vsa(NOKIA, 46, "Alc-Tunnel-Group"), vsa(HUAWEI, 96, "Huawei-Tunnel-Group-Name"),
        vsa(ASCEND, 127, "Ascend-Tunneling-Protocol"), vsa(ASCEND, 129, "Ascend-Primary-Home-Agent"),
        vsa(REDBACK, 15, "Tunnel-Domain"), vsa(REDBACK, 29, "Tunnel-Group");

    Action::Unsupported(U::Vrf), "Holdfast has no VRFs":
        pair("ip:vrf-id"), pair("ip:vrf"), pair("ip:vpn-id"), command!("ip vrf"), command!("vrf"),
        vsa(ERX, 1, "ERX-Virtual-Router-Name"), vsa(ERX, 25, "ERX-Redirect-VR-Name"), vsa(ERX, 45, "ERX-IpV6-Virtual-Router"),
        vsa(HUAWEI, 94, "Huawei-VPN-Instance"), vsa(NOKIA, 17, "Alc-Retail-Serv-Id"), vsa(NOKIA, 100, "Alc-Serv-Id"),
        vsa(ASCEND, 102, "Ascend-VRouter-Name"), vsa(REDBACK, 4, "Context-Name"), vsa(ACCEL_PPP, 1, "Accel-VRF-Name");
    Action::Unsupported(U::Filter), "Holdfast cannot read this kind of filter":
        vsa(ASCEND, 90, "Ascend-Filter"), vsa(ASCEND, 242, "Ascend-Data-Filter"), unassigned(242, "X-Ascend-Data-Filter"),
        vsa(CISCO, 242, "Cisco-Data-Filter"), pair("ip:traffic-class"), pair("ACS:CiscoSecure-Defined-ACL"), command!("shutdown"),
        vsa(ERX, 191, "ERX-Input-Interface-Filter"), vsa(ERX, 192, "ERX-Output-Interface-Filter"), vsa(HUAWEI, 82, "Huawei-Data-Filter"),
        vsa(NOKIA, 134, "Alc-Subscriber-Filter"), vsa(NOKIA, 158, "Alc-Nas-Filter-Rule-Shared"),
        vsa(NOKIA, 159, "Alc-Ascend-Data-Filter-Host-Spec"), vsa(MICROSOFT, 22, "MS-Filter"), vsa(MICROSOFT, 36, "MS-Quarantine-IPFilter"),
        vsa(MICROSOFT, 51, "MS-IPv6-Filter"), vsa(REDBACK, 164, "Dynamic-Policy-Filter");
    Action::Unsupported(U::Redirect), "Holdfast redirects only with the portal of a filter":
        vsa(WISPR, 4, "WISPr-Redirection-URL"), pair("url-redirect"), pair("url-redirect-acl"), pair("ip:l4redirect"),
        pair("sub-pbr-policy-in"), command!("ip policy"), command!("ipv6 policy"), vsa(CISCO, 59, "Cisco-Sub-PBR-Policy-In"),
        vsa(CISCO, 209, "Cisco-IP-Direct"), vsa(ASCEND, 209, "Ascend-IP-Direct"), vsa(ERX, 175, "ERX-Redirect-GW-Address"),
        vsa(HUAWEI, 27, "Huawei-PortalURL"), vsa(HUAWEI, 87, "Huawei-Policy-Route"), vsa(HUAWEI, 140, "Huawei-HTTP-Redirect-URL"),
        vsa(NOKIA, 177, "Alc-Portal-Url"), vsa(REDBACK, 92, "Forward-Policy"), vsa(REDBACK, 107, "HTTP-Redirect-Profile-Name"),
        vsa(REDBACK, 165, "HTTP-Redirect-URL");
    Action::Unsupported(U::Rate), "Holdfast cannot read this kind of rate limit":
        vsa(ERX, 177, "ERX-Cos-Shaping-Rate"), vsa(NOKIA, 126, "Alc-Subscriber-QoS-Override"), vsa(REDBACK, 10, "Rate-Limit-Rate"),
        vsa(REDBACK, 12, "Police-Rate"), vsa(REDBACK, 156, "QOS-Rate-Inbound"), vsa(REDBACK, 157, "QOS-Rate-Outbound");
    Action::Unsupported(U::Quota), "Holdfast does not end a session at a data volume or a date":
        vsa(MIKROTIK, 1, "Mikrotik-Recv-Limit"), vsa(MIKROTIK, 2, "Mikrotik-Xmit-Limit"), vsa(MIKROTIK, 17, "Mikrotik-Total-Limit"),
        vsa(MIKROTIK, 14, "Mikrotik-Recv-Limit-Gigawords"), vsa(MIKROTIK, 15, "Mikrotik-Xmit-Limit-Gigawords"),
        vsa(MIKROTIK, 18, "Mikrotik-Total-Limit-Gigawords"), vsa(CHILLISPOT, 1, "ChilliSpot-Max-Input-Octets"),
        vsa(CHILLISPOT, 2, "ChilliSpot-Max-Output-Octets"), vsa(CHILLISPOT, 3, "ChilliSpot-Max-Total-Octets"),
        vsa(HUAWEI, 15, "Huawei-Remanent-Volume"), unassigned(227, "Session-Octets-Limit"), vsa(WISPR, 9, "WISPr-Session-Terminate-Time");

    Action::Ignore, "has no effect":
        vsa(MICROSOFT, 12, "MS-CHAP-MPPE-Keys"), vsa(MICROSOFT, 30, "MS-Primary-NBNS-Server"), vsa(MICROSOFT, 31, "MS-Secondary-NBNS-Server"),
        vsa(WISPR, 5, "WISPr-Bandwidth-Min-Up"),
        vsa(WISPR, 6, "WISPr-Bandwidth-Min-Down"), vsa(MIKROTIK, 11, "Mikrotik-Mark-Id"), pair("ip:ip-unnumbered"), command!("ip unnumbered");
};

/// Every attribute of the table, with its row.
pub fn all() -> impl Iterator<Item = (&'static Known, &'static Row)> {
    let with_row = |row: &'static Row| row.attributes.iter().map(move |known| (known, row));
    TABLE.iter().flat_map(with_row)
}
