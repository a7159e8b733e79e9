//! MPPE with pppd and the kernel's `ppp_mppe`.

use holdfast_host::command::{current_executable, run};
use holdfast_host::{Error, Result};
use holdfast_lab::capture::{Capture, retry};
use holdfast_lab::dhcp6::global_address;
use holdfast_lab::dialup::{DialupSettings, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::server::{PASSWORD, Server, Settings};
use holdfast_lab::{LNS_ADDRESS, Lab};

use super::ipv6::ping_both_ways;
use super::traffic::{TRANSFER_BYTES, expect_transfers, ping_from_behind};
use super::{connect, dialup, ping_host_behind, with_daemon_log};

/// pppd logs this once CCP is open.
const ENABLED: &str = "MPPE 128-bit stateless compression enabled";

/// Capture filter for data messages whose PPP protocol is not MPPE. The offset assumes the short L2TP header
/// that Holdfast sends.
const NOT_ENCRYPTED: &str = "udp[8] & 0x80 = 0 and udp[16:2] != 0x00fd";

pub(crate) fn required_mppe_sends_no_plaintext(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let settings =
        Settings { lac: "mppe = \"required\"", ipv6: true, fast_path: true, ..Settings::default() };
    let mut server = Server::start(&lab, &settings)?;
    let filter = format!("src {LNS_ADDRESS} and src port 1701 and {NOT_ENCRYPTED}");
    let capture = Capture::start(&lab.lns, "any", &filter, lab.directory())?;
    let guest = lab.boot_guest()?;
    // This client also offers 40-bit keys. With `require-mppe`, Debian 13's pppd would offer only those.
    let options = ["require-mppe-40", "require-mppe-128", "+ipv6"];
    let (client, interface) = connect(&guest, &server, &dialup("alice", &options))?;
    expect_encrypted(&server, &client, true)?;
    let address = with_daemon_log(&server, global_address(&guest, &interface.name))?;
    with_daemon_log(&server, ping_both_ways(&lab, image, &guest, address))?;
    expect_transfers(&lab, &server, &guest, TRANSFER_BYTES)?;
    // MPPE takes 4 of the 1400 bytes.
    for arguments in ["-M do -s 1368", "-M dont -s 4000"] {
        with_daemon_log(
            &server,
            ping_from_behind(&lab, image, &format!("-c 2 -i 0.2 -W 2 {arguments} {}", interface.local)),
        )?;
    }
    for _ in 0..5 {
        server.kill();
        server.resume()?;
    }
    with_daemon_log(&server, ping_host_behind(&guest))?;
    with_daemon_log(&server, client.expect_undisturbed())?;

    let mut call = lab.lns.command(current_executable().with_file_name("holdfast"));
    call.args(["call", &LNS_ADDRESS.to_string(), "--user", "bob"]);
    with_daemon_log(&server, run(call.env("HOLDFAST_CALL_PASSWORD", PASSWORD)))?;
    retry(|| expect_only_control_frames(&capture))
}

/// Checks that no IP packet was sent unencrypted. The capture is complete once it has the Terminate-Ack for
/// `holdfast call`.
fn expect_only_control_frames(capture: &Capture) -> Result<()> {
    let frames = capture.fields(&["ppp.protocol", "ppp.code"])?;
    let has_ip = frames.contains("0x0021") || frames.contains("0x0057");
    expect_that(!has_ip && frames.contains("0x80fd") && frames.contains("0xc021\t6"), || {
        format!("protocols and codes of the frames that were not encrypted:\n{frames}")
    })
}

pub(crate) fn optional_mppe_is_negotiated(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let users = format!(
        "zoe Cleartext-Password := \"{PASSWORD}\"\n\n\
         yan Cleartext-Password := \"{PASSWORD}\"\n    MS-MPPE-Encryption-Policy = Encryption-Required\n"
    );
    let _radius = FreeRadius::start_in(&lab.lns, &users)?;
    let settings = Settings {
        lac: "mppe = \"optional\"",
        sections: format!(
            "[aaa]\nlocal = \"first\"\n[[radius]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n\
             [[user]]\nname = \"strict\"\npassword = \"{PASSWORD}\"\nmppe = \"required\"\n"
        ),
        ..Settings::default()
    };
    let server = Server::start(&lab, &settings)?;
    let guest = lab.boot_guest()?;
    let accepted: [(_, &[_], _); 4] = [
        ("zoe", &["require-mppe-128", "mppe-stateful"], true),
        ("yan", &["require-mppe-128"], true),
        ("alice", &[], false),
        ("bob", &["noccp"], false),
    ];
    for (user, options, is_encrypted) in accepted {
        let (client, _) = connect(&guest, &server, &dialup(user, options))?;
        expect_encrypted(&server, &client, is_encrypted)?;
        with_daemon_log(&server, ping_host_behind(&guest))?;
        client.hang_up()?;
        stop_client(&guest)?;
    }
    let refused: [(_, &[_], _); 4] = [
        ("strict", &[], "the peer refused stateless encryption"),
        ("yan", &["noccp"], "the peer refused stateless encryption"),
        ("strict", &["refuse-mschap-v2"], "the login did not use MS-CHAPv2"),
        ("carol", &["require-mppe-40"], "the peer did not finish the CCP negotiation"),
    ];
    refused
        .into_iter()
        .try_for_each(|(user, options, why)| expect_refusal(&server, &guest, &dialup(user, options), why))
}

fn expect_refusal(server: &Server, guest: &Guest, dialup: &DialupSettings, why: &str) -> Result<()> {
    let mut client = Xl2tpdClient::start(guest, dialup)?;
    client.dial()?;
    let result = retry(|| {
        let history = server.json::<serde_json::Value>(&["why", &dialup.user])?.to_string();
        expect_that(history.contains(why), || format!("{why:?} is not in {history}\n{}", client.logs()))
    });
    with_daemon_log(server, result)?;
    expect_that(client.count_in_ppp_log("local  IP address") == 0, || {
        format!("the interface came up\n{}", client.logs())
    })?;
    stop_client(guest)
}

/// Kills xl2tpd and pppd, and empties pppd's log for the next client.
fn stop_client(guest: &Guest) -> Result<()> {
    // Treat a zombie as gone, because the VM's init does not reap processes while it waits for this script.
    let script = "for pid in $(pidof xl2tpd pppd); do
        kill -9 $pid; while grep -qs 'State:.[RSD]' /proc/$pid/status; do sleep 0.05; done
    done; : >/share/pppd.log";
    guest.check(script).map(drop)
}

fn expect_encrypted(server: &Server, client: &Xl2tpdClient<'_>, is_encrypted: bool) -> Result<()> {
    retry(|| {
        let shown: Vec<_> = server.sessions()?.iter().map(|session| session.mppe).collect();
        match (shown == [is_encrypted], client.count_in_ppp_log(ENABLED) == usize::from(is_encrypted)) {
            (true, true) => Ok(()),
            _ => Err(Error::unmet(format!(
                "MPPE should be {is_encrypted}, and is {shown:?}\n{}",
                client.logs()
            ))),
        }
    })
}
