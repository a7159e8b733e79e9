//! Warns that the node's certificate is about to expire.

use holdfast_cluster::NodeId;
use holdfast_config::ClusterConfig;
use rustls::pki_types::UnixTime;
use time::OffsetDateTime;

use super::{load, now};
use crate::peers::tls::TlsRole;

/// A certificate that expires within this many days causes a warning.
const EXPIRY_WARNING_DAYS: u32 = 30;

/// Returns a warning with the file, the date and the remedy if the certificate expires within a month.
pub fn expiry_warning(cluster: &ClusterConfig, node: NodeId) -> Option<String> {
    let credentials = load(cluster, node).ok()?;
    let (own, between) = credentials.chain.split_first()?;
    let day = std::time::Duration::from_secs(86_400);
    let after =
        |days: u32| UnixTime::since_unix_epoch(std::time::Duration::from_secs(now().as_secs()) + day * days);
    let ended = |days: &u32| {
        let verified = credentials.trust.verify(own, between, after(*days), TlsRole::Dialler);
        verified.is_err()
    };
    // The certificate is valid now. If it is still valid in a month, the days in between need no check.
    let days = Some(EXPIRY_WARNING_DAYS).filter(ended).and_then(|last| (1..=last).find(ended))?;
    let date = (OffsetDateTime::now_utc() + day * (days - 1)).date();
    Some(format!(
        "the certificate {} expires within a day of {date}, after which this node cannot connect to the \
         other members: {}",
        cluster.certificate.display(),
        how_to_replace(node)
    ))
}

/// Returns the instructions for replacing this node's certificate.
pub fn how_to_replace(node: NodeId) -> String {
    format!(
        "run \"holdfast cluster certificate DIR --node {node} --replace\" on the host that has the CA, copy \
         the new files to this node, then run \"holdfast reload\""
    )
}
