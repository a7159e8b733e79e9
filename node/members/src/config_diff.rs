//! Finds the sections and keys in which the configurations of two members differ.
//!
//! Each key has its own digest, so two releases compare the keys that both know. A digest would let its reader test
//! guesses of a secret. Digests therefore travel only over the members' TLS connections, and are never logged or shown.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_cluster::NodeId;
use holdfast_config::Config;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::Members;
use super::config_consistency::ConfigConsistencyChecker;
use super::topics::{Topic, TopicHandler};

/// If more keys of a section differ, only the section is named.
const NAMED_KEYS_MAX: usize = 3;

/// The digest of each key, by section. A section that is absent is not compared.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SettingDigests(BTreeMap<String, BTreeMap<String, u64>>);

impl SettingDigests {
    /// Computes the digests, in time proportional to the size of the configuration.
    pub fn of(config: &Config) -> Self {
        let mut contexts = BTreeMap::new();
        config.visit_shared(&mut |section, key, value| {
            let context = contexts.entry((section, key)).or_insert_with(|| Context::new(&SHA256));
            context.update(&(value.len() as u64).to_be_bytes());
            context.update(value);
        });
        let mut settings = Self::default();
        for ((section, key), context) in contexts {
            let digest = *context.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes");
            let keys = settings.0.entry(section.to_owned()).or_default();
            keys.insert(key.to_owned(), u64::from_be_bytes(digest));
        }
        settings
    }

    /// Returns one description for each section that differs, such as `[ppp] (dns, mtu)`.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let of_section = |(section, own): (&String, &BTreeMap<String, u64>)| {
            let theirs = other.0.get(section)?;
            let differing =
                own.iter().filter(|(key, own)| theirs.get(*key).is_some_and(|value| value != *own));
            let keys: Vec<&str> = differing.map(|(key, _)| key.as_str()).collect();
            Some(match *keys.first()? == Config::ENTRIES || keys.len() > NAMED_KEYS_MAX {
                true => section.clone(),
                false => format!("{section} ({})", keys.join(", ")),
            })
        };
        self.0.iter().filter_map(of_section).collect()
    }
}

impl fmt::Debug for SettingDigests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SettingDigests").finish_non_exhaustive()
    }
}

impl TopicHandler for ConfigConsistencyChecker {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        // The parser's error is not logged, because it could quote a digest.
        let Ok(settings) = serde_json::from_slice(message) else {
            tracing::debug!(from = from.get(), "cannot decode a member's configuration digests");
            return None;
        };
        self.set_settings_of(from, settings);
        Some(())
    }
}

impl Members {
    /// Stores this node's digests for the comparison, and sends them to the other members.
    pub fn publish_key_digests(&self, settings: &SettingDigests) {
        self.agreements().set_own_settings(settings.clone());
        let message = serde_json::to_vec(settings).expect("all keys are strings");
        self.peers.broadcast(&Topic::Settings.encode(&message));
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const BASE: &str = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"l\"\nhost_name = \"*\"\n\
                        [[user]]\nname = \"u\"\npassword = \"p\"\n[web]\n";

    fn settings(more: &str) -> SettingDigests {
        SettingDigests::of(&Config::parse(Path::new("h.toml"), &format!("{BASE}{more}"), []).expect("valid"))
    }

    fn differences(one: &str, other: &str) -> Vec<String> {
        settings(one).differences(&settings(other))
    }

    fn account(name: &str, digit: &str) -> String {
        format!(
            "[[account]]\nname = \"{name}\"\nrole = \"read\"\ntoken_hash = \"sha256:{}\"\n",
            digit.repeat(64)
        )
    }

    #[test]
    fn account_tokens_are_compared_but_account_order_is_ignored() {
        let (a, b) = (account("a", "1"), account("b", "2"));
        assert_eq!(differences(&a, ""), ["[[account]]"]);
        assert_eq!(differences(&a, &format!("{a}{b}")), ["[[account]]"]);
        assert_eq!(differences(&a, &account("a", "3")), ["[[account]] (token_hash)"]);
        assert!(differences(&format!("{b}{a}"), &format!("{a}{b}")).is_empty());
    }

    #[test]
    fn differing_secret_is_reported_by_setting_name_only() {
        for section in ["[[radius]]", "[[coa_client]]"] {
            let with = |secret| format!("{section}\naddress = \"10.0.0.1\"\nsecret = \"{secret}\"\n");
            assert_eq!(differences(&with("one"), &with("two")), [format!("{section} (secret)")]);
        }
        assert_eq!(format!("{:?}", settings("")), "SettingDigests { .. }");
    }

    #[test]
    fn node_local_settings_and_explicit_defaults_are_ignored() {
        let own = "listen = [\"127.0.0.1:9\"]\n[node]\nid = 2\nshards = 1\n[log]\nlevel = \"debug\"\n[aaa]\npatience = \"20000ms\"\n";
        assert_eq!(differences(own, ""), [""; 0]);
        let radsec = |key| {
            format!(
                "[[radius]]\naddress = \"10.0.0.1\"\ntransport = \"tls\"\nca = \"/a\"\ncertificate = \"/c\"\nkey = \"{key}\"\n"
            )
        };
        assert_eq!(differences(&radsec("/1"), &radsec("/2")), [""; 0]);
    }

    #[test]
    fn keys_and_sections_of_a_later_release_are_ignored() {
        let (own, mut later) = (settings(""), settings("[ppp]\nmss_clamp = false\n"));
        for section in ["[ppp]", "[future]"] {
            later.0.entry(section.into()).or_default().insert("future".into(), 1);
        }
        assert_eq!(own.differences(&later), ["[ppp] (mss_clamp)"]);
        assert_eq!(later.differences(&own), ["[ppp] (mss_clamp)"]);
    }
}
