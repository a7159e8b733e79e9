//! Checks that the XDP maps and the table of each packet thread equal what a node's rows imply.

use std::collections::BTreeSet;

use holdfast_api::{ClientError, ErrorCode, Reply, Request};

use super::{POLL, format_violations, running};
use crate::cluster::node::Node;
use crate::cluster::topology::ChaosLab;
use crate::node_api;

/// Sessions come and go during an audit, so a difference counts only if this many audits in a row have it.
const AUDITS: usize = 10;
/// How often a node is asked at most. One that is starting refuses the request.
const REQUESTS_MAX: usize = 60;

/// The result for all running nodes.
#[derive(Debug)]
pub struct ForwardingCheck {
    /// What has been compared on each node.
    pub summary: String,
    pub violations: Vec<String>,
}

pub fn check(bed: &ChaosLab) -> ForwardingCheck {
    let (mut summaries, mut violations) = (Vec::new(), Vec::new());
    for node in running(bed) {
        let (summary, differences) = audit(node);
        summaries.push(format!("node {} {summary}", node.id));
        violations.extend(differences.iter().map(|what| format!("node {}, {what}", node.id)));
    }
    ForwardingCheck {
        summary: format!("forwarding: {}", summaries.join("; ")),
        violations: format_violations("forwarding", violations),
    }
}

/// Returns what was compared, and the lasting differences.
fn audit(node: &Node) -> (String, BTreeSet<String>) {
    let (mut lasting, mut audits, mut failure) = (BTreeSet::new(), 0, String::new());
    for _ in 0..REQUESTS_MAX {
        match node_api::send_request(&node.socket(), Request::AuditForwarding)
            .map(|mut replies| replies.pop())
        {
            Ok(Some(Reply::ForwardingAudit { sessions, fast_sessions, differences })) => {
                lasting = differences.into_iter().filter(|it| audits == 0 || lasting.contains(it)).collect();
                audits += 1;
                if lasting.is_empty() || audits == AUDITS {
                    return (format!("has {sessions} sessions, {fast_sessions} in XDP"), lasting);
                }
            }
            Err(ClientError::Refused(error)) if error.code == ErrorCode::BadRequest => {
                return ("runs a release without audits".to_owned(), BTreeSet::new());
            }
            other => failure = format!("no audit: {other:?}"),
        }
        std::thread::sleep(POLL);
    }
    ("does not answer".to_owned(), BTreeSet::from([failure]))
}
