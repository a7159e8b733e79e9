//! The configuration of a node: a TOML file with overrides from the environment, validated before the node
//! starts.
//!
//! `keys` explains how a key is declared, and `sections` has the declarations of each section.
//! `load` parses the file, `check` finds errors between sections, `warnings` reports unlikely
//! settings, `reload_diff` compares two configurations for a reload, and `generated_docs` produces the
//! manual's tables and the chart's schema. `decisions` applies the settings to tunnels and logins at run time.

mod address_space;
mod check;
mod cluster_wide;
mod decisions;
pub mod dev;
pub mod digest_text;
pub mod error;
pub mod generated_docs;
mod init_template;
mod keys;
mod load;
mod model;
pub mod named_addresses;
pub mod pool_slices;
pub mod radius_attributes;
mod radius_host;
mod redacted;
mod reload_diff;
pub mod sections;
pub mod test_config;
#[cfg(test)]
mod tests;
mod upgrade;
pub mod values;
mod warnings;

pub use crate::radius_attributes::AttributeName;
pub use address_space::AddressSpace;
pub use check::{CertificateFileError, ends_in_0_or_255, is_host};
pub use decisions::forward_selection::ShareDecision;
pub use decisions::vrf_entitlement::{NotEntitled, ServerGroup};
pub use dev::{DevOptions, DevSetup};
pub use error::{LoadError, Location, ValidationError};
pub use init_template::starter;
pub use load::environment;
pub use model::Config;
pub use radius_host::RadiusHost;
pub use redacted::LenientConfig;
pub use reload_diff::ReloadDiff;
pub(crate) use sections::aaa_radius_realm::{AaaConfig, RealmConfig};
pub use sections::aaa_radius_realm::{LocalUse, RadiusConfig, Requirement, TlsSettings, Transport};
pub(crate) use sections::accounting::AccountingConfig;
pub use sections::aggregate::{AggregateConfig, AggregateTerms};
pub use sections::anycast::AnycastConfig;
pub use sections::cluster::{ClusterConfig, MemberConfig, PORT as STANDARD_PEER_PORT, is_cluster_id};
pub(crate) use sections::coa::CoaConfig;
pub use sections::filter::FilterConfig;
pub use sections::forward::{ForwardConfig, RADIUS_TUNNEL_NAME};
pub use sections::history::HistoryConfig;
pub use sections::http::HttpConfig;
pub use sections::ipsec::LacIpsec;
pub(crate) use sections::ipsec::{IpsecConfig, PeerIpsec};
pub use sections::ipv6_prefixes::{PrefixPoolConfig, UserPrefixes, unfit_prefix};
pub use sections::l2tp::L2tpConfig;
pub use sections::lac::LacConfig;
pub use sections::login::{DefaultPools, Duplicate, LoginConfig, NetmaskRoutes};
pub use sections::mediation::{MediationConfig, MirrorHeader};
pub use sections::mppe::Mppe;
pub(crate) use sections::node_tun_log_api::{ApiConfig, LogConfig, NodeConfig};
pub use sections::node_tun_log_api::{FILE as STANDARD_FILE, SOCKET as STANDARD_SOCKET, TunConfig, TunMode};
pub use sections::policy::{PolicyConfig, is_valid_rate};
pub use sections::pool::PoolConfig;
pub use sections::ppp::{AddressConflict, AuthMethod, PPP_MTU_MIN, PppConfig};
pub(crate) use sections::protect::ProtectConfig;
pub use sections::pseudowire::{PSEUDOWIRES_MAX, PseudowireConfig, Signalling};
pub use sections::quality::QualityConfig;
pub use sections::rate_and_ignored_attributes::AttributeSettings;
pub(crate) use sections::rate_and_ignored_attributes::RateAttribute;
pub use sections::site::SiteConfig;
pub use sections::user::UserConfig;
pub(crate) use sections::v3::SiteTransport;
pub use sections::v3::{Digest, Version};
pub use sections::vrf::{DEFAULT_VRF, VrfConfig};
pub use sections::web::{AccountConfig, AccountLimits, Role, WebConfig};
pub(crate) use upgrade::AutoFinalize;
pub use values::member_address::MemberAddress;
pub use values::pattern::Pattern;
pub use values::secret::Secret;
pub use warnings::PAIR_LIMITS;
pub use warnings::stray_variables;
