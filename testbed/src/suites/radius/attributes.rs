//! Tests vendor attributes as Debian's FreeRADIUS encodes them. Each must be applied, cause a rejection or be
//! reported as ignored, both at a login and by `holdfast radius test`.

use std::path::Path;
use std::process::Command;

use holdfast_host::{Error, Result};
use holdfast_lab::freeradius::FreeRadius;
use serde_json::{Value, json};

use super::Test;
use super::fixture::RadiusFixture;

pub(super) const TESTS: &[Test] = &[
    Test { name: "freeradius: attributes are applied, rejected or reported", run: logins },
    Test { name: "freeradius: holdfast radius test", run: dry_run },
];

const USERS: &str = r#"
ada Cleartext-Password := "secret"
    Ascend-Data-Rate = 1000000,
    Ascend-Xmit-Rate = 2000000,
    Cisco-AVPair += "lcp:interface-config=ip unnumbered Loopback0\nip access-group garden in",
    Mikrotik-Address-List = "gold",
    Port-Limit = 1

vrf Cleartext-Password := "secret"
    ERX-Virtual-Router-Name = "default:customers"

shop Auth-Type := Accept
    Tunnel-Type:1 = PPTP,
    Tunnel-Server-Endpoint:1 = "127.0.0.2",
    Tunnel-Password:1 = "never-shown"
"#;

const SECTIONS: &str = r#"
[aaa]
forward = true
ignore_attributes = ["Port-Limit"]
[[filter]]
name = "garden"
rules = ["permit both ip from any to 192.0.2.80"]
"#;

fn open(program: &Path) -> Result<(FreeRadius, RadiusFixture)> {
    let radius = FreeRadius::start(USERS)?;
    let fixture = RadiusFixture::for_freeradius(program, &radius, SECTIONS)?;
    Ok((radius, fixture))
}

fn logins(program: &Path) -> Result<()> {
    let (_radius, fixture) = open(program)?;
    let _sessions = [fixture.expect_up("ada")?, fixture.expect_up("ada")?];
    for (user, attribute) in [("vrf", "ERX-Virtual-Router-Name"), ("shop", "Tunnel-Type")] {
        fixture.expect_refused(user, "Authentication failed")?;
        fixture.expect_logged(&[&format!("user={user}"), attribute, "ignore_attributes"])?;
    }
    let log = fixture.node.daemon.printed().map_err(|error| Error::io("log", error))?;
    let lines: Vec<_> = log.lines().filter(|line| line.contains("Mikrotik-Address-List")).collect();
    fixture.expect(matches!(lines[..], [line] if line.contains("user=ada")), || {
        "the ignored attribute is logged once".into()
    })?;
    let status = fixture.status()?;
    let count = |name: &str| {
        let row = status.radius_attributes.iter().find(|row| row.attribute == name);
        row.map(|row| (row.rejected, row.count))
    };
    let counts =
        ["Mikrotik-Address-List", "ERX-Virtual-Router-Name", "Port-Limit", "Ascend-Xmit-Rate"].map(count);
    fixture.expect(counts == [Some((false, 2)), Some((true, 1)), None, None], || {
        format!("{:?}", status.radius_attributes)
    })?;
    fixture.expect(fixture.counter("radius_attribute_rejected_total")? == 1, || {
        "the metric counts a rejection".into()
    })
}

fn dry_run(program: &Path) -> Result<()> {
    let (_radius, fixture) = open(program)?;
    let test = |user: &str, password: &str, method: &str| {
        let mut command = Command::new(program);
        command
            .args(["radius", "test", user, "--json", "--auth", method, "--config"])
            .arg(fixture.node.config_file());
        let output = command.env("HOLDFAST_RADIUS_PASSWORD", password).output();
        let output = output.map_err(|error| Error::io("holdfast radius test", error))?;
        let report = serde_json::from_slice::<Value>(&output.stdout);
        report.map(|report| (output.status.code(), report)).map_err(|_| Error::unmet(format!("{output:?}")))
    };
    let action = |report: &Value, name: &str| {
        let mut lines = report["attributes"].as_array().into_iter().flatten();
        lines.find(|line| line["attribute"] == name).map_or(Value::Null, |line| line["action"].clone())
    };
    for method in ["pap", "chap", "mschapv2"] {
        let (code, report) = test("ada", "secret", method)?;
        let session = &report["session"];
        let seen = json!([
            code,
            session["rate_down_bits_per_second"],
            session["rate_up_bits_per_second"],
            session["filters"],
            action(&report, "Ascend-Xmit-Rate"),
            action(&report, "Mikrotik-Address-List")
        ]);
        let expected = json!([0, 2_000_000, 1_000_000, ["garden.in"], "applied", "ignored"]);
        fixture.expect(seen == expected, || format!("{method}: {report}"))?;
    }
    let (code, report) = test("ada", "wrong", "pap")?;
    fixture.expect(code == Some(1) && report["reply"] == "Access-Reject", || report.to_string())?;
    let (code, report) = test("shop", "any", "pap")?;
    let is_rejected = code == Some(1) && action(&report, "Tunnel-Type") == "rejected";
    fixture.expect(is_rejected && !report.to_string().contains("never-shown"), || report.to_string())
}
