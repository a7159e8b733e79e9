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
pub mod top_sessions;
pub mod why_summary;

use crate::server::ITEMS_PER_PAGE;
use crate::{
    ApiBackend, ApiError, Client, ClientError, ErrorCode, Reply, Request, SessionInfo, TunnelInfo,
    TunnelOrSessionId,
};

/// A node, either behind its control socket or in this process.
#[allow(async_fn_in_trait, reason = "callers know the type, and so whether its futures are Send")]
pub trait NodeApi {
    async fn all_tunnels(&mut self) -> Result<Vec<TunnelInfo>, ApiError>;

    /// Calls `take` with each session of `user`, or with every session if `user` is `None`.
    async fn each_session(
        &mut self,
        user: Option<&str>,
        take: impl FnMut(SessionInfo),
    ) -> Result<(), ApiError>;

    /// Disconnects a session or a tunnel.
    async fn end(&mut self, id: TunnelOrSessionId) -> Result<(), ApiError>;
}

/// The node in this process.
#[derive(Debug)]
pub struct LocalNode<B>(pub std::sync::Arc<B>);

impl<B: ApiBackend> NodeApi for LocalNode<B> {
    async fn all_tunnels(&mut self) -> Result<Vec<TunnelInfo>, ApiError> {
        let (mut tunnels, mut after) = (Vec::new(), None);
        loop {
            let page = self.0.tunnels(after, ITEMS_PER_PAGE).await?;
            tunnels.extend(page.items);
            let Some(next) = page.after else {
                return Ok(tunnels);
            };
            after = Some(next);
        }
    }

    async fn each_session(
        &mut self,
        user: Option<&str>,
        mut take: impl FnMut(SessionInfo),
    ) -> Result<(), ApiError> {
        let mut after = None;
        loop {
            let page = self.0.sessions(user, after, ITEMS_PER_PAGE).await?;
            page.items.into_iter().for_each(&mut take);
            let Some(next) = page.after else { return Ok(()) };
            after = Some(next);
        }
    }

    async fn end(&mut self, id: TunnelOrSessionId) -> Result<(), ApiError> {
        self.0.disconnect(id).await.map(drop)
    }
}

/// The methods block, which is harmless in a command that does nothing else.
impl NodeApi for Client {
    async fn all_tunnels(&mut self) -> Result<Vec<TunnelInfo>, ApiError> {
        let mut tunnels = Vec::new();
        send_request(self, Request::Tunnels, |reply| {
            if let Reply::Tunnel(tunnel) = reply {
                tunnels.push(*tunnel);
            }
        })?;
        Ok(tunnels)
    }

    async fn each_session(
        &mut self,
        user: Option<&str>,
        mut take: impl FnMut(SessionInfo),
    ) -> Result<(), ApiError> {
        let user = user.map(str::to_owned);
        send_request(self, Request::Sessions { user }, |reply| {
            if let Reply::Session(info) = reply {
                take(*info);
            }
        })
    }

    async fn end(&mut self, id: TunnelOrSessionId) -> Result<(), ApiError> {
        send_request(self, Request::Disconnect { id }, drop)
    }
}

fn send_request(client: &mut Client, request: Request, mut take: impl FnMut(Reply)) -> Result<(), ApiError> {
    let result = client.request(request, |reply| {
        take(reply);
        Ok(())
    });
    result.map_err(|error| match error {
        ClientError::Refused(error) => error,
        error => ApiError::new(ErrorCode::Unavailable, error.to_string()),
    })
}
