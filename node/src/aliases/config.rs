//! The paths under `holdfast::config` in earlier releases.

pub use crate::attributes;
pub use crate::config::{generated_docs as reference, least as test_config};
pub use holdfast_config::{
    AaaConfig, AccountConfig, AccountLimits, AccountingConfig, AddressConflict, AddressSpace,
    AggregateConfig, AggregateTerms, AnycastConfig, ApiConfig, AttributeName, AttributeSettings, AuthMethod,
    AutoFinalize, CertificateCheck, CertificateCheck as JudgeFiles, CertificateFileError,
    CertificateFileError as Finding, ClusterConfig, CoaConfig, Config, DEFAULT_VRF, DefaultPools, DevOptions,
    DevSetup, DevSetup as Dev, DialInInstructions, DialInInstructions as DialIn, Digest, Duplicate,
    FilterConfig, ForwardConfig, HistoryConfig, HttpConfig, IpsecConfig, L2tpConfig, LINK_LENGTH, LacConfig,
    LacIpsec, LenientConfig, LoadError, LocalUse, Location, Location as Place, LogConfig, LoginConfig,
    MemberAddress, MemberConfig, Mppe, NetmaskRoutes, NodeConfig, PAIR_LIMITS, PSEUDOWIRES_MAX, Pattern,
    PeerIpsec, PolicyConfig, PoolConfig, PppConfig, PrefixPoolConfig, ProtectConfig, PseudowireConfig,
    PseudowireMode, QualityConfig, RADIUS_TUNNEL_NAME, RADIUS_TUNNEL_NAME as BY_RADIUS, RadiusConfig,
    RateAttribute, RealmConfig, ReloadDiff, ReloadDiff as Reload, Requirement, Role, STANDARD_FILE,
    STANDARD_PEER_PORT, STANDARD_SOCKET, Secret, Signalling, SiteConfig, SiteTransport, TlsSettings,
    Transport, TunConfig, TunMode, UserConfig, UserPrefixes, ValidationError, ValidationError as Mistake,
    Version, VrfConfig, WebConfig, ends_in_0_or_255, ends_in_0_or_255 as odd_end, environment, is_cluster_id,
    is_host, is_valid_rate, is_valid_rate as is_rate, starter, stray_variables, unfit_prefix,
};
pub mod accounting {
    pub use holdfast_config::sections::accounting::AccountingConfig;
}
pub mod coa {
    pub use holdfast_config::sections::coa::{Client, CoaConfig, Policy, check};
}
pub mod dev {
    pub use holdfast_config::dev::{
        DEMO, DevOptions, DevSetup, DevSetup as Dev, DialInInstructions, DialInInstructions as DialIn,
        data_dir, socket,
    };
}
pub mod duration {
    pub use holdfast_config::values::duration::{format, parse};
}
pub mod error {
    pub use holdfast_config::error::{LoadError, Location, ValidationError};
}
pub mod generated_docs {
    pub use holdfast_config::generated_docs::{chart_restart_keys, chart_schema, with_key_tables};
}
pub mod http {
    pub use holdfast_config::sections::http::{HttpConfig, TlsFiles};
}
pub mod least {
    pub use holdfast_config::test_config::{parse, with};
}
pub mod mistake {
    pub use holdfast_config::error::{
        LoadError, Location, Location as Place, ValidationError, ValidationError as Mistake,
    };
}
pub mod model {
    pub use holdfast_config::model::Config;
    pub use holdfast_config::{
        AddressConflict, AnycastConfig, ApiConfig, AuthMethod, ClusterConfig, L2tpConfig, LacConfig,
        LogConfig, MemberConfig, NodeConfig, PoolConfig, PppConfig, TunConfig, TunMode, UserConfig,
    };
}
pub mod networks {
    pub use holdfast_config::values::reserved_networks::{
        AssignmentError, AssignmentError as Misfit, InfrastructureAddresses, InfrastructureAddresses as Own,
        NON_POOL_NETWORKS_MAX, NON_POOL_NETWORKS_MAX as OUTSIDE_MAX, NetIndex, ROUTES_MAX, check, fixed,
        overlapping_reserved_range, overlapping_reserved_range as nobodys, reserved_ranges,
        reserved_ranges as nobodys_all, route_of_netmask,
    };
}
pub mod pattern {
    pub use holdfast_config::values::pattern::Pattern;
}
pub mod pem {
    pub use holdfast_config::values::pem::{certificates, private_key};
}
pub mod pool_slices {
    pub use holdfast_config::pool_slices::{
        PoolPartition, SLICE_BITS, ipv6_slice_containing, ipv6_slices, slice, slices,
    };
}
pub mod radius_attributes {
    pub use crate::attributes::dictionary;
    pub use holdfast_config::radius_attributes::{
        Action, AddressingAttribute, AttributeName, Direction, Family, MppeAttribute, QuotaAttribute,
        RateOrFilterAttribute, SessionAttribute, UnsupportedRestriction,
    };
    pub mod table {
        pub use holdfast_config::radius_attributes::table::{
            AttributeGroup, INTERFACE_CONFIG, KnownAttribute, TABLE, all,
        };
    }
}
pub mod secret {
    pub use holdfast_config::values::secret::Secret;
}
pub mod sections {
    pub use crate::config::{accounting, coa, http, web};
}
pub mod values {
    pub use crate::config::{duration, pattern, pem, secret};
    pub mod community {
        pub use holdfast_config::values::community::{Community, METRICS_PER_TAG, TAG_MAX, TagCommunity};
    }
    pub mod reserved_networks {
        pub use holdfast_config::values::reserved_networks::{
            AssignmentError, InfrastructureAddresses, NON_POOL_NETWORKS_MAX, NetIndex, ROUTES_MAX, check,
            fixed, overlapping_reserved_range, reserved_ranges, route_of_netmask,
        };
    }
}
pub mod web {
    pub use holdfast_config::sections::web::{
        ACCOUNTS_MAX, AccountConfig, AccountLimits, Expiry, LIMITED_TOKEN_SCHEME, PASSWORD_SCHEME, PORT,
        PasswordHash, Role, SSO_NAME_PREFIX, SingleSignOn, TOKEN_SCHEME, WebConfig, parse_realm,
    };
}
