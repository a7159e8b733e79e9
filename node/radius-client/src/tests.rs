//! Tests of the RADIUS client's thread with real UDP and TLS sockets.

use std::assert_matches;
use std::net::UdpSocket;
use std::sync::mpsc::{Receiver, channel};

use holdfast_aaa::radius::client::{AuthOrAccounting, EndpointSettings};
use holdfast_aaa::radius::request::RequestContent;
use holdfast_aaa::radius::{Builder, Code, Packet, verify_request};
use holdfast_config::{Requirement, Secret, TlsSettings, Transport};

use super::*;

const SECRET: &[u8] = b"s3cret";
/// A timeout that no test should reach. No test asserts a duration.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

fn start_client(address: std::net::SocketAddr, transport: Transport) -> RadiusHandle {
    let endpoint = EndpointSettings {
        group: "main".to_owned(),
        purpose: AuthOrAccounting::Accounting,
        address,
        secret: Secret::new(SECRET),
        priority: 0,
        message_authenticator: Requirement::Yes,
        status_interval: None,
        timeout: Duration::from_millis(200),
        tries: 3,
        dead_time: LONG_TIMEOUT,
        transport,
    };
    let settings = Settings { endpoints: vec![endpoint], ..Settings::default() };
    RadiusHandle::start(settings, Arc::default()).expect("started")
}

fn udp_server_and_client() -> (UdpSocket, RadiusHandle) {
    let server = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let radius = start_client(server.local_addr().expect("bound"), Transport::Udp);
    (server, radius)
}

fn send_request(radius: &RadiusHandle, token: u64, timeout: Duration) -> Receiver<RadiusOutcome> {
    let mut packet = Builder::new(Code::ACCOUNTING_REQUEST, 0);
    packet.u32(40, 1).text(44, "session");
    let (sender, receiver) = channel();
    let request = RadiusRequest {
        token,
        groups: vec!["main".into()],
        purpose: AuthOrAccounting::Accounting,
        content: RequestContent::accounting(packet),
        timeout,
        wanted: None,
        lac: None,
    };
    radius.ask(request, Box::new(move |answer| sender.send(answer).expect("the receiver exists")));
    receiver
}

fn response(request: &[u8]) -> Vec<u8> {
    let packet = verify_request(request, SECRET).expect("signed");
    let mut response = Builder::new(Code::ACCOUNTING_RESPONSE, packet.id());
    response.finish_reply(SECRET, &packet.authenticator()).expect("it fits")
}

#[test]
fn first_packet_on_a_new_socket_is_sent() {
    let (server, radius) = udp_server_and_client();
    let answer = send_request(&radius, 1, LONG_TIMEOUT);
    let mut buffer = [0; 4096];
    let (length, from) = server.recv_from(&mut buffer).expect("a request");
    server.send_to(&response(&buffer[..length]), from).expect("sent");
    assert_matches!(answer.recv_timeout(LONG_TIMEOUT), Ok(RadiusOutcome::Reply { .. }));
    assert_eq!(radius.metrics.get(Counter::RadiusNotSent), 0);
}

#[test]
fn a_lost_request_is_sent_again_and_answered() {
    let (server, radius) = udp_server_and_client();
    let answer = send_request(&radius, 1, LONG_TIMEOUT);
    let mut buffer = [0; 4096];
    let (first, _) = server.recv_from(&mut buffer).expect("a request");
    let lost = buffer[..first].to_vec();
    let (length, from) = server.recv_from(&mut buffer).expect("again");
    assert_eq!(buffer[..length], lost);
    // A reply from another source port is ignored.
    let other_host = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    other_host.send_to(&response(&lost), from).expect("sent");
    server.send_to(&response(&lost), from).expect("sent");
    let Ok(RadiusOutcome::Reply { group, octets, .. }) = answer.recv_timeout(LONG_TIMEOUT) else {
        panic!("no reply")
    };
    assert_eq!(group, "main");
    assert_eq!(Packet::parse(&octets).expect("well-formed").code(), Code::ACCOUNTING_RESPONSE);
    assert_eq!(radius.servers()[0].counts.accepted, 1);
}

