//! Opens the sockets for L2TPv3 over IP protocol 115, and reports when the configuration needs them but they
//! are not open.

use std::io;

use holdfast_config::Config;
use holdfast_io::SocketGroup;

/// The result of opening the raw sockets at start-up.
#[derive(Debug)]
pub enum IpTransportState {
    /// The configuration did not need the sockets.
    Unused,
    /// The sockets are open for all shards.
    Open,
    /// Opening failed, and the node runs without the sockets.
    Failed(io::Error),
}

impl IpTransportState {
    /// Opens the sockets if the configuration needs them. A failure does not stop the node, because L2TP over
    /// UDP works without them.
    pub fn open(config: &Config, sockets: &mut SocketGroup) -> Self {
        if !config.uses_ip_transport() {
            return Self::Unused;
        }
        let opened = sockets.add_ip_transport().map_or_else(Self::Failed, |()| Self::Open);
        opened.warning(config).inspect(|warning| tracing::warn!("{warning}"));
        opened
    }

    /// Returns the warning for `holdfast status` if the sockets are needed but not open.
    pub fn warning(&self, config: &Config) -> Option<String> {
        let cause = match self {
            Self::Unused => "restart this node to open its sockets".to_owned(),
            Self::Failed(error) => format!("{error}; give the daemon CAP_NET_RAW and restart it"),
            Self::Open => return None,
        };
        let remedy = "or use only UDP, with [l2tp] over_ip = false and no [[site]] with transport = \"ip\"";
        config
            .uses_ip_transport()
            .then(|| format!("L2TPv3 over IP protocol 115 does not work: {cause}, {remedy}"))
    }
}
