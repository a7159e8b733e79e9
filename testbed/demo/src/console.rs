//! `demo --console`: three nodes on loopback with active subscribers, which run until the user stops them.

mod subscribers;

use std::error::Error;
use std::fmt::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use holdfast_host::command::run;
use holdfast_host::port::unused_port;
use holdfast_host::process::poll;
use holdfast_lab::cleanup;
use holdfast_lab::daemon::Daemon;
use holdfast_web::credentials;
use rand::distr::{Alphanumeric, SampleString};

use self::subscribers::{AnycastNextHops, FLAPPING, LACS, LOSSY, REFUSED, SLOW};
use super::screen::TimestampedPrinter;

const NODES: [u8; 3] = [1, 2, 3];
const START_TIMEOUT: Duration = Duration::from_secs(60);

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The ports of one node, on 127.0.0.1.
struct Ports {
    l2tp: u16,
    members: u16,
    web: u16,
}

/// Runs for `time`, or until interrupted. Returns whether the API then lists all subscribers that should be
/// online.
pub(crate) fn run_demo(program: &Path, time: Option<Duration>, screen: &TimestampedPrinter) -> Result<bool> {
    let dir = cleanup::temporary_dir("holdfast-demo-")?;
    let ports: Vec<Ports> = NODES.into_iter().map(Ports::of).collect::<io::Result<_>>()?;
    let (password, token) = (Alphanumeric.sample_string(&mut rand::rng(), 12), credentials::new_token());
    let mut nodes = configure(program, dir.path(), &ports, &accounts(&password, &token))?;
    nodes.iter_mut().try_for_each(Daemon::spawn)?;
    nodes.iter_mut().try_for_each(Daemon::wait_listening)?;
    let url = format!("http://127.0.0.1:{}", ports[0].web);
    let routes = AnycastNextHops::new(Vec::from_iter(nodes.iter().map(Daemon::address)).into());
    for (index, lac) in LACS.iter().enumerate() {
        subscribers::start(index, lac, routes.clone())?;
    }
    let expected = subscribers::all().filter(|name| ![FLAPPING, REFUSED].contains(&name.as_str())).count();
    let are_online =
        || poll(START_TIMEOUT, || online(&url, &token).filter(|count| *count >= expected)).is_some();
    if !are_online() {
        return Err(format!("the subscribers did not come online:\n{}", nodes[0].tail()).into());
    }
    screen.print_message(&format!(
        "{} nodes and {} LACs are running, and {expected} subscribers are online",
        NODES.len(),
        LACS.len()
    ));
    print_instructions(&ports, &nodes, &password, &token);
    let start = Instant::now();
    while time.is_none_or(|time| start.elapsed() < time) {
        thread::sleep(Duration::from_millis(200));
        // The user may kill a node.
        nodes.retain_mut(|node| node.wait_end(Duration::ZERO).is_none());
        *subscribers::lock(&routes) = nodes.iter().map(Daemon::address).collect();
    }
    Ok(are_online())
}

impl Ports {
    fn of(node: u8) -> io::Result<Self> {
        let usual = holdfast_config::sections::web::PORT + u16::from(node) - 1;
        Ok(Self {
            l2tp: unused_port()?,
            members: unused_port()?,
            web: TcpListener::bind((Ipv4Addr::LOCALHOST, usual))
                .map_or_else(|_| unused_port(), |_| Ok(usual))?,
        })
    }
}

fn accounts(password: &str, token: &str) -> String {
    let password = credentials::hash_password(password.as_bytes(), credentials::ITERATIONS_IF_RANDOM);
    let token = credentials::hash_token(token);
    format!(
        "[[account]]\nname = 'demo'\nrole = 'operate'\npassword_hash = '{password}'\ntoken_hash = '{token}'\n"
    )
}

