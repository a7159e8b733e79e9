//! Executes the outputs of a shard's engines: starts actors, delivers messages and does the I/O.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use actix::prelude::*;
use holdfast_dataplane::routes::TrustedKeyMap;
use holdfast_io::resolver;
use holdfast_io::tun::QUEUES_MAX;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_telemetry::metrics::Limit;

use super::context::NodeHandles;
use super::output_batch::OutputBatch;
use super::session::SessionActor;
use super::tunnel::TunnelActor;
use crate::engine::{ActorMessage, Output, SessionInput, ShardContext, handle_lookup, radius_token};

/// Executes engine outputs for all actors of one Arbiter.
#[derive(Debug)]
pub(super) struct OutputExecutor {
    pub(super) context: Rc<ShardContext>,
    node: Arc<NodeHandles>,
    tunnels: RefCell<TrustedKeyMap<TunnelId, Addr<TunnelActor>>>,
    sessions: RefCell<TrustedKeyMap<SessionIds, Addr<SessionActor>>>,
    batch: RefCell<OutputBatch>,
    /// Whether the task of [`Self::flush_when_idle`] exists.
    is_flush_scheduled: Cell<bool>,
    /// Whether an engine has run since that task last checked.
    has_run: Cell<bool>,
}

impl OutputExecutor {
    pub(super) fn new(node: Arc<NodeHandles>, index: usize) -> Rc<Self> {
        let seed = rand::random::<[u8; 16]>().into();
        Rc::new(Self {
            context: Rc::new(ShardContext::new(node.engine.clone(), index, seed)),
            node,
            tunnels: RefCell::default(),
            sessions: RefCell::default(),
            batch: RefCell::default(),
            is_flush_scheduled: Cell::new(false),
            has_run: Cell::new(false),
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
        self.has_run.set(true);
        let mut batch = self.batch.borrow_mut();
        batch.proposals += self.context.proposals.take();
        if batch.is_empty() {
            return;
        }
        if batch.is_due(self.context.last_time()) {
            self.flush(&mut batch);
        } else if !self.is_flush_scheduled.replace(true) {
            actix::spawn(self.clone().flush_when_idle());
        }
    }

    fn execute_outputs(self: &Rc<Self>, mut own: impl FnMut(Output)) {
        let node = &self.node;
        while let Some(output) = self.context.poll_output() {
            match output {
                Output::StartTunnel(id) => {
                    _ = self.tunnels.borrow_mut().insert(id, TunnelActor::start(self.clone(), id))
                }
                Output::StopTunnel(id) => _ = self.tunnels.borrow_mut().remove(&id),
                Output::StartSession(ids) => {
                    _ = self.sessions.borrow_mut().insert(ids, SessionActor::start(self.clone(), ids))
                }
                Output::StopSession(ids) => _ = self.sessions.borrow_mut().remove(&ids),
                Output::Deliver(message) => self.deliver(message, false),
                Output::Offer(message) => self.deliver(message, true),
                Output::Later(..) | Output::Restart => own(output),
                Output::Control { .. } | Output::Frame { .. } | Output::AskRadius(..) => {
                    let mut batch = self.batch.borrow_mut();
                    batch.push(output);
                    if batch.is_full() {
                        self.flush(&mut batch);
                    }
                }
                Output::InspectRadius(ids, login) => {
                    let input = match node.radius.is_queued(radius_token(ids)) {
                        true => SessionInput::RadiusQueued(login),
                        false => SessionInput::RadiusPending(login, node.radius.discarded(radius_token(ids))),
                    };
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

    /// Flushes the batch once the thread has polled its other tasks, and none of them had an input.
    async fn flush_when_idle(self: Rc<Self>) {
        while self.has_run.take() {
            tokio::task::yield_now().await;
        }
        self.is_flush_scheduled.set(false);
        self.flush(&mut self.batch.borrow_mut());
    }

    /// Passes the batch to the other threads, and wakes each of them once.
    fn flush(&self, batch: &mut OutputBatch) {
        let (node, index) = (&self.node, self.context.index);
        if batch.proposals > 0 {
            node.table.wake();
        }
        let mut used = [false; QUEUES_MAX];
        let mut use_shard = |tunnel: Option<TunnelId>| {
            let shard = tunnel.map_or(index, |tunnel| node.dataplane.sending_shard(tunnel));
            used[shard] = true;
            shard
        };
        for output in batch.drain() {
            // If the packet thread's queue is full, the drop is counted there.
            match output {
                Output::Control { tunnel, local, peer, datagram } => {
                    _ = node.dataplane.queue_control(use_shard(tunnel), tunnel, local, peer, datagram)
                }
                Output::Frame { route, frame, fresh_until } => {
                    _ = node.dataplane.queue_ppp_on(use_shard(Some(route.tunnel)), route, frame, fresh_until)
                }
                Output::AskRadius(request, callback) => node.radius.ask(*request, callback),
                _ => unreachable!("only outputs for other threads are batched"),
            }
        }
        (0..node.dataplane.shards())
            .filter(|shard| used[*shard])
            .for_each(|shard| node.dataplane.wake(shard));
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
