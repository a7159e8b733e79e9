//! Tests the RADIUS accounting records: Start, Interim-Update and Stop.

use std::net::UdpSocket;
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_aaa::accounting::{interim_schedule, radclient_text};
use holdfast_aaa::radius::request::RequestContent;
use holdfast_aaa::radius::{Builder, Code, Packet};
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_host::{Error, Result, wait};
use holdfast_lab::freeradius::{self, AccountingRecord, FreeRadius, SECRET};
use holdfast_lab::load_generator::{Command, HangUpMethod, Simulator};
use holdfast_protocol::{SessionId, TunnelId};
use nix::sys::signal::Signal;

use super::fixture::{RadiusFixture, server};
use super::mock_server::{Request, Server};
use super::{Test, mock_server as scripted};

pub(super) const TESTS: &[Test] = &[
    Test {
        name: "freeradius: Start, Interim-Update and Stop report the bytes that were sent",
        run: records_match_traffic,
    },
    Test {
        name: "freeradius: S-160, accounting survives a server outage with a node restart",
        run: stop_survives_server_outage_and_restart,
    },
    Test {
        name: "freeradius: radclient sends an undelivered record unchanged",
        run: radclient_replays_the_text,
    },
    Test { name: "the session time includes the node's downtime", run: session_time_includes_downtime },
];

/// The shortest interim interval is a minute.
const TIMEOUT: Duration = Duration::from_secs(120);
const BEFORE_INTERIM: Duration = Duration::from_secs(4);
/// Size of the IP packet of one simulator ping.
pub(super) const PING_OCTETS: u64 = 20 + 8 + 32;
/// Longer than an election, so that the test detects a session clock that stops during the downtime.
const DOWNTIME: Duration = Duration::from_secs(6);

const USERS: &str = r#"
bob Cleartext-Password := "secret"
    Class = 0x676f6c64,
    Acct-Interim-Interval = 60
"#;

/// Returns the records with this Acct-Status-Type, including retransmissions.
fn records(radius: &FreeRadius, status: &str) -> Vec<AccountingRecord> {
    let mut records = radius.accounting();
    records.retain(|record| record["Acct-Status-Type"] == status);
    records
}

pub(super) fn wait_for_record(radius: &FreeRadius, status: &str) -> Result<AccountingRecord> {
    wait::wait_for(
        status,
        TIMEOUT,
        || Result::Ok(radius.records()),
        |_| !records(radius, status).is_empty(),
    )?;
    Ok(records(radius, status).pop().expect("the wait has seen one"))
}

fn number(record: &AccountingRecord, name: &str) -> Result<u64> {
    let value = record.get(name).and_then(|value| value.parse().ok());
    value.ok_or_else(|| Error::unmet(format!("no {name} in {record:?}")))
}

/// Returns the byte count of one direction, including Gigawords.
pub(super) fn octets_of(record: &AccountingRecord, direction: &str) -> Result<u64> {
    let low = number(record, &format!("Acct-{direction}-Octets"))?;
    Ok(number(record, &format!("Acct-{direction}-Gigawords"))? << 32 | low)
}

/// Sends at least 100 pings, waits for all replies, and returns the number of pings.
pub(super) fn ping(simulator: &mut Simulator) -> Result<u64> {
    simulator.ping_every(10, None)?;
    simulator.wait_until("answers", TIMEOUT, |report| report.pings_answered >= 100)?;
    simulator.ping_every(0, None)?;
    simulator.wait_until("all answers", TIMEOUT, |report| report.pings_answered == report.pings_sent)?;
    Ok(simulator.report()?.pings_sent)
}

pub(super) fn hang_up(simulator: &mut Simulator) -> Result<()> {
    let command = Command::HangUp { from: 0, sessions: None, by: HangUpMethod::Terminate };
    simulator.request(&command)?;
    simulator.wait_until("the end of the session", TIMEOUT, |report| report.sessions_open == 0)?;
    Ok(())
}

/// Checks that the record counts exactly `pings` pings in each direction.
fn expect_traffic(fixture: &RadiusFixture, record: &AccountingRecord, pings: u64) -> Result<()> {
    for direction in ["Input", "Output"] {
        let (octets, packets) =
            (octets_of(record, direction)?, number(record, &format!("Acct-{direction}-Packets"))?);
        fixture.expect((octets, packets) == (pings * PING_OCTETS, pings), || {
            format!("{pings} pings each way: {record:?}")
        })?;
    }
    Ok(())
}

