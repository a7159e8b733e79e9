//! Tests authentication and authorization against Debian's FreeRADIUS.

use std::net::Ipv4Addr;
use std::path::Path;

use holdfast_host::{Error, Result};
use holdfast_lab::apt::DebianRelease;
use holdfast_lab::freeradius::{FreeRadius, SECRET, SERVER_NAME};
use holdfast_lab::load_generator::{AllowedAuthMethods, LoadGeneratorConfig, SessionState, Simulator};
use holdfast_lab::node_config::Settings;

use super::Test;
use super::fixture::{RadiusFixture, dial, server};

pub(super) const TESTS: &[Test] = &[
    Test { name: "freeradius: PAP, CHAP, MS-CHAPv2", run: each_authentication },
    Test {
        name: "freeradius: Access-Reject, Access-Challenge and an unsupported Service-Type",
        run: refusals,
    },
    Test {
        name: "freeradius: proxy authentication counts only from an identified LAC",
        run: proxy_authentication,
    },
    Test { name: "freeradius: fixed address, pool by name", run: addresses },
    Test { name: "freeradius: the attributes of the Access-Request", run: requests },
    Test { name: "freeradius: local users apply as configured", run: local_users },
    Test { name: "freeradius: Debian's default configuration", run: as_shipped },
    Test { name: "freeradius: RADIUS over TLS, with certificates from the FreeRADIUS scripts", run: by_tls },
];

const USERS: &str = r#"
bob Cleartext-Password := "hello"
    Framed-IP-Address = 100.64.0.77,
    Reply-Message = "welcome"

ada Cleartext-Password := "secret"
    Framed-Pool = "gold"

cid Cleartext-Password := "secret"
    Framed-IP-Address = 255.255.255.254

eve Cleartext-Password := "secret"
    Service-Type = Login-User

chal Auth-Type := Accept, Response-Packet-Type := Access-Challenge
    Reply-Message = "token?"

nil Auth-Type := Reject
    Reply-Message = "unpaid"
"#;

const GOLD: &str = "[[pool]]\nname = \"gold\"\nprefixes = [\"100.65.0.0/24\"]\n";

/// The `post-auth` setting that Holdfast's log recommends for the FreeRADIUS site.
const ADD_MESSAGE_AUTHENTICATOR: &str = "update reply { Message-Authenticator := 0x00 }";

fn open(program: &Path, more: &str) -> Result<(FreeRadius, RadiusFixture)> {
    let radius = FreeRadius::start(USERS)?;
    let fixture = RadiusFixture::for_freeradius(program, &radius, &[GOLD, more].concat())?;
    Ok((radius, fixture))
}

fn each_authentication(program: &Path) -> Result<()> {
    let (radius, fixture) = open(program, "")?;
    for method in [AllowedAuthMethods::Pap, AllowedAuthMethods::Chap, AllowedAuthMethods::MsChapV2] {
        let (_simulator, session) = fixture.dial("bob", "hello", method)?;
        fixture.expect(session.state == SessionState::Open, || {
            format!("{method:?}: {session:?}\n{}", radius.log())
        })?;
        let (_, session) = fixture.dial("bob", "hallo", method)?;
        fixture.expect(session.state != SessionState::Open, || {
            format!("{method:?}, wrong password: {session:?}")
        })?;
    }
    fixture.expect(fixture.counter("auth_rejected_total")? == 3, || "three were rejected".into())?;
    let status = fixture.status()?;
    let access = status.radius.iter().find(|server| server.purpose == "access");
    let right = access.is_some_and(|server| {
        (server.state.as_str(), server.accepted, server.rejected, server.dropped) == ("alive", 3, 3, 0)
    });
    fixture.expect(right, || format!("the server's counts: {access:?}"))
}

fn refusals(program: &Path) -> Result<()> {
    let (_radius, fixture) = open(program, "")?;
    fixture.expect_refused("nil", "unpaid")?;
    fixture.expect_refused("chal", "token?")?;
    fixture.expect_logged(&["user=chal", "Access-Challenge"])?;
    fixture.expect_refused("eve", "Authentication failed")?;
    fixture.expect_logged(&["user=eve", "Service-Type"])?;
    fixture.expect_refused("nobody", "Authentication failed")
}

fn addresses(program: &Path) -> Result<()> {
    let (_radius, fixture) = open(program, "")?;
    let (_bob, session) = fixture.dial("bob", "hello", AllowedAuthMethods::Pap)?;
    fixture.expect(session.address == Some(Ipv4Addr::new(100, 64, 0, 77)), || format!("{session:?}"))?;
    let (_ada, session) = fixture.expect_up("ada")?;
    let octets = session.address.map(|address| address.octets());
    fixture.expect(octets.is_some_and(|octets| octets[..2] == [100, 65]), || format!("{session:?}"))?;
    let (_cid, session) = fixture.expect_up("cid")?;
    let octets = session.address.map(|address| address.octets());
    fixture.expect(octets.is_some_and(|octets| octets[..2] == [100, 64]), || format!("{session:?}"))
}

