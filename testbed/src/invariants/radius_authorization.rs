//! Invariant: every session of a RADIUS user is authorized by exactly one Access-Accept. That Accept was
//! issued for the same user, supplies all attributes, and authorizes no other session.

use std::collections::BTreeMap;

use holdfast_cluster::Effect;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::session_kind::SessionKind;

use super::Invariant;
use super::accounting::{UniqueSessionKey, identity};
use crate::sim::{ObservedEvent, World, is_radius_user};

#[derive(Debug, Default)]
pub(super) struct RadiusAuthorizationInvariant {
    /// For each Accept, by Class: its user and the session that it authorized.
    accepts: BTreeMap<Vec<u8>, (Vec<u8>, Option<UniqueSessionKey>)>,
}

impl Invariant for RadiusAuthorizationInvariant {
    const NAME: &'static str = "radius-authorization";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Accepted { user, class } => {
                self.accepts.insert(class.clone(), (user.clone(), None));
                Ok(())
            }
            ObservedEvent::Effect { effect: Effect::SessionChanged { tunnel, session, row, .. }, .. }
                if row.is_open() && SessionKind::of(row).has_subscriber() =>
            {
                self.check_open_session(world, identity(*tunnel, *session, row), row)
            }
            _ => Ok(()),
        }
    }
}

impl RadiusAuthorizationInvariant {
    fn check_open_session(
        &mut self,
        world: &World,
        session: UniqueSessionKey,
        row: &SessionRow,
    ) -> Result<(), String> {
        let Some(ppp) = &row.ppp else { return Ok(()) };
        let classes = &row.grant.classes;
        let (tunnel, id, ..) = session;
        if !(world.setup.radius && is_radius_user(&ppp.user)) {
            return classes
                .is_empty()
                .ok_or_else(|| format!("session {tunnel}/{id} is a local user's and has {classes:?}"));
        }
        let [class] = &classes[..] else {
            return Err(format!("session {tunnel}/{id} is online with the classes {classes:?}"));
        };
        let identity = row.grant.identity.clone();
        if identity.chargeable_user != *class || identity.server_group.is_empty() {
            return Err(format!(
                "session {tunnel}/{id} has the class {class:?}, but {identity:?} from another Access-Accept"
            ));
        }
        match self.accepts.get_mut(class) {
            None => Err(format!(
                "session {tunnel}/{id} has the class {class:?}, which no Access-Accept contained"
            )),
            Some((user, _)) if *user != ppp.user => Err(format!(
                "session {tunnel}/{id} of {} is online by an Accept for {}",
                ppp.user.escape_ascii(),
                user.escape_ascii()
            )),
            Some((_, Some(other))) if *other != session => Err(format!(
                "the Access-Accept {class:?} has authorized both {}/{} and {tunnel}/{id}",
                other.0, other.1
            )),
            Some((_, used)) => {
                *used = Some(session);
                Ok(())
            }
        }
    }
}
