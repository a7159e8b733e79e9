//! Tests of certificate expiry, renewal and revocation while the nodes run.

use std::fs;

use crate::fixture::{TestCluster, member, text};

#[test]
fn expiring_certificate_causes_a_warning_and_is_renewed_by_a_reload() {
    let site = TestCluster::new();
    let _daemons = site.start_three();
    let folder = site.path("pki").display().to_string();
    let make = |more: &[&str]| {
        let args = [&["cluster", "certificate", &folder, "--node", "2"], more].concat();
        site.holdfast(&args)
    };
    let before = fs::read(site.path("pki/node-2.pem")).expect("by init");
    let refused = make(&[]);
    assert!(text(&refused.stderr).contains("--replace"), "{refused:?}");
    assert_eq!(fs::read(site.path("pki/node-2.pem")).expect("left"), before);

    let reload = || text(&site.holdfast(&["reload", "--config", "2.toml"]).stdout);
    assert!(!reload().contains("certificate"));
    let made = make(&["--replace", "--days", "20"]);
    assert!(made.status.success(), "{}", text(&made.stderr));
    assert!(reload().contains("cluster.certificate: renewed"));
    let warns = || {
        site.status(2)["warnings"]
            .to_string()
            .contains("node-2.pem expires within a day of")
    };
    assert!(warns());
    // Established connections stay up.
    assert!(!site.log(1).contains("lost the connection") && !site.log(2).contains("lost the connection"));

    let made = make(&["--replace"]);
    assert!(made.status.success(), "{}", text(&made.stderr));
    assert!(reload().contains("cluster.certificate: renewed"));
    assert!(!warns());
    (1..=3).for_each(|node| site.until_all_groups_owned(node, &[1, 2, 3]));
}

#[test]
fn certificate_issued_later_is_accepted_by_the_other_members() {
    let site = TestCluster::new();
    let folder = site.path("pki").display().to_string();
    for name in ["pki/node-3.pem", "pki/node-3.key"] {
        fs::remove_file(site.path(name)).expect("by init");
    }
    let made = site.holdfast(&["cluster", "certificate", &folder, "--node", "3"]);
    assert!(made.status.success(), "{}", text(&made.stderr));
    let _daemons = site.start_three();
    assert_eq!(member(&site.status(1), 3, "connected"), true);

    // Another cluster's CA key cannot issue certificates for this cluster.
    let other = site.path("other").display().to_string();
    let init = site.holdfast(&["cluster", "init", &other, "--member", "1=127.0.0.1:1710"]);
    assert!(init.status.success(), "{}", text(&init.stderr));
    fs::copy(site.path("other/ca.key"), site.path("pki/ca.key")).expect("copied");
    let refused = site.holdfast(&["cluster", "certificate", &folder, "--node", "5"]);
    assert!(
        text(&refused.stderr).contains("ca.key does not match"),
        "{refused:?}"
    );
    assert!(!site.path("pki/node-5.pem").exists());
}

#[test]
fn node_with_a_revoked_certificate_is_rejected_until_it_has_a_new_one() {
    let site = TestCluster::new();
    let _daemons = site.start_three();
    let stolen = site.path("stolen.pem");
    fs::copy(site.path("pki/node-2.pem"), &stolen).expect("copied");
    let stolen = stolen.display().to_string();
    let revoked = site.holdfast(&["cluster", "revoke", &stolen, "--config", "1.toml"]);
    assert!(revoked.status.success(), "{}", text(&revoked.stderr));
    assert!(
        text(&revoked.stdout).contains("certificate of node 2 with SHA-256 fingerprint"),
        "{revoked:?}"
    );
    for node in 1..=3 {
        site.until("all have heard of it", || {
            let status = site.status(node);
            status["revoked"][0]["node"] == 2 && member(&status, 2, "connected") == (node == 2)
        });
    }
    let warnings = site.status(2)["warnings"].to_string();
    assert!(
        warnings.contains("the certificate of node 2 was revoked"),
        "{warnings}"
    );
    site.until_all_groups_owned(3, &[1, 3]);

    let folder = site.path("pki").display().to_string();
    let made = site.holdfast(&["cluster", "certificate", &folder, "--node", "2", "--replace"]);
    assert!(made.status.success(), "{}", text(&made.stderr));
    let reloaded = site.holdfast(&["reload", "--config", "2.toml"]);
    assert!(
        text(&reloaded.stdout).contains("cluster.certificate: renewed"),
        "{reloaded:?}"
    );
    let is_back = || (1..=3).all(|node| member(&site.status(node), 2, "state") == "alive");
    site.until("it is back", is_back);
    assert!(!site.status(2)["warnings"].to_string().contains("revoked"));

    let wrong = site.holdfast(&["cluster", "revoke", "nowhere.pem", "--config", "1.toml"]);
    assert!(text(&wrong.stderr).contains("nowhere.pem"), "{wrong:?}");
}
