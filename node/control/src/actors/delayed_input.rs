//! Delivers the inputs that an actor schedules for itself.
//!
//! An actor is stopped by dropping its address, but actix keeps it running while it has a timer. With `notify_later`, a
//! stopped session would continue its login, and disturb the call if its tunnel has returned to this node meanwhile.

use std::time::Duration;

use actix::prelude::*;

/// Handles `input` after `delay`, unless the actor has been stopped by then.
pub(super) fn schedule<A, M>(ctx: &mut Context<A>, delay: Duration, input: M)
where
    A: Actor<Context = Context<A>> + Handler<M, Result = ()>,
    M: Message<Result = ()> + 'static,
{
    ctx.run_later(delay, |actor, ctx| {
        if ctx.connected() {
            actor.handle(input, ctx);
        }
    });
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    use super::*;

    struct Recorder(UnboundedSender<()>);

    struct Input;

    impl Message for Input {
        type Result = ();
    }

    impl Actor for Recorder {
        type Context = Context<Self>;

        fn started(&mut self, ctx: &mut Self::Context) {
            schedule(ctx, Duration::from_millis(1), Input);
        }
    }

    impl Supervised for Recorder {}

    impl Handler<Input> for Recorder {
        type Result = ();

        fn handle(&mut self, _: Input, _: &mut Self::Context) {
            self.0.send(()).expect("the test waits");
        }
    }

    #[actix::test]
    async fn only_a_running_actor_gets_its_delayed_input() {
        for is_running in [true, false] {
            let (sender, mut inputs) = unbounded_channel();
            // The actor stops when its address is dropped.
            let _address = is_running.then_some(Supervisor::start(|_| Recorder(sender)));
            assert_eq!(inputs.recv().await.is_some(), is_running);
        }
    }
}
