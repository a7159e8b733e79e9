//! Refuses a CoA-Request that would change how a session relates to the other lines of its customer. Only a login
//! decides that, so an ACK would confirm a move of the traffic that does not happen.

use holdfast_aaa::coa::{ErrorCause, NakReason};
use holdfast_aaa::radius::classification::ClassifiedAttribute;
use holdfast_config::radius_attributes::{Action, AddressingAttribute};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::multi_line::{LineSettings, configured_bond};
use holdfast_protocol::SessionIds;

/// `wanted` comes from the request's policy with `multi_line`, if it names one. `repeated` are its unchangeable
/// attributes.
pub(super) fn check(
    shared: &NodeHandles,
    ids: SessionIds,
    wanted: &LineSettings,
    repeated: &[ClassifiedAttribute<'_>],
) -> Result<(), NakReason> {
    // A session without `multi_line` shares no address, so a new product with that setting can wait for its next login.
    let Some(line) = shared.directory.customer_lines().multi_line(ids).cloned() else {
        return Ok(());
    };
    let mut groups =
        repeated.iter().filter(|item| item.action == Action::Network(AddressingAttribute::LineGroup));
    if wanted.metric.is_none_or(|metric| (metric, wanted.bond) == (line.metric, configured_bond(&line)))
        && groups.all(|item| line.is_named && item.value.value == line.group)
    {
        return Ok(());
    }
    let why = "multi_line, the metric and the line group of an active session cannot change; disconnect \
               the session instead";
    Err(NakReason::new(ErrorCause::UnsupportedAttribute, why))
}
