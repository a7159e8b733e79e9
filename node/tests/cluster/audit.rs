//! Tests `holdfast radius audit` as a command. The crate `holdfast-audit` tests the verdicts.

use std::fs;

use crate::fixture::{TestCluster, text};

#[test]
fn audit_reads_a_spreadsheets_export_and_exits_with_1_until_all_are_the_same() {
    let cluster = TestCluster::new();
    let export =
        "\u{feff}username\tattribute\top\tvalue\r\n=ann\tFilter-Id\t:=\tgold\r\nbob\tFramed-MTU\t=\t1400\r\n";
    fs::write(cluster.path("radreply.txt"), Vec::from_iter(export.encode_utf16().flat_map(u16::to_le_bytes)))
        .unwrap();
    fs::write(cluster.path("users"), "$INCLUDE more\n").unwrap();
    fs::write(cluster.path("more"), "eve Cleartext-Password := \"hunter3\"\n").unwrap();
    let audit = |more: &[&str]| {
        let files =
            ["radius", "audit", "--config", "1.toml", "--users", "users", "--radreply", "radreply.txt"];
        let output = cluster.holdfast(&[&files, more].concat());
        assert!(!format!("{output:?}").contains("hunter3"));
        (output.status.code(), text(&output.stdout))
    };
    let (code, report) = audit(&[]);
    let parts = [
        "rejected: 1 user\n",
        "no [[filter]] \"gold\"",
        "such as =ann",
        "the same: 2 users",
        "[[filter]]\nname",
    ];
    assert!(code == Some(1) && parts.iter().all(|part| report.contains(part)), "{report}");
    assert!(audit(&["--csv"]).1.starts_with("user,verdict,causes\r\neve,same,\r\n'=ann,rejected,"));

    let stubs = audit(&["--stubs"]).1;
    cluster.rewrite(1, |file| file + &stubs);
    assert!(!cluster.run(1, &["check"]).status.success());
    cluster.rewrite(1, |file| file.replace("[\"FILL IN\"]", "['permit both ip from any to any']"));
    assert_eq!(audit(&["--json"]).0, Some(0));
}
