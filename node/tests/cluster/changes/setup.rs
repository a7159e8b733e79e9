//! Tests the files of `holdfast setup` without systemd and routers. The suite `package` has the whole procedure.

use std::fs::{self, File};

use holdfast_config::Config;
use holdfast_members::peers::credentials;

use crate::fixture::{TestCluster, text};

const SETUP: &str = "setup lns --member a=10.0.0.1,b=10.0.0.2,c=10.0.0.3 --anycast 192.0.2.1 --lac 10.10.0.0/16 \
    --lac-router 10.1.1.1/24,10.1.2.1/24,10.1.3.1/24 --core-router 10.2.0.1/24,2001:db8:2::1/64 --pool 100.64.0.0/16 \
    --delegated-prefix 2001:db8:200::/40 --dns 192.0.2.53 --radius 10.0.0.5,10.0.0.6";

/// Returns the error of a command.
fn run(cluster: &TestCluster, command: &str) -> Option<String> {
    let output = cluster.holdfast(&Vec::from_iter(command.split_whitespace()));
    (!output.status.success()).then(|| text(&output.stderr))
}

#[test]
fn routers_keep_a_former_prefix_until_it_is_dropped() {
    let cluster = TestCluster::new();
    assert_eq!(run(&cluster, SETUP), None);
    let accepted = |command: &str, (old, new): (&str, &str)| {
        let file = cluster.path("lns/holdfast.toml");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(old, new)).unwrap();
        assert_eq!(run(&cluster, command), None);
        let router = fs::read_to_string(cluster.path("lns/core-router-1.bird.conf")).unwrap();
        [64, 65, 66].map(|byte| router.contains(&format!("100.{byte}.0.0/16")))
    };
    assert_eq!(accepted("setup lns --update", ("100.64.", "100.65.")), [true, true, false]);
    assert_eq!(accepted("setup lns --update", ("100.65.", "100.66.")), [true, true, true]);
    assert_eq!(accepted("setup lns --update --drop-old-prefixes", ("", "")), [false, false, true]);
}

#[test]
fn added_member_derives_its_settings_from_the_shared_file_and_its_certificate() {
    let cluster = TestCluster::new();
    assert_eq!(run(&cluster, SETUP), None);
    let kept = || {
        ["carrier.secret", "node-1.key", "radius-10.0.0.5.secret"]
            .map(|it| fs::read(cluster.path("lns").join(it)).unwrap())
    };
    let (before, add) = (kept(), "setup lns --update --member d=10.0.0.4");
    assert!(run(&cluster, SETUP).unwrap().contains("is not empty"));
    assert!(run(&cluster, add).unwrap().contains("3 addresses for 4 members"));
    assert_eq!(run(&cluster, &format!("{add} --lac-router 10.1.4.1/24 --core-router 10.2.0.1/24")), None);
    assert_eq!(kept(), before);
    assert!(run(&cluster, "install lns/ca.pem").unwrap().contains("no tar file"));

    let (dir, file) = (cluster.path("host"), cluster.path("host/holdfast.toml"));
    tar::Archive::new(File::open(cluster.path("lns/d.tar")).unwrap()).unpack(&dir).unwrap();
    assert!(!dir.join("ca.key").exists() && !dir.join("node-1.key").exists());
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("/etc/holdfast", dir.to_str().unwrap()))
        .unwrap();
    let config = Config::load(&file, credentials::validate).unwrap();
    let warnings = config.warnings();
    assert!(matches!(&warnings[..], [only] if only.starts_with("a cluster of 4 members")), "{warnings:?}");
    assert_eq!(config.protect.networks, [], "the RADIUS hosts' other ports stay open");
    let Config { node, anycast, cluster: own, coa, web, ppp, .. } = config;
    assert_eq!(
        format!(
            "{:?}",
            (
                node.id.get(),
                node.name,
                anycast.unwrap().neighbours,
                own.unwrap().listen,
                coa.listen,
                web.unwrap().listen,
                ppp.mtu
            )
        ),
        "(4, \"d\", [10.1.4.1, 10.2.0.1, 2001:db8:2::1], 10.0.0.4:1710, [10.0.0.4:3799], [10.0.0.4:9702], 1462)"
    );
    fs::copy(cluster.path("lns/node-1.pem"), dir.join("node-1.pem")).unwrap();
    assert!(
        Config::load(&file, credentials::validate)
            .unwrap_err()
            .to_string()
            .contains("which member this node is")
    );
}

#[test]
fn impossible_plan_writes_nothing() {
    let cluster = TestCluster::new();
    for (old, new, error) in [
        ("--dns 192.0.2.53", "", "missing: --dns"),
        ("b=", "../b=", "must be a host name"),
        ("b=", "a=", "two members have the name a"),
        ("100.64.0.0/16", "10.1.3.0/24", "10.1.3.1"),
        (",2001:db8:2::1/64", "", "no router can carry 2001:db8:200::/40"),
    ] {
        let found = run(&cluster, &SETUP.replace(old, new)).unwrap_or_default();
        assert!(found.contains(error) && !cluster.path("lns").exists(), "{error}: {found}");
    }
}
