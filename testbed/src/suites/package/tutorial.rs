//! Runs the commands of `docs/tutorial.md` on two fresh Debian hosts with systemd, from the installed package on.
//! Their user-mode kernel has no nftables, so a route to the pool replaces the tutorial's NAT.

use std::path::Path;

use holdfast_dist::package;
use holdfast_host::{Error, Result};
use holdfast_lab::debian::{DebianDiskImage, GUEST_COMMAND_TIMEOUT};
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::{CORE_HOST_ADDRESS, LNS_ADDRESS, Lab};

use super::{FIRST, install_first, wait_for, with_log};

const PAGE: &str = include_str!("../../../../docs/tutorial.md");
const FILE: &str = "/etc/holdfast/holdfast.toml";
/// The guests reach no mirror, so their disk already has what the tutorial installs.
const PACKAGES: &[&str] = &["xl2tpd", "ppp"];

pub(super) fn run(program: &Path) -> Result<()> {
    let image = Image::prepare()?;
    let (debian, lab) = (DebianDiskImage::with_packages(&image, PACKAGES)?, Lab::build(&image)?);
    let boot = |disk| lab.boot_system(&debian.system(&lab.directory().join(disk)));
    let (lns, client) = (boot("lns")?, boot("client")?);
    lns.check(&format!("apt-get purge -y xl2tpd ppp && ip route add default via {LNS_ADDRESS}"))?;
    lab.lns.ip(&format!("route add 100.64.0.0/16 via {}", lns.address))?;
    install_first(&lns, &[package::build(program, FIRST, lab.directory())?])?;
    let page = PAGE
        .replace("apt update\n", "")
        .replace("192.0.2.1", &lns.address.to_string())
        .replace("192.0.2.2", &client.address.to_string())
        .replace("198.51.100.1", &CORE_HOST_ADDRESS.to_string());
    follow(&page, &lns, &client).map_err(|error| with_log(&lns, &error))
}

fn follow(page: &str, lns: &Guest, client: &Guest) -> Result<()> {
    let (_, steps) = page.split_once("\n## 2.").expect("the page has a second step");
    let blocks = steps.split("```sh\n").skip(1).filter_map(|rest| rest.split_once("```"));
    let mut blocks = blocks.map(|(block, _)| format!("set -e\n{block}"));
    let mut next = || blocks.next().expect("the page has a block for each step of this test");
    let prints = |guest: &Guest, script: String, text: &str| {
        let output = guest.check(&script)?;
        expect_that(output.contains(text), || format!("`{script}` does not print {text:?}:\n{output}"))
            .map(|()| output)
    };

    lns.check(&next())?;
    lns.write("edited", &edited(page, lns.check(&format!("cat {FILE}"))?)?)?;
    lns.check(&format!("cat /share/edited >{FILE}"))?;
    prints(lns, next(), "no errors")?;
    prints(lns, next(), "holdfast0: up")?;
    prints(lns, next(), "The call works.")?;

    client.check(&next())?;
    prints(client, next(), "peer 100.64.0.1/32")?;
    let sessions = prints(lns, next(), "1 session")?;
    prints(lns, next(), "user=demo")?;

    prints(client, next(), " 3 received")?;
    expect_that(next().contains("masquerade"), || "the NAT commands have moved".to_owned())?;
    prints(client, next(), " 3 received")?;

    let ping = client.start(&next())?;
    lns.check(&next())?;
    let ping = client.finish(ping, GUEST_COMMAND_TIMEOUT)?.stdout;
    expect_that(ping.contains("icmp_seq=20 "), || format!("the ping does not continue:\n{ping}"))?;
    let id = sessions.split_whitespace().find(|word| word.contains('/')).expect("the list has a session");
    prints(lns, "holdfast sessions".to_owned(), id)?;

    client.check(&next())?;
    wait_for(lns, "the cause", &format!("({}) | grep 'failed to connect.*wrong password'", next()))?;
    expect_that(blocks.next().is_none(), || "the page has commands that this test does not run".to_owned())
}

/// Applies the page's table of lines to change.
fn edited(page: &str, mut file: String) -> Result<String> {
    for row in page.lines().filter(|line| line.starts_with("| `[")) {
        let cells = Vec::from_iter(row.split('`').skip(1).step_by(2));
        let (section, old, new) = (cells[0], cells[1].split("...").next().unwrap_or_default(), cells[2]);
        let start = file
            .find(&format!("\n{section}\n"))
            .and_then(|at| Some(at + 1 + file[at..].find(&format!("\n{old}"))?))
            .ok_or_else(|| Error::unmet(format!("init writes no line for {row}")))?;
        let length = file[start..].lines().next().map_or(0, str::len);
        file.replace_range(start..start + length, new);
    }
    Ok(file)
}
