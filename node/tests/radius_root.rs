//! Tests a change of the route to a RADIUS server at run time, in its own network namespace. Needs root.

mod namespace;

use std::assert_matches;
use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use holdfast_aaa::radius::client::{AuthOrAccounting, EndpointSettings, RadiusRequest, Settings};
use holdfast_aaa::radius::request::RequestContent;
use holdfast_aaa::radius::{Builder, Code, verify_request};
use holdfast_config::{Requirement, Secret, Transport};
use holdfast_radius_client::{RadiusHandle, RadiusOutcome};

use namespace::{enter_new_namespace, ip};

const SERVER: &str = "198.51.100.1";
const SECRET: &[u8] = b"s3cret";
/// Longer than any step of the test. No assertion depends on timing.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "needs root: run by the test command"]
fn source_address_of_requests_follows_the_current_route() {
    let _guard = enter_new_namespace();
    for uplink in ["10.1.1.2", "10.2.1.2"] {
        ip(&format!("addr add {uplink}/32 dev lo"));
    }
    // The server is on this host, and the route's `src` selects the client's source address.
    let route = |from: &str| ip(&format!("route replace local {SERVER} dev lo table local src {from}"));
    route("10.1.1.2");
    let server = UdpSocket::bind((SERVER, 0)).expect("a socket");
    let endpoint = EndpointSettings {
        group: "main".to_owned(),
        purpose: AuthOrAccounting::Accounting,
        address: server.local_addr().expect("bound"),
        secret: Secret::new(SECRET),
        priority: 0,
        message_authenticator: Requirement::Yes,
        status_interval: None,
        timeout: Duration::from_millis(200),
        tries: 10,
        dead_time: LONG_TIMEOUT,
        transport: Transport::Udp,
    };
    let settings = Settings { endpoints: vec![endpoint], ..Settings::default() };
    let radius = RadiusHandle::start(settings, Arc::default()).expect("started");
    let mut packet = Builder::new(Code::ACCOUNTING_REQUEST, 0);
    packet.u32(40, 1).text(44, "session");
    let (sender, answer) = channel();
    let radius_request = RadiusRequest {
        token: 1,
        groups: vec!["main".into()],
        purpose: AuthOrAccounting::Accounting,
        content: RequestContent::accounting(packet),
        timeout: LONG_TIMEOUT,
        wanted: None,
        lac: None,
    };
    radius.ask(radius_request, Box::new(move |answer| sender.send(answer).expect("the receiver exists")));

    let mut buffer = [0; 4096];
    let (_, from) = server.recv_from(&mut buffer).expect("a request");
    assert_eq!(from.ip().to_string(), "10.1.1.2");
    // The request gets no reply, so it is retransmitted over the new route.
    route("10.2.1.2");
    let (length, from) = loop {
        let (length, from) = server.recv_from(&mut buffer).expect("again");
        if from.ip().to_string() == "10.2.1.2" {
            break (length, from);
        }
    };
    let request = verify_request(&buffer[..length], SECRET).expect("signed");
    let response = Builder::new(Code::ACCOUNTING_RESPONSE, request.id())
        .finish_reply(SECRET, &request.authenticator())
        .expect("it fits");
    server.send_to(&response, from).expect("sent");
    assert_matches!(answer.recv_timeout(LONG_TIMEOUT), Ok(RadiusOutcome::Reply { .. }));
}
