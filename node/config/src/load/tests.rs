//! Tests of oversized configuration files, and of files with very many entries.

use std::fs::File;

use super::*;
use crate::test_config;
use crate::values::pem;

#[test]
fn oversized_and_endless_files_are_rejected() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let sparse = dir.path().join("large");
    let file = File::create(&sparse).expect("a file");
    file.set_len((FILE_MIB_MAX << 20) + 1).expect("a hole");
    for path in [&sparse, Path::new("/dev/zero")] {
        let error = Config::load_alone(path).expect_err("too large").to_string();
        assert!(error.contains("larger than 12 MiB"), "{error}");
        let error = pem::certificates(path).expect_err("too large");
        assert!(error.contains("larger than 4 MiB"), "{error}");
    }
}

#[test]
fn endless_list_is_rejected_before_it_is_parsed() {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, format!("[ppp]\ndns = [{}]", "1,".repeat(ITEMS_MAX))).expect("written");
    let error = Config::load_alone(file.path()).expect_err("too many").to_string();
    assert!(error.contains("the limit for a configuration file"), "{error:.200}");
}

#[test]
fn errors_beyond_the_limit_are_only_counted() {
    let text = String::from_iter((0..ERRORS_MAX + 5).map(|n| format!("[[user]]\nname = '{n}'\n")));
    let file = format!("[[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/24']\n{text}");
    let Err(LoadError::Mistakes(errors)) = Config::parse(Path::new("h.toml"), &file, []) else {
        panic!("valid")
    };
    assert_eq!(errors.len(), ERRORS_MAX + 1);
    assert!(errors[ERRORS_MAX].text.starts_with("has 5 more errors"), "{}", errors[ERRORS_MAX]);
}

#[test]
fn conflicts_are_found_with_their_lines_among_many_entries() {
    const ENTRIES: usize = 20_000;
    let user = |name: &str, prefix: &str| {
        format!("[[user]]\nname = \"{name}\"\npassword = \"p\"\ndelegated_prefix = \"{prefix}\"\n")
    };
    let mut text: String =
        (0..ENTRIES).map(|n| user(&format!("u{n}"), &format!("2001:db8:{n:x}::/48"))).collect();
    text += &user("inside", "2001:db8:10:100::/56");
    text += &user("around", "2001:db8:20::/44");
    let Err(LoadError::Mistakes(errors)) = test_config::parse(&text) else {
        panic!("the overlaps are not reported");
    };
    let found: Vec<String> = errors.iter().map(ToString::to_string).collect();
    assert_eq!(found.len(), 2, "{found:?}");
    for (at, other) in ["\"u16\"", "\"u32\""].into_iter().enumerate() {
        let line = format!("h.toml:{}:", 6 + 4 * (ENTRIES + at + 1));
        assert!(found[at].starts_with(&line) && found[at].contains(other), "{found:?}");
    }
}

#[test]
fn a_lac_profile_is_shadowed_only_by_one_that_covers_all_of_it() {
    let is_shadowed = |name: &str, addresses: &str| {
        let text = format!(
            "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
             [[lac]]\nname = \"a\"\naddresses = [\"10.1.0.0/16\", \"10.2.0.0/16\"]\n\
             [[lac]]\nname = \"b\"\nhost_name = \"b*\"\naddresses = [\"10.3.0.0/16\"]\n\
             [[lac]]\nname = \"c\"\nhost_name = \"{name}\"\naddresses = [{addresses}]\n"
        );
        Config::parse(Path::new("h.toml"), &text, []).is_err()
    };
    assert!(is_shadowed("x", "\"10.1.1.0/24\", \"10.2.0.0/16\""));
    assert!(is_shadowed("b*", "\"10.3.0.1/32\""));
    assert!(!is_shadowed("x", "\"10.3.0.1/32\""));
    assert!(!is_shadowed("b*", "\"10.1.1.0/24\", \"10.3.0.1/32\""));
    assert!(!is_shadowed("b*", ""));
}
