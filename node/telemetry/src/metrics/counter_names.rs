//! The name and description of every counter of the control plane.

macro_rules! counters {
    ($($(#[$doc:meta])* $variant:ident => $name:literal, $help:literal;)*) => {
        /// A monotonic counter of the control plane.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Counter {
            $(#[doc = $help] $variant,)*
        }

        impl Counter {
            /// All counters, in the order of their definition.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name that `holdfast status --counters` shows.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns the description of the counter.
            pub const fn help(self) -> &'static str {
                match self { $(Self::$variant => $help,)* }
            }
        }
    };
}

counters! {
    SccrqReceived => "sccrq_received_total", "SCCRQs received, including retransmissions.";
    SccrqWaited => "sccrq_waited_total",
        "SCCRQs, including retransmissions, that were queued until another half-open tunnel was allowed.";
    SccrqRateDropped => "sccrq_rate_dropped_total", "SCCRQs dropped by the per-source rate limit.";
    SccrqHalfOpenDropped => "sccrq_half_open_dropped_total",
        "SCCRQs dropped because too many tunnels were half-open.";
    LacRefused => "lac_refused_total", "Tunnels refused because no [[lac]] section allows the LAC.";
    IpsecRefused => "ipsec_refused_total",
        "Tunnels refused or not opened because IPsec could not be enforced for them.";
    TunnelSecretWrong => "tunnel_secret_wrong_total",
        "Tunnels refused for a wrong or missing challenge response.";
    TunnelsOpened => "tunnels_opened_total", "Tunnels established.";
    TunnelsClosed => "tunnels_closed_total", "Tunnels closed for any reason.";
    TunnelsNoAnswer => "tunnels_no_answer_total", "Tunnels closed because the peer stopped responding.";
    TunnelsStalled => "tunnels_stalled_total",
        "Times a tunnel was kept open without acknowledgements, because its data still arrived.";
    TunnelsReplaced => "tunnels_replaced_total", "Stale tunnels replaced by a restarted LAC.";
    ControlReceived => "control_received_total", "Control messages received.";
    ControlSent => "control_sent_total",
        "Control datagrams sent, including acknowledgements and retransmissions.";
    ControlRetransmitted => "control_retransmitted_total", "Control messages retransmitted.";
    ControlDuplicate => "control_duplicate_total",
        "Duplicate control messages, which were only acknowledged.";
    ControlMalformed => "control_malformed_total", "Control messages that could not be decoded.";
    ControlUnknownTunnel => "control_unknown_tunnel_total",
        "StopCCNs with tunnel ID 0 that matched no half-open tunnel, and first messages of a tunnel that did not \
         appear within a second.";
    ControlDropped => "control_dropped_total",
        "Control messages dropped: invalid header, outside the receive window, or for a closed tunnel.";
    PppEarly => "ppp_early_total",
        "PPP control frames buffered because they arrived before their session was created.";
    SetupStale => "setup_stale_total",
        "SCCRQs, SCCRPs and PPP setup frames dropped because they had waited for a second or more, on a stalled \
         node or in the connection from another member, or were relayed after their link had opened.";
    PppUnknownSession => "ppp_unknown_session_total",
        "PPP control frames dropped because their session is unknown or the buffer for early frames was \
         full.";
    CallsReceived => "calls_received_total", "ICRQs and OCRQs received.";
    OutgoingCallsReceived => "outgoing_calls_received_total", "OCRQs received.";
    CallsRefused => "calls_refused_total",
        "Calls refused because a limit was reached, resources were lacking, the node was shutting down or \
         the LAC's profile did not allow them.";
    CallsHeld => "calls_held_total",
        "Calls delayed by up to one second because their tunnel group was being handed over.";
    CallsDelayed => "calls_delayed_total", "Calls that had to wait for their ICRP in a mass redial.";
    CallsShed => "calls_shed_total", "Delayed calls that were refused, or given up by the LAC, before their turn.";
    LoginsShed => "logins_shed_total", "Logins that expired in the queue for a busy RADIUS server.";
    CallsAbandoned => "calls_abandoned_total", "Calls that ended before their ICCN or OCCN.";
    SpeedUpdates => "speed_updates_total", "Line speed updates (RFC 5515) that LACs sent for connected calls.";
    SessionsOpened => "sessions_opened_total", "Sessions that completed PPP negotiation.";
    SessionsClosed => "sessions_closed_total",
        "Sessions closed, including those that never completed PPP negotiation.";
    SessionsReplaced => "sessions_replaced_total", "Stale sessions replaced by a new login of the same user.";
    SessionsRefused => "sessions_refused_total",
        "Session changes rejected by the session table, for example for an address in use; the session \
         restarted PPP, continued without the change or was cleared.";
    SessionsSetupTimeout => "sessions_setup_timeout_total",
        "Sessions closed because PPP negotiation timed out.";
    SessionsEchoTimeout => "sessions_echo_timeout_total",
        "Sessions closed because LCP Echo-Requests went unanswered.";
    QuotaEnded => "sessions_quota_ended_total", "Sessions closed because their quota was used up.";
    QuotaThrottled => "sessions_quota_throttled_total",
        "Sessions that got [aaa] quota_policy because their quota was used up.";
    SessionsTimedOut => "sessions_timed_out_total", "Sessions closed at their Session-Timeout, expiry date or quota.";
    SessionsIdle => "sessions_idle_total", "Sessions closed because their Idle-Timeout expired.";
    Renegotiations => "ppp_renegotiations_total", "LCP renegotiations on open links.";
    PppMalformedFrame => "ppp_malformed_frame_total",
        "PPP frames without a Protocol field or an Information field.";
    PppMalformedPacket => "ppp_malformed_packet_total", "Malformed PPP control packets or options.";
    PppWrongPhase => "ppp_wrong_phase_total",
        "PPP frames whose protocol is not allowed in the current PPP phase.";
    PppDiscarded => "ppp_discarded_total", "PPP replies discarded because they matched no request.";
    PppUnknownProtocol => "ppp_unknown_protocol_total", "PPP frames of an unsupported protocol.";
    PppProtocolRejected => "ppp_protocol_rejected_total", "Protocol-Rejects received.";
    PppLoopedEcho => "ppp_looped_echo_total",
        "LCP echo packets with the local magic number, which indicates a looped-back line.";
    PppForeignMagic => "ppp_foreign_magic_total", "LCP echoes with a magic number that is not the peer's.";
    PppInformation => "ppp_information_total", "LCP Identification and Time-Remaining packets received.";
    PppAuthRepeated => "ppp_auth_repeated_total", "Repeated authentication requests.";
    PppWithheldDropped => "ppp_withheld_dropped_total",
        "Configure-Requests dropped because they waited too long for a session table commit.";
    PppRequestRepeated => "ppp_request_repeated_total",
        "Duplicates of the Configure-Request that opened a protocol, which were acknowledged again.";
    ProxyLcpRefused => "ppp_proxy_lcp_refused_total", "Calls whose proxy LCP data from the LAC was not used.";
    ProxyAuthRefused => "ppp_proxy_auth_refused_total",
        "Calls whose proxy authentication data from the LAC was not used.";
    AuthAccepted => "auth_accepted_total", "Logins accepted.";
    AuthRejected => "auth_rejected_total", "Logins rejected for an unknown user name or a wrong password.";
    AuthSessionLimit => "auth_session_limit_total",
        "Logins rejected because the user had reached max_sessions.";
    AddressTaken => "auth_address_taken_total",
        "Logins rejected because the fixed address is in use by a session that the login does not replace.";
    AddressResting => "auth_address_resting_total",
        "Logins rejected because the fixed address is in hold-down: a member may still forward packets for \
         its previous user.";
    GrantMisfit => "auth_grant_misfit_total",
        "Logins rejected because an assigned address or route is reserved or invalid, or because there are \
         too many of them.";
    AddressRefused => "auth_address_refused_total",
        "Sessions that restarted PPP because the session table found their address in use or in hold-down.";
    PoolExhausted => "pool_exhausted_total", "Logins rejected because the pool had no free address.";
    PoolWaiting => "pool_waiting_total",
        "Logins rejected because the pool's remaining addresses are in hold-down: a member may still forward \
         packets for their previous users.";
    AccountingDelivered => "accounting_delivered_total",
        "Accounting Start and Stop records from this node that a RADIUS server acknowledged.";
    AccountingInterims => "accounting_interims_total",
        "Interim-Updates from this node that a RADIUS server acknowledged.";
    AccountingInterimsDropped => "accounting_interims_dropped_total",
        "Interim-Updates dropped because no server in their group responded or the next update was due.";
    AccountingUnanswered => "accounting_unanswered_total",
        "Accounting requests that no server in their group acknowledged, counted per attempt; Start and Stop \
         records are kept and retried.";
    AccountingStopsHeld => "accounting_stops_held_total",
        "Stop records that were delayed because an Interim-Update of their session was unanswered.";
    AccountingStopsRepeated => "accounting_stops_repeated_total",
        "Stop records that are sent twice because a late Interim-Update could overwrite the first copy.";
    AccountingStopsUnprotected => "accounting_stops_unprotected_total",
        "Stop records that a late Interim-Update could overwrite, and that are not repeated.";
    AccountingNoticesDropped => "accounting_notices_dropped_total",
        "Notices about unanswered Interim-Updates that were dropped because their queue was full.";
    LoginsBeforeStop => "logins_before_stop_total",
        "Logins that went ahead although RADIUS had not confirmed the Stop of the user's earlier session.";
    AccountingGivenUp => "accounting_given_up_total",
        "Accounting records moved to a file after going unacknowledged for 24 hours while the servers acknowledged \
         other records.";
    AccountingNoServer => "accounting_no_server_total",
        "Accounting records moved to a file, because no node had an accounting server in their server group when they were a day old.";
    AccountingRelayed => "accounting_relayed_total",
        "Accounting records of this node that another member delivered, because this node lacks or cannot \
         reach their server group.";
    AccountingImpossible => "accounting_impossible_total",
        "Accounting records that do not fit in a RADIUS packet. Starts and Stops are moved to a file.";
    AccountingDropped => "accounting_dropped_total",
        "Accounting records lost because the queue of pending records was full, as seen by this node.";
    FailedLoginStops => "accounting_failed_logins_total",
        "Stops of calls that failed after their Access-Accept, which a RADIUS server acknowledged.";
    FailedLoginStopsLost => "accounting_failed_logins_lost_total",
        "Stops of calls that failed after their Access-Accept, dropped because no server acknowledged them in time \
         or too many were waiting.";
    RenegotiationsRefused => "renegotiations_refused_total",
        "Calls ended because a new login within the call could not continue its accounting session.";
    WebRequests => "web_requests_total", "Requests to the HTTP API and the console.";
    WebLoginsFailed => "web_logins_failed_total", "Web requests with a wrong password, token, link signature or proxy secret.";
    WebForbidden => "web_forbidden_total",
        "Web requests that were refused because of the account's role or limits, or because another site sent them.";
    WebProxyHeadersIgnored => "web_proxy_headers_ignored_total",
        "Web requests whose X-Forwarded headers were invalid, or did not come from a trusted proxy.";
    WebBadRequests => "web_bad_requests_total", "Web requests with invalid parameters.";
    WebEventsMissed => "web_events_missed_total", "Events that a client of the HTTP API missed because it read too slowly.";
    QualityDropped => "quality_dropped_total",
        "Measurements of lines that were not stored, because the disk was full, failed or was too slow.";
    QualityDamaged => "quality_damaged_total", "Times that a file with measurements of lines could not be read.";
    QualityCopiesFailed => "quality_copies_failed_total",
        "Transfers of a file with measurements of lines to another member that failed; they are tried again.";
    ProblemsDropped => "problems_dropped_total",
        "Failures, problems and LACs that the outage detection could not track or store, because of a limit or an error.";
    TimelineEvents => "timeline_events_total", "Events that this node has recorded or updated in the timeline.";
    TimelineDropped => "timeline_dropped_total",
        "Events and samples that this node's timeline has lost to its size limit, its hourly limit or a damaged file.";
    TimelineDiskErrors => "timeline_disk_errors_total", "Failed attempts to read or write the timeline's files.";
    HistoryDropped => "history_dropped_total",
        "Calls missing from the call history because they ended faster than they could be recorded or the \
         disk write failed.";
    AuthUnavailable => "auth_unavailable_total",
        "Logins that could not be authenticated because no RADIUS server responded or too many requests were \
         pending.";
    RadiusUnanswered => "radius_unanswered_total",
        "RADIUS requests that timed out without a reply from any server.";
    RadiusUnusable => "radius_unusable_total",
        "Logins rejected because the Access-Accept contained a restriction that cannot be applied.";
    RadiusPassedOver => "radius_passed_over_total",
        "Access-Accepts with an invalid attribute that was ignored.";
    RadiusDropped => "radius_dropped_total",
        "RADIUS replies dropped: wrong authenticator, missing Message-Authenticator, unexpected Proxy-State \
         or code, or malformed.";
    RadiusServerLost => "radius_server_lost_total",
        "Times that a RADIUS server became suspect, dead or on trial.";
    RedialsSettled => "redials_settled_total",
        "Sessions closed because the subscriber dialled again and the earlier session did not respond.";
    RadiusNotSent => "radius_not_sent_total",
        "RADIUS packets that could not be written to a socket; they are retransmitted.";
    PolicyUnknown => "policy_unknown_total",
        "Logins and CoA-Requests that name a policy or filter that is not configured; see [aaa] \
         unknown_policy.";
    PrefixExhausted => "prefix_pool_exhausted_total",
        "IPv6 prefixes, addresses and routes that logins did not get: the pool is exhausted or missing, or the value is in \
         use or not assignable.";
    HostRepairs => "host_repairs_total",
        "Settings of the host that another program had changed and that the node has restored, such as the TUN interface's routes.";
    RouterAdvertisements => "router_advertisements_total", "Router Advertisements sent.";
    Ipv6TooNarrow => "link_too_narrow_total", "Sessions without IPv6 because their MTU is below 1280 bytes.";
    RouterSolicitations => "router_solicitations_total", "Router Solicitations received.";
    Dhcp6Answered => "dhcp_answered_total", "DHCPv6 messages answered.";
    Dhcp6Malformed => "dhcp_malformed_total", "Malformed DHCPv6 messages.";
    Dhcp6Ignored => "dhcp_ignored_total",
        "DHCPv6 messages ignored: addressed to another server, sent by a server, or requesting nothing that \
         Holdfast provides.";
    Ipv6Malformed => "link_packets_malformed_total",
        "IPv6 packets for the LNS that are neither valid Router Solicitations nor valid DHCPv6 messages.";
    Proposals => "table_proposals_total", "Changes proposed to the session table.";
    ProposalsRefused => "table_proposals_refused_total", "Changes that the session table rejected.";
    ProposalsDropped => "table_proposals_dropped_total",
        "Changes dropped because the session table's queue was full; they are proposed again.";
    ProposalsRepeated => "table_proposals_repeated_total",
        "Changes proposed again while the first copy was still queued; the duplicates add no load.";
    TunnelRebirths => "tunnel_rebirths_total",
        "Tunnels restored from the session table because another actor or node had taken them over, or a \
         change to the tunnel was rejected.";
    Takeovers => "takeovers_total",
        "Failovers that this node proposed as the leader, for a node that is down or has lost its route to \
         the LACs.";
    Unfit => "unfit_total",
        "Times that this node became unfit to own tunnels, because it lacked a filter, RADIUS servers or \
         their replies.";
    RoutesLost => "lac_ways_lost_total", "Times that this node lost its route to the LACs.";
    CoreRoutesLost => "core_ways_lost_total", "Times that this node lost its route to the core.";
    RouteChecksFailed => "lac_way_looks_failed_total",
        "Failed kernel queries for the routes to the LACs; the previous result stays in effect.";
    RenewalsHeld => "sessions_renegotiations_held_total",
        "Configure-Requests on open links that were ignored because the subscriber renegotiated too often.";
    UnverifiedLogins => "unverified_logins_total",
        "Logins that got an unverified session, because RADIUS was down or they were rejected.";
    VrfLoginsRejected => "vrf_logins_rejected_total",
        "Logins that were rejected because their VRF is ambiguous or not allowed.";
    RouteTagsIgnored => "route_tags_ignored_total",
        "Tagged routes in logins that got no BGP community. The log gives the reason.";
    BondLoginsRejected => "bond_logins_rejected_total",
        "Logins of bonded lines that were rejected for lack of a shaped download rate, or for MPPE or sequence numbers.";
    BondModeChanges => "bond_mode_changes_total",
        "Bonded lines of this node that changed between spreading packets and spreading flows because of their delays.";
    LineSwitches => "line_switches_total",
        "Times that a customer's downloads moved to another of its lines. Only the leader counts them.";
    RedialsHeld => "redials_held_total",
        "Calls whose authentication was delayed by a few seconds because their line redials too often.";
    HalfOpenGaveWay => "half_open_gave_way_total",
        "Half-open tunnels closed to make room for queued SCCRQs, after their LAC had not responded for 2 s.";
    HostLooksFailed => "host_looks_failed_total",
        "Failed kernel queries for this host's addresses; the previously known addresses stay protected.";
    RaftDropped => "raft_messages_dropped_total",
        "Raft messages dropped because they were invalid or outdated, or because too many entries awaited applying.";
    RaftForged => "raft_messages_forged_total",
        "Raft messages dropped because their sender ID does not match the certificate of the sending member.";
    ProbesMalformed => "probes_malformed_total",
        "Cluster probes dropped because they were malformed or came from a node that is not a member.";
    RelaysSent => "relays_sent_total",
        "Control messages and PPP control frames relayed to the node that owns their tunnel.";
    RelaysReceived => "relays_received_total",
        "Control messages and PPP control frames that another node relayed to this node.";
    RelaysHeld => "relays_held_total",
        "Control messages and PPP control frames buffered because their tunnel's owner was down, unknown or \
         about to change.";
    RelaysReplayed => "relays_replayed_total",
        "Buffered messages processed after this node became the owner of their tunnel.";
    RelaysExpired => "relays_expired_total",
        "Buffered messages dropped after waiting one second for their tunnel's owner.";
    RideThroughs => "ride_throughs_total", "Times that this node began to ride through the loss of its quorum.";
    RideThroughDiscarded => "ride_through_discarded_total",
        "Control messages that this node acknowledged and discarded while it had no quorum.";
    RideThroughOutOfRange => "ride_through_out_of_range_total",
        "Control messages left unacknowledged during ride-through, because their sequence numbers were too \
         far from the stored ones.";
    TunnelsResynchronized => "tunnels_resynchronized_total",
        "Times that a tunnel skipped the control messages that were discarded during ride-through.";
    TunnelsCaughtUp => "tunnels_caught_up_total",
        "Times that a peer had received control messages which the table lacked after a promotion or recovery.";
    SessionsAuditCleared => "sessions_audit_cleared_total",
        "Sessions ended because they answered no LCP echo after ride-through.";
    RelaysDropped => "relays_dropped_total",
        "Messages for another node's tunnel that were dropped: no connection, buffer full, or the owner \
         changed again.";
    GroupsHandedOver => "groups_handed_over_total",
        "Tunnel groups that this node passed to another node in a planned handover.";
    GroupsCut => "groups_cut_total",
        "Tunnel groups handed over while call setup or PPP negotiation was still in progress after three \
         seconds.";
    GroupsKept => "groups_kept_total",
        "Tunnel groups whose handover failed because no other node took them over in time.";
    PassedDropped => "passed_dropped_total",
        "Packets of sequenced sessions from another node that were dropped because the packet thread's queue \
         was full or the thread had not started.";
    CommandsDropped => "orders_dropped_total", "Commands from other nodes dropped because the queue was full.";
    MemberMessagesIgnored => "member_messages_ignored_total",
        "Messages from other members that this node cannot decode. They are expected only while a member runs a newer release.";
    SupportBundlesLimited => "support_bundles_limited_total",
        "Support bundles that lack files of this node, because they exceeded 3 MiB or 4 collections were running.";
    CommandsLate => "orders_late_total",
        "Commands from other nodes dropped because they timed out in the queue.";
    ReportsRefused => "reports_refused_total",
        "Entries in other nodes' traffic reports that were ignored: invalid accounting session ID, or more \
         sessions than the session table can hold.";
    ReportsUnknown => "reports_unknown_total",
        "Entries in other nodes' traffic reports that were discarded because this node's session table never \
         had the session.";
    CounterWritesFailed => "checkpoint_writes_failed_total",
        "Writes of the traffic counter files that failed or did not finish in time.";
    CounterQueriesFailed => "traffic_queries_failed_total",
        "Queries for the traffic counters of accounting records that no majority of the members answered; the \
         records are delayed.";
    RowsUndecodable => "rows_undecodable_total",
        "Tunnels and sessions with stored state that this node cannot decode; it does not serve them.";
    LedgerFull => "ledger_full_total",
        "Sessions whose traffic counters did not fit in the keeper's shared memory; if the daemon is killed, \
         their counts since the last checkpoint are lost.";
    GroupsTaken => "groups_taken_total", "Tunnel groups that this node took over while running.";
    Snapshots => "table_snapshots_total", "Snapshots of the session table written.";
    Stalls => "thread_stalls_total",
        "Times that a packet, control, RADIUS or session table thread made no progress for 150 ms or more.";
    TableRoundsCut => "table_rounds_cut_total",
        "Rounds in which the session table had more changes than it applies at once, and left the rest for \
         the next round.";
    TimeoutChanges => "failure_timeout_changes_total", "Changes of the cluster's failure timeout.";
    DiskFull => "disk_full_total",
        "Times that the disk became full and the node had to use its reserved space.";
    SessionActorRestarts => "session_actor_restarts_total", "Session actors restarted after a panic.";
    TunnelsNotRestored => "tunnels_not_born_total",
        "New tunnels that the session table rejected because the tunnel ID was taken or the tunnel already \
         existed; the LAC retries.";
    TunnelActorRestarts => "tunnel_actor_restarts_total", "Tunnel actors restarted after a panic.";
    ArbiterRestarts => "arbiter_restarts_total", "Control threads restarted after a panic.";
    PanicLoops => "panic_loops_total", "Sessions and tunnels closed because their actor kept panicking.";
    Panics => "panics_total", "Internal errors (panics) anywhere in the daemon.";
    TaskFailures => "task_failures_total", "Panics of background tasks and threads; the problem task_failed names them.";
    DigestRefused => "control_digest_refused_total", "L2TPv3 control messages dropped because their digest was missing or wrong.";
    MppeOpened => "mppe_sessions_opened_total", "Sessions that opened with MPPE encryption.";
    MppeFailed => "mppe_failures_total",
        "Calls that ended because the subscriber refused required MPPE, stopped it, or could no longer decrypt.";
    RatesDivided => "rates_divided_total",
        "Times that this member began to share a session's rate limit with other members.";
    RateSamplesDropped => "rate_samples_dropped_total",
        "Packet samples dropped because many sessions became busy at once, which delays the division of their rates.";
    RateReportsDropped => "rate_reports_dropped_total",
        "Messages about another member's use of rate limits that were malformed or out of sequence.";
    PeersConnected => "peers_connected_total",
        "Outgoing connections established to other members, including reconnections.";
    PeersLost => "peers_lost_total", "Established connections to other members that ended.";
    PeersDialFailed => "peers_dial_failed_total", "Failed attempts to connect to another member.";
    PeersAccepted => "peers_accepted_total", "Incoming connections established by other members.";
    PeersRefusedCertificate => "peers_refused_certificate_total",
        "Cluster connections refused because the certificate is missing, expired, signed by another CA or \
         has no node name.";
    PeersRefusedCluster => "peers_refused_cluster_total",
        "Cluster connections refused because the peer belongs to another cluster.";
    PeersRefusedNode => "peers_refused_node_total",
        "Cluster connections refused because the peer is not a member, is not the expected member, or claims \
         this node's ID.";
    PeersRefusedProtocol => "peers_refused_protocol_total",
        "Cluster connections closed for a protocol error: not TLS, missing Hello, or a malformed or \
         oversized frame.";
    PeersRefusedBusy => "peers_refused_busy_total",
        "Cluster connections closed immediately because too many handshakes were in progress.";
    PeersReplaced => "peers_replaced_total",
        "Cluster connections replaced by a new process of the same member at the same address, after a quick \
         restart.";
    PeersFramesSent => "peers_frames_sent_total", "Frames queued for sending to other members.";
    PeersFramesReceived => "peers_frames_received_total", "Frames received from other members.";
    PeersFramesUnreachable => "peers_frames_unreachable_total",
        "Frames not sent because the member was not connected.";
    PeersFramesDropped => "peers_frames_dropped_total",
        "Frames not sent because the member's queue was full or the frame was too long.";
    PeersDatagramsSent => "peers_datagrams_sent_total", "Encrypted datagrams sent to other members.";
    PeersDatagramsReceived => "peers_datagrams_received_total",
        "Encrypted datagrams received from other members.";
    PeersDatagramsDropped => "peers_datagrams_dropped_total",
        "Datagrams to other members that were not sent: too long, no key yet, or socket buffer full.";
    PeersDatagramsRefused => "peers_datagrams_refused_total",
        "Cluster datagrams dropped because they could not be authenticated as coming from a connected \
         member.";
    PeersDatagramsReplayed => "peers_datagrams_replayed_total",
        "Cluster datagrams dropped as duplicates or as too old.";
    CoaReceived => "coa_received_total", "Datagrams received on the CoA socket.";
    CoaDone => "coa_done_total", "CoA and Disconnect requests applied.";
    CoaRefused => "coa_refused_total", "CoA and Disconnect requests answered with a NAK.";
    CoaUnanswered => "coa_unanswered_total",
        "CoA and Disconnect requests that got no reply because their outcome was unknown, for example without a quorum.";
    CoaRepeated => "coa_repeated_total",
        "Duplicate CoA and Disconnect requests: the earlier reply was repeated, or the original was still in \
         progress.";
    CoaReplayed => "coa_replayed_total",
        "CoA and Disconnect requests rejected as older than the session or its latest changes: replayed, or \
         the clocks differ.";
    CoaUnknownClient => "coa_unknown_client_total",
        "Datagrams on the CoA socket dropped because no [[coa_client]] matches their source address.";
    CoaMalformed => "coa_malformed_total",
        "Datagrams on the CoA socket dropped because they are not valid CoA or Disconnect requests.";
    CoaUnverified => "coa_unverified_total",
        "CoA and Disconnect requests dropped for a wrong authenticator, or for lack of a required \
         Message-Authenticator.";
    CoaOutOfWindow => "coa_out_of_window_total",
        "CoA and Disconnect requests dropped because their Event-Timestamp is missing or too far from the \
         current time.";
    Reloads => "reloads_total", "Successful configuration reloads.";
    SitesDialled => "sites_dialled_total", "Attempts to dial a site-to-site tunnel.";
    TrunkHandovers => "trunk_handovers_total",
        "Times that this node handed Ethernet pseudowires over because it could not use their trunk.";
    LnsHeldDown => "lns_held_down_total",
        "Times that a next LNS was skipped because it was in hold-down after refusing a tunnel.";
    LnsLookupsFailed => "lns_lookups_failed_total", "Failed DNS lookups of another LNS's name.";
    LnsLookupsDeferred => "lns_lookups_deferred_total",
        "DNS lookups of another LNS's name that were delayed because 32 lookups were in progress.";
    SessionsPassedOn => "sessions_passed_on_total", "Sessions switched to another LNS.";
    TracedMissed => "traced_packets_missed_total",
        "Packets of traced subscribers that were left out of the trace because too many arrived.";
    ReloadsFailed => "reloads_failed_total",
        "Configuration reloads rejected because of an error in the file.";
}
