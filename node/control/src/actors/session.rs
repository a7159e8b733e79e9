//! The actor of one session.

use std::rc::Rc;

use actix::prelude::*;
use holdfast_protocol::SessionIds;

use super::delayed_input;
use super::output_executor::OutputExecutor;
use crate::engine::{ActorMessage, Output, SessionEngine, SessionInput};

/// PPP control frames that may wait for one session. More are dropped, and the peer retransmits them.
pub const MAILBOX_CAPACITY: usize = 32;

/// The actor that runs one [`SessionEngine`].
#[derive(Debug)]
pub(crate) struct SessionActor {
    engine: SessionEngine,
    shell: Rc<OutputExecutor>,
}

impl SessionActor {
    /// Starts the actor under a supervisor, which keeps its address valid across restarts.
    pub(super) fn start(shell: Rc<OutputExecutor>, id: SessionIds) -> Addr<Self> {
        Supervisor::start(move |ctx: &mut Context<Self>| {
            ctx.set_mailbox_capacity(MAILBOX_CAPACITY);
            let engine = SessionEngine::new(shell.context.clone(), id);
            Self { engine, shell }
        })
    }
}

impl Actor for SessionActor {
    type Context = Context<Self>;
}

impl Supervised for SessionActor {
    fn restarting(&mut self, ctx: &mut Self::Context) {
        self.handle(SessionInput::Restarted, ctx);
    }
}

impl Message for SessionInput {
    type Result = ();
}

impl Handler<SessionInput> for SessionActor {
    type Result = ();

    fn handle(&mut self, input: SessionInput, ctx: &mut Self::Context) {
        let work = || self.engine.handle_input(input);
        self.shell.run(work, |own| match own {
            Output::Later(delay, ActorMessage::Session(_, input)) => {
                delayed_input::schedule(ctx, delay, input)
            }
            Output::Restart => ctx.stop(),
            _ => unreachable!("a session schedules messages only for itself"),
        });
    }
}