fn configure(program: &Path, dir: &Path, ports: &[Ports], accounts: &str) -> Result<Vec<Daemon>> {
    let pki = dir.join("pki");
    let members =
        NODES.iter().zip(ports).map(|(node, ports)| format!("--member={node}=127.0.0.1:{}", ports.members));
    run(Command::new(program)
        .args(["cluster", "init", "--id", "demo", "--install"])
        .args([&pki, &pki])
        .args(members))?;
    let mut common = format!(
        "[tun]\nenabled = 'never'\n[ppp]\nauth = ['pap']\ndns = ['192.0.2.53']\n\
         [[pool]]\nname = 'residential'\nprefixes = ['100.64.0.0/24']\ngateway = '{}'\n\
         [[aggregate]]\nname = 'backhaul'\nrate_down = '10G'\nrate_up = '2G'\n\
         [[policy]]\nname = 'fibre-100'\nrate_down = '100M'\nrate_up = '40M'\n\
         [[lac]]\nname = 'carrier'\naddresses = ['127.0.0.0/8']\n{accounts}",
        subscribers::GATEWAY
    );
    for name in subscribers::all() {
        // The simulated CPEs all send "pw".
        let password = if name == REFUSED { "changed" } else { "pw" };
        writeln!(common, "[[user]]\nname = '{name}'\npassword = '{password}'\npolicy = 'fibre-100'")?;
    }
    let daemon = |(node, Ports { l2tp, web, .. }): (u8, &Ports)| -> Result<Daemon> {
        let (own, cluster) =
            (dir.join(node.to_string()), fs::read_to_string(pki.join(format!("node-{node}.toml")))?);
        let (file, data) = (own.with_extension("toml"), own.display());
        let text = format!(
            "[node]\nid = {node}\nname = 'lns-{node}'\ndata_dir = '{data}'\nlisten = ['127.0.0.1:{l2tp}']\nshards = 1\n\
             [api]\nsocket = '{data}.sock'\n[web]\nlisten = ['127.0.0.1:{web}']\n{common}{cluster}"
        );
        fs::write(&file, text)?;
        let arguments = vec!["run".to_owned(), format!("--config={}", file.display())];
        let mut daemon = Daemon::new(
            program,
            arguments,
            SocketAddr::from((Ipv4Addr::LOCALHOST, *l2tp)),
            own.with_extension("log"),
        );
        daemon.set_environment("HOLDFAST_SUPERVISED", "1");
        Ok(daemon)
    };
    NODES.into_iter().zip(ports).map(daemon).collect()
}

fn online(url: &str, token: &str) -> Option<usize> {
    let agent = ureq::Agent::from(ureq::Agent::config_builder().proxy(None).build());
    let request = agent
        .get(format!("{url}/api/v1/sessions?limit=1000"))
        .header("Authorization", format!("Bearer {token}"));
    let page: serde_json::Value =
        serde_json::from_reader(request.call().ok()?.into_body().into_reader()).ok()?;
    Some(page["items"].as_array()?.iter().filter(|session| session["state"] == "open").count())
}

fn print_instructions(ports: &[Ports], nodes: &[Daemon], password: &str, token: &str) {
    let urls: Vec<String> = ports.iter().map(|ports| format!("http://127.0.0.1:{}/", ports.web)).collect();
    println!(
        "
Console: {}
  Log in as demo with the password {password}
  The other nodes show the same: {}
  API: curl -H 'Authorization: Bearer {token}' {}api/v1/problems

Search for:
  {LOSSY}  a line with loss
  {SLOW}  a line with high latency now and then
  {FLAPPING}  a line that keeps disconnecting
  {REFUSED}  a CPE with a wrong password
  {}  a LAC whose lines all have loss

The graphs get a new bar every 100 seconds. To see a failover, run: kill -9 {}
Press Ctrl-C to stop.",
        urls[0],
        urls[1..].join(" and "),
        urls[0],
        subscribers::CONGESTED,
        nodes[1].pid().unwrap_or_default(),
    );
}
