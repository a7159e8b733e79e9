//! Tests of RADIUS over TLS with connections that hang, break or are refused.

use holdfast_config::TlsSettings;

use super::*;

fn tls(host: u8, priority: u32) -> EndpointSettings {
    EndpointSettings {
        transport: Transport::Tls(TlsSettings {
            ca: "/ca".into(),
            certificate: "/certificate".into(),
            key: "/key".into(),
            server_name: None,
        }),
        ..server(host, priority)
    }
}

/// A hung connection is detected by a request that times out or, while it is idle, by the watchdog.
#[test]
fn unresponsive_tls_connection_is_reopened() {
    let mut bench = ClientFixture::new(vec![tls(1, 1)]);
    let request = bench.send_login(1, "bob");
    let redial = Output::Redial { endpoint: request.endpoint, socket: request.socket };
    let all = bench.run_for_seconds(7);
    assert!(all.contains(&redial), "{all:?}");
    let again = sent(&all).remove(0);
    bench.reply(&again, Code::ACCESS_ACCEPT, signed);
    bench.outputs.clear();

    // The server answers three watchdog probes, and then stops responding.
    for _ in 0..3 {
        let all = bench.run_for_seconds(60);
        assert!(!all.contains(&redial), "{all:?}");
        let pings = sent(&all);
        assert_eq!(pings.iter().map(|ping| ping.octets[0]).collect::<Vec<_>>(), [12]);
        bench.reply(&pings[0], Code::ACCESS_ACCEPT, |_| {});
    }
    let all = bench.run_for_seconds(100);
    assert_eq!(all.iter().filter(|output| matches!(output, Output::Redial { .. })).count(), 1);
    assert_eq!(bench.client.poll_timeout(), None, "no timer is needed");
    assert_eq!(bench.health(), ["alive"]);
}

#[test]
fn broken_tls_connection_fails_over_immediately() {
    let mut bench = ClientFixture::new(vec![tls(1, 1), tls(2, 2)]);
    let first = bench.send_login(1, "bob");
    let all = bench.run_for_seconds(5);
    assert_eq!(sent(&all), [], "no retransmission on the same connection");
    bench.client.handle_disconnected(bench.now, first.endpoint, first.socket);
    bench.advance_until_output(Duration::from_secs(1));
    assert_eq!(to_host(&bench.sent()[0]), 2);
    assert_eq!(bench.health(), ["dead", "alive"]);
}

/// The server is starting, or a certificate has expired. A hundred pending requests must not reconnect in a
/// tight loop or exhaust the identifiers.
#[test]
fn refused_connection_is_retried_once_a_second() {
    let mut bench = ClientFixture::new(vec![tls(1, 1)]);
    bench.submit_logins(0..100);
    let mut calls = 0;
    for _ in 0..500 {
        let packets = bench.sent();
        calls += packets.len();
        if let Some(first) = packets.first() {
            bench.client.handle_disconnected(bench.now, first.endpoint, first.socket);
            bench.drain();
        }
        bench.advance_until_output(Duration::from_millis(10));
    }
    assert!((100..=600).contains(&calls), "{calls} in 5 s");
    let open = bench.client.servers()[0].outstanding;
    assert!(open <= 100, "{open} identifiers are in use");
}
