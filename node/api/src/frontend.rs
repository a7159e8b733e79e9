//! Logic that the command line, the HTTP API and the console share on top of the node's [`ApiBackend`]: the
//! summary of `why`, sorting, paced disconnects, and number formatting.

pub mod aggregates;
pub mod csv;
pub mod customer_lines;
pub mod finalization;
pub mod human;
pub mod paced_bulk_disconnect;
pub mod problem_groups;
pub mod session_details;
pub mod timeline;
pub mod why_summary;

use crate::{Answer, ApiBackend, ApiError, Client, ClientError, Reply, Request, SessionInfo, TunnelInfo};

/// A node, either behind its control socket or in this process.
#[allow(async_fn_in_trait, reason = "callers know the type, and so whether its futures are Send")]
pub trait NodeApi {
    /// Sends a request, and calls `take` with each reply.
    async fn each_reply(&mut self, request: Request, take: impl FnMut(Reply)) -> Result<(), ApiError>;

    async fn all_tunnels(&mut self) -> Result<Vec<TunnelInfo>, ApiError> {
        let mut tunnels = Vec::new();
        let take = |reply| {
            if let Reply::Tunnel(tunnel) = reply {
                tunnels.push(*tunnel);
            }
        };
        self.each_reply(Request::Tunnels, take).await?;
        Ok(tunnels)
    }

    /// Calls `take` with each session that a request lists.
    async fn each_session(
        &mut self,
        request: Request,
        mut take: impl FnMut(SessionInfo),
    ) -> Result<(), ApiError> {
        let take = |reply| {
            if let Reply::Session(info) = reply {
                take(*info);
            }
        };
        self.each_reply(request, take).await
    }
}

/// The node in this process.
#[derive(Debug)]
pub struct LocalNode<B>(pub std::sync::Arc<B>);

impl<B: ApiBackend> NodeApi for LocalNode<B> {
    async fn each_reply(&mut self, request: Request, mut take: impl FnMut(Reply)) -> Result<(), ApiError> {
        let mut after = None;
        while let Answer::Replies(page) = self.0.handle(request.clone(), after).await? {
            page.items.into_iter().for_each(&mut take);
            after = page.after;
            if after.is_none() {
                break;
            }
        }
        Ok(())
    }
}

/// A request blocks, which is harmless in a command that does nothing else.
impl NodeApi for Client {
    async fn each_reply(&mut self, request: Request, mut take: impl FnMut(Reply)) -> Result<(), ApiError> {
        let result = self.request(request, |reply| {
            take(reply);
            Ok(())
        });
        result.map_err(|error| match error {
            ClientError::Refused(error) => error,
            error => ApiError::unavailable(error.to_string()),
        })
    }
}
