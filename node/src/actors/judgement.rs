//! Has a subscriber judged: at once by the users of the configuration, or by RADIUS servers, whose answer comes later.
//!
//! Each question has a number, which the session remembers until it is born again. An answer to an earlier birth is dropped: nothing is granted
//! and no address reserved for it. A successor, here or at another node, asks anew.

use std::sync::{Arc, Weak};

use holdfast_cluster::records::{SessionRow, Why};
use holdfast_ppp::{AuthRequest, Credential};
use holdfast_protocol::SessionIds;
use tracing::span::EnteredSpan;

use super::context::Shared;
use super::subscriber;
use crate::aaa::radius::client::{Ask, Purpose};
use crate::aaa::radius::packet::Packet;
use crate::aaa::radius::reply::{self, Asked, Decision};
use crate::aaa::radius::request::{Content, NasIdentity, SessionFacts, Unaskable};
use crate::config::LocalUse;
use crate::io::radius::{Answer, NoAnswer};
use crate::lns::reason;
use crate::lns::session::{Denial, Grant};
use crate::logging::Escaped;
use crate::messages::{Answered, SessionOrder, ShardInput};
use crate::metrics::Counter;
use crate::names;
use crate::throttled;

/// A subscriber is told this without a word of the server.
const FAILED: &[u8] = b"Authentication failed";
const UNAVAILABLE: &[u8] = b"Service temporarily unavailable";

/// Attributes that one line of the log names.
const NAMED_MAX: usize = 8;

/// Judges at once, or asks: then the answer comes to the session as [`SessionOrder::Judged`], unless the second part of `question` is gone
/// before. What is logged goes into `span`.
pub fn begin(
    shared: &Arc<Shared>,
    ids: SessionIds,
    (question, wanted): (u64, Weak<()>),
    row: &SessionRow,
    request: Box<AuthRequest>,
    span: impl Fn() -> EnteredSpan,
) -> Option<Result<Grant, Denial>> {
    let config = shared.config.load();
    let tunnel = shared.directory.tunnel(ids.0);
    let profile = tunnel.as_ref().map_or("", |tunnel| &tunnel.profile);
    let groups = config.radius_groups(profile, &request.name);
    let comes_first =
        config.aaa.local == LocalUse::First && shared.subscribers.users.load().knows(&request.name);
    if groups.is_empty() || comes_first {
        return Some(locally(shared, ids, &request, span));
    }
    let facts = SessionFacts {
        tunnel: ids.0,
        row,
        lac: tunnel.as_ref().map(|tunnel| tunnel.peer),
        local: tunnel.as_ref().and_then(|tunnel| tunnel.local),
        lac_name: tunnel.as_ref().map_or(&[], |tunnel| &tunnel.host_name),
        own_name: &config.node.host_name,
    };
    let content = match Content::access(&request, &NasIdentity::of(&config), &facts) {
        Ok(content) => content,
        Err(unaskable) => return Some(Err(not_asked(shared, unaskable))),
    };
    let ask = Ask {
        token: token(ids),
        groups: groups.iter().map(|group| group.as_str().into()).collect(),
        purpose: Purpose::Access,
        content,
        patience: config.aaa.patience,
        wanted: Some(wanted),
        lac: tunnel.as_ref().map(|tunnel| tunnel.peer.ip()),
    };
    let shard = shared.shard_of(ids.0).clone();
    let taker = move |answer| {
        let answered = Answered {
            question,
            request,
            answer,
        };
        shard.send(ShardInput::Session {
            tunnel: ids.0,
            session: ids.1,
            order: SessionOrder::Judged(Box::new(answered)),
        });
    };
    shared.subscribers.radius.ask(ask, Box::new(taker));
    None
}

/// What becomes of an answer that is still waited for.
pub fn finish(
    shared: &Shared,
    ids: SessionIds,
    answered: &Answered,
    span: impl Fn() -> EnteredSpan,
) -> Result<Grant, Denial> {
    let request = &answered.request;
    match &answered.answer {
        Answer::Reply {
            group,
            server,
            octets,
        } => on_reply(shared, ids, request, (group, server), octets, span),
        Answer::None(_) if shared.config.load().aaa.local == LocalUse::Fallback => {
            locally(shared, ids, request, span)
        }
        Answer::None(why) => Err(unavailable(shared, *why)),
    }
}

fn locally(
    shared: &Shared,
    ids: SessionIds,
    request: &AuthRequest,
    span: impl Fn() -> EnteredSpan,
) -> Result<Grant, Denial> {
    subscriber::decide(shared, ids, request, span)
}

fn on_reply(
    shared: &Shared,
    ids: SessionIds,
    request: &AuthRequest,
    (group, server): (&str, &str),
    octets: &[u8],
    span: impl Fn() -> EnteredSpan,
) -> Result<Grant, Denial> {
    let packet = Packet::parse(octets).expect("the client has parsed it");
    let user = names::text(&request.name);
    let asked = Asked {
        name: &request.name,
        user: &user,
        ms_chap: matches!(request.credential, Credential::MsChapV2 { .. }),
        group,
        passes_on: shared.config.load().aaa.forward,
    };
    match reply::read(&packet, &asked) {
        Ok(Decision::Accept(profile, passed_over)) => {
            if !passed_over.is_empty() {
                let _span = span();
                shared.metrics.count(Counter::RadiusPassedOver);
                let what: Vec<String> = passed_over
                    .iter()
                    .take(NAMED_MAX)
                    .map(ToString::to_string)
                    .collect();
                throttled!(of shared.lac(ids.0) => warn, user = %Escaped(&request.name), server, "passed over in the server's Access-Accept: {}", what.join("; "));
            }
            if !profile.next.is_empty() {
                return Ok(Grant::elsewhere(*profile));
            }
            subscriber::grant(shared, ids, &request.name, *profile, span)
        }
        Ok(Decision::Refuse(refusal)) => {
            shared.metrics.count(Counter::AuthRejected);
            let said = [refusal.why.unwrap_or_default().as_bytes(), &refusal.message];
            let said: Vec<&[u8]> = said.into_iter().filter(|said| !said.is_empty()).collect();
            let reason = reason::of(Why::RadiusRefused, said.join(&b": "[..]));
            Err(Denial {
                message: if refusal.message.is_empty() {
                    FAILED.to_vec()
                } else {
                    refusal.message
                },
                ms_chap_error: refusal.ms_chap_error,
                is_temporary: false,
                reason,
            })
        }
        Err(wrong) => {
            shared.metrics.count(Counter::RadiusUnusable);
            Err(Denial::new(
                FAILED,
                Why::RadiusUnusable,
                format!("{server}: {wrong}"),
            ))
        }
    }
}

fn not_asked(shared: &Shared, why: Unaskable) -> Denial {
    shared.metrics.count(Counter::AuthRejected);
    Denial::new(
        FAILED,
        Why::Misconfigured,
        format!("no server can be asked: {why}"),
    )
}

fn unavailable(shared: &Shared, why: NoAnswer) -> Denial {
    shared.metrics.count(Counter::AuthUnavailable);
    let said = match why {
        NoAnswer::Silence => String::new(),
        why => why.to_string(),
    };
    Denial {
        is_temporary: true,
        ..Denial::new(UNAVAILABLE, Why::RadiusSilent, said)
    }
}

/// One question at a time for each session; the client's other questions have tokens above these.
fn token((tunnel, session): SessionIds) -> u64 {
    u64::from(tunnel.get()) << 16 | u64::from(session.get())
}
