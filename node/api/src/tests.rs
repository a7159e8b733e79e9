//! Tests of the server and the client over a real socket in a temporary directory, with a fake backend.

use std::assert_matches;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use holdfast_telemetry::metrics::{Limit, Metrics};

use super::server::{ITEMS_PER_PAGE, MAX_CONNECTIONS, MAX_REQUEST};
use super::*;

/// The number of sessions on a large node.
const SESSIONS: u32 = 100_000;
const PER_TUNNEL: u32 = 1000;

struct FakeBackend;

fn ids(index: u32) -> SessionIds {
    let tunnel = TunnelId::new((256 + index / PER_TUNNEL) as u16).expect("not zero");
    let session = SessionId::new((1 + index % PER_TUNNEL) as u16).expect("not zero");
    (tunnel, session)
}

fn index_after(after: Option<TunnelOrSessionId>) -> u32 {
    match after {
        None => 0,
        Some(TunnelOrSessionId::Tunnel(tunnel)) => (u32::from(tunnel.get()) - 255) * PER_TUNNEL,
        Some(TunnelOrSessionId::Session(tunnel, session)) => {
            (u32::from(tunnel.get()) - 256) * PER_TUNNEL + u32::from(session.get())
        }
    }
}

fn sessions(user: Option<&str>, after: Option<TunnelOrSessionId>) -> Page<SessionInfo> {
    let start = index_after(after);
    let end = (start + ITEMS_PER_PAGE as u32).min(SESSIONS);
    let info = |index: u32| {
        let (tunnel, session) = ids(index);
        let user = format!("user{}", index % 10);
        SessionInfo { tunnel_id: tunnel.get(), session_id: session.get(), user, ..SessionInfo::default() }
    };
    let wanted = |info: &SessionInfo| user.is_none_or(|user| user == info.user);
    let items = (start..end).map(info).filter(wanted).collect();
    let last = end.checked_sub(1).filter(|_| end < SESSIONS).map(ids);
    Page { items, after: last.map(|(tunnel, session)| TunnelOrSessionId::Session(tunnel, session)) }
}

impl ApiBackend for FakeBackend {
    async fn handle(&self, request: Request, after: Option<TunnelOrSessionId>) -> Result<Answer, ApiError> {
        let reply = match request {
            Request::Status { counters } => {
                let counters = if counters { Metrics::default().counters() } else { Vec::new() };
                Reply::Status(Box::new(StatusReport {
                    node: "fake".to_owned(),
                    counters,
                    ..StatusReport::default()
                }))
            }
            Request::Sessions { user } => {
                return Ok(Answer::page(sessions(user.as_deref(), after), Reply::Session));
            }
            Request::Disconnect { id: TunnelOrSessionId::Tunnel(_), .. } => {
                Reply::Disconnected { sessions: 2 }
            }
            Request::Disconnect { id, .. } => {
                return Err(ApiError::not_found(format!("there is no session {id}")));
            }
            Request::Shutdown { .. } => Reply::ShuttingDown { sessions: SESSIONS.into() },
            Request::Reload => Reply::Reloaded(ReloadReport {
                applied: vec!["user a: added".to_owned()],
                ..ReloadReport::default()
            }),
            _ => return Err(ApiError::unavailable("still starting")),
        };
        Ok(reply.into())
    }
}

/// A server that runs on its own thread until it is dropped.
struct TestServer {
    dir: tempfile::TempDir,
    metrics: Arc<Metrics>,
    runtime: Option<tokio::runtime::Runtime>,
}

impl TestServer {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let listener = Listener::bind(&dir.path().join("h.sock"), 0o600).expect("bound");
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let metrics = Arc::new(Metrics::default());
        let counted = Arc::clone(&metrics);
        runtime.spawn(async move { serve(&listener, Arc::new(FakeBackend), counted).await });
        Self { dir, metrics, runtime: Some(runtime) }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("h.sock")
    }

    fn client(&self) -> Client {
        Client::connect(&self.path()).expect("connected")
    }

    fn stop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(Duration::from_secs(5));
        }
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.stop();
    }
}

fn replies(client: &mut Client, request: Request) -> Result<Vec<Reply>, ClientError> {
    let mut replies = Vec::new();
    client.request::<ClientError>(request, |reply| {
        replies.push(reply);
        Ok(())
    })?;
    Ok(replies)
}

/// Sends raw bytes, and reads until the server closes the connection.
fn send_raw(server: &TestServer, octets: &[u8]) -> String {
    let mut stream = UnixStream::connect(server.path()).expect("connected");
    stream.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
    // The server may refuse and close before it has read everything.
    let _ = stream.write_all(octets);
    let _ = stream.shutdown(std::net::Shutdown::Write);
    let mut text = Vec::new();
    let _ = stream.read_to_end(&mut text);
    String::from_utf8(text).expect("text")
}