/// Returns the time from the start of a session to its first Interim-Update.
fn first_interim(name: &str) -> Duration {
    let session = interim_schedule::ScheduleParams {
        name,
        opened_ms: 0,
        interval_s: interim_schedule::INTERVAL_MIN_S,
        families: 1,
    };
    let mut schedule = interim_schedule::InterimScheduler::default();
    schedule.put(0, (TunnelId::new(1).expect("not zero"), SessionId::new(1).expect("not zero")), &session);
    Duration::from_millis(schedule.poll_timeout().expect("a timer is set"))
}

fn records_match_traffic(program: &Path) -> Result<()> {
    let radius = FreeRadius::start(USERS)?;
    let mut fixture = RadiusFixture::for_freeradius(program, &radius, "")?;
    let (mut bob, _) = fixture.expect_up("bob")?;
    let start = wait_for_record(&radius, "Start")?;
    let began = Instant::now();
    let pings = ping(&mut bob)?;
    // Restart just before the Interim-Update is due. It must still report all traffic.
    let due = first_interim(&start["Acct-Session-Id"]).saturating_sub(BEFORE_INTERIM);
    std::thread::sleep(due.saturating_sub(began.elapsed()));
    fixture.expect(records(&radius, "Interim-Update").is_empty(), || radius.records())?;
    fixture.node.daemon.terminate()?;
    fixture.node.daemon.start()?;
    let interim = wait_for_record(&radius, "Interim-Update")?;
    expect_traffic(&fixture, &interim, pings)?;
    hang_up(&mut bob)?;
    let stop = wait_for_record(&radius, "Stop")?;
    expect_traffic(&fixture, &stop, pings)?;
    let expected = [
        ("User-Name", "bob"),
        ("Class", "0x676f6c64"),
        ("Acct-Authentic", "RADIUS"),
        ("Framed-Protocol", "PPP"),
        ("Tunnel-Type:0", "L2TP"),
    ];
    for record in [&start, &interim, &stop] {
        for (name, value) in expected {
            fixture.expect(record.get(name).is_some_and(|found| found == value), || {
                format!("no {name} = {value} in {record:?}")
            })?;
        }
        for same in ["Acct-Session-Id", "NAS-Identifier", "NAS-Port-Id", "Framed-IP-Address"] {
            let is_same = record.contains_key(same) && record.get(same) == start.get(same);
            fixture.expect(is_same, || format!("{same}: {record:?} and {start:?}"))?;
        }
    }
    let cause = stop.get("Acct-Terminate-Cause").map(String::as_str);
    fixture.expect(cause == Some("User-Request"), || format!("{stop:?}"))?;
    let kinds = ["Start", "Stop", "Accounting-On"].map(|status| records(&radius, status).len());
    fixture.expect(kinds == [1, 1, 1], || radius.records())
}

/// Checks that Acct-Session-Time equals the time from Start to Stop, although the daemon was down for most of
/// it.
fn session_time_includes_downtime(program: &Path) -> Result<()> {
    let radius = Server::start(|request: &Request| {
        let code = Packet::parse(&request.octets).expect("a verified request").code();
        let answer =
            if code == Code::ACCESS_REQUEST { Code::ACCESS_ACCEPT } else { Code::ACCOUNTING_RESPONSE };
        vec![request.reply(answer, |_| {})]
    })?;
    let mut fixture = RadiusFixture::open(program, &server(radius.port, radius.port, scripted::SECRET, ""))?;
    let (mut ada, _) = fixture.expect_up("ada")?;
    fixture.node.daemon.kill()?;
    std::thread::sleep(DOWNTIME);
    fixture.node.daemon.start()?;
    hang_up(&mut ada)?;
    let reported = |status: u32, kind: u8| {
        let value = radius.requests().into_iter().find_map(|octets| {
            let packet = Packet::parse(&octets).expect("a verified request");
            let number = |kind| packet.first(kind)?.u32().ok();
            (number(attribute::ACCT_STATUS_TYPE) == Some(status)).then(|| number(kind))?
        });
        value.map(u64::from)
    };
    wait::wait_until("a Stop", TIMEOUT, || Result::Ok(reported(2, attribute::ACCT_SESSION_TIME).is_some()))?;
    let [began, ended] =
        [1, 2].map(|status| reported(status, attribute::EVENT_TIMESTAMP).unwrap_or_default());
    let lasted = reported(2, attribute::ACCT_SESSION_TIME).unwrap_or_default();
    fixture.expect(lasted >= DOWNTIME.as_secs() && lasted.abs_diff(ended - began) <= 1, || {
        format!("it lasted {lasted} s, from {began} to {ended}")
    })
}

