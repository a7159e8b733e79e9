//! Tests the container image under runc as Kubernetes would run it: read-only root, non-root user, few
//! capabilities and no privilege escalation.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_dist::image::{self, USER};
use holdfast_host::apt::install_missing;
use holdfast_host::command::run as finish;
use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::process::ProcessGroup;
use serde_json::{Value, json};

use super::{SuiteOutcome, TestRunContext};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The fast path status while the kernel is still verifying the XDP program.
const NOT_LOADED: &str = "off: no interface has been tested yet";

/// A container's capabilities, and the expected fast path status.
struct CapabilityCase {
    capabilities: &'static [&'static str],
    /// The reason in the status must start with one of these.
    fast_path: &'static [&'static str],
}

const MINIMAL_CAPABILITIES: CapabilityCase =
    CapabilityCase { capabilities: &["CAP_NET_ADMIN"], fast_path: &["CAP_BPF and CAP_PERFMON are missing"] };
const CHART_CAPABILITIES: CapabilityCase = CapabilityCase {
    capabilities: &["CAP_NET_ADMIN", "CAP_BPF", "CAP_PERFMON"],
    // The second reason applies if the host has loaded the iptables module. Both show that the kernel has
    // accepted the XDP program.
    fast_path: &["no subscriber is online", "iptables-legacy rules are assumed to exist"],
};

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|node| {
        let serves = |case| serves(node, case).map_err(|error| error.to_string());
        let mut outcome = SuiteOutcome::single(
            "the container serves subscribers without root",
            serves(&MINIMAL_CAPABILITIES),
        );
        outcome.add("the fast path works without root", serves(&CHART_CAPABILITIES));
        outcome
    })
}

fn serves(program: &Path, case: &CapabilityCase) -> Result<()> {
    install_missing(&[("runc", "runc"), ("umoci", "umoci")])?;
    let dir = holdfast_lab::cleanup::temporary_dir("holdfast-image-")
        .map_err(|source| Error::io("temporary directory", source))?;
    let (dir, image) = (dir.path(), dir.path().join("holdfast.tar"));
    image::build(program, "holdfast:test", &image)?;
    let (layout, bundle) = (dir.join("layout"), dir.join("bundle"));
    fs::create_dir(&layout).map_err(|source| Error::io(&layout, source))?;
    finish(Command::new("tar").arg("-xf").arg(&image).arg("-C").arg(&layout))?;
    finish(
        Command::new("umoci")
            .args(["unpack", "--image"])
            .arg(format!("{}:test", layout.display()))
            .arg(&bundle),
    )?;
    prepare(dir, &bundle.join("config.json"), case)?;
    let name = format!("hf-{}", std::process::id());
    let mut runc = Command::new("runc");
    runc.args(["run", "--bundle"]).arg(&bundle).arg(&name).stdin(Stdio::null());
    let log = fs::File::create(dir.join("log")).map_err(|source| Error::io("log", source))?;
    runc.stdout(log.try_clone().map_err(|source| Error::io("log", source))?).stderr(log);
    let mut container = ProcessGroup::spawn(&mut runc)?;
    let result = check_container(&name, case);
    let _ = finish(Command::new("runc").args(["kill", &name, "TERM"]));
    let ended = container.wait(TIMEOUT);
    let _ = finish(Command::new("runc").args(["delete", "--force", &name]));
    let log = fs::read_to_string(dir.join("log")).unwrap_or_default();
    let ended = result.and(ended).map_err(|error| Error::unmet(format!("{error}\n{log}")))?;
    expect_that(ended.success(), || format!("the container exited with {ended}\n{log}"))
}

/// Edits the runc configuration to resemble a pod, with the configuration and data mounted from the host.
fn prepare(dir: &Path, config: &Path, case: &CapabilityCase) -> Result<()> {
    let text = fs::read(config).map_err(|source| Error::io(config, source))?;
    let mut all: Value = serde_json::from_slice(&text).map_err(Error::unmet)?;
    let mounts = all["mounts"].as_array().into_iter().flatten();
    let mut mounts: Vec<Value> =
        mounts.filter(|mount| mount["destination"] != "/sys/fs/cgroup").cloned().collect();
    for path in ["etc/holdfast", "var/lib/holdfast", "run/holdfast"] {
        let source = dir.join(path.replace('/', "-"));
        let created = fs::create_dir(&source).and_then(|()| match path {
            "etc/holdfast" => {
                let file = source.join("holdfast.toml");
                fs::write(&file, holdfast_config::starter("secret", "password"))?;
                fs::set_permissions(&file, Permissions::from_mode(0o600))?;
                chown(&file, Some(USER), Some(USER))
            }
            _ => Ok(()),
        });
        created
            .and_then(|()| chown(&source, Some(USER), Some(USER)))
            .map_err(|error| Error::io(&source, error))?;
        mounts.push(json!({ "destination": format!("/{path}"), "source": source, "type": "bind", "options": ["rbind", "rw"] }));
    }
    all["mounts"] = mounts.into();
    all["root"]["readonly"] = true.into();
    let process = &mut all["process"];
    process["terminal"] = false.into();
    process["noNewPrivileges"] = true.into();
    process["user"] = json!({ "uid": USER, "gid": USER });
    let has = case.capabilities;
    process["capabilities"] = json!({ "bounding": has, "effective": has, "permitted": has });
    all["linux"]["devices"] =
        json!([{ "path": "/dev/net/tun", "type": "c", "major": 10, "minor": 200, "fileMode": 0o666 }]);
    all["linux"]["resources"]["devices"] = json!([{ "allow": true, "access": "rwm" }]);
    fs::write(config, all.to_string()).map_err(|source| Error::io(config, source))
}

/// Checks the TUN interface and the fast path status, and that BIRD finds its libraries.
fn check_container(name: &str, case: &CapabilityCase) -> Result<()> {
    let inside = |program: &[&str]| finish(Command::new("runc").args(["exec", name]).args(program));
    let until = Instant::now() + TIMEOUT;
    let query = || {
        let status = inside(&["/usr/bin/holdfast", "status", "--json"])?;
        serde_json::from_str::<Value>(&status).map_err(Error::unmet)
    };
    let status = loop {
        match query() {
            Ok(status) if status["fast_path"]["text"] != NOT_LOADED || Instant::now() > until => {
                break status;
            }
            Err(error) if Instant::now() > until => return Err(error),
            _ => sleep(Duration::from_millis(200)),
        }
    };
    expect_that(status["tun"]["up"] == true, || {
        format!("the container has no TUN interface: {}", status["tun"])
    })?;
    let said = &status["fast_path"]["text"];
    let reason = said.as_str().and_then(|text| text.strip_prefix("off: ")).unwrap_or_default();
    expect_that(case.fast_path.iter().any(|start| reason.starts_with(start)), || {
        format!("the fast path status is {said}")
    })?;
    inside(&["/usr/bin/bird", "--version"]).map(drop)
}
