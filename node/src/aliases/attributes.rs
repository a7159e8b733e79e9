//! The paths under `holdfast::attributes` in earlier releases.

pub use holdfast_config::radius_attributes::{
    Action, AddressingAttribute, AddressingAttribute as Network, AttributeName, Direction, Family,
    MppeAttribute, MppeAttribute as Mppe, QuotaAttribute, RateOrFilterAttribute,
    RateOrFilterAttribute as Service, SessionAttribute, SessionAttribute as Session, UnsupportedRestriction,
    UnsupportedRestriction as Unsupported,
};
pub mod dictionary {
    pub use holdfast_config::radius_attributes::dictionary::{
        Code, FRAMED_PROTOCOL_PPP, NAS_PORT_TYPE_VIRTUAL, TUNNEL_MEDIUM_IPV4, TUNNEL_MEDIUM_IPV6,
        TUNNEL_TYPE_L2TP, name,
    };
    pub mod attribute {
        pub use holdfast_config::radius_attributes::dictionary::attribute::{
            ACCT_AUTHENTIC, ACCT_DELAY_TIME, ACCT_INPUT_GIGAWORDS, ACCT_INPUT_OCTETS, ACCT_INPUT_PACKETS,
            ACCT_INTERIM_INTERVAL, ACCT_LINK_COUNT, ACCT_MULTI_SESSION_ID, ACCT_OUTPUT_GIGAWORDS,
            ACCT_OUTPUT_OCTETS, ACCT_OUTPUT_PACKETS, ACCT_SESSION_ID, ACCT_SESSION_TIME, ACCT_STATUS_TYPE,
            ACCT_TERMINATE_CAUSE, ACCT_TUNNEL_CONNECTION, ACCT_TUNNEL_PACKETS_LOST, CALLBACK_ID,
            CALLBACK_NUMBER, CALLED_STATION_ID, CALLING_STATION_ID, CHAP_CHALLENGE, CHAP_PASSWORD,
            CHARGEABLE_USER_IDENTITY, CLASS, CONNECT_INFO, DELEGATED_IPV6_PREFIX, DELEGATED_IPV6_PREFIX_POOL,
            DNS_SERVER_IPV6_ADDRESS, DS_LITE_TUNNEL_NAME, EAP_MESSAGE, ERROR_CAUSE, EVENT_TIMESTAMP,
            FILTER_ID, FRAMED_COMPRESSION, FRAMED_INTERFACE_ID, FRAMED_IP_ADDRESS, FRAMED_IP_NETMASK,
            FRAMED_IPV6_ADDRESS, FRAMED_IPV6_POOL, FRAMED_IPV6_PREFIX, FRAMED_IPV6_ROUTE, FRAMED_MTU,
            FRAMED_POOL, FRAMED_PROTOCOL, FRAMED_ROUTE, FRAMED_ROUTING, IDLE_TIMEOUT, LOGIN_IP_HOST,
            LOGIN_SERVICE, LOGIN_TCP_PORT, MESSAGE_AUTHENTICATOR, NAS_FILTER_RULE, NAS_IDENTIFIER,
            NAS_IP_ADDRESS, NAS_IPV6_ADDRESS, NAS_PORT, NAS_PORT_ID, NAS_PORT_TYPE, PORT_LIMIT, PROXY_STATE,
            REPLY_MESSAGE, ROUTE_IPV6_INFORMATION, SERVICE_TYPE, SESSION_TIMEOUT, STATE,
            STATEFUL_IPV6_ADDRESS_POOL, TERMINATION_ACTION, TUNNEL_ASSIGNMENT_ID, TUNNEL_CLIENT_AUTH_ID,
            TUNNEL_CLIENT_ENDPOINT, TUNNEL_MEDIUM_TYPE, TUNNEL_PASSWORD, TUNNEL_PREFERENCE,
            TUNNEL_PRIVATE_GROUP_ID, TUNNEL_SERVER_AUTH_ID, TUNNEL_SERVER_ENDPOINT, TUNNEL_TYPE, USER_NAME,
            USER_PASSWORD, VENDOR_SPECIFIC,
        };
    }
    pub mod service_type {
        pub use holdfast_config::radius_attributes::dictionary::service_type::{
            AUTHORIZE_ONLY, FRAMED, OUTBOUND,
        };
    }
    pub mod vendor {
        pub use holdfast_config::radius_attributes::dictionary::vendor::{
            ACCEL_PPP, ADSL_FORUM, AIRESPACE, ARUBA, ASCEND, CAMBIUM, CHILLISPOT, CISCO, COLUBRIS, DLINK,
            ELTEX, ERX, EXPPP, H3C, HUAWEI, JUNIPER, MICROSOFT, MIKROTIK, MPD, NETELASTIC, NOKIA, NOMADIX,
            PFSENSE, REDBACK, ROARING_PENGUIN, RUCKUS, VAS_EXPERTS, WISPR, ZTE,
        };
        pub mod adsl_forum {
            pub use holdfast_config::radius_attributes::dictionary::vendor::adsl_forum::{
                ACTUAL_RATE_DOWN, ACTUAL_RATE_UP,
            };
        }
        pub mod cisco {
            pub use holdfast_config::radius_attributes::dictionary::vendor::cisco::AV_PAIR;
        }
        pub mod microsoft {
            pub use holdfast_config::radius_attributes::dictionary::vendor::microsoft::{
                MPPE_RECV_KEY, MPPE_SEND_KEY, MS_CHAP_CHALLENGE, MS_CHAP_ERROR, MS_CHAP2_RESPONSE,
                MS_CHAP2_SUCCESS,
            };
        }
    }
}
pub mod table {
    pub use holdfast_config::radius_attributes::table::{
        AttributeGroup, AttributeGroup as Row, INTERFACE_CONFIG, KnownAttribute, KnownAttribute as Known,
        TABLE, all,
    };
}
