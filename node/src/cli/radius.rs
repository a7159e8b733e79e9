//! `holdfast radius`. Its `test` sends one Access-Request and shows what Holdfast would do with the reply.
//!
//! It needs only the configuration file, not a running node, so it also works before the first subscriber is
//! migrated.

mod audit;

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use clap::{Args, Subcommand, ValueEnum};
use holdfast_aaa::radius::Packet;
use holdfast_aaa::radius::client::{AuthOrAccounting, RadiusRequest, Settings};
use holdfast_aaa::radius::radius_test_report::{self, GrantedSettings, Report, Verdict};
use holdfast_aaa::radius::rates_and_filters::AttributeContext;
use holdfast_aaa::radius::reply::AccessRequestInfo;
use holdfast_aaa::radius::reply::OwnEndpoints;
use holdfast_aaa::radius::request::{NasIdentity, ReportedSessionInfo, RequestContent};
use holdfast_aaa::{LocalUsers, Policies};
use holdfast_api::frontend::human;
use holdfast_api::frontend::why_summary::quota;
use holdfast_api::{Reply, Request};
use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_cluster::records::SessionRow;
use holdfast_config::{Config, LocalUse, RadiusHost, STANDARD_FILE};
use holdfast_io::clock;
use holdfast_io::netlink::Netlink;
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_ppp::auth::ms_chap;
use holdfast_ppp::{AuthRequest, Credential, Secret};
use holdfast_protocol::TunnelId;
use holdfast_protocol::iana::UDP_PORT;
use holdfast_radius_client::names::{LOOKUP_TIMEOUT, Lookups};
use holdfast_radius_client::{RadiusHandle, RadiusOutcome};
use holdfast_telemetry::dates::{self, WallTime};
use holdfast_telemetry::names;
use md5::{Digest, Md5};

use super::output::text_table::Align::Left;
use super::output::text_table::TextTable;
use super::output::{self, BufferedStdout};
use super::request::request_reply;
use super::{CliError, NodeArgs, password_input};

const PASSWORD_VARIABLE: &str = "HOLDFAST_RADIUS_PASSWORD";
/// The identifier of the simulated CHAP exchange.
const CHAP_ID: u8 = 1;

#[derive(Debug, Args)]
pub(crate) struct RadiusArgs {
    /// Configuration file that defines the RADIUS servers
    #[arg(long, global = true, value_name = "FILE", default_value = STANDARD_FILE)]
    config: PathBuf,
    #[command(subcommand)]
    command: RadiusCommand,
}

#[derive(Debug, Subcommand)]
enum RadiusCommand {
    /// Send an Access-Request and show how Holdfast would handle each attribute of the reply
    ///
    /// The test opens no session and sends no accounting. The exit code is 0 if the login would be accepted
    /// or the session would be switched to another LNS, and 1 otherwise.
    Test(RadiusTestArgs),
    /// Find the users of a FreeRADIUS server who would not keep their service, without contacting anybody
    ///
    /// Each user's reply goes through the code of a real login. The exit code is 0 if all users would get what their
    /// replies ask for, and 1 otherwise.
    Audit(audit::AuditArgs),
}

