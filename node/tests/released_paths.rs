//! Imports every `holdfast::` path of release 05707f7, so this test fails to compile if one of them is lost. Also
//! checks that the explicit lists, which hold the paths of e967d1e, stay as they are.
//!
//! When you move or rename one of these items, keep its old path in `node/src/aliases.rs`. Never remove a path here.

/// Imports the names from a module, in a scope of their own.
macro_rules! exports {
    ($($($module:ident)::+ { $($name:ident)* })*) => {$(
        #[allow(unused_imports)]
        const _: () = {
            use holdfast::$($module)::+::{self as _, $($name),*};
        };
    )*};
}

#[test]
fn the_list_of_exports_is_frozen() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/aliases");
    let files = directory.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let mut names = 0;
    for file in files.chain([directory.with_extension("rs")]) {
        for statement in std::fs::read_to_string(&file).unwrap().split("pub use ").skip(1) {
            let (list, _) = statement.split_once(';').unwrap();
            assert!(!list.contains('*'), "{file:?}: {list} would also export future items; list the names");
            names += list.split(',').filter(|name| name.contains(char::is_alphabetic)).count();
        }
    }
    assert_eq!(names, 3_417, "the exports of e967d1e must stay, and the daemon exports no new items");
}

#[test]
fn the_log_macro_needs_no_target() {
    for _ in 0..1_000 {
        holdfast_telemetry::throttled!(debug, "a line");
    }
    assert!(holdfast_telemetry::logging::counters()[0].value > 0, "lines were suppressed");
}

