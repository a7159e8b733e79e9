//! Fuzz target for RADIUS requests and replies. Nothing may panic, and every parsed packet must survive
//! re-encoding.

use std::sync::LazyLock;

use holdfast_aaa::intercept;
use holdfast_aaa::radius::reply::{self, AccessRequestInfo};
use holdfast_aaa::radius::{Builder, Code, Packet, verify_reply, verify_request};
use holdfast_config::{Config, test_config};

const SECRET: &[u8] = b"secret";
static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    test_config::with("[[mediation]]\nname = 'md'\naddress = '10.0.0.9:5000'\nheader = 'juniper'\n")
});

pub(super) fn run(received: &[u8]) {
    let _ = verify_request(received, SECRET);
    let _ = verify_reply(received, SECRET, &[0; 16], true);
    let Ok(packet) = Packet::parse(received) else {
        return;
    };
    let info = AccessRequestInfo {
        name: b"bob",
        user: "bob",
        ms_chap: false,
        group: "main",
        passes_on: true,
        this_lns: &[],
        context: Default::default(),
    };
    let _ = reply::read(&packet, &info);
    let _ = intercept::read(&packet, &CONFIG, || true, u32::MAX);
    let mut builder = Builder::new(Code(packet.code().0), packet.id());
    for attribute in packet.attributes() {
        let _ = (attribute.u32(), attribute.text(), attribute.prefix(), attribute.ipv6());
        let _ = (attribute.tagged_u24(), attribute.tagged_octets());
        for inside in attribute.of_vendor() {
            let _ = (inside.text(), inside.ipv4());
        }
        builder.octets(attribute.kind, attribute.value);
    }
    let octets = builder.finish_request(SECRET).expect("the request fits");
    let again = Packet::parse(&octets).expect("it is well-formed");
    assert!(again.attributes().eq(packet.attributes()));
}