#[derive(Debug, Args)]
struct RadiusTestArgs {
    /// User name, as the subscriber's router (CPE) sends it
    user: String,
    /// Read the password from this file [default: HOLDFAST_RADIUS_PASSWORD, else prompt]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Authentication method
    #[arg(long, value_name = "METHOD", value_enum, default_value_t = AuthMethodArg::Pap)]
    auth: AuthMethodArg,
    /// Use the RADIUS server groups of this [[lac]] section
    #[arg(long, value_name = "NAME")]
    lac: Option<String>,
    /// Ask only the [[radius]] server with this address or name
    #[arg(long, value_name = "ADDRESS")]
    server: Option<RadiusHost>,
    /// Send this as Tunnel-Client-Endpoint
    #[arg(long, value_name = "ADDRESS")]
    lac_address: Option<IpAddr>,
    /// Send this as Calling-Station-Id
    #[arg(long, value_name = "TEXT")]
    calling_number: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AuthMethodArg {
    /// PAP (RFC 1334)
    Pap,
    /// CHAP with MD5 (RFC 1994)
    Chap,
    /// MS-CHAPv2 (RFC 2759)
    Mschapv2,
}

pub(super) fn run(args: &RadiusArgs) -> Result<(), CliError> {
    let config = super::load_config(&args.config)?;
    let (RadiusCommand::Test(RadiusTestArgs { lac, .. })
    | RadiusCommand::Audit(audit::AuditArgs { lac, .. })) = &args.command;
    if let Some(lac) = lac.as_ref().filter(|name| config.lac_named(name).is_none()) {
        return Err(CliError::Usage(format!("the configuration has no [[lac]] section named {lac:?}")));
    }
    match &args.command {
        RadiusCommand::Test(test) => run_test(config, test),
        RadiusCommand::Audit(audit) => audit::run(&config, audit),
    }
}

fn run_test(mut config: Config, test: &RadiusTestArgs) -> Result<(), CliError> {
    let name = names::bytes(&test.user);
    let lookups = Lookups::of(&config, LOOKUP_TIMEOUT);
    lookups.apply(&mut config);
    lookups.errors().for_each(|(_, text)| output::print_stderr(text));
    let groups = &match &test.server {
        Some(address) => keep_only_server(&mut config, address)?,
        None => groups(&config, test, &name)?.to_vec(),
    };
    if let Some(section) = overriding_section(&config, test, &name) {
        output::print_stderr(format!(
            "a real login of this user would not reach RADIUS, because {section} takes precedence"
        ));
    }
    let request = AuthRequest { credential: credential(test, &name)?, name };
    let (group, server, bytes) = match send_access_request(
        &config,
        groups,
        build_access_request(&config, test, &request)?,
    )? {
        RadiusOutcome::Reply { group, server, octets } => (group, server, octets),
        RadiusOutcome::None(why) => {
            let hint = "check the server's address and secret in [[radius]], and that the server lists this \
                host as a client";
            return Err(CliError::Failure(format!("{why}; {hint}")));
        }
    };
    let info = AccessRequestInfo {
        name: &request.name,
        user: &test.user,
        ms_chap: test.auth == AuthMethodArg::Mschapv2,
        group: &group,
        passes_on: config.aaa.forward,
        this_lns: &ThisLns(&config),
        context: AttributeContext {
            policies: &Policies::of(&config),
            settings: &config.aaa.attributes,
            time: WallTime { unix_s: clock::unix().as_secs(), zone: dates::local_offset },
            table_version: table_version(&config),
        },
    };
    let packet = Packet::parse(&bytes).expect("the client has parsed it");
    let report = radius_test_report::report(&packet, &info, &config, test.lac.as_deref().unwrap_or_default());
    match test.json {
        true => output::print_json(&RadiusTestOutput { server: &server, report: &report })?,
        false => print(&server, &report)?,
    }
    match report.result {
        Verdict::Rejected => Err(CliError::Failure(names::printable(&format!(
            "the login would be rejected: {}",
            report.reason
        )))),
        Verdict::Accepted | Verdict::Switched => Ok(()),
    }
}

/// Logins get less until an upgrade is finalized. Without a running node, the answer is that for a new cluster.
fn table_version(config: &Config) -> u32 {
    let node = NodeArgs { socket: Some(config.api.socket.clone()), ..NodeArgs::default() };
    match request_reply(&node, Request::Status { counters: false }) {
        Ok(Reply::Status(ref status)) if let Some(pending) = &status.finalization => {
            output::print_stderr(
                "the upgrade is not finalized, so the answer may change with its finalization",
            );
            pending.table_version
        }
        _ => COMMAND_VERSION,
    }
}

/// Recognizes this LNS as a node does, apart from the address that a LAC has dialled.
#[derive(Debug)]
struct ThisLns<'c>(&'c Config);

