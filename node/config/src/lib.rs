//! The configuration of a node: a TOML file with overrides from the environment, validated before the node
//! starts.
//!
//! `keys` explains how a key is declared, and each section has its declarations in a module such as `ppp`.
//! `load` and `read` parse the file, `check` finds errors between sections, `warnings` reports unlikely
//! settings, `reload_diff` compares two configurations for a reload, and `generated_docs` produces the
//! manual's tables and the chart's schema.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod accounting;
mod addresses;
mod aggregate;
mod anycast;
mod attribute_settings;
pub mod attributes;
mod check;
mod cluster;
pub mod coa;
pub mod dev;
mod diff;
pub mod duration;
mod filter;
mod forward;
mod history;
pub mod http;
mod ipsec;
mod keys;
mod l2tp;
pub mod least;
mod lines;
mod load;
mod login;
mod member_address;
pub mod mistake;
pub mod model;
mod mppe;
pub mod networks;
mod node;
pub mod pattern;
pub mod pem;
mod policy;
mod pool;
mod ppp;
mod prefixes;
mod protect;
mod pseudowire;
mod quality;
mod radius;
mod read;
pub mod reference;
pub mod secret;
mod secret_file;
mod sections;
mod sense;
mod shared;
mod site;
mod starter;
#[cfg(test)]
mod tests;
mod text;
mod upgrade;
mod user;
mod v3;
mod values;
pub mod web;

pub use crate::attributes::AttributeName;
pub use accounting::AccountingConfig;
pub use aggregate::{AggregateConfig, AggregateTerms};
pub use anycast::AnycastConfig;
pub use attribute_settings::{AttributeSettings, RateAttribute};
pub use check::{Finding, JudgeFiles, is_host, odd_end};
pub use cluster::{ClusterConfig, MemberConfig, PORT as STANDARD_PEER_PORT, is_cluster_id};
pub use coa::CoaConfig;
pub use dev::{Dev, DevOptions, DialIn};
pub use diff::Reload;
pub use filter::FilterConfig;
pub use forward::{BY_RADIUS, ForwardConfig};
pub use history::HistoryConfig;
pub use http::HttpConfig;
pub use ipsec::{IpsecConfig, LacIpsec, PeerIpsec};
pub use l2tp::{L2tpConfig, LacConfig};
pub use load::environment;
pub use login::{DefaultPools, Duplicate, LoginConfig, NetmaskRoutes};
pub use member_address::MemberAddress;
pub use mistake::{LoadError, Location, Mistake};
pub use model::Config;
pub use mppe::Mppe;
pub use node::{
    ApiConfig, FILE as STANDARD_FILE, LogConfig, NodeConfig, SOCKET as STANDARD_SOCKET, TunConfig, TunMode,
};
pub use pattern::Pattern;
pub use policy::{PolicyConfig, is_rate};
pub use pool::PoolConfig;
pub use ppp::{AddressConflict, AuthMethod, PppConfig};
pub use prefixes::{LINK_LENGTH, PrefixPoolConfig, UserPrefixes, unfit as unfit_prefix};
pub use protect::ProtectConfig;
pub use pseudowire::{PSEUDOWIRES_MAX, PseudowireConfig, PseudowireMode, Signalling};
pub use quality::QualityConfig;
pub use radius::{AaaConfig, LocalUse, RadiusConfig, RealmConfig, Requirement, TlsSettings, Transport};
pub use secret::Secret;
pub use sense::PAIR_LIMITS;
pub use sense::stray_variables;
pub use site::SiteConfig;
pub use starter::starter;
pub use upgrade::AutoFinalize;
pub use user::UserConfig;
pub use v3::{Digest, SiteTransport, Version};
pub use web::{AccountConfig, Role, WebConfig};

use holdfast_common::logging;
use holdfast_dataplane as dataplane;
use holdfast_lns as lns;
