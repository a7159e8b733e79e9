//! Refuses a CoA-Request that would give a route other BGP communities, because only a login sets a route's tag.

use holdfast_aaa::coa::{ErrorCause, NakReason};
use holdfast_aaa::radius::classification::ClassifiedAttribute;
use holdfast_aaa::radius::reply::routes::{route4, route6, tag};
use holdfast_cluster::records::Prefix;
use holdfast_config::radius_attributes::{Action, AddressingAttribute};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::grant_row;
use holdfast_protocol::SessionIds;

/// `repeated` are the request's unchangeable attributes. A route without a tag matches, as in accounting records.
pub(super) fn check(
    shared: &NodeHandles,
    ids: SessionIds,
    repeated: &[ClassifiedAttribute<'_>],
) -> Result<(), NakReason> {
    let config = shared.config.load_full();
    let has_community = |tag| config.anycast.iter().any(|anycast| anycast.metric_offset(tag).is_some());
    let wanted =
        Vec::from_iter(repeated.iter().filter_map(tagged_route).filter(|(_, tag)| has_community(*tag)));
    let routes = shared.directory.granted(ids, |grant| Some(grant.routes.clone())).unwrap_or_default();
    if wanted.iter().all(|(net, tag)| routes.iter().any(|own| own.network == *net && own.tag == *tag)) {
        return Ok(());
    }
    let why = "the tag of an active session's route cannot change; disconnect the session instead";
    Err(NakReason::new(ErrorCause::UnsupportedAttribute, why))
}

fn tagged_route(item: &ClassifiedAttribute<'_>) -> Option<(Prefix, u32)> {
    let (route, _) = match item.action {
        Action::Network(AddressingAttribute::Route) => route4(&item.value).ok()?,
        Action::Network(AddressingAttribute::Route6) => route6(&item.value).ok()?,
        _ => return None,
    };
    Some((grant_row::prefix(route.net), tag(&item.value)?))
}