impl OwnEndpoints for ThisLns<'_> {
    fn has(&self, endpoint: &LnsAddressOrHostname) -> bool {
        let host = Netlink::open().and_then(|mut netlink| netlink.own_networks()).unwrap_or_default();
        let resolved = endpoint.host().and_then(|name| (&**name, endpoint.port()).to_socket_addrs().ok());
        resolved.into_iter().flatten().chain(endpoint.address()).any(|it| self.0.is_own_endpoint(it, &host))
    }
}

#[derive(serde::Serialize)]
struct RadiusTestOutput<'a> {
    server: &'a str,
    #[serde(flatten)]
    report: &'a Report,
}

/// Removes all other servers, and returns the groups of this one.
fn keep_only_server(config: &mut Config, address: &RadiusHost) -> Result<Vec<String>, CliError> {
    for server in config.radius.iter_mut().filter(|server| server.host != *address) {
        server.addresses.retain(|it| RadiusHost::Address(*it) == *address);
    }
    config.radius.retain(|server| !server.addresses.is_empty() && server.auth_port != 0);
    match config.radius.is_empty() {
        true => {
            Err(CliError::Usage(format!("no [[radius]] server for authentication has the address {address}")))
        }
        false => Ok(config.radius.iter().map(|server| server.group.clone()).collect()),
    }
}

/// Returns the RADIUS server groups that a real login would use.
fn groups<'c>(config: &'c Config, test: &RadiusTestArgs, name: &[u8]) -> Result<&'c [String], CliError> {
    match config.radius_groups(test.lac.as_deref().unwrap_or_default(), name) {
        [] => Err(CliError::Usage(
            "no RADIUS server is configured to authenticate this user; check [[radius]], [[realm]] and \
             [aaa] local in the configuration"
                .to_owned(),
        )),
        groups => Ok(groups),
    }
}

/// Returns the configuration section that would handle this login instead of RADIUS, if any.
fn overriding_section(config: &Config, test: &RadiusTestArgs, name: &[u8]) -> Option<String> {
    if let Some(forward) = config.forward(test.lac.as_deref().unwrap_or_default(), Some(name)) {
        return Some(format!("[[forward]] {:?}", forward.name));
    }
    let is_local = config.aaa.local == LocalUse::First && LocalUsers::from_config(config).knows(name);
    is_local.then(|| "the user's [[user]] section".to_owned())
}

fn credential(test: &RadiusTestArgs, name: &[u8]) -> Result<Credential, CliError> {
    let prompt = format!("Password for {}: ", names::escape_for_display(name));
    let password = password_input::read(test.password_file.as_deref(), PASSWORD_VARIABLE, &prompt)?;
    // An empty password is still useful: a server that accepts a whole realm does not check it.
    let password = password.unwrap_or_else(|| {
        output::print_stderr(format!(
            "sending an empty password; to set one, use --password-file or {PASSWORD_VARIABLE}"
        ));
        Vec::new()
    });
    let challenge: [u8; 16] = rand::random();
    Ok(match test.auth {
        AuthMethodArg::Pap => Credential::Pap { password: Secret::new(password) },
        AuthMethodArg::Chap => Credential::ChapMd5 {
            id: CHAP_ID,
            challenge: challenge.to_vec(),
            response: Md5::digest([&[CHAP_ID], &password[..], &challenge].concat()).into(),
        },
        AuthMethodArg::Mschapv2 => Credential::MsChapV2 {
            id: CHAP_ID,
            challenge,
            response: ms_chap::response(&challenge, &rand::random(), name, &password)
                .ok_or_else(|| CliError::Usage("MS-CHAPv2 needs a password in UTF-8".to_owned()))?,
        },
    })
}

/// Builds the Access-Request. NAS-Port is 0, which no session uses, so the server cannot confuse the test
/// with an active session.
fn build_access_request(
    config: &Config,
    test: &RadiusTestArgs,
    request: &AuthRequest,
) -> Result<RequestContent, CliError> {
    let row = SessionRow {
        acct_session_id: format!("test{:016x}", rand::random::<u64>()),
        calling_number: test.calling_number.as_deref().map(names::bytes).unwrap_or_default(),
        ..SessionRow::default()
    };
    let facts = ReportedSessionInfo {
        tunnel: TunnelId::new(1).expect("1 is not zero"),
        row: &row,
        lac: test.lac_address.map(|address| SocketAddr::new(address, UDP_PORT)),
        local: None,
        lac_name: &[],
        own_name: &config.node.host_name,
    };
    let renamed =
        AuthRequest { name: config.login.radius_name(&request.name), credential: request.credential.clone() };
    RequestContent::access(&renamed, &NasIdentity::of(config), &facts)
        .map_err(|why| CliError::Usage(why.to_string()))
}

