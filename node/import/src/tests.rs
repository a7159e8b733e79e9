//! Compares the import of realistic configuration files with the expected output, and tests malformed input.
//!
//! After a change to the output, review the difference and update the expected files with
//! `HOLDFAST_TEST_WRITE=1 cargo test -p holdfast-import`.

mod accel_ppp;
mod l2tpns;

use std::fs;
use std::path::{Path, PathBuf};

use holdfast_config::{Config, LocalUse, Secret};
use proptest::prelude::*;

use super::notes::NoteSeverity;
use super::source::SourceFile;
use super::{ImportResult, SourceFormat, import};

const L2TPNS: &str = "l2tpns/startup-config";
const ACCEL_PPP: &str = "accel-ppp/accel-ppp.conf";

fn samples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/samples")
}

fn sample(format: SourceFormat, file: &str) -> ImportResult {
    let found = |path: PathBuf| {
        let name = path.file_name().expect("a file").to_string_lossy().into_owned();
        let octets = fs::read(path).map_err(|error| error.to_string())?;
        Ok(SourceFile { name, octets })
    };
    let first = samples().join(file);
    let dir = first.parent().expect("a parent directory").to_owned();
    let mut find = |named: &str| found(dir.join(Path::new(named).file_name().expect("a file")));
    let first = found(first.clone()).expect("file exists");
    import(format, first, &mut find, Path::new("new.toml")).expect("format matches")
}

fn config(imported: &ImportResult) -> Config {
    assert_eq!(imported.missing, [], "{}", imported.text);
    Config::parse_to_check(Path::new("new.toml"), &imported.text).expect("valid config")
}

/// Returns the notes of either severity that refer to a line of the old files. Notes on defaults are left
/// out.
fn notes(imported: &ImportResult) -> Vec<String> {
    let all =
        [NoteSeverity::Change, NoteSeverity::Unused].into_iter().flat_map(|kind| imported.notes.texts(kind));
    let has_line = |note: &String| {
        note.split(':').nth(1).is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
    };
    all.filter(has_line).collect()
}

/// Asserts that one of the warnings at the top of the new file contains `text`.
#[track_caller]
fn expect_warning(imported: &ImportResult, text: &str) {
    let warnings = imported.notes.texts(NoteSeverity::Change).join("\n");
    assert!(warnings.contains(text), "{text} is not in:\n{warnings}");
}