fn stop_survives_server_outage_and_restart(program: &Path) -> Result<()> {
    let radius = FreeRadius::start(USERS)?;
    let sections = server(radius.auth_port, radius.acct_port, SECRET, "timeout = \"200ms\"\n");
    let mut fixture = RadiusFixture::open(program, &sections)?;
    let (mut bob, _) = fixture.expect_up("bob")?;
    wait_for_record(&radius, "Start")?;
    radius.signal(Signal::SIGSTOP)?;
    let pings = ping(&mut bob)?;
    hang_up(&mut bob)?;
    fixture.node.daemon.terminate()?;
    fixture.node.daemon.start()?;
    fixture.expect(records(&radius, "Stop").is_empty(), || radius.records())?;
    radius.signal(Signal::SIGCONT)?;
    let stop = wait_for_record(&radius, "Stop")?;
    expect_traffic(&fixture, &stop, pings)?;
    let is_same =
        |pair: &[AccountingRecord]| pair[0].get("Acct-Input-Octets") == pair[1].get("Acct-Input-Octets");
    fixture.expect(records(&radius, "Stop").windows(2).all(is_same), || radius.records())
}

fn radclient_replays_the_text(_: &Path) -> Result<()> {
    // The server is not asked, but its start fetches radclient.
    let _radius = FreeRadius::start(USERS)?;
    let record = |user: &[u8]| {
        let mut packet = Builder::new(Code::ACCOUNTING_REQUEST, 0);
        packet
            .u32(attribute::ACCT_STATUS_TYPE, 2)
            .u32(attribute::EVENT_TIMESTAMP, 1_800_000_000)
            .octets(attribute::USER_NAME, user)
            .ipv4(attribute::FRAMED_IP_ADDRESS, [100, 64, 0, 9].into())
            .u32(attribute::ACCT_INPUT_OCTETS, u32::MAX)
            .u32(attribute::ACCT_TERMINATE_CAUSE, 11)
            .octets(attribute::CLASS, b"\0\xff")
            .tagged_u24(attribute::TUNNEL_TYPE, 1, 3)
            .tagged_octets(attribute::TUNNEL_SERVER_ENDPOINT, 1, b"192.0.2.1")
            .octets(attribute::FRAMED_INTERFACE_ID, &[1; 8])
            .octets(attribute::DELEGATED_IPV6_PREFIX, &[0, 32, 0x20, 1, 0xd, 0xb8])
            .vendor(9, 1, b"ip:vrf-id=red");
        RequestContent::accounting(packet)
    };
    let users: [&[u8]; 3] = ["jörg, `x` #1@isp".as_bytes(), b"a\"\\%{1}\n\n", b"\xff"];
    let failed = |error| Error::io("radclient", error);
    let (file, socket) =
        (tempfile::NamedTempFile::new().map_err(failed)?, UdpSocket::bind("127.0.0.1:0").map_err(failed)?);
    let text = users.map(|user| radclient_text::format(user, &record(user))).concat();
    std::fs::write(&file, &text).and_then(|()| socket.set_read_timeout(Some(TIMEOUT))).map_err(failed)?;
    let mut radclient = freeradius::radclient(None)?;
    radclient.args(["-q", "-p", "3", "-r", "1", "-t", "1", "-f"]).arg(file.path());
    radclient
        .args([&socket.local_addr().map_err(failed)?.to_string(), "acct", SECRET])
        .status()
        .map_err(failed)?;
    for user in users {
        let mut buffer = [0; 4096];
        let length = socket.recv(&mut buffer).map_err(failed)?;
        let sent = RequestContent::from_accounting_packet(&buffer[..length]);
        if !sent.is_some_and(|sent| sent.is_same(&record(user))) {
            return Err(Error::unmet(format!("radclient sent {:02x?} for\n{text}", &buffer[..length])));
        }
    }
    Ok(())
}
