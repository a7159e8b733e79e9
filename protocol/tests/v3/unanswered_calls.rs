//! Tests the refusal of calls that were unanswered when a connection was saved.

use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::message::Cdn;

use crate::peer::*;

#[test]
fn restored_request_is_refused_with_the_peers_whole_id() {
    let (mut peer, waiting) = (Peer::with_pending_call(&[]), THEIR_SESSION + 1);
    assert_eq!([0, THEIR_SESSION].map(|id| peer.connection.restore_request(id)), [None, None]);
    let handle = peer.connection.restore_request(waiting).expect("no call has this ID");
    assert_eq!(peer.connection.requested_id(handle), waiting);
    peer.connection.reject_call(NOW, handle, Cdn::new(ResultCode::new(3))).expect("it is requested");
    peer.input(&message(OUR_CONNECTION, (peer.ns, peer.nr), 20, &[]))
        .iter()
        .find(|sent| (sent.kind(), sent.integer_avp(64)) == (14, Some(waiting)))
        .expect("a CDN with the ID");
}
