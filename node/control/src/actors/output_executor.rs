//! Executes the outputs of a shard's engines: starts actors, delivers messages and does the I/O.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use actix::prelude::*;
use holdfast_dataplane::routes::TrustedKeyMap;
use holdfast_io::resolver;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_telemetry::metrics::Limit;

use super::context::NodeHandles;
use super::session::SessionActor;
use super::tunnel::TunnelActor;
use crate::engine::{ActorMessage, Output, SessionInput, ShardContext, handle_lookup, radius_token};

/// Beyond this many queued messages, the packet thread is woken at once, without waiting until all actors
/// have run.
const UNSENT_MAX: usize = 64;

/// Executes engine outputs for all actors of one Arbiter.
#[derive(Debug)]
pub(super) struct OutputExecutor {
    pub(super) context: Rc<ShardContext>,
    node: Arc<NodeHandles>,
    tunnels: RefCell<TrustedKeyMap<TunnelId, Addr<TunnelActor>>>,
    sessions: RefCell<TrustedKeyMap<SessionIds, Addr<SessionActor>>>,
    /// Messages given to the packet thread since it was last woken.
    unsent: Cell<usize>,
}

impl OutputExecutor {
    pub(super) fn new(node: Arc<NodeHandles>, index: usize) -> Rc<Self> {
        let seed = rand::random::<[u8; 16]>().into();
        Rc::new(Self {
            context: Rc::new(ShardContext::new(node.engine.clone(), index, seed)),
            node,
            tunnels: RefCell::default(),
            sessions: RefCell::default(),
            unsent: Cell::new(0),
        })
    }

    /// Runs `work` on an engine and executes its outputs. Outputs that concern the engine's own actor go to
    /// `own`.
    pub(super) fn run(self: &Rc<Self>, work: impl FnOnce(), own: impl FnMut(Output)) {
        // An actor that has panicked may have left outputs behind. Its timers must not be scheduled on this
        // actor.
        self.execute_outputs(drop);
        work();
        self.execute_outputs(own);
    }

    fn execute_outputs(self: &Rc<Self>, mut own: impl FnMut(Output)) {
        let (node, index) = (&self.node, self.context.index);
        while let Some(output) = self.context.poll_output() {
            match output {
                Output::StartTunnel(id) => {
                    _ = self
                        .tunnels
                        .borrow_mut()
                        .insert(id, TunnelActor::start(self.clone(), id))
                }
                Output::StopTunnel(id) => _ = self.tunnels.borrow_mut().remove(&id),
                Output::StartSession(ids) => {
                    _ = self
                        .sessions
                        .borrow_mut()
                        .insert(ids, SessionActor::start(self.clone(), ids))
                }
                Output::StopSession(ids) => _ = self.sessions.borrow_mut().remove(&ids),
                Output::Deliver(message) => self.deliver(message, false),
                Output::Offer(message) => self.deliver(message, true),
                Output::Later(..) | Output::Restart => own(output),
                // If the packet thread's queue is full, the drop is counted there.
                Output::Control {
                    tunnel,
                    local,
                    peer,
                    datagram,
                } => {
                    let _ = node.dataplane.queue_control(index, tunnel, local, peer, datagram);
                    self.wake_soon();
                }
                Output::Frame {
                    route,
                    frame,
                    fresh_until,
                } => {
                    let _ = node.dataplane.queue_ppp(route, frame, fresh_until);
                    self.wake_soon();
                }
                Output::AskRadius(request, callback) => node.radius.ask(*request, callback),
                Output::InspectRadius(ids, login) => {
                    let input = SessionInput::RadiusPending(login, node.radius.discarded(radius_token(ids)));
                    self.deliver(ActorMessage::Session(ids, input), false);
                }
                Output::Resolve(host) => self.resolve(&host),
            }
        }
    }

    fn deliver(&self, message: ActorMessage, may_drop: bool) {
        let is_dropped = match message {
            ActorMessage::Tunnel(id, input) => send_or_drop(self.tunnels.borrow().get(&id), input, may_drop),
            ActorMessage::Session(ids, input) => {
                send_or_drop(self.sessions.borrow().get(&ids), input, may_drop)
            }
        };
        if is_dropped {
            self.node.metrics.hit(Limit::Mailbox);
        }
    }

    fn resolve(&self, host: &Arc<str>) {
        // Hold only a weak reference, so that a slow DNS lookup does not keep a stopping node's state alive.
        let (engine, name) = (Arc::downgrade(&self.node.engine), host.clone());
        let started = resolver::resolve(host.clone(), move |result| {
            if let Some(engine) = engine.upgrade() {
                handle_lookup(&engine, &name, result);
            }
        });
        if let Err(error) = started {
            handle_lookup(&self.node.engine, host, Err(error.to_string()));
        }
    }

    /// Wakes the packet thread after all actors with pending messages have run. On a core that both threads
    /// share, waking it for each message would cost two context switches per message.
    fn wake_soon(self: &Rc<Self>) {
        match self.unsent.replace(self.unsent.get() + 1) {
            0 => {
                let shell = self.clone();
                actix::spawn(async move {
                    shell.unsent.set(0);
                    shell.node.dataplane.wake(shell.context.index);
                });
            }
            UNSENT_MAX.. => self.node.dataplane.wake(self.context.index),
            _ => {}
        }
    }
}

/// Sends a message to an actor, if there is one. Returns whether the message was dropped because the mailbox is full.
fn send_or_drop<A, M>(actor: Option<&Addr<A>>, message: M, may_drop: bool) -> bool
where
    A: Actor<Context = Context<A>> + Handler<M>,
    M: Message<Result = ()> + Send + 'static,
{
    match actor {
        Some(actor) if may_drop => return actor.try_send(message).is_err(),
        Some(actor) => actor.do_send(message),
        None => {}
    }
    false
}
