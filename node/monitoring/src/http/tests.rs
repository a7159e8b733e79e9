//! Tests of the HTTP server over plain TCP connections.

use holdfast_config::sections::http::TlsFiles;
use holdfast_telemetry::metrics::{Limit, Metrics};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::connection_limit::{MAX_CONNECTIONS, MAX_KEEP_ALIVE};
use super::*;

/// A fake node that always fails the liveness check. The field is its readiness.
struct FakeNode(bool);

impl MonitoringSource for FakeNode {
    async fn unwell(&self) -> Vec<String> {
        vec!["the disk hangs".into(), "so does the rest".into()]
    }

    async fn unready(&self) -> Vec<String> {
        match self.0 {
            true => Vec::new(),
            false => vec!["drained".into()],
        }
    }

    async fn metrics(&self) -> String {
        "holdfast_x 1\n".repeat(1_000)
    }
}

async fn start(is_ready: bool, config: HttpConfig) -> (SocketAddr, Arc<Metrics>) {
    let sockets = Sockets::open(Some(&config)).await.expect("a free port");
    let address = sockets.listeners[0].local_addr().expect("bound");
    let metrics = Arc::new(Metrics::default());
    for task in sockets
        .serve(&Arc::new(FakeNode(is_ready)), &ConnectionSlots::new(metrics.clone(), Limit::HttpConnections))
    {
        tokio::spawn(task);
    }
    (address, metrics)
}

fn ephemeral_port_config() -> HttpConfig {
    HttpConfig { listen: vec!["127.0.0.1:0".parse().expect("an address")], tls: None }
}

async fn send_request(address: SocketAddr, line: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("the server listens");
    let request = format!("{line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("taken");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("text");
    answer
}

#[tokio::test]
async fn each_endpoint_returns_the_expected_status_and_body() {
    let (address, _) = start(true, ephemeral_port_config()).await;
    for (line, status, text) in [
        ("GET /ready", "200 OK", "ready\n"),
        ("GET /live", "503 Service Unavailable", "the disk hangs\nso does the rest\n"),
        ("GET /metrics", "200 OK", "holdfast_x 1\n"),
        ("GET /", "200 OK", "/metrics"),
        ("GET /nothing", "404 Not Found", "/metrics"),
        ("POST /ready", "405 Method Not Allowed", "only GET"),
        ("garbage", "400 Bad Request", ""),
    ] {
        let answer = send_request(address, line).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{line}: {answer}");
        assert!(answer.contains(text), "{line}: {answer}");
    }
    assert!(send_request(address, "GET /metrics").await.contains("version=0.0.4"));
    let (address, _) = start(false, ephemeral_port_config()).await;
    let answer = send_request(address, "GET /ready").await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.ends_with("drained\n"), "{answer}");
}

/// Opens connections that send `bytes` and then neither send nor read.
async fn stalled(address: SocketAddr, count: usize, bytes: &[u8]) -> Vec<TcpStream> {
    let mut streams = Vec::new();
    for _ in 0..count {
        let mut stream = TcpStream::connect(address).await.expect("the server listens");
        stream.write_all(bytes).await.expect("taken");
        streams.push(stream);
    }
    streams
}

#[tokio::test]
async fn health_probe_is_served_despite_stalled_connections_from_its_address() {
    let scrapes = "GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n".repeat(100);
    for (bytes, holds_slot) in [
        ("", true),
        ("GET /live HTTP/1.1\r\nhost:", true),
        ("GET /live HTTP/1.1\r\nhost: x\r\n\r\n", false),
        (scrapes.as_str(), false),
    ] {
        let (address, metrics) = start(true, ephemeral_port_config()).await;
        let mut others = stalled(address, MAX_CONNECTIONS + 10, bytes.as_bytes()).await;
        assert!(send_request(address, "GET /ready").await.starts_with("HTTP/1.1 200"), "{bytes}");
        if holds_slot {
            assert_eq!(metrics.hits(Limit::HttpConnections), 11, "{bytes}");
            let oldest = others[0].read(&mut [0]).await;
            assert_eq!(oldest.unwrap_or(0), 0, "the oldest was closed");
        }
    }
}

#[tokio::test]
async fn keep_alive_is_offered_only_while_connections_are_few() {
    let (address, _) = start(true, ephemeral_port_config()).await;
    let request = b"GET /ready HTTP/1.1\r\nhost: x\r\n\r\n";
    let mut client = stalled(address, 1, &request.repeat(2)).await.remove(0);
    let mut answers = String::new();
    client.shutdown().await.expect("connected");
    client.read_to_string(&mut answers).await.expect("text");
    assert_eq!(answers.matches("200 OK").count(), 2, "{answers}");

    let _others = stalled(address, MAX_KEEP_ALIVE, b"").await;
    let mut client = stalled(address, 1, request).await.remove(0);
    client.read_to_string(&mut answers).await.expect("text");
    assert!(answers.contains("connection: close"), "{answers}");
}

/// Whether a request without TLS is answered.
async fn answers_plain_http(address: SocketAddr) -> bool {
    let Ok(mut stream) = TcpStream::connect(address).await else {
        return false;
    };
    let mut answer = Vec::new();
    let sent = stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n").await;
    sent.is_ok() && stream.read_to_end(&mut answer).await.is_ok() && answer.starts_with(b"HTTP/1.0 200")
}

#[tokio::test]
async fn https_serves_the_certificate_and_reports_missing_files() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let files = TlsFiles { certificate: dir.path().join("own.pem"), key: dir.path().join("own.key") };
    let with_files = HttpConfig { tls: Some(files.clone()), ..ephemeral_port_config() };
    let missing = Sockets::open(Some(&with_files)).await.expect_err("no files");
    assert!(missing.to_string().contains("own.pem"), "{missing}");

    let own = rcgen::generate_simple_self_signed(["watched".to_owned()]).expect("a certificate");
    std::fs::write(&files.certificate, own.cert.pem()).expect("written");
    std::fs::write(&files.key, own.signing_key.serialize_pem()).expect("written");
    let (address, _) = start(true, with_files).await;
    // The first bytes of a ClientHello, and no more.
    let _others = stalled(address, MAX_CONNECTIONS, b"\x16\x03\x01").await;
    let mut trusted = rustls::RootCertStore::empty();
    trusted.add(own.cert.der().clone()).expect("a valid certificate");
    let client =
        rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("supported TLS versions")
            .with_root_certificates(trusted)
            .with_no_client_auth();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(client));
    let stream = TcpStream::connect(address).await.expect("the server listens");
    let name = "watched".try_into().expect("a name");
    let mut stream = connector.connect(name, stream).await.expect("TLS handshake");
    let request = b"GET /ready HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    stream.write_all(request).await.expect("taken");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("text");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(!answers_plain_http(address).await, "not without TLS");
}