fn send_access_request(
    config: &Config,
    groups: &[String],
    content: RequestContent,
) -> Result<RadiusOutcome, CliError> {
    let failure =
        |error: &dyn std::fmt::Display| CliError::Failure(format!("the RADIUS client failed: {error}"));
    let radius =
        RadiusHandle::start(Settings::of(config), Arc::default()).map_err(|error| failure(&error))?;
    let request = RadiusRequest {
        token: 0,
        groups: groups.iter().map(|group| group.as_str().into()).collect(),
        purpose: AuthOrAccounting::Access,
        content,
        timeout: config.aaa.patience,
        wanted: None,
        lac: None,
    };
    let (sender, answer) = mpsc::channel();
    radius.ask(request, Box::new(move |answer| _ = sender.send(answer)));
    answer.recv().map_err(|error| failure(&error))
}

fn print(server: &str, report: &Report) -> Result<(), CliError> {
    let mut output = BufferedStdout::new();
    output.line(format!("{} from {server}\n", report.reply))?;
    let table = TextTable::new([("ATTRIBUTE", Left), ("VALUE", Left), ("ACTION", Left), ("DETAIL", Left)]);
    let rows = report.attributes.iter().map(|it| [&it.attribute, &it.value, it.action, &it.detail]);
    table.print(rows.map(|cells| cells.map(names::printable)), &mut output)?;
    output.line("")?;
    if let Some(session) = &report.session {
        output.line(match report.result {
            Verdict::Switched => "The session would be switched to another LNS.",
            _ => "The login would be accepted, if its addresses are free.",
        })?;
        for (name, value) in settings(session).iter().filter(|(_, value)| !value.is_empty()) {
            output.line(format!("  {name:<17}{}", names::printable(value)))?;
        }
    }
    output.finish()
}

fn settings(session: &GrantedSettings) -> Vec<(&'static str, String)> {
    let rate = |bits| match bits {
        _ if !session.switched_to.is_empty() => String::new(),
        0 => "unlimited".to_owned(),
        bits => holdfast_api::frontend::human::bit_rate(bits),
    };
    let timeout = |seconds: u32| {
        if seconds == 0 { String::new() } else { human::duration(seconds.into()) }
    };
    let mut settings = vec![
        ("LNS", session.switched_to.join(", ")),
        ("IPv4", session.ipv4.clone()),
        ("IPv6 link", session.link_prefix.clone()),
        ("IPv6 delegated", session.delegated_prefix.clone()),
        ("routes", session.routes.join(", ")),
        ("AFTR", session.aftr_name.clone()),
        ("NAT64 prefix", session.nat64_prefix.clone()),
        ("DHCPv6 options", Vec::from_iter(session.dhcpv6_options.iter().map(u16::to_string)).join(", ")),
        ("VRF", session.vrf.clone()),
        ("policy", session.policy.clone()),
        (
            "multi-line",
            session.line_metric.map_or_else(String::new, |metric| {
                format!("{}, metric {metric}", if session.is_bonded { "bond" } else { "backup" })
            }),
        ),
        ("download", rate(session.rate_down_bits_per_second)),
        ("upload", rate(session.rate_up_bits_per_second)),
        ("session timeout", timeout(session.session_timeout_seconds)),
        ("idle timeout", timeout(session.idle_timeout_seconds)),
        ("quota", session.quota.as_ref().map_or_else(String::new, quota::text)),
        ("filters", session.filters.join(", ")),
    ];
    settings.extend(session.filter_rules.iter().map(|rule| ("filter rule", rule.clone())));
    settings.extend(session.withheld.iter().map(|text| ("withheld", text.clone())));
    settings
}
