//! The actor of one tunnel.

use std::rc::Rc;

use actix::prelude::*;
use holdfast_protocol::TunnelId;

use super::delayed_input;
use super::output_executor::OutputExecutor;
use crate::engine::{ActorMessage, Output, TunnelEngine, TunnelInput};

/// Control messages that may wait for one tunnel. More are dropped, and the peer retransmits them.
pub const MAILBOX_CAPACITY: usize = 256;

/// The actor that runs one [`TunnelEngine`].
#[derive(Debug)]
pub(crate) struct TunnelActor {
    engine: TunnelEngine,
    shell: Rc<OutputExecutor>,
}

impl TunnelActor {
    /// Starts the actor under a supervisor, which keeps its address valid across restarts.
    pub(super) fn start(shell: Rc<OutputExecutor>, id: TunnelId) -> Addr<Self> {
        Supervisor::start(move |ctx: &mut Context<Self>| {
            ctx.set_mailbox_capacity(MAILBOX_CAPACITY);
            let engine = TunnelEngine::new(shell.context.clone(), id);
            Self { engine, shell }
        })
    }
}

impl Actor for TunnelActor {
    type Context = Context<Self>;
}

impl Supervised for TunnelActor {
    fn restarting(&mut self, ctx: &mut Self::Context) {
        self.handle(TunnelInput::Restarted, ctx);
    }
}

impl Message for TunnelInput {
    type Result = ();
}

impl Handler<TunnelInput> for TunnelActor {
    type Result = ();

    fn handle(&mut self, input: TunnelInput, ctx: &mut Self::Context) {
        let work = || self.engine.handle_input(input);
        self.shell.run(work, |own| match own {
            Output::Later(delay, ActorMessage::Tunnel(_, input)) => {
                delayed_input::schedule(ctx, delay, input)
            }
            Output::Restart => ctx.stop(),
            _ => unreachable!("a tunnel schedules messages only for itself"),
        });
    }
}