#[test]
fn request_fails_if_server_is_unresponsive_or_not_configured() {
    let (_server, radius) = udp_server_and_client();
    let answer = send_request(&radius, 1, Duration::from_millis(500));
    let outcome = answer.recv_timeout(LONG_TIMEOUT);
    assert_matches!(outcome, Ok(RadiusOutcome::None(RadiusFailure::Silence)));
    assert_eq!(radius.metrics.get(Counter::RadiusUnanswered), 1);
    radius.configure(Settings::default());
    let outcome = send_request(&radius, 2, LONG_TIMEOUT).recv_timeout(LONG_TIMEOUT);
    assert_matches!(outcome, Ok(RadiusOutcome::None(RadiusFailure::NotAsked(_))));
}

/// Starts a TLS server that answers one request per connection and then closes it.
fn tls_server(dir: &std::path::Path) -> (std::net::SocketAddr, TlsSettings) {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    let mut params = CertificateParams::new(Vec::new()).expect("parameters");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("a CA");
    let write = |name: &str, text: &str| {
        let path = dir.join(name);
        std::fs::write(&path, text).expect("written");
        path
    };
    let issue = |names: &[&str]| {
        let key = KeyPair::generate().expect("a key");
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let certificate = CertificateParams::new(names).expect("parameters").signed_by(&key, &ca);
        (certificate.expect("signed").pem(), key.serialize_pem())
    };
    let (certificate, key) = issue(&["client"]);
    let files = TlsSettings {
        ca: write("ca.pem", &ca.pem()),
        certificate: write("client.pem", &certificate),
        key: write("client.key", &key),
        server_name: Some("radius.example".to_owned()),
    };
    let (certificate, key) = issue(&["radius.example"]);
    use rustls::pki_types::pem::PemObject;
    let chain = vec![rustls::pki_types::CertificateDer::from_pem_slice(certificate.as_bytes()).expect("PEM")];
    let key = rustls::pki_types::PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("PEM");
    let mut roots = rustls::RootCertStore::empty();
    let ca = rustls::pki_types::CertificateDer::from_pem_slice(ca.pem().as_bytes()).expect("PEM");
    roots.add(ca).expect("a CA");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier =
        rustls::server::WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_client_cert_verifier(verifier.build().expect("a verifier"))
        .with_single_cert(chain, key)
        .expect("a certificate");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a socket");
    let address = listener.local_addr().expect("bound");
    std::thread::spawn(move || {
        let config = Arc::new(config);
        for tcp in listener.incoming() {
            use std::io::{Read, Write};
            let session = rustls::ServerConnection::new(config.clone()).expect("a session");
            let mut stream = rustls::StreamOwned::new(session, tcp.expect("a connection"));
            let mut request = vec![0; 4];
            stream.read_exact(&mut request).expect("a header");
            request.resize(usize::from(u16::from_be_bytes([request[2], request[3]])), 0);
            stream.read_exact(&mut request[4..]).expect("a packet");
            stream.write_all(&response(&request)).expect("answered");
            stream.conn.send_close_notify();
            stream.flush().expect("closed");
        }
    });
    (address, files)
}

#[test]
fn tls_client_reconnects_after_the_server_closes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (address, files) = tls_server(dir.path());
    let radius = start_client(address, Transport::Tls(files));
    for token in 1..=3 {
        let outcome = send_request(&radius, token, LONG_TIMEOUT).recv_timeout(LONG_TIMEOUT);
        assert_matches!(outcome, Ok(RadiusOutcome::Reply { .. }), "{token}: {outcome:?}");
    }
}

#[test]
fn tls_request_fails_if_the_certificate_name_does_not_match() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (address, files) = tls_server(dir.path());
    let files = TlsSettings { server_name: Some("other.example".to_owned()), ..files };
    let radius = start_client(address, Transport::Tls(files));
    let outcome = send_request(&radius, 1, Duration::from_secs(2)).recv_timeout(LONG_TIMEOUT);
    assert_matches!(outcome, Ok(RadiusOutcome::None(RadiusFailure::Silence)));
}
