//! Configuration support for upgrades: `[node] auto_finalize`, and the detection of keys that prevent a
//! rollback.

use std::time::Duration;

use config::{Map, Value, ValueKind};
use holdfast_cluster::limits::MINIMUM_VERSION;

use super::load::line_numbers::join;
use super::load::read::{RawValue, Reader, Scalar};
use super::sections::SECTIONS;
use super::values::duration;

const REMOVE_KEY: &str = "remove this key before a rollback; the previous release rejects it";
const DAY_S: u64 = 86_400;
const DELAY_MAX: Duration = Duration::from_secs(365 * DAY_S);

/// The value of `[node] auto_finalize`: the delay before an upgrade is finalized, which rules out a rollback.
/// `None` means "never".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AutoFinalize(pub Option<Duration>);

impl Scalar for AutoFinalize {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text().unwrap_or_default();
        if matches!(text, "never" | "off") {
            return Ok(Self(None));
        }
        // Only this key takes days, because the previous release would reject that unit in the others.
        let delay = duration::parse_with_days(text);
        // "0s" is invalid because it could mean "at once" as well as "never".
        match delay.filter(|delay| (duration::SECOND..=DELAY_MAX).contains(delay)) {
            Some(delay) => Ok(Self(Some(delay))),
            None => {
                Err("must be \"never\" or a duration from \"1s\" to \"365d\", such as \"36h\" or \"7d\""
                    .into())
            }
        }
    }

    fn show(&self) -> Option<String> {
        Some(match self.0 {
            None => "never".into(),
            Some(delay) if delay.as_secs().is_multiple_of(DAY_S) => format!("{}d", delay.as_secs() / DAY_S),
            Some(delay) => duration::format(delay),
        })
    }
}

/// Records each key in `values` that the release with this table version does not know.
pub(super) fn note_new_keys(values: &Map<String, Value>, version: u32, reader: &Reader) {
    for section in SECTIONS {
        let Some(value) = values.get(section.name) else {
            continue;
        };
        let tables = match &value.kind {
            ValueKind::Array(tables) => tables.as_slice(),
            _ => std::slice::from_ref(value),
        };
        for key in (section.keys)().into_iter().filter(|key| key.since.max(MINIMUM_VERSION) > version) {
            let has_key =
                |table: &Value| matches!(&table.kind, ValueKind::Table(keys) if keys.contains_key(key.name));
            for (index, _) in tables.iter().enumerate().filter(|(_, table)| has_key(table)) {
                let path = match section.is_list {
                    true => format!("{}[{index}]", section.name),
                    false => section.name.to_owned(),
                };
                reader.mistake(&join(&path, key.name), REMOVE_KEY);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::Config;

    #[test]
    fn auto_finalize_accepts_a_duration_or_the_word_never() {
        let seconds = |line: &str| {
            let text = crate::starter("a", "b").replacen("\n[node]\n", &format!("\n[node]\n{line}\n"), 1);
            let config = Config::parse(Path::new("h.toml"), &text, []).ok()?;
            Some(config.node.auto_finalize.0.map(|delay| delay.as_secs()))
        };
        assert_eq!(seconds(""), Some(Some(7 * DAY_S)));
        assert_eq!(seconds("auto_finalize = '36h'"), Some(Some(36 * 3600)));
        assert_eq!(seconds("auto_finalize = 'never'"), Some(None));
        for invalid in ["'0s'", "'0d'", "'366d'", "'d'", "'-1d'", "'99999999999999999d'", "''", "7", "true"] {
            assert_eq!(seconds(&format!("auto_finalize = {invalid}")), None, "{invalid}");
        }
    }

    #[test]
    fn every_key_that_prevents_a_rollback_is_marked() {
        let keys = SECTIONS.iter().flat_map(|section| (section.keys)());
        assert_eq!(
            keys.filter(|key| key.since == 0).count(),
            354,
            "release 0.4.0 has this many keys; declare a later key with since(), so that `holdfast check` lists it"
        );
    }

    #[test]
    fn only_later_keys_prevent_a_rollback() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "[accounting]\nstop_failed_logins = true\n").expect("written");
        let listed = |version| Config::rollback_obstacles(file.path(), version).expect("valid");
        assert!(listed(16)[0].to_string().contains(":2: accounting.stop_failed_logins: remove this key"));
        assert_eq!((listed(16).len(), listed(17).len()), (1, 0));
    }
}