fn requests(program: &Path) -> Result<()> {
    let (radius, fixture) =
        open(program, "[aaa]\nnas_identifier = \"isp-1\"\nnas_ip_address = \"192.0.2.1\"\n")?;
    let (_bob, _) = fixture.dial("bob", "hello", AllowedAuthMethods::Pap)?;
    let requests = radius.requests();
    for expected in [
        "User-Name = \"bob\"",
        "NAS-Identifier = \"isp-1\"",
        "NAS-IP-Address = 192.0.2.1",
        "NAS-Port-Type = Virtual",
        "NAS-Port-Id = ",
        "Service-Type = Framed-User",
        "Framed-Protocol = PPP",
        "Calling-Station-Id = ",
        "Called-Station-Id = ",
        "Acct-Session-Id = ",
        "Connect-Info = ",
        "Tunnel-Type:0 = L2TP",
        "Tunnel-Medium-Type:0 = IPv4",
        "Tunnel-Client-Endpoint:0 = \"127.0.0.1\"",
        "Tunnel-Server-Endpoint:0 = \"127.0.0.1\"",
        "Tunnel-Assignment-Id:0 = ",
        "Tunnel-Client-Auth-Id:0 = \"lac0\"",
        "Tunnel-Server-Auth-Id:0 = ",
        "Acct-Tunnel-Connection = ",
        "Message-Authenticator = ",
    ] {
        fixture.expect(requests.contains(expected), || format!("no {expected} in\n{requests}"))?;
    }
    fixture.expect(!fixture.node.daemon.printed().unwrap_or_default().contains("hello"), || {
        "no password in the log".into()
    })
}

fn local_users(program: &Path) -> Result<()> {
    let local = "[[user]]\nname = \"ned\"\npassword = \"secret\"\n";
    let (radius, fixture) = open(program, local)?;
    fixture.expect_refused("ned", "Authentication failed")?;
    drop(fixture);
    let fixture = RadiusFixture::open(
        program,
        &(server(radius.auth_port, 0, SECRET, "") + GOLD + local + "[aaa]\nlocal = \"first\"\n"),
    )?;
    fixture.expect_up("ned")?;
    fixture.expect_up("ada")?;
    drop(fixture);
    let (auth_port, fast) = (radius.auth_port, "timeout = \"200ms\"\n");
    let fallback = server(auth_port, 0, SECRET, fast)
        + GOLD
        + local
        + "[aaa]\nlocal = \"fallback\"\npatience = \"2s\"\n";
    let fixture = RadiusFixture::open(program, &fallback)?;
    fixture.expect_refused("ned", "Authentication failed")?;
    drop(radius);
    fixture.expect_up("ned")?;
    fixture.expect_refused("ada", "Authentication failed")
}

/// Checks that the log names the setting that Debian's default FreeRADIUS configuration lacks, and that
/// logins succeed with that setting.
fn as_shipped(program: &Path) -> Result<()> {
    let radius = FreeRadius::start_as_shipped(USERS, "")?;
    let sections = GOLD.to_owned() + "[aaa]\npatience = \"2s\"\n";
    let fixture = RadiusFixture::for_freeradius(program, &radius, &sections)?;
    if DebianRelease::host() == DebianRelease::DEBIAN_12 {
        fixture.expect_refused("ada", "unavailable")?;
        fixture.expect_logged(&["Message-Authenticator", ADD_MESSAGE_AUTHENTICATOR, "post-auth"])?;
    } else {
        // FreeRADIUS 3.2.5 and later always send the attribute.
        fixture.expect_up("ada")?;
    }
    drop((fixture, radius));
    let lines = ADD_MESSAGE_AUTHENTICATOR.replace("{ ", "{\n").replace(" }", "\n}");
    let radius = FreeRadius::start_as_shipped(USERS, &lines)?;
    let fixture = RadiusFixture::for_freeradius(program, &radius, &sections)?;
    fixture.expect_up("ada").map(drop)
}

fn by_tls(program: &Path) -> Result<()> {
    let (radius, files) = FreeRadius::start_with_tls(USERS)?;
    let open = |key: &Path, more: &str| {
        let (port, ca, certificate) = (files.port, files.ca.display(), files.certificate.display());
        let section = format!(
            "[[radius]]\naddress = \"127.0.0.1\"\nauth_port = {port}\nacct_port = {port}\ntransport = \"tls\"\nca = \"{ca}\"\n\
             certificate = \"{certificate}\"\nkey = \"{}\"\n{more}\n[aaa]\npatience = \"2s\"\n",
            key.display()
        );
        RadiusFixture::open(program, &(section + GOLD))
    };
    let fixture = open(&files.key, "")?;
    fixture.expect_refused("ada", "unavailable")?;
    fixture.expect_logged(&["is encrypted", "openssl pkey -in"])?;
    drop(fixture);
    let key = files.without_password()?;
    let fixture = open(&key, "")?;
    fixture.expect_refused("ada", "unavailable")?;
    fixture.expect_logged(&[SERVER_NAME, "server_name"])?;
    drop(fixture);
    let fixture = open(&key, &format!("server_name = \"{SERVER_NAME}\""))?;
    let up = fixture.expect_up("ada");
    up.map(drop).map_err(|error| Error::unmet(format!("{error}\n{}", radius.log())))
}

fn proxy_authentication(program: &Path) -> Result<()> {
    let radius = FreeRadius::start(USERS)?;
    for (lac, negotiates_itself) in [
        ("addresses = ['127.0.0.0/8']", false),
        ("host_name = '*'", true),
        ("addresses = ['0.0.0.0/0']", true),
    ] {
        let sections = server(radius.auth_port, 0, SECRET, "");
        let fixture =
            RadiusFixture::start(program, Settings { lac, sections, ..Settings::default() }, |_| {})?;
        let plan = LoadGeneratorConfig {
            target: fixture.node.daemon.address(),
            sessions: 1,
            user: "bob".into(),
            password: "hello".into(),
            proxy: true,
            ..LoadGeneratorConfig::default()
        };
        let mut simulator = Simulator::start_thread(&plan)?;
        let session = dial(&mut simulator)?;
        let is_right = session.state == SessionState::Open && (session.lcp_requests > 0) == negotiates_itself;
        fixture.expect(is_right, || format!("{lac}: {session:?}"))?;
    }
    Ok(())
}
