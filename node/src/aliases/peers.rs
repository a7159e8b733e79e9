//! The paths under `holdfast::peers` in earlier releases.

pub use crate::peers::revocation as revoked;
pub use holdfast_runtime::peers::{
    CertificateIdentity, CertificateIdentity as Identity, Frame, Hello, PeerEventHandler,
    PeerEventHandler as PeerEvents, PeerStatus, PeerTransport, PeerTransport as Peers, PeersConfig,
    PeersHandle, RelayedControlMessage, RelayedControlMessage as Relay, StartError, StoredMembership,
    StoredMembership as Past, StreamPauseTracker, StreamPauseTracker as StreamPauses, TcpForwardedPacket,
    TcpForwardedPacket as Passed,
};
pub mod certificate_authority {
    pub use holdfast_runtime::peers::certificate_authority::{
        BACK_DATED, CertificateAuthority, IssuedCertificate, VALIDITY, Validity,
    };
}
pub mod credentials {
    pub use holdfast_runtime::peers::credentials::{
        cluster_of_ca, depends_on_clock, expiry_warning, expiry_warning as ends_soon, how_to_replace,
        identify_certificate, identify_certificate as shown_by, validate, validate as examine,
        verify_issued_by, verify_issued_by as is_issued_by,
    };
}
pub mod issue {
    pub use holdfast_runtime::peers::certificate_authority::{
        BACK_DATED, CertificateAuthority, CertificateAuthority as Authority, IssuedCertificate,
        IssuedCertificate as Issued, VALIDITY, Validity,
    };
}
pub mod limits {
    pub use holdfast_runtime::peers::limits::{
        ANCHORED_QUEUE_BYTES_MAX, ANCHORED_QUEUE_BYTES_MAX as PASSED_OCTETS_MAX, DATAGRAM_OCTETS_MAX,
        DUPLICATE_WARNING_LIFETIME, DUPLICATE_WARNING_LIFETIME as DOUBLED_MEMORY, FRAME_OCTETS_MAX,
        HANDSHAKES_MAX, HEARTBEAT_QUEUE_MAX, HEARTBEAT_QUEUE_MAX as PROBE_QUEUE_MAX, KEEPALIVE_INTERVAL,
        KEEPALIVE_INTERVAL as BEAT, LOG_INTERVAL, LONG_OCTETS_MAX, LONG_OCTETS_MIN, PART_OCTETS,
        QUEUE_OCTETS_MAX, RAFT_FRAME_OCTETS_MAX, RAFT_OCTETS_MAX, READ_TIMEOUT, READ_TIMEOUT as SILENCE_MAX,
        RECONNECT_BACKOFF, RECONNECT_BACKOFF as REDIAL, SETUP_TIMEOUT, UNACKNOWLEDGED_TIMEOUT,
        UNACKNOWLEDGED_TIMEOUT as UNACKNOWLEDGED_MAX,
    };
}
pub mod revocation {
    pub use holdfast_runtime::peers::revocation::{Fingerprint, REVOKED_MAX, Revocation};
}
