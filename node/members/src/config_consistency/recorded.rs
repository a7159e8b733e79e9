//! Members of different releases compare digests, so the digests of a configuration must never change.
//!
//! Each line of `recorded/digests.tsv` sets one key in `recorded/base.toml`. It has the section, its index among
//! the sections of that name, the setting, and the result of [`fingerprint`]. Add a line for a new type of value.

use holdfast_config::Config;

use super::ConfigDigests;

fn config_with(section: &str, index: usize, setting: &str) -> Option<Config> {
    let mut lines = Vec::from_iter(include_str!("recorded/base.toml").lines());
    let first = (0..lines.len()).filter(|at| lines[*at] == section).nth(index)? + 1;
    let own = lines[first..].iter_mut().take_while(|line| !line.starts_with('['));
    own.filter(|line| key_of(line) == key_of(setting)).for_each(|line| *line = "");
    lines.insert(first, setting);
    Config::parse("h.toml".as_ref(), &lines.join("\n"), []).ok()
}

fn key_of(setting: &str) -> &str {
    setting.split(' ').next().unwrap_or_default()
}

/// Two bytes of each digest of the whole configuration, and the values of the key that members compare.
fn fingerprint(config: &Config, section: &str, key: &str) -> String {
    let digests = ConfigDigests::of(config).encode();
    let mut text = String::from_iter(digests[1..].chunks(16).map(|it| format!("{:02x}{:02x}", it[0], it[1])));
    config.visit_shared(&mut |header, name, value| {
        if (header, name) == (section, key) {
            text += &format!(" | {}", value.escape_ascii()).replace("\\\"", "\"");
        }
    });
    text
}

#[test]
fn digests_equal_those_of_earlier_releases() {
    let mut changed = Vec::new();
    for line in include_str!("recorded/digests.tsv").lines() {
        let [section, index, setting, recorded] = Vec::from_iter(line.split('\t')).try_into().expect(line);
        let config = config_with(section, index.parse().expect(line), setting).expect(line);
        let found = fingerprint(&config, section, key_of(setting));
        changed.extend((found != recorded).then(|| format!("{line}\n  is now {found}")));
    }
    assert!(changed.is_empty(), "{}", changed.join("\n"));
}
