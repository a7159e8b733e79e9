//! Tests of certificate expiry, renewal and revocation while the nodes run.

use std::fs;

use crate::fixture::{TestCluster, member, text};

#[test]
fn expiring_certificate_causes_a_warning_and_is_renewed_by_a_reload() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    let dir = cluster.path("pki").display().to_string();
    let make = |more: &[&str]| {
        let args = [&["cluster", "certificate", &dir, "--node", "2"], more].concat();
        cluster.holdfast(&args)
    };
    let before = fs::read(cluster.path("pki/node-2.pem")).expect("init wrote it");
    let refused = make(&[]);
    assert!(text(&refused.stderr).contains("--replace"), "{refused:?}");
    assert_eq!(fs::read(cluster.path("pki/node-2.pem")).expect("left"), before);

    let losses = || [1, 2].map(|node| cluster.log(node).matches("lost the connection").count());
    let at_start = losses();
    let reload = || cluster.stdout(2, &["reload"]);
    assert!(!reload().contains("certificate"));
    let issued = make(&["--replace", "--days", "20"]);
    assert!(issued.status.success(), "{}", text(&issued.stderr));
    assert!(reload().contains("cluster.certificate: renewed"));
    let warns = || cluster.status(2)["warnings"].to_string().contains("node-2.pem expires within a day of");
    assert!(warns());
    // Established connections stay up.
    assert_eq!(losses(), at_start);

    let issued = make(&["--replace"]);
    assert!(issued.status.success(), "{}", text(&issued.stderr));
    assert!(reload().contains("cluster.certificate: renewed"));
    assert!(!warns());
    (1..=3).for_each(|node| cluster.until_all_groups_owned(node, &[1, 2, 3]));
}

#[test]
fn certificate_issued_later_is_accepted_by_the_other_members() {
    let cluster = TestCluster::new();
    let dir = cluster.path("pki").display().to_string();
    for name in ["pki/node-3.pem", "pki/node-3.key"] {
        fs::remove_file(cluster.path(name)).expect("init wrote it");
    }
    let issued = cluster.holdfast(&["cluster", "certificate", &dir, "--node", "3"]);
    assert!(issued.status.success(), "{}", text(&issued.stderr));
    let _daemons = cluster.start_three();
    assert_eq!(member(&cluster.status(1), 3, "connected"), true);

    // Another cluster's CA key cannot issue certificates for this cluster.
    let other = cluster.path("other").display().to_string();
    let init = cluster.holdfast(&["cluster", "init", &other, "--member", "1=127.0.0.1:1710"]);
    assert!(init.status.success(), "{}", text(&init.stderr));
    fs::copy(cluster.path("other/ca.key"), cluster.path("pki/ca.key")).expect("copied");
    let refused = cluster.holdfast(&["cluster", "certificate", &dir, "--node", "5"]);
    assert!(text(&refused.stderr).contains("ca.key does not match"), "{refused:?}");
    assert!(!cluster.path("pki/node-5.pem").exists());
}

#[test]
fn node_with_a_revoked_certificate_is_rejected_until_it_has_a_new_one() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    let stolen = cluster.path("stolen.pem");
    fs::copy(cluster.path("pki/node-2.pem"), &stolen).expect("copied");
    let stolen = stolen.display().to_string();
    let revoked = cluster.run(1, &["cluster", "revoke", &stolen]);
    assert!(revoked.status.success(), "{}", text(&revoked.stderr));
    assert!(text(&revoked.stdout).contains("certificate of node 2 with SHA-256 fingerprint"), "{revoked:?}");
    for node in 1..=3 {
        cluster.until("all nodes have the revocation", || {
            let status = cluster.status(node);
            status["revoked"][0]["node"] == 2 && member(&status, 2, "connected") == (node == 2)
        });
    }
    let warnings = cluster.status(2)["warnings"].to_string();
    assert!(warnings.contains("the certificate of node 2 was revoked"), "{warnings}");
    cluster.until_all_groups_owned(3, &[1, 3]);

    let dir = cluster.path("pki").display().to_string();
    let issued = cluster.holdfast(&["cluster", "certificate", &dir, "--node", "2", "--replace"]);
    assert!(issued.status.success(), "{}", text(&issued.stderr));
    let reloaded = cluster.run(2, &["reload"]);
    assert!(text(&reloaded.stdout).contains("cluster.certificate: renewed"), "{reloaded:?}");
    let is_back = || (1..=3).all(|node| member(&cluster.status(node), 2, "state") == "alive");
    cluster.until("it is back", is_back);
    assert!(!cluster.status(2)["warnings"].to_string().contains("revoked"));

    let wrong = cluster.run(1, &["cluster", "revoke", "nowhere.pem"]);
    assert!(text(&wrong.stderr).contains("nowhere.pem"), "{wrong:?}");
}
