//! The name, unit and description of every limit of the control plane.

macro_rules! limits {
    ($($variant:ident => $name:literal, $unit:literal, $help:literal;)*) => {
        /// A limit of the control plane, for which the current usage and the number of hits are recorded.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Limit {
            $(#[doc = $help] $variant,)*
        }

        impl Limit {
            /// All limits, in the order of their definition.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name that `holdfast status --counters` shows.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns the unit of the limit and of its current usage.
            pub const fn unit(self) -> &'static str {
                match self { $(Self::$variant => $unit,)* }
            }

            /// Returns a description of what happens when the limit is reached.
            pub const fn help(self) -> &'static str {
                match self { $(Self::$variant => $help,)* }
            }
        }
    };
}

limits! {
    HalfOpen => "half_open", "tunnels", "Half-open tunnels of all peers; at the limit, SCCRQs are queued.";
    HalfOpenPerSource => "half_open_per_source", "tunnels",
        "Half-open tunnels per source address; at the limit, its SCCRQs are queued.";
    SccrqRate => "sccrq_rate", "messages/s",
        "SCCRQs per second and source address; excess SCCRQs are queued.";
    SccrqWaiting => "sccrq_waiting", "messages",
        "Queued SCCRQs, in total and per source address (1,024); excess SCCRQs are dropped, and the LAC \
         retransmits them.";
    TableWaiting => "table_waiting", "changes",
        "Changes queued for the session table (fewer on a slow host); at the limit, SCCRQs are queued.";
    ControlWaiting => "control_waiting", "packets",
        "Packets queued for one control thread; at the limit, SCCRQs are queued.";
    NewTunnels => "new_tunnels", "tunnels",
        "Tunnels that one control thread opens in the time of one table write; at the limit, SCCRQs are queued.";
    Negotiations => "negotiations", "calls",
        "Calls of one control thread that are set up at the same time (fewer on a busy host); at the limit, calls and \
         SCCRQs are queued.";
    CallsWaiting => "calls_waiting", "calls",
        "Calls of one control thread that wait for their ICRP; at the limit, a new call displaces the oldest of its \
         tunnel.";
    Tunnels => "max_tunnels", "tunnels",
        "Tunnels of all peers; at the limit, SCCRQs are answered with StopCCN 4.";
    Sessions => "max_sessions", "sessions",
        "Sessions in all tunnels; at the limit, ICRQs are answered with CDN 4.";
    SessionsPerTunnel => "max_sessions_per_tunnel", "sessions",
        "Sessions per tunnel; at the limit, ICRQs are answered with CDN 4.";
    LacTunnels => "lac_max_tunnels", "tunnels", "Tunnels per [[lac]] section, if the section sets a limit.";
    LacSessions => "lac_max_sessions", "sessions",
        "Sessions per [[lac]] section, if the section sets a limit.";
    UserSessions => "user_max_sessions", "sessions",
        "Sessions per user, if the user has a limit; further logins are rejected.";
    UnverifiedSessions => "max_unverified", "sessions",
        "Unverified sessions in the cluster; further failed logins get no session.";
    RejectedSessions => "max_rejected", "sessions",
        "Unverified sessions from rejected logins; further rejected logins get no session.";
    LinesPerAddress => "lines_per_address", "sessions",
        "Lines of one customer that share an address or prefix; further logins are rejected.";
    OutsideNetworks => "outside_networks", "networks",
        "Fixed addresses and routes in use outside all pools and fixed_blocks; a login that would add another is rejected.";
    TableEntries => "table_entries", "sessions",
        "Sessions in the session table, where a switched session counts twice; further calls are cleared.";
    FastPathSessions => "fast_path_sessions", "sessions",
        "Sessions on the fast path, which is sized for max_sessions at start-up; further sessions use the slow path.";
    TunnelIds => "tunnel_ids", "identifiers",
        "Tunnel IDs in use or in hold-down, which lasts 90 s; without a free ID, SCCRQs are dropped.";
    RadiusQueue => "radius_queue", "requests",
        "Requests queued for the RADIUS client; excess requests are treated as unanswered.";
    RadiusRequests => "radius_requests", "requests",
        "RADIUS requests in progress; excess requests are treated as unanswered.";
    RadiusIdentifiers => "radius_identifiers", "identifiers",
        "Outstanding requests per RADIUS server (down to 4 while the server is slow); excess requests wait.";
    Mailbox => "mailbox", "messages",
        "Messages queued per tunnel (256) or session (32); excess messages are dropped, and the peer \
         retransmits them.";
    Held => "held", "messages",
        "Messages buffered until their tunnel has an owner (8 per tunnel, and a total), or until this node knows it \
         (256 per control thread); excess messages are dropped, and the peer retransmits them.";
    AccountingOutbox => "accounting_outbox", "records",
        "Pending accounting records; at the limit, the subscriber line with the most pending records loses \
         its oldest one.";
    PeerQueue => "peer_queue", "octets", "Bytes of frames queued per member; excess frames are dropped.";
    PeerPassed => "peer_passed", "octets",
        "Bytes queued per member above which packets of sequenced sessions for that member are dropped.";
    PeerHandshakes => "peer_handshakes", "connections",
        "Cluster handshakes in progress, counted separately for members' addresses and all others; excess \
         connections are closed.";
    ControlSendQueue => "control_send_queue", "messages",
        "Unacknowledged control messages of one tunnel; CDNs wait when it is nearly full, and new calls fail when \
         it is full.";
    RideThroughReplies => "ride_through_replies", "messages/s",
        "Control messages of one tunnel that a node without a quorum acknowledges; the LAC retransmits the \
         others.";
    Isolation => "isolation_limit", "s",
        "How long this node forwards while out of sync with the leader; after that it drops all subscriber \
         traffic.";
    CoaRequests => "coa_requests", "requests",
        "CoA and Disconnect requests in progress; excess requests are rejected with Error-Cause 506.";
    CoaRemembered => "coa_remembered", "requests",
        "CoA and Disconnect requests cached for duplicate detection; at the limit, new requests are rejected \
         with Error-Cause 506.";
    CoaSessions => "coa_sessions", "sessions",
        "Sessions that one Disconnect-Request may match; a request that matches more is rejected with \
         Error-Cause 508.";
    FilterCombinations => "filter_combinations", "combinations",
        "Distinct combinations of filters and rules in use; a session that needs another combination has all \
         its traffic dropped.";
    FreeSpace => "free_space_min", "MiB",
        "Minimum free space on the data directory's volume; below it, the log and `cluster status` show a \
         warning.";
    ProbeCpu => "probe_cpu", "percent",
        "CPU time for the probes that measure lines, in percent of one core; at the limit, lines are probed less often.";
    ProbeRateAfterStall => "probe_rate_after_stall", "probes/s",
        "Line probes of the whole cluster after a member has stalled; at the limit, lines are probed less often.";
    HistoryIndex => "history_index", "MiB",
        "Memory for the index of the call history; beyond it, searches read the oldest files in full and take longer.";
    Timeline => "timeline", "MiB",
        "Size of the timeline; at the limit, the oldest events of the kind that takes the most space are deleted.";
    QualityDisk => "quality_disk", "MiB",
        "Size of the measurements of lines; at the limit, or when the volume runs low on space, the oldest are deleted.";
    BusyRates => "busy_rates", "rates",
        "Rate limits of busy sessions that this member measures, one per direction; it allows further sessions their \
         whole rate, whatever other members forward.";
    HttpConnections => "http_connections", "connections",
        "HTTP connections for health checks and metrics; at the limit, the oldest is closed.";
    WebConnections => "web_connections", "connections",
        "Connections to the HTTP API and the console; at the limit, the oldest is closed.";
    WebRequestRate => "web_request_rate", "requests/s",
        "Requests of one account, or of one address without a login; excess requests get status 429.";
    WebRequestSize => "web_request_size", "bytes", "Size of a request's body; larger requests get status 413.";
    WebLoginFailures => "web_login_failures", "failures",
        "Wrong passwords in a row for one account from one address; further attempts get status 429 for a minute.";
    WebStreams => "web_streams", "streams",
        "Event streams over HTTP, of which one account gets a share; excess requests get status 503.";
    WebTraces => "web_traces", "streams",
        "Traces over HTTP, of which one account gets a share; excess requests get status 503.";
    WebLacDisconnects => "web_lac_disconnects", "streams",
        "Paced disconnects over HTTP, of which one account gets a share; excess requests get status 503.";
    WebAccountRequests => "web_account_requests", "requests",
        "Requests of one kind that run for one account at a time; further ones wait, as do parallel logins.";
    ApiConnections => "api_connections", "connections",
        "Connections to the control socket; excess connections get an error and are closed.";
}
