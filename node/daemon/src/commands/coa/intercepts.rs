//! Carries out the intercept order of a CoA-Request. It becomes an order of the table, so the session's row and its
//! owner are not involved.

use std::collections::BTreeMap;
use std::net::IpAddr;

use holdfast_aaa::coa::{ErrorCause, NakReason, Request};
use holdfast_aaa::intercept::{self, Instruction, Refusal};
use holdfast_aaa::radius::Packet;
use holdfast_cluster::records::Intercept;
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_lns::rows::multi_line;

use super::{MatchedSession, RequestError, SESSIONS_MAX};
use crate::intercepts::store;

/// A node and a client have timed the start and the stop, so a stop just before the start is no replay.
const CLOCK_SKEW_S: u64 = 2;

/// The intercept attributes of a CoA-Request.
pub(super) struct InterceptRequest {
    instruction: Result<Instruction, Refusal>,
    /// The order with its author and time, and with the request's User-Name in case that it is refused.
    origin: Intercept,
}

impl InterceptRequest {
    pub(super) fn of(shared: &NodeHandles, request: &Request, client: IpAddr) -> Option<Self> {
        let (config, revealed) = (shared.config.load(), request.revealed());
        let packet = Packet::parse(&revealed).ok().filter(|_| !request.is_disconnect())?;
        let instruction = intercept::read(
            &packet,
            &config,
            || config.client_may_intercept(client),
            shared.table.published().version(),
        )?;
        let origin = Intercept {
            id: match &instruction {
                Ok(Instruction::Start(Intercept { id, .. }) | Instruction::Stop { id })
                | Err(Refusal { id, .. }) => *id,
                Ok(Instruction::Nothing) => 0,
            },
            user: packet.first(attribute::USER_NAME).map(|a| a.value.to_vec()).unwrap_or_default(),
            given_by: format!("CoA client {}", client.to_canonical()),
            given_unix_s: request.timestamp().unwrap_or_else(|| clock::unix().as_secs()),
            ..Intercept::default()
        };
        Some(Self { instruction, origin })
    }

    /// Applies the order to these sessions, and to the lines that they are bonded with.
    pub(super) async fn carry_out(
        &self,
        shared: &NodeHandles,
        found: &[MatchedSession],
    ) -> Result<(), RequestError> {
        let instruction = self.instruction.as_ref().map_err(|refusal| {
            let cause = if refusal.is_malformed {
                ErrorCause::InvalidRequest
            } else {
                ErrorCause::AdministrativelyProhibited
            };
            NakReason::new(cause, &refusal.text)
        })?;
        if !(1..=SESSIONS_MAX).contains(&found.len()) {
            let cause = match found {
                [] => ErrorCause::SessionContextNotFound,
                _ => ErrorCause::MultipleSessionSelectionUnsupported,
            };
            return Err(NakReason::new(
                cause,
                format!("the request must match 1 to {SESSIONS_MAX} open sessions"),
            )
            .into());
        }
        for (ids, row) in with_bonded_lines(shared, found) {
            let origin = self.origin.clone().for_session(ids, &row);
            let known = shared.directory.intercepts().orders().find(|it| it.key() == origin.key()).cloned();
            if let Some(order) = next_state(instruction, origin, known)? {
                store(shared, order)
                    .await
                    .map_err(|error| NakReason::new(ErrorCause::ResourcesUnavailable, error.message))?;
            }
        }
        Ok(())
    }

    /// Reports a failure to the audit log.
    pub(super) fn note(&self, shared: &NodeHandles, outcome: &Result<(), RequestError>) {
        let why = match outcome {
            Err(_) if self.instruction == Ok(Instruction::Nothing) => return,
            Ok(()) => return,
            Err(RequestError::Refused(refusal)) => refusal.to_string(),
            Err(RequestError::Unknown(why)) => (*why).to_owned(),
        };
        shared.directory.intercepts().note_refusal(self.origin.clone(), why);
    }
}

/// Returns what to store, or `None` if the request changes nothing. A replayed request is older than the last change.
fn next_state(
    instruction: &Instruction,
    origin: Intercept,
    known: Option<Intercept>,
) -> Result<Option<Intercept>, NakReason> {
    let refuse = |why| Err(NakReason::new(ErrorCause::InvalidRequest, why));
    let Intercept { given_by, given_unix_s: now, .. } = origin.clone();
    match (instruction, known) {
        (Instruction::Start(_), Some(known)) if known.ended_unix_s > now => {
            refuse("the order has been ended since this request was made")
        }
        (Instruction::Start(order), Some(known)) if !known.has_ended() => {
            match known.device == order.device {
                true => Ok(None),
                false => {
                    refuse("the session has an order with this ID for another device; stop that one first")
                }
            }
        }
        (Instruction::Start(order), known) => Ok(Some(Intercept {
            device: order.device.clone(),
            header_session_id: order.header_session_id,
            given_unix_s: now.max(known.map_or(0, |it| it.given_unix_s + 1)),
            ..origin
        })),
        (Instruction::Stop { .. }, Some(known)) if !known.has_ended() => {
            (known.given_unix_s <= now + CLOCK_SKEW_S).ok_or(NakReason::new(
                ErrorCause::InvalidRequest,
                "the order was given after this request was made",
            ))?;
            Ok(Some(Intercept { ended_by: given_by, ended_unix_s: now.max(known.given_unix_s), ..known }))
        }
        (Instruction::Stop { .. } | Instruction::Nothing, _) => Ok(None),
    }
}

fn with_bonded_lines(shared: &NodeHandles, found: &[MatchedSession]) -> Vec<MatchedSession> {
    let is_bonded = |row: &_| multi_line::bond(row, false).is_some();
    let mut all = BTreeMap::from_iter(found.iter().cloned());
    for (ids, _) in found.iter().filter(|(_, row)| is_bonded(row)) {
        let others = Vec::from_iter(shared.directory.customer_lines().equals_of(*ids));
        let rows =
            others.into_iter().filter_map(|ids| Some((ids, shared.directory.session(ids.0, ids.1)?.row)));
        all.extend(rows.filter(|(_, row)| is_bonded(row)));
    }
    all.into_iter().collect()
}
