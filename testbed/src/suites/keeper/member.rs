//! Tests that the keeper process keeps the XDP fast path of a dead cluster member running. The LACs send only
//! to the first of the two nodes, so their packets keep arriving there when it is down.

use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::cleanup;
use holdfast_lab::error::expect_that;
use holdfast_lab::node_config::Settings;
use tempfile::TempDir;

use super::FEW_SESSIONS;
use super::fixture::{KeeperFixture, Node, build_topology, settings, wait_for};

pub(crate) fn forwards_after_kill(program: &Path) -> Result<()> {
    let (_dir, keys) = keys(program)?;
    let bed = build_topology()?;
    let mut other = Node::new(&bed, program, member(2, &keys, Settings::default()))?;
    KeeperFixture::run_scenario(
        Node::new(&bed, program, member(1, &keys, settings()))?,
        FEW_SESSIONS,
        |fixture| {
            fixture.without_loss("kill -9 of a member", |node| node.inner.kill())?;
            let links = bed.server.ip("link")?;
            expect_that(!links.contains("holdfast0"), || "a dead member is not withdrawn".to_owned())?;
            other.inner.kill()?;
            fixture.node.inner.spawn()?;
            fixture.wait_for_silence("the start of a process that is not in sync with the cluster")?;
            other.inner.spawn()?;
            fixture.wait_for_packets()?;
            fixture.expect_exact_counters()?;
            other.inner.kill()?;
            fixture.without_loss("kill -9 of both", |node| node.inner.kill())?;
            fixture.node.command_with_config("cluster recover --force")?;
            fixture.node.wait_until_gone()?;
            fixture.node.inner.spawn()?;
            fixture.wait_for_packets()?;
            fixture.without_loss("kill -9 of a cluster of one", |node| {
                node.inner.kill().and_then(|()| node.start())
            })?;
            fixture.expect_exact_counters()
        },
    )
}

/// Checks that a removed member, which may no longer forward on the fast path, leaves none behind when it is
/// killed.
pub(super) fn removed(program: &Path) -> Result<()> {
    let (_dir, keys) = keys(program)?;
    let bed = build_topology()?;
    let other = Node::new(&bed, program, member(2, &keys, Settings::default()))?;
    KeeperFixture::run_scenario(
        Node::new(&bed, program, member(1, &keys, settings()))?,
        FEW_SESSIONS,
        |fixture| {
            for node in [&fixture.node, &other] {
                node.configure("witness = true", "")?;
                node.command_with_config("reload")?;
            }
            other.command_with_config("cluster remove 1")?;
            let mut before = None;
            wait_for("packets to take the slow path", || {
                fixture.stream.round();
                let status = fixture.node.inner.status()?;
                let now = status.fast_path.map(|fast| fast.packets);
                Ok(std::mem::replace(&mut before, now) == now)
            })?;
            fixture.node.inner.kill()?;
            fixture.node.wait_until_gone()
        },
    )
}

fn keys(program: &Path) -> Result<(TempDir, PathBuf)> {
    let dir = cleanup::temporary_dir("holdfast-keys-").map_err(|source| Error::io("keys", source))?;
    let keys = dir.path().join("keys");
    let members = ["--member", "1=127.0.0.1:1710", "--member", "2=127.0.0.2:1710"];
    run(Command::new(program).args(["cluster", "init", "--id", "pair"]).arg(&keys).args(members))?;
    Ok((dir, keys))
}

fn member(id: u64, keys: &Path, settings: Settings) -> Settings {
    let keys = keys.display();
    let sections = format!(
        r#"[cluster]
id = "pair"
listen = "127.0.0.{id}:1710"
ca = "{keys}/ca.pem"
certificate = "{keys}/node-{id}.pem"
key = "{keys}/node-{id}.key"

[[member]]
id = 1
address = "127.0.0.1:1710"

[[member]]
id = 2
address = "127.0.0.2:1710"
witness = true
"#
    );
    Settings { id, sections, ..settings }
}