#[test]
fn one_connection_carries_several_requests() {
    let server = TestServer::start();
    let mut client = server.client();
    let status = replies(&mut client, Request::Status { counters: true }).expect("answered");
    assert_matches!(&status[..], [Reply::Status(report)] if !report.counters.is_empty());
    let reload = replies(&mut client, Request::Reload).expect("answered");
    assert_matches!(&reload[..], [Reply::Reloaded(report)] if report.applied == ["user a: added"]);
    let tunnel = Request::Disconnect { id: "256".parse().unwrap(), acct_session_id: None };
    assert_eq!(replies(&mut client, tunnel).expect("answered"), [Reply::Disconnected { sessions: 2 }]);
    let session = Request::Disconnect { id: "256/1".parse().unwrap(), acct_session_id: None };
    let error = replies(&mut client, session).expect_err("not there");
    assert_eq!(error.to_string(), "there is no session 256/1");
    let error = replies(&mut client, Request::Tunnels).expect_err("still starting");
    assert_matches!(error, ClientError::Refused(ApiError { code: ErrorCode::Unavailable, .. }));
}

#[test]
fn listing_100_000_sessions_returns_each_once_in_order() {
    let server = TestServer::start();
    let all = replies(&mut server.client(), Request::Sessions { user: None }).expect("answered");
    assert_eq!(all.len(), SESSIONS as usize);
    let key = |reply: &Reply| match reply {
        Reply::Session(info) => (info.tunnel_id, info.session_id),
        other => panic!("{other:?}"),
    };
    assert!(all.windows(2).all(|pair| key(&pair[0]) < key(&pair[1])), "each once, in order");
    let some = replies(&mut server.client(), Request::Sessions { user: Some("user3".to_owned()) })
        .expect("answered");
    assert_eq!(some.len(), SESSIONS as usize / 10);
}

#[test]
fn early_client_disconnect_does_not_affect_the_server() {
    let server = TestServer::start();
    let mut stream = UnixStream::connect(server.path()).expect("connected");
    stream.write_all(b"{\"version\":1,\"request\":\"sessions\"}\n").expect("sent");
    let mut some = [0; 100];
    stream.read_exact(&mut some).expect("the first lines");
    drop(stream);
    assert!(replies(&mut server.client(), Request::Reload).is_ok());
}

#[test]
fn invalid_requests_get_an_error_reply() {
    let server = TestServer::start();
    let cases: [(&[u8], &str); 5] = [
        (b"hello\n", "invalid request"),
        (b"{\"version\":1,\"request\":\"explode\"}\n", "invalid request"),
        (b"{\"version\":2,\"request\":\"telepathy\"}\n", "version 2, but this node supports version 1"),
        (b"{\"version\":1,\"request\":\"disconnect\",\"id\":\"0/7\"}\n", "neither TUNNEL nor TUNNEL/SESSION"),
        (b"\xff\xfe\n", "invalid request"),
    ];
    for (request, expected) in cases {
        let answer = send_raw(&server, request);
        assert!(answer.contains("bad_request") && answer.contains(expected), "{answer}");
    }
    let endless = vec![b'x'; 4 * MAX_REQUEST as usize];
    let answer = send_raw(&server, &endless);
    assert!(answer.is_empty() || answer.contains("at most 16384 bytes"), "{answer}");
    assert!(replies(&mut server.client(), Request::Reload).is_ok());
}

#[test]
fn connection_over_the_limit_gets_an_error() {
    let server = TestServer::start();
    let mut open: Vec<Client> = (0..MAX_CONNECTIONS).map(|_| server.client()).collect();
    for client in &mut open {
        replies(client, Request::Reload).expect("answered");
    }
    let error = replies(&mut server.client(), Request::Reload).expect_err("one too many");
    assert!(error.to_string().contains("32 connections are open"), "{error}");
    assert_eq!(server.metrics.hits(Limit::ApiConnections), 1);
}

#[test]
fn client_detects_shutdown_when_the_connection_closes() {
    let mut server = TestServer::start();
    let mut client = server.client();
    let answer = replies(&mut client, Request::Shutdown { disconnect: true }).expect("answered");
    assert_eq!(answer, [Reply::ShuttingDown { sessions: SESSIONS.into() }]);
    assert!(!client.wait_for_end(Duration::from_millis(50)), "still running");
    server.stop();
    assert!(client.wait_for_end(Duration::from_secs(5)));
}

#[test]
fn missing_or_stale_socket_reports_that_no_daemon_runs() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("h.sock");
    let error = Client::connect(&path).expect_err("no socket");
    assert!(error.to_string().contains("h.sock") && error.to_string().contains("holdfast run"), "{error}");
    drop(std::os::unix::net::UnixListener::bind(&path).expect("bound"));
    assert_matches!(Client::connect(&path), Err(ClientError::NoDaemon(_)), "a stale socket");
}