/// Compares the output with the expected file in the samples directory.
fn expect_written(imported: &ImportResult, file: &str) {
    let path = samples().join(file);
    if std::env::var_os("HOLDFAST_TEST_WRITE").is_some() {
        fs::write(&path, &imported.text).expect("writable");
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(imported.text, expected, "differs from {}", path.display());
}

#[test]
fn l2tpns_sample_converts_to_the_expected_file() {
    let imported = sample(SourceFormat::L2tpns, L2TPNS);
    expect_written(&imported, "l2tpns/expected.toml");
    let config = config(&imported);
    assert_eq!(config.lacs[0].secret, Some(Secret::new("c4rrier \\secret'")));
    assert_eq!(config.radius[1].secret, Secret::new("Sh4red&Long"));
    assert_eq!((config.radius[0].auth_port, config.radius[0].acct_port), (1645, 1646));
    let notes = notes(&imported);
    let unused = "startup-config:4: set pid_file: is not needed: the service manager tracks the process";
    assert!(notes.iter().any(|note| note == unused), "{notes:?}");
    assert!(!notes.join("\n").contains("hush"), "notes must not contain passwords");
}

#[test]
fn accel_ppp_sample_converts_to_the_expected_file() {
    let imported = sample(SourceFormat::AccelPpp, ACCEL_PPP);
    expect_written(&imported, "accel-ppp/expected.toml");
    let config = config(&imported);
    assert_eq!(config.lacs[0].secret, Some(Secret::new("c4rrier#\"secret\\")));
    assert_eq!(config.users[0].password, Secret::new("pa ss\"word"));
    assert_eq!(config.login.pools.ipv4.as_deref(), Some("homes"));
    assert_eq!(config.aaa.local, LocalUse::Never);
}

#[test]
fn file_in_the_wrong_format_is_rejected_with_a_hint() {
    for (format, file, hint) in [
        (SourceFormat::L2tpns, "[l2tp]\nsecret=x\n", "startup-config"),
        (SourceFormat::AccelPpp, "set l2tp_secret \"x\"\n", "accel-ppp.conf"),
        (SourceFormat::AccelPpp, "[l2tp]\nwindow = 64\n", "accel-ppp.conf"),
        (SourceFormat::AccelPpp, "", "accel-ppp.conf"),
    ] {
        let error = import(format, source_file("f", file), &mut |_| Err("none".into()), Path::new("n"))
            .expect_err(file);
        assert!(error.to_string().contains(hint), "{error}");
    }
}

#[test]
fn missing_secrets_and_prefixes_are_reported_as_required() {
    let text = "set primary_radius 10.0.0.5\n";
    let imported = import(
        SourceFormat::L2tpns,
        source_file("startup-config", text),
        &mut |_| Err("there is none".into()),
        Path::new("n"),
    );
    let missing = imported.expect("format matches").missing;
    let missing: Vec<&str> = missing.iter().map(|error| error.key.as_str()).collect();
    assert_eq!(missing, ["radius[0].secret", "coa_client[0].secret", "pool[0].prefixes"]);
}

/// Imports a single file, with no other files available.
fn import_text(format: SourceFormat, text: &str) -> ImportResult {
    let name = "old.conf";
    import(format, source_file(name, text), &mut |_| Err("there is none".into()), Path::new("n"))
        .expect("format matches")
}

#[test]
fn l2tpns_radius_ports_and_their_defaults_are_converted() {
    let ports = |lines: &str| {
        let text = format!("set radius_secret s\nset radius_accounting yes\n{lines}");
        let imported = import_text(SourceFormat::L2tpns, &text);
        let mut lines = imported.text.lines().filter(|line| line.contains("_port = "));
        let mut port = || {
            let (_, value) = lines.next()?.split_once(" = ")?;
            value.split(' ').next()?.parse::<u16>().ok()
        };
        let mut server = || Some((port()?, port()?));
        [server(), server()]
    };
    let (first, second) = ("set primary_radius 10.0.0.3\n", "set secondary_radius 10.0.0.4\n");
    let (at, other) = ("set primary_radius_port 1645\n", "set secondary_radius_port 2000\n");
    assert_eq!(ports(first), [Some((1812, 1813)), None]);
    let both = [first, second].concat();
    assert_eq!(ports(&both), [Some((1812, 1813)); 2]);
    assert_eq!(ports(&(both.clone() + at)), [Some((1645, 1646)); 2]);
    assert_eq!(ports(&(both.clone() + other)), [Some((1812, 1813)), Some((2000, 2001))]);
    assert_eq!(ports(&(both + "set primary_radius_port 0\n")), [Some((1812, 1813)); 2]);
    assert_eq!(ports(&[second, at].concat()), [Some((1645, 1646)), None]);
}

#[test]
fn duplicate_radius_server_is_imported_once() {
    let l2tpns = "set radius_secret s\nset primary_radius 10.0.0.3\nset secondary_radius 10.0.0.3\n";
    let accel_ppp =
        "[modules]\nl2tp\nradius\n[radius]\nserver=10.0.0.3,s\nserver=10.0.0.3,s,auth-port=1812\n";
    for (format, text, port) in [
        (SourceFormat::L2tpns, l2tpns, "set secondary_radius_port 2000\n"),
        (SourceFormat::AccelPpp, accel_ppp, "server=10.0.0.3,s,auth-port=2000\n"),
    ] {
        for (text, servers) in [(text.to_owned(), 1), (text.to_owned() + port, 2)] {
            let imported = import_text(format, &text);
            let missing = imported.missing.iter().map(|error| error.key.as_str());
            assert_eq!(missing.collect::<Vec<_>>(), ["pool[0].prefixes"]);
            assert_eq!(imported.text.matches("[[radius]]").count(), servers);
        }
    }
}

#[test]
fn l2tpns_bind_multi_address_accepts_commas_and_spaces() {
    for several in ["192.0.2.1,192.0.2.2", "192.0.2.1, 192.0.2.2", "192.0.2.1 192.0.2.2"] {
        let imported = import_text(SourceFormat::L2tpns, &format!("set bind_multi_address \"{several}\"\n"));
        let listen = "listen = [\"192.0.2.1:1701\", \"192.0.2.2:1701\"]";
        assert!(imported.text.contains(listen), "{}", imported.text);
    }
}

/// Imports an accel-ppp configuration with `users` as its `chap-secrets`.
fn import_with_users(text: &str, users: &str) -> ImportResult {
    let first =
        format!("[modules]\nl2tp\nchap-secrets\nshaper\nippool\n[ip-pool]\n10.0.0.0/24,name=homes\n{text}");
    import(
        SourceFormat::AccelPpp,
        source_file("old.conf", &first),
        &mut |_| Ok(source_file("users", users)),
        Path::new("n"),
    )
    .expect("format matches")
}

#[test]
fn users_of_accel_ppp_keep_their_rates() {
    let users = "a * pa * 10M/2M\nb * pb * 10240K\nc * pc * 0/512\nd * pd * 0\ne * pe * 10Mbit/2Mbit\nf * pf * 401G\n";
    let imported = import_with_users("", users);
    let config = config(&imported);
    let rates = |name: &str| {
        let user = config.users.iter().find(|user| user.name == name).expect("imported");
        let policy = user.policy.as_ref()?;
        let policy = config.policies.iter().find(|known| known.name == *policy)?;
        Some((policy.rate_down, policy.rate_up))
    };
    assert_eq!(rates("a"), Some((10_000_000, 2_000_000)));
    assert_eq!(rates("b"), Some((10_240_000, 10_240_000)));
    assert_eq!(rates("c"), Some((0, 512_000)));
    assert_eq!(["d", "e", "f"].map(rates), [None; 3]);
    let notes = notes(&imported);
    assert_eq!(notes.len(), 1, "{notes:?}");
    assert!(notes[0].starts_with("users:5-6: user e, user f: imported without a rate limit"));
}

#[test]
fn import_notes_reveal_only_the_user_name_from_chap_secrets() {
    let users = "  # old * hush1 *\n\t#x * hush1 hush2 hush3\njoe * my hush4 hush5\nann * my hush6 10M\n\
                 kim * hush7 10.9.9.9\nlee * hush8 10.0.0.0\nsue * hush9 10.0.0.7\nsam * hush9 10.0.0.7\nsam * hush9 homes\n";
    let imported = import_with_users("", users);
    let names: Vec<String> = config(&imported).users.into_iter().map(|user| user.name).collect();
    assert_eq!(names, ["joe", "ann", "kim", "lee", "sue", "sam"]);
    let notes = notes(&imported).join("\n");
    for shown in ["hush", "10.9", "10.0"] {
        assert!(!notes.contains(shown), "{notes}");
    }
    assert!(notes.contains("user joe, user ann: imported without an address or a pool"), "{notes}");
    assert!(notes.contains("user sam: address left out:"), "{notes}");
}

#[test]
fn accel_ppp_gateway_without_a_pool_gets_a_warning() {
    let old = "[modules]\nradius\nipv6pool\n[ppp]\nipv6=allow\n[radius]\nserver=10.1.0.1,x\ngw-ip-address=10.255.255.1\n";
    let ipv6 = "[ipv6-pool]\n2001:db8::/40,64\n";
    for (text, missing) in [(old.to_owned(), 1), (old.to_owned() + ipv6, 0)] {
        let imported = import_text(SourceFormat::AccelPpp, &text);
        assert_eq!(imported.missing.len(), missing, "{}", imported.text);
        let notes = notes(&imported);
        assert!(notes[0].starts_with("old.conf:8: [radius] gw-ip-address: needs a [[pool]]"), "{notes:?}");
    }
    // Verify that the advice in the note works.
    let with = |prefix: &str| {
        let pool = format!("[[pool]]\nname = \"p\"\ngateway = \"10.255.255.1\"\nprefixes = [\"{prefix}\"]\n");
        let lac = "[[lac]]\nname = \"a\"\nhost_name = \"*\"\n[[user]]\nname = \"u\"\npassword = \"p\"\n";
        Config::parse_to_check(Path::new("n"), &(pool + lac)).is_ok()
    };
    assert!(with("10.255.255.0/30") && !with("10.255.255.1/32"));
}

#[test]
fn accel_ppp_dae_allowed_becomes_coa_clients() {
    let clients = |lines: &str| {
        let old = "[modules]\nl2tp\nradius\n[ip-pool]\n10.0.0.0/24\n[radius]\nserver=10.1.0.1,x\n";
        let imported = import_text(SourceFormat::AccelPpp, &format!("{old}{lines}\n"));
        let config = config(&imported);
        let clients = config.coa.policy.clients.iter();
        let clients: Vec<String> = clients.map(|client| client.net.to_string()).collect();
        let notes = notes(&imported);
        assert!(!notes.join("\n").contains("hush"), "{notes:?}");
        (config.coa.listen[0].to_string(), clients.join(" "), notes.len())
    };
    let expected = |clients: &str, notes| ("10.0.0.9:3799".to_owned(), clients.to_owned(), notes);
    let dae = "dae-server=10.0.0.9,hush";
    assert_eq!(clients(dae), expected("0.0.0.0/0", 1));
    let allowed = |list: &str| clients(&format!("{dae}\ndae-allowed={list}"));
    assert_eq!(allowed("10.2.0.1, 10.3.0.5/24,,10.2.0.1/32"), expected("10.2.0.1/32 10.3.0.0/24", 1));
    assert_eq!(allowed("10.2.0.1-10.2.0.5,billing.isp.example,10.2.0.9"), expected("10.2.0.9/32", 3));
    assert_eq!(allowed("10.2.0.1-10.2.0.5,hush"), expected("10.1.0.1/32", 4));
    let (listen, ..) = clients("dae-server=10.0.0.9:1700,hush");
    assert_eq!(listen, "10.0.0.9:1700");
}

#[test]
fn accel_ppp_fail_time_is_an_alias_of_fail_timeout() {
    let rest = |lines: &str| {
        let old = "[modules]\nl2tp\nradius\n[ip-pool]\n10.0.0.0/24\n[radius]\nserver=10.1.0.1,x\n";
        let imported = import_text(SourceFormat::AccelPpp, &format!("{old}{lines}\n"));
        (config(&imported).radius[0].dead_time.as_secs(), notes(&imported).len())
    };
    assert_eq!(rest("fail-time=45"), (45, 0));
    assert_eq!(rest("fail-time=45\nfail-timeout=50"), (50, 1));
}

fn source_file(name: &str, text: &str) -> SourceFile {
    SourceFile { name: name.into(), octets: text.into() }
}

/// Asserts that the output is valid or that its errors are reported, and that no input text breaks out of a
/// comment.
fn expect_well_formed_output(format: SourceFormat, first: &[u8], others: &[u8]) -> Result<(), TestCaseError> {
    let found = |octets: &[u8]| SourceFile { name: "f".into(), octets: octets.to_vec() };
    let Ok(imported) = import(format, found(first), &mut |_| Ok(found(others)), Path::new("n")) else {
        return Ok(());
    };
    let result = Config::parse_to_check(Path::new("n"), &imported.text);
    prop_assert_eq!(result.is_ok(), imported.missing.is_empty(), "{}", imported.text);
    // A TOML syntax error would have an empty key.
    prop_assert!(imported.missing.iter().all(|mistake| !mistake.key.is_empty()), "{}", imported.text);
    Ok(())
}

/// Generates files from a sample's lines, some of which are corrupted, repeated or omitted.
fn mutated_sample(file: &str) -> impl Strategy<Value = Vec<u8>> + use<> {
    let text = fs::read_to_string(samples().join(file)).expect("file exists");
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let line = (
        prop::sample::select(lines),
        any::<prop::sample::Index>(),
        "\\PC{0,6}|\"|'|=|,|/|-1|0|99999999999|\r|\u{b}",
    );
    let line = line.prop_map(|(line, at, insert)| {
        let at = line.floor_char_boundary(at.index(line.len() + 1));
        if insert.len() % 3 == 0 { line } else { format!("{}{insert}{}", &line[..at], &line[at..]) }
    });
    prop::collection::vec(line, 0..60).prop_map(|lines| lines.join("\n").into_bytes())
}

proptest! {
    #[test]
    fn arbitrary_bytes_give_well_formed_output(first: Vec<u8>, others: Vec<u8>) {
        expect_well_formed_output(SourceFormat::L2tpns, &first, &others)?;
        expect_well_formed_output(SourceFormat::AccelPpp, &first, &others)?;
        // Prepend a valid start, so that the file is not rejected as the wrong format.
        expect_well_formed_output(SourceFormat::L2tpns, &[b"set debug 1\n", &first[..]].concat(), &others)?;
        expect_well_formed_output(SourceFormat::AccelPpp, &[b"[modules]\nchap-secrets\n[ip-pool]\n", &first[..]].concat(), &others)?;
    }

    #[test]
    fn corrupted_l2tpns_files_give_well_formed_output(first in mutated_sample(L2TPNS), pool in mutated_sample("l2tpns/ip_pool")) {
        expect_well_formed_output(SourceFormat::L2tpns, &first, &pool)?;
    }

    #[test]
    fn corrupted_accel_ppp_files_give_well_formed_output(
        first in mutated_sample(ACCEL_PPP),
        users in mutated_sample("accel-ppp/subscribers"),
    ) {
        let first = [fs::read(samples().join(ACCEL_PPP)).expect("file exists"), first].concat();
        expect_well_formed_output(SourceFormat::AccelPpp, &first, &users)?;
    }

    #[test]
    fn any_secret_is_imported_unchanged(secret in "[^\\s\\pC{](\\PC{0,30}[^\\s\\pC{])?") {
        let text = format!("[modules]\nl2tp\nradius\n[l2tp]\nsecret={secret}\n[ip-pool]\n10.0.0.0/24\n[radius]\nserver=10.1.0.1,x\n");
        let imported = import(SourceFormat::AccelPpp, source_file("f", &text), &mut |_| Err("none".into()), Path::new("n")).expect("one");
        prop_assume!(!secret.starts_with("${"));
        let config = Config::parse_to_check(Path::new("n"), &imported.text).expect("valid config");
        prop_assert_eq!(config.lacs[0].secret.as_ref(), Some(&Secret::new(secret.as_str())));
    }
}