exports! {
    aaa { AttributeCounts Claim Filters LocalUsers PickError Policies Pools Prefixes Rejection Seat
        UnknownNames }
    aaa::accounting { Closing Interim Interims Key Nas Request Sender server_group }
    aaa::accounting::closing { Closing LAST_PACKETS PATIENCE }
    aaa::accounting::interim { INTERVAL_MIN_S Interims Session }
    aaa::accounting::record { Nas content is_tunnel_link }
    aaa::accounting::sender { Command INTERIMS_MAX Interim Key LEFT_OUT_MAX Notice Request Sender Tally WINDOW
        }
    aaa::coa { Arrival Dropped ErrorCause Refusal Request Server Wanted }
    aaa::coa::answer { ErrorCause Refusal encode }
    aaa::coa::change { Reading of_coa of_disconnect }
    aaa::coa::identify { Name Wanted identifies names wanted }
    aaa::coa::remainder { Replaced }
    aaa::coa::server { Arrival Dropped REMEMBERED_MAX Request Server }
    aaa::conflict { Claim Displaced SameUser }
    aaa::filters { Filters Scope }
    aaa::local { LocalUsers Rejection within_limit }
    aaa::login { NoAddress complete }
    aaa::policy { Policies UnknownPolicy }
    aaa::pool { PickError Pools RESERVATION_LIFE REST Seat }
    aaa::pool_slices { Part SLICE_BITS slice slice_of_units slices slices_of_units }
    aaa::prefixes { Pair PrefixError Prefixes Use of_row }
    aaa::radius { Attribute Builder Code Malformed Packet TooLong Unverified WrongValue verify_reply
        verify_request }
    aaa::radius::access_line { attributes }
    aaa::radius::attributes { Attribute Builder LONGEST_VALUE }
    aaa::radius::authenticator { LONGEST_PASSWORD has_message_authenticator hide_password hide_tunnel_password
        message_authenticator reveal_password reveal_salted reveal_tunnel_password signature verify_reply
        verify_request }
    aaa::radius::client { Ask AskError Client Counts Discarded EXCHANGES_MAX EndpointId EndpointSettings
        Health Output Purpose Random SOCKETS_MAX ServerState Settings }
    aaa::radius::dictionary { Code FRAMED_PROTOCOL_PPP NAS_PORT_TYPE_VIRTUAL TUNNEL_MEDIUM_IPV4
        TUNNEL_MEDIUM_IPV6 TUNNEL_TYPE_L2TP name }
    aaa::radius::dictionary::attribute { USER_NAME USER_PASSWORD CHAP_PASSWORD NAS_IP_ADDRESS NAS_PORT
        SERVICE_TYPE FRAMED_PROTOCOL FRAMED_IP_ADDRESS FRAMED_IP_NETMASK FRAMED_ROUTING FILTER_ID FRAMED_MTU
        FRAMED_COMPRESSION LOGIN_IP_HOST LOGIN_SERVICE LOGIN_TCP_PORT REPLY_MESSAGE CALLBACK_NUMBER
        CALLBACK_ID FRAMED_ROUTE STATE CLASS VENDOR_SPECIFIC SESSION_TIMEOUT IDLE_TIMEOUT TERMINATION_ACTION
        CALLED_STATION_ID CALLING_STATION_ID NAS_IDENTIFIER PROXY_STATE ACCT_STATUS_TYPE ACCT_DELAY_TIME
        ACCT_INPUT_OCTETS ACCT_OUTPUT_OCTETS ACCT_SESSION_ID ACCT_AUTHENTIC ACCT_SESSION_TIME
        ACCT_INPUT_PACKETS ACCT_OUTPUT_PACKETS ACCT_TERMINATE_CAUSE ACCT_MULTI_SESSION_ID ACCT_LINK_COUNT
        ACCT_INPUT_GIGAWORDS ACCT_OUTPUT_GIGAWORDS EVENT_TIMESTAMP CHAP_CHALLENGE NAS_PORT_TYPE PORT_LIMIT
        TUNNEL_TYPE TUNNEL_MEDIUM_TYPE TUNNEL_CLIENT_ENDPOINT TUNNEL_SERVER_ENDPOINT ACCT_TUNNEL_CONNECTION
        TUNNEL_PASSWORD CONNECT_INFO EAP_MESSAGE MESSAGE_AUTHENTICATOR TUNNEL_PRIVATE_GROUP_ID
        TUNNEL_ASSIGNMENT_ID TUNNEL_PREFERENCE ACCT_INTERIM_INTERVAL ACCT_TUNNEL_PACKETS_LOST NAS_PORT_ID
        FRAMED_POOL CHARGEABLE_USER_IDENTITY NAS_FILTER_RULE TUNNEL_CLIENT_AUTH_ID TUNNEL_SERVER_AUTH_ID
        NAS_IPV6_ADDRESS FRAMED_INTERFACE_ID FRAMED_IPV6_PREFIX FRAMED_IPV6_ROUTE FRAMED_IPV6_POOL ERROR_CAUSE
        DELEGATED_IPV6_PREFIX DS_LITE_TUNNEL_NAME FRAMED_IPV6_ADDRESS DNS_SERVER_IPV6_ADDRESS
        ROUTE_IPV6_INFORMATION DELEGATED_IPV6_PREFIX_POOL STATEFUL_IPV6_ADDRESS_POOL }
    aaa::radius::dictionary::service_type { AUTHORIZE_ONLY FRAMED OUTBOUND }
    aaa::radius::dictionary::vendor { ACCEL_PPP ADSL_FORUM ASCEND CHILLISPOT CISCO ERX HUAWEI MICROSOFT
        MIKROTIK NOKIA REDBACK ROARING_PENGUIN WISPR }
    aaa::radius::dictionary::vendor::adsl_forum { ACTUAL_RATE_DOWN ACTUAL_RATE_UP }
    aaa::radius::dictionary::vendor::cisco { AV_PAIR }
    aaa::radius::dictionary::vendor::microsoft { MPPE_RECV_KEY MPPE_SEND_KEY MS_CHAP2_RESPONSE
        MS_CHAP2_SUCCESS MS_CHAP_CHALLENGE MS_CHAP_ERROR }
    aaa::radius::dry_run { AttributeReport Granted Line Report Verdict report }
    aaa::radius::error { Malformed TooLong Unverified WrongValue name }
    aaa::radius::findings { Finding Outcome }
    aaa::radius::items { Item items }
    aaa::radius::packet { ATTRIBUTE_HEADER HEADER LONGEST Packet }
    aaa::radius::reply { Asked Decision Reading Refusal interim_interval read shorten }
    aaa::radius::request { Content NasIdentity SessionFacts Unaskable nas_attributes session_attributes }
    aaa::radius::service { Context Draft Wanted }
    aaa::unknown_names { UnknownNames }
    accounting { Checkpoint Courier Delivery Outcome Servers interim_interval_s keep }
    accounting::checkpoint { Checkpoint }
    accounting::last_records { tell_servers }
    actors { }
    actors::accept { CONTROL_WAITING_MAX link_config make_room on_established on_sccrq serve_waiting settings
        turned_away }
    actors::attributes { count_unknown_name report }
    actors::claims { check count_rejection denial other_sessions }
    actors::context { Gate ShardContext Shared Subscribers SystemClock TimerKey admission_limits }
    actors::goodbye { Goodbye to }
    actors::prefixes { Assigned assign counter inherited refused release }
    actors::redial { tell_all turn }
    actors::session { SessionActor }
    actors::shard { Inbox ShardActor inbox }
    actors::sites { CallableTunnels Sites grant is_called_by_peer link_config log_up look not_dialled }
    actors::subscriber { address_refused decide grant release seat }
    actors::supervision { BIRTHS_MAX PANICS_MAX PANIC_WINDOW PanicHistory contain }
    actors::traced { Said Traced note_control note_first note_missed note_packet }
    actors::tunnel { TunnelActor }
    aggregates { Thread regroup_after_reloads start }
    anycast { Announcement Announcer Leash Networks Outside Presence Rank Slices Standing }
    anycast::announcer { AnnounceError Announcement Announcer BirdTable METRIC_FALLBACK METRIC_LAST_RESORT
        METRIC_READY OutsideChanges Standing }
    anycast::beside_bird { WatchError run }
    anycast::bird { BirdConfigError addresses configuration }
    anycast::heartbeat { Heartbeat }
    anycast::line { FromServer Listener ToWatch Word name }
    anycast::outside { Outside Rank }
    anycast::parent { CHILD_OPTION Leash ParentError run }
    anycast::slices { Slices }
    anycast::speaker { Router Routers Speaker }
    anycast::watch { Action BEAT Beat Patience Watch }
    api { AggregateStatus AggregateUse ApiError AttributeCount Backend BindError Client ClientError
        ClusterOrder ClusterStatus Condition ConditionCode Diagnosis DropCount EchoQuirk Envelope ErrorCode
        EthernetInfo FastPathStatus Fault HolderReport IpsecStatus LacInfo LineLimit LineQuality Listener
        Measurement NodeStatus Page PastCall PoolStatus PrefixPoolStatus Problem RadiusStatus ReloadReport
        Reply ReportedKind Request RevokedCertificate SeriesReport SessionAggregate SessionInfo ShardStatus
        SiteInfo StateCount StatusReport Subject Subscriber TableStatus Target Tenure TraceLine Trouble
        TunStatus TunnelInfo TunnelIpsec VERSION WhyReport WorstLine serve }
    api::client { Client ClientError }
    api::cluster { ClusterOrder ClusterStatus NodeStatus RevokedCertificate }
    api::listener { BindError Listener group_id }
    api::server { Backend MAX_CONNECTIONS MAX_REQUEST PAGE serve }
    api::types { ApiError Envelope ErrorCode FastPathStatus Fault IpsecStatus LineLimit Page PoolStatus
        PrefixPoolStatus PseudowireInfo RadiusStatus ReloadReport Reply ReportedKind Request SessionInfo
        ShardStatus StateCount StatusReport TableStatus Target TunStatus TunnelInfo TunnelIpsec VERSION }
    api::why { Diagnosis DropCount PastCall Problem Subscriber TraceLine WhyReport }
    attributes { Action AttributeName Direction Family Mppe Network Service Session Unsupported }
    attributes::dictionary { Code FRAMED_PROTOCOL_PPP NAS_PORT_TYPE_VIRTUAL TUNNEL_MEDIUM_IPV4
        TUNNEL_MEDIUM_IPV6 TUNNEL_TYPE_L2TP name }
    attributes::dictionary::attribute { USER_NAME USER_PASSWORD CHAP_PASSWORD NAS_IP_ADDRESS NAS_PORT
        SERVICE_TYPE FRAMED_PROTOCOL FRAMED_IP_ADDRESS FRAMED_IP_NETMASK FRAMED_ROUTING FILTER_ID FRAMED_MTU
        FRAMED_COMPRESSION LOGIN_IP_HOST LOGIN_SERVICE LOGIN_TCP_PORT REPLY_MESSAGE CALLBACK_NUMBER
        CALLBACK_ID FRAMED_ROUTE STATE CLASS VENDOR_SPECIFIC SESSION_TIMEOUT IDLE_TIMEOUT TERMINATION_ACTION
        CALLED_STATION_ID CALLING_STATION_ID NAS_IDENTIFIER PROXY_STATE ACCT_STATUS_TYPE ACCT_DELAY_TIME
        ACCT_INPUT_OCTETS ACCT_OUTPUT_OCTETS ACCT_SESSION_ID ACCT_AUTHENTIC ACCT_SESSION_TIME
        ACCT_INPUT_PACKETS ACCT_OUTPUT_PACKETS ACCT_TERMINATE_CAUSE ACCT_MULTI_SESSION_ID ACCT_LINK_COUNT
        ACCT_INPUT_GIGAWORDS ACCT_OUTPUT_GIGAWORDS EVENT_TIMESTAMP CHAP_CHALLENGE NAS_PORT_TYPE PORT_LIMIT
        TUNNEL_TYPE TUNNEL_MEDIUM_TYPE TUNNEL_CLIENT_ENDPOINT TUNNEL_SERVER_ENDPOINT ACCT_TUNNEL_CONNECTION
        TUNNEL_PASSWORD CONNECT_INFO EAP_MESSAGE MESSAGE_AUTHENTICATOR TUNNEL_PRIVATE_GROUP_ID
        TUNNEL_ASSIGNMENT_ID TUNNEL_PREFERENCE ACCT_INTERIM_INTERVAL ACCT_TUNNEL_PACKETS_LOST NAS_PORT_ID
        FRAMED_POOL CHARGEABLE_USER_IDENTITY NAS_FILTER_RULE TUNNEL_CLIENT_AUTH_ID TUNNEL_SERVER_AUTH_ID
        NAS_IPV6_ADDRESS FRAMED_INTERFACE_ID FRAMED_IPV6_PREFIX FRAMED_IPV6_ROUTE FRAMED_IPV6_POOL ERROR_CAUSE
        DELEGATED_IPV6_PREFIX DS_LITE_TUNNEL_NAME FRAMED_IPV6_ADDRESS DNS_SERVER_IPV6_ADDRESS
        ROUTE_IPV6_INFORMATION DELEGATED_IPV6_PREFIX_POOL STATEFUL_IPV6_ADDRESS_POOL }
    attributes::dictionary::service_type { AUTHORIZE_ONLY FRAMED OUTBOUND }
    attributes::dictionary::vendor { ACCEL_PPP ADSL_FORUM ASCEND CHILLISPOT CISCO ERX HUAWEI MICROSOFT
        MIKROTIK NOKIA REDBACK ROARING_PENGUIN WISPR }
    attributes::dictionary::vendor::adsl_forum { ACTUAL_RATE_DOWN ACTUAL_RATE_UP }
    attributes::dictionary::vendor::cisco { AV_PAIR }
    attributes::dictionary::vendor::microsoft { MPPE_RECV_KEY MPPE_SEND_KEY MS_CHAP2_RESPONSE MS_CHAP2_SUCCESS
        MS_CHAP_CHALLENGE MS_CHAP_ERROR }
    attributes::table { INTERFACE_CONFIG Known Row TABLE all }
    call { Achievement Call Done ECHOES EchoReply Failure MAX_TARGETS Output Plan Reason Step dial
        echo_request parse_echo_reply }
    cli { command main }
    config { AaaConfig AccountConfig AccountingConfig AddressConflict AggregateConfig AggregateTerms
        AnycastConfig ApiConfig AttributeName AttributeSettings AuthMethod BY_RADIUS ClusterConfig CoaConfig
        Config DefaultPools Dev DevOptions DialIn Digest Duplicate FilterConfig Finding ForwardConfig
        HistoryConfig HttpConfig IpsecConfig JudgeFiles L2tpConfig LINK_LENGTH LacConfig LacIpsec LoadError
        LocalUse Location LogConfig LoginConfig MemberAddress MemberConfig Mistake Mppe NodeConfig
        PSEUDOWIRES_MAX Pattern PeerIpsec Place PolicyConfig PoolConfig PppConfig PrefixPoolConfig
        ProtectConfig PseudowireConfig PseudowireMode QualityConfig RadiusConfig RateAttribute RealmConfig
        Reload Requirement Role STANDARD_FILE STANDARD_PEER_PORT STANDARD_SOCKET Secret Signalling SiteConfig
        SiteTransport TlsSettings Transport TunConfig TunMode UserConfig UserPrefixes Version WebConfig
        environment is_cluster_id is_host is_rate odd_end starter stray_variables unfit_prefix }
    config::accounting { AccountingConfig }
    config::attributes { Action AttributeName Direction Family Mppe Network Service Session Unsupported }
    config::attributes::dictionary { Code FRAMED_PROTOCOL_PPP NAS_PORT_TYPE_VIRTUAL TUNNEL_MEDIUM_IPV4
        TUNNEL_MEDIUM_IPV6 TUNNEL_TYPE_L2TP name }
    config::attributes::dictionary::attribute { USER_NAME USER_PASSWORD CHAP_PASSWORD NAS_IP_ADDRESS NAS_PORT
        SERVICE_TYPE FRAMED_PROTOCOL FRAMED_IP_ADDRESS FRAMED_IP_NETMASK FRAMED_ROUTING FILTER_ID FRAMED_MTU
        FRAMED_COMPRESSION LOGIN_IP_HOST LOGIN_SERVICE LOGIN_TCP_PORT REPLY_MESSAGE CALLBACK_NUMBER
        CALLBACK_ID FRAMED_ROUTE STATE CLASS VENDOR_SPECIFIC SESSION_TIMEOUT IDLE_TIMEOUT TERMINATION_ACTION
        CALLED_STATION_ID CALLING_STATION_ID NAS_IDENTIFIER PROXY_STATE ACCT_STATUS_TYPE ACCT_DELAY_TIME
        ACCT_INPUT_OCTETS ACCT_OUTPUT_OCTETS ACCT_SESSION_ID ACCT_AUTHENTIC ACCT_SESSION_TIME
        ACCT_INPUT_PACKETS ACCT_OUTPUT_PACKETS ACCT_TERMINATE_CAUSE ACCT_MULTI_SESSION_ID ACCT_LINK_COUNT
        ACCT_INPUT_GIGAWORDS ACCT_OUTPUT_GIGAWORDS EVENT_TIMESTAMP CHAP_CHALLENGE NAS_PORT_TYPE PORT_LIMIT
        TUNNEL_TYPE TUNNEL_MEDIUM_TYPE TUNNEL_CLIENT_ENDPOINT TUNNEL_SERVER_ENDPOINT ACCT_TUNNEL_CONNECTION
        TUNNEL_PASSWORD CONNECT_INFO EAP_MESSAGE MESSAGE_AUTHENTICATOR TUNNEL_PRIVATE_GROUP_ID
        TUNNEL_ASSIGNMENT_ID TUNNEL_PREFERENCE ACCT_INTERIM_INTERVAL ACCT_TUNNEL_PACKETS_LOST NAS_PORT_ID
        FRAMED_POOL CHARGEABLE_USER_IDENTITY NAS_FILTER_RULE TUNNEL_CLIENT_AUTH_ID TUNNEL_SERVER_AUTH_ID
        NAS_IPV6_ADDRESS FRAMED_INTERFACE_ID FRAMED_IPV6_PREFIX FRAMED_IPV6_ROUTE FRAMED_IPV6_POOL ERROR_CAUSE
        DELEGATED_IPV6_PREFIX DS_LITE_TUNNEL_NAME FRAMED_IPV6_ADDRESS DNS_SERVER_IPV6_ADDRESS
        ROUTE_IPV6_INFORMATION DELEGATED_IPV6_PREFIX_POOL STATEFUL_IPV6_ADDRESS_POOL }
    config::attributes::dictionary::service_type { AUTHORIZE_ONLY FRAMED OUTBOUND }
    config::attributes::dictionary::vendor { ACCEL_PPP ADSL_FORUM ASCEND CHILLISPOT CISCO ERX HUAWEI MICROSOFT
        MIKROTIK NOKIA REDBACK ROARING_PENGUIN WISPR }
    config::attributes::dictionary::vendor::adsl_forum { ACTUAL_RATE_DOWN ACTUAL_RATE_UP }
    config::attributes::dictionary::vendor::cisco { AV_PAIR }
    config::attributes::dictionary::vendor::microsoft { MPPE_RECV_KEY MPPE_SEND_KEY MS_CHAP2_RESPONSE
        MS_CHAP2_SUCCESS MS_CHAP_CHALLENGE MS_CHAP_ERROR }
    config::attributes::table { INTERFACE_CONFIG Known Row TABLE all }
    config::coa { Client CoaConfig Policy check }
    config::dev { DEMO Dev DevOptions DialIn data_dir socket }
    config::duration { format parse }
    config::http { HttpConfig TlsFiles }
    config::least { parse with }
    config::mistake { LoadError Location Mistake Place }
    config::model { AddressConflict AnycastConfig ApiConfig AuthMethod ClusterConfig Config L2tpConfig
        LacConfig LogConfig MemberConfig NodeConfig PoolConfig PppConfig TunConfig TunMode UserConfig }
    config::networks { Misfit NetIndex OUTSIDE_MAX Own ROUTES_MAX check fixed nobodys nobodys_all
        route_of_netmask }
    config::pattern { Pattern }
    config::pem { certificates private_key }
    config::reference { chart_schema with_key_tables }
    config::secret { Secret }
    config::web { ACCOUNTS_MAX AccountConfig PASSWORD_SCHEME PORT PasswordHash Role TOKEN_SCHEME WebConfig }
    dataplane { DropReason Encapsulation ForwardingTable Magics Protected Pseudowire SessionEntry SessionRoute
        SessionShared SessionTotals ShardCounters ShardTotals Table TableUpdate TunnelEntry TunnelShared }
    dataplane::checksum { add of pseudo_header sum update }
    dataplane::counters { FastSlot FastSlots SessionShared SessionTotals ShardCounters ShardTotals
        TunnelShared }
    dataplane::downlink { DATA_LEAD Downlink Encapsulated HEADROOM anchor_shard clamp_mss encapsulate
        encapsulate_encrypted inner is_anchored_elsewhere is_plain judge lacks_ipsec lead number packet_of
        pass_filters route }
    dataplane::drop_reason { DropReason }
    dataplane::ecn { CE ECN carry mark mark_ethernet mark_ppp }
    dataplane::encapsulation { Encapsulation HEADER_MAX Pseudowire }
    dataplane::entry { SessionEntry SessionRoute TableUpdate TunnelEntry }
    dataplane::ethernet { Attachment Circuit CircuitEntry Circuits Mac StaticKey Stations Vlan }
    dataplane::ethernet::frame { ADDRESSES HEADER PADDED Received TAG Tag announcement is_group
        is_link_control payload_start retag source }
    dataplane::fast { Capacity Change CircuitKey Ends6 Extras FlowEntry Line List OUTER6 Plan SLOW VERSION_3
        Way Ways XdpRule }
    dataplane::filter { Action Answer Counts Denied Direction Filter FilterSet Flow MAX_ANSWER Rule }
    dataplane::filter::flow { Flow Place Transport TransportLocation }
    dataplane::filter::portal { Answered LOCATION_MAX Redirect Segment }
    dataplane::filter::rule { ACK Action Direction End Options RST Rule SYN }
    dataplane::fragment { Fragments }
    dataplane::gateway { answer is_asked }
    dataplane::header { DATA_HEADER Header SEQUENCED_DATA_HEADER control_start parse parse_from set_priority
        transport write_data }
    dataplane::icmp { Error MAX_ERROR answer_echo error is_echo_request is_redirect may_be_told }
    dataplane::ip { ICMP ICMPV6 IPV4_HEADER IPV6_HEADER TCP UDP View dont_fragment fragment_word set_checksum
        set_fragment_word upper_layer }
    dataplane::ipsec { Association Channels ESP_OVERHEAD Interface Ipsec Mark Mode Payload Protection Rules
        Via admits }
    dataplane::lcp_echo { Magics PPP_LCP answer request }
    dataplane::ledger { Account CacheLine Counts Ledger Line Shape read sum }
    dataplane::mppe { BLOCK Chain Checkpoint Cipher Ciphers Debt FIRST_BLOCK HEADER OVERHEAD Receiver Request
        }
    dataplane::mss { clamp }
    dataplane::offload { Coalescer Split VnetHeader }
    dataplane::offload::coalesce { CAPACITY Coalescer Form Joined Layout MAX_RUN form }
    dataplane::offload::split { Split finish_checksum }
    dataplane::offload::vnet { Kind VNET_HEADER VnetHeader }
    dataplane::path { PPP_HEADER UNLIMITED outer_headers overhead room }
    dataplane::probe { Echoes FRAME_BYTES Line Meter Plan Reading Reply Schedule Verdict request }
    dataplane::protect { Protected }
    dataplane::rate { AGGREGATES_MAX Aggregates Bucket Buckets Carried Direction FastAggregates Limit Limits
        Line Medium Membership OVERHEAD_MAX Offered Popped Priority RATE_MAX Rate SLOT_BYTES SessionIds Shaper
        Tariff }
    dataplane::routes { Assigned AssignedHasher AssignedMap Rank Routes }
    dataplane::sequence { BLOCK Drawn ETHERNET_BLOCK Number RESYNC_RUN ReceiveSequence SendSequence }
    dataplane::slab { NONE Slab }
    dataplane::split_map { SplitMap }
    dataplane::table { ForwardingTable MIN_MTU NO_FILTERS Session Table Tunnel }
    dataplane::uplink { PPP_IPV4 PPP_IPV6 PPP_MPPE Policy Uplink classify classify_passed classify_static }
    engine { Clock Gate Mail Output Restore SessionEngine SessionInput ShardContext ShardEngine SharedState
        Subscribers Surroundings TimerKey TunnelEngine TunnelInput admission_limits handle_lookup radius_token
        restore_tunnels }
    engine::accept { CONTROL_WAITING_MAX link_config make_room on_established on_sccrq serve_waiting settings
        turned_away }
    engine::attributes { count_unknown_name report }
    engine::claims { check count_rejection denial other_sessions }
    engine::goodbye { Goodbye to }
    engine::orders { carry_out outcome send }
    engine::prefixes { Assigned assign counter inherited refused release }
    engine::pseudowires { Pseudowires carrier hindrance look }
    engine::redial { tell_all turn }
    engine::sites { CallableTunnels Sites grant is_called_by_peer link_config log_up look not_dialled }
    engine::subscriber { address_refused decide grant release seat }
    engine::supervision { BIRTHS_MAX PANICS_MAX PANIC_WINDOW PanicHistory contain }
    engine::traced { Said Traced note_control note_first note_missed note_packet }
    history { CallEvent Disk History Matches Reader Record expire look }
    http { Certificate HttpError Pages Slot Slots Sockets }
    http::connections { CLIENT_TIMEOUT HEAD_BYTES_MAX Stream accept http1 listen }
    http::exposition { CONTENT_TYPE Exposition Labels }
    import { Format Imported import }
    import::accel_ppp { read }
    import::l2tpns { read }
    import::notes { Kind Left Notes plain texts }
    import::source { FILES_MAX FILE_MAX Files Find Found Line Origin SourceError SourceLine }
    io { Condition Dataplane Entrance Inbound KernelRoutes LeftTun MAX_DATAGRAM NotPassed Passage PppRoute
        Pulse Pulses SendError SocketError SocketGroup Tun TunConfig TunError TunLink }
    io::allocator { Allocator }
    io::clock { since_boot unix }
    io::coa { CoaSocket Datagram }
    io::fast { Carriers Counted Expected FastError FastPath FastPathConfig Hook Maps OUTCOMES Place Standing
        Succession UsableTrunk capacity dispose_of wait_for_packets }
    io::handle { Dataplane PppRoute SendError }
    io::helper { say signals }
    io::host { forwards_ipv4 forwards_ipv6 keep_files_private lacks_for_fast_path take_up_capabilities }
    io::inbound { INBOUND_CAPACITY Inbound SETUP_LIFE channels is_setup_frame is_terminate_request }
    io::ipsec { Monitor View has_ike_daemon }
    io::kernel_routes { KernelRoutes }
    io::local { Search address find find_at_once is_ours listen open peer receive send }
    io::mailbox { HAND_OVER_CAPACITY OUTGOING_CAPACITY PASSED_CAPACITY UPDATE_CAPACITY }
    io::memory { Mapping file }
    io::netlink { Bond Filtering Found Hop INTERNET INTERNET6 Link Neighbour Netlink OwnAddress ROUTE_PROTOCOL
        Route Untracked Vlan guard_ports }
    io::passage { Destination Entrance Lane NotPassed Passage STREAM_PACKETS_PER_SECOND }
    io::passage::wire { KEY_BYTES Key MAGIC }
    io::path { PathProbe interface_mtu }
    io::radius { Answer NoAnswer QUEUE Radius Taker }
    io::radius::tls { config }
    io::resolver { resolve }
    io::service_manager { alive host_stops started status stop_waits watchdog }
    io::socket { ShardSocket SocketError SocketGroup raw_socket }
    io::supervisor { is_supervised }
    io::tap { Tap Tapped }
    io::trunk { Trunk TrunkSockets Trunks link_address }
    io::tun { LeftTun MTU_RANGE Offload Tun TunConfig TunError TunLink is_queue_of }
    keeper { Call Claim Deposit Own Prospect }
    keeper::process { end run }
    lns { Now fnv1a }
    lns::acceptor { Candidate First LacProfile NoRoom Rejection first_row read refuse }
    lns::access_line { actual_rates of_icrq speeds }
    lns::admission { Admission AdmissionLimits Judgement MAX_TRACKED_SOURCES OverCap }
    lns::change { Change }
    lns::early_frames { EARLY_FRAMES_OF_SESSION EARLY_FRAME_MS EARLY_SESSIONS_MAX EarlyFrames }
    lns::ending { cause leave_open terminate_cause }
    lns::endpoint { BadEndpoint Endpoint is_host_name is_unicast }
    lns::endpoints { Destination Endpoints Offer }
    lns::entropy { Entropy }
    lns::ethernet { Circuit PREFIX STATIC_PREFIX attachment is_static listed_as static_tunnel }
    lns::granted { keep prefix service service_row write }
    lns::handover { FINISH HOLD Handover LEAVE Phase }
    lns::inherited { Inherited }
    lns::ipsec { mode note_mode }
    lns::ipv6 { Answer Counter Delegation MIN_MTU Services interface_id net }
    lns::ipv6::dhcp6 { ANSWER_MAX Client Discard Duid Server answer }
    lns::ipv6::ra { Advertisement PREFERRED_S Schedule VALID_S }
    lns::kind { L2tpCall Leg PppRole SessionKind is_connecting may_be_switched }
    lns::line_rate { LineRate LineType limits }
    lns::mppe { Complaints SWITCHED WITHOUT_KEYS checkpoint is_complaint is_on lacks_keys overhead refused
        store }
    lns::names { Answer LOOKUPS_MAX Lookup Names }
    lns::onward { Attempt Command PassedOn outdated }
    lns::ordered { Mark ORDERS_REMEMBERED Standing note standing }
    lns::pace { Pace }
    lns::passing { Moved Terms Told can_apply cdn dial end proxy row tunnel_end }
    lns::patience { Patience }
    lns::profile { Assignment Identity NextLns PrefixAssignment Priority Profile Route Service }
    lns::proposals { InFlight Proposals RESUBMIT_AFTER RESUBMIT_CAP }
    lns::reason { DETAIL_MAX End SPARE of of_call of_link of_own_call of_own_link of_tunnel of_unanswered_call
        of_unopened of_user }
    lns::redials { CALLS_AT_ONCE CALL_INTERVAL Call LINES_MAX Redials }
    lns::repeats { Known PeerKey Repeat }
    lns::rows { add_iccn auth_method cdn close_reason ends fetch first_tunnel_row has_open link_mtu
        name_servers open_link peer ppp_proxy ppp_row session_from_icrq snapshot tunnel_state }
    lns::session { Command Denial Grant Phase Progress SEQUENCE_BLOCK SILENCE Session preferring_ms_chap }
    lns::terminate_cause { ADMIN_RESET IDLE_TIMEOUT LOST_CARRIER LOST_SERVICE NAS_ERROR NAS_REBOOT PORT_ERROR
        SERVICE_UNAVAILABLE SESSION_TIMEOUT USER_ERROR USER_REQUEST of_call of_tunnel }
    lns::timeouts { Timeouts }
    lns::timers { TimerTable }
    lns::tunnel { Birth Bring CallRefusal CircuitPolicy Command NumberPolicy Occurrence RefusedSession
        SessionRequest StoredRows Tunnel V3Settings dialled_endpoint first_row note_endpoint tie_breaker }
    lns::v3 { CookieLength Dialling control encapsulation mirror pseudowire remote_end_id remote_end_text }
    lns::waiting { WAITING_MAX WAITING_OCTETS_MAX WAITING_PER_SOURCE_MAX WAITING_TIME Waiter Waiting }
    logging { Escaped LogControl LogFormat Throttle counters init throttled }
    logging::stderr { FlushOnExit Stderr detach line }
    members { ClusterView FromPeer Heard Members PeersTransport Timing witnesses }
    members::agreement { Agreement Agreements Difference span }
    members::handover { Departures HandOver Notice UnderWayFlag Word }
    members::history { decode decode_forget encode encode_forget }
    members::hosts { HOST_NETWORKS_MAX Hosts decode encode }
    members::inquiries { Answer Asked Drops Inquiries IpsecState Observation Question }
    members::joining { KNOCK_COUNTS Knock Knocks Step View }
    members::leader_orders { Answer Answered Asked LeaderOrders Message Outcome Waiting }
    members::relayed { disconnect_from disconnect_order from_relay tunnel_of }
    members::remote_orders { Outcome RemoteOrder RemoteOrders StillThere }
    members::topics { Listener Listeners Topic }
    members::traces { encode_line encode_packets encode_trace take }
    members::trunks { TrunkFaults TrunkReports encode }
    messages { Answered Image Inbox Onwards SessionOrder ShardInput ShardSender TunnelOrder inbox session_row
        }
    metrics { Counter CounterRow Limit LimitRow Metrics }
    names { bytes eq_folded folded is_unprintable printable shown text }
    operator { ConfigSource NodeBackend OverIp Process Stop Watched }
    operator::automatic { keep }
    operator::coa { start }
    operator::conditions { Onsets Scope of_links of_node of_supervision }
    operator::handover { give given_again leave serve }
    operator::handover::comeback { keep }
    operator::leader_orders { carry_out serve }
    operator::link_resets { attach schedule }
    operator::members { AllMembers Question }
    operator::membership { add hand_over remove }
    operator::observer { sample_drops serve }
    operator::overview { CallChange CallChanges }
    operator::role { follow }
    operator::service_manager { keep }
    operator::trace { begin serve serve_packets }
    operator::trunks { hand_over report }
    operator::turns { come_back expect_share judge take take_share }
    peers { Frame Hello Identity Passed Past PeerEvents PeerStatus Peers PeersConfig PeersHandle Relay
        StartError StreamPauses }
    peers::credentials { cluster_of_ca depends_on_clock ends_soon examine how_to_replace is_issued_by shown_by
        }
    peers::issue { Authority BACK_DATED Issued VALIDITY Validity }
    peers::limits { BEAT DATAGRAM_OCTETS_MAX DOUBLED_MEMORY FRAME_OCTETS_MAX HANDSHAKES_MAX LOG_INTERVAL
        LONG_OCTETS_MAX LONG_OCTETS_MIN PART_OCTETS PASSED_OCTETS_MAX PROBE_QUEUE_MAX QUEUE_OCTETS_MAX
        RAFT_FRAME_OCTETS_MAX RAFT_OCTETS_MAX REDIAL SETUP_TIMEOUT SILENCE_MAX UNACKNOWLEDGED_MAX }
    peers::revoked { Fingerprint REVOKED_MAX Revocation }
    quality { Bin Found Key Quality Range Series Totals Width of_line }
    quality::episodes { Episode delay loss }
    server { ConfigSource StartError run }
    service { Local Node }
    service::aggregates { Row rows }
    service::csv { Csv }
    service::details { lines }
    service::disconnect { Progress Rate Selection user }
    service::human { bit_rate count dash duration latency number octets or_dash parse_period percent rate
        speed throughput }
    service::ranking { Order Ranking }
    service::story { Clock Explanation Story is_online }
    service::story::drops { ACCOUNT AT_RATE_LIMIT CARRIER Meaning PEER PROVIDER RATE_LIMIT ROUTER meaning
        reason text }
    service::story::findings { Finding missing_nodes of of_pseudowire of_tunnels phase }
    service::story::quality { findings recent }
    support { BlockTerms BlockTermsBuilder Call CallTerms DropTimes Identity Key Line LineIds Lookup Match
        Sieve Subject Term TraceEvent Tracer WATCHES_MAX Who data_message frame_in_words frame_without_secrets
        is_same_user shown }
    support::restriction { denies_by_default }
    support::words { Side Words cause is_of_mppe key place remedy result tunnel_end words }
    table { Common ReplyTo TableHandle }
    table::accounting_notes { AccountingNotes }
    table::aggregates { AggregateState is_policed }
    table::census { Census state }
    table::circuits { CircuitIndex CircuitStatus TrunkFaults TrunkView }
    table::detector { Judged Membership Own past }
    table::directory { Directory Place SessionFacts TunnelFacts TunnelReservation Visited }
    table::ended { Ended EndedSessions }
    table::engine { Step TableEngine }
    table::filter_sets { COMBINATIONS_MAX Combination Combinations }
    table::forwarding { Forwarding Stocks address limits }
    table::handle { Query REQUESTS_MAX ReplyTo Request Steer TableEnd TableHandle channel take_command }
    table::identity { of_session }
    table::incoming { Incoming }
    table::ipsec_holder { HOLDER_GROUP tiers }
    table::lines { LastEnd Line Lines SiteStatus SiteStatuses }
    table::online { log_online }
    table::over { CallsOver Event Over TurnedAway WAITING_MAX }
    table::packet_path { PacketPath PacketThreads }
    table::passage { ToOwner }
    table::passes { Passes }
    table::path_mtu { PathKey Paths Way }
    table::published { Published }
    table::reach { PoolNetworks Reach framed }
    table::signs { SignsOfLife }
    table::thread { TableThread }
    table::trunk_moves { due }
    traffic { Reports Sum Sums Totals }
    traffic::figures { FILE Figures KEPT_FILE highest parse read_totals to_text write_line }
    traffic::reports { Reports Taken encode encode_closing encode_ways }
    watchers { }
    watchers::certificate { keep }
    watchers::disk_space { DiskSpace FREE_SPACE_MIN_MIB free_bytes keep }
    watchers::health { HealthMonitor unwatched }
    watchers::ipsec { keep }
    watchers::own_files { Seen }
    watchers::path_mtu { carried keep }
    watchers::protect { before_sessions start }
    watchers::removed { keep removed_text }
    watchers::serving { FORBIDDEN Facts Hindrance Silence Sources keep }
    watchers::too_early { look warn }
    watchers::trunks { keep }
    watchers::ways { Device Outlook SpeakerSays keep }
    web { Server StartError }
    web::credentials { ITERATIONS ITERATIONS_IF_RANDOM hash_password hash_token new_token }
}
