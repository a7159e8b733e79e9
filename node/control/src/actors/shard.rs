//! The root actor of a shard: the part of the node's tunnels that runs on one actix Arbiter (thread). It
//! feeds the shard's engine from the inbox and from a timer.
//!
//! If it dies, the server starts another one on a new Arbiter. The inbox outlives it, and the shard's tunnels
//! are restored from the session table.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use actix::prelude::*;
use holdfast_io::{InboundMessage, ProgressReporter, clock};
use holdfast_table::messages::{ShardInput, ShardSender};
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc, oneshot};

use super::context::NodeHandles;
use super::output_executor::OutputExecutor;
use crate::engine::{FairInbox, ShardContext, ShardEngine};

/// Packets that are handled before the other actors get a turn.
pub const PACKETS_PER_TURN: usize = 256;

/// A shard's queues of inputs and packets.
#[derive(Debug)]
pub struct Inbox {
    inputs: mpsc::UnboundedReceiver<ShardInput>,
    packets: mpsc::Receiver<InboundMessage>,
    sorted: FairInbox,
}

impl Inbox {
    fn waiting_packets(&self) -> usize {
        self.packets.len() + self.sorted.waiting()
    }

    fn poll_packet(
        &mut self,
        shard: &ShardContext,
        task: &mut TaskContext<'_>,
    ) -> Poll<Option<InboundMessage>> {
        self.sorted.fill(shard, self.packets.len(), || self.packets.try_recv().ok());
        if self.sorted.waiting() == 0 {
            return self.packets.poll_recv(task);
        }
        // Once tokio's budget for this task is used up, the inputs seem empty, and would lose their priority.
        std::task::ready!(tokio::task::coop::poll_proceed(task)).made_progress();
        Poll::Ready(self.sorted.pop())
    }
}

/// Creates an inbox and its sender. `packets` comes from the packet thread.
pub fn inbox(packets: mpsc::Receiver<InboundMessage>) -> (ShardSender, Arc<Mutex<Inbox>>) {
    let (sender, inputs) = ShardSender::channel();
    (sender, Arc::new(Mutex::new(Inbox { inputs, packets, sorted: FairInbox::default() })))
}

#[derive(Debug)]
enum InboxMessage {
    Input(ShardInput),
    /// A packet, and the number of packets still queued.
    Packet(InboundMessage, usize),
}

/// The inbox as a stream. Inputs have priority over packets, because they include the session table's commit
/// results, which replies to peers are waiting for.
struct InboxStream {
    inbox: OwnedMutexGuard<Inbox>,
    context: Rc<ShardContext>,
    packets_in_turn: usize,
}

impl tokio_stream::Stream for InboxStream {
    type Item = InboxMessage;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<InboxMessage>> {
        if let Poll::Ready(input) = self.inbox.inputs.poll_recv(task) {
            return Poll::Ready(input.map(InboxMessage::Input));
        }
        if self.packets_in_turn >= PACKETS_PER_TURN {
            self.packets_in_turn = 0;
            task.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.packets_in_turn += 1;
        let Self { inbox, context, .. } = &mut *self;
        let packet = std::task::ready!(inbox.poll_packet(context, task));
        Poll::Ready(packet.map(|packet| InboxMessage::Packet(packet, inbox.waiting_packets())))
    }
}

/// The actor that runs one [`ShardEngine`].
#[derive(Debug)]
pub struct ShardActor {
    engine: ShardEngine,
    executor: Rc<OutputExecutor>,
    inbox: Arc<Mutex<Inbox>>,
    /// Reports this thread's progress to the health monitor.
    progress: Arc<ProgressReporter>,
    /// Dropped with the actor, which signals its end to the server.
    _alive: oneshot::Sender<()>,
}

impl ShardActor {
    /// A shard without tunnels. `alive` is dropped with the actor.
    pub fn new(
        node: Arc<NodeHandles>,
        index: usize,
        inbox: Arc<Mutex<Inbox>>,
        alive: oneshot::Sender<()>,
        progress: Arc<ProgressReporter>,
    ) -> Self {
        let executor = OutputExecutor::new(node, index);
        Self { engine: ShardEngine::new(executor.context.clone()), executor, inbox, progress, _alive: alive }
    }

    fn run(&mut self, work: impl FnOnce(&mut ShardEngine)) {
        self.executor.run(
            || work(&mut self.engine),
            |_| unreachable!("only tunnels and sessions restart or schedule messages"),
        );
    }
}

impl Actor for ShardActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        every_turn(ctx, ShardEngine::TURN, |shard| {
            shard.progress.beat(clock::since_boot());
            shard.run(ShardEngine::handle_timeout);
            shard.engine.plan_next_turn()
        });
        // The inbox is free once the shard's earlier actor, if any, is gone.
        let inbox = self.inbox.clone().lock_owned();
        ctx.wait(actix::fut::wrap_future(inbox).map(|inbox, shard: &mut Self, ctx: &mut Self::Context| {
            shard.engine.note_start(inbox.waiting_packets());
            ctx.add_stream(InboxStream {
                inbox,
                context: shard.executor.context.clone(),
                packets_in_turn: 0,
            });
        }));
    }
}

impl StreamHandler<InboxMessage> for ShardActor {
    fn handle(&mut self, arrival: InboxMessage, _: &mut Self::Context) {
        self.run(|engine| match arrival {
            InboxMessage::Input(input) => engine.handle_input(input),
            InboxMessage::Packet(packet, waiting) => engine.handle_packet(packet, waiting),
        });
        self.progress.beat(self.engine.last_input());
    }

    /// A queue of the inbox is closed, so the node is ending.
    fn finished(&mut self, ctx: &mut Self::Context) {
        ctx.stop();
    }
}

/// Calls `work` after `pause`, and again after each pause that it returns, without catching up. Each tick
/// starts a bounded number of actors. `run_interval` would make up for missed ticks all at once, so each
/// round of a slow thread would be longer than the one before, until the tunnels time out.
fn every_turn<A: Actor<Context = Context<A>>>(
    ctx: &mut Context<A>,
    pause: Duration,
    work: fn(&mut A) -> Duration,
) {
    ctx.run_later(pause, move |actor, ctx| {
        every_turn(ctx, work(actor), work);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An actor that blocks its thread for several turns, and spawns a task in each turn.
    struct SlowActor(mpsc::UnboundedSender<&'static str>);

    impl Actor for SlowActor {
        type Context = Context<Self>;

        fn started(&mut self, ctx: &mut Self::Context) {
            every_turn(ctx, ShardEngine::TURN, |slow| {
                let events = slow.0.clone();
                let _ = events.send("turn");
                std::thread::sleep(3 * ShardEngine::TURN);
                actix::spawn(async move { _ = events.send("task") });
                ShardEngine::TURN
            });
        }
    }

    #[test]
    fn tasks_from_a_slow_tick_run_before_the_next_tick() {
        System::new().block_on(async {
            let (sender, mut events) = mpsc::unbounded_channel();
            let _slow = SlowActor(sender).start();
            for expected in ["turn", "task", "turn", "task"] {
                assert_eq!(events.recv().await, Some(expected));
            }
        });
    }
}
