//! Signs console logins and graph links so that every member accepts them, without a secret in the configuration.
//!
//! Each node signs with a random key of its own, and sends that key to the other members over their encrypted
//! connection. The keys are stored in the data directory, so a signature outlives the node that made it.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use holdfast_cluster::NodeId;
use holdfast_config::{AccountConfig, Config, Secret};
use holdfast_io::tasks::Task;
use holdfast_members::topics::{Topic, TopicHandler};
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::throttled;
use parking_lot::Mutex;
use ring::hmac;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Notify;

/// The name of the key file in the data directory.
const FILE: &str = "web-keys";
const VERSION: u32 = 1;
/// How often the keys are sent to the other members. They are also sent after each change.
const SHARE_INTERVAL: Duration = Duration::from_secs(2);

/// Something that can be signed. A signature for one purpose is invalid for any other.
pub(crate) trait SignableClaim: Serialize + DeserializeOwned {
    const PURPOSE: &str;
}

/// The signing keys of all members, and the logout count of each account.
#[derive(Debug)]
pub(crate) struct Keyring {
    common: RuntimeHandles,
    keys: Mutex<KeyringContents>,
    changed: Notify,
}

/// The content of the file, and of a message to the other members.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct KeyringContents {
    version: u32,
    keys: BTreeMap<u64, [u8; 32]>,
    /// The logout count of each account. A login with a lower count is invalid.
    logouts: BTreeMap<String, u64>,
}

/// The ID of the signing node, the account name, the expiry in seconds since 1970, and the claim.
type SignedPayload<T> = (u64, String, u64, T);

impl Keyring {
    /// Loads or creates this node's key. Must be called inside a tokio runtime.
    pub(crate) fn start(common: RuntimeHandles) -> Arc<Self> {
        let node = common.config.load().node.clone();
        let stored = load(&node.data_dir.join(FILE));
        let mut keys = KeyringContents { version: VERSION, ..stored.clone() };
        keys.keys.entry(node.id.get()).or_insert_with(rand::random);
        let keyring = Arc::new(Self { common, keys: Mutex::new(keys), changed: Notify::new() });
        if let Some(members) = &keyring.common.members {
            members.topics().listen(Topic::Keyring, keyring.clone());
        }
        Task::optional("web-keys")
            .spawn(&(keyring.clone(), stored), |(keyring, stored)| keyring.share_and_store(stored));
        keyring
    }

    /// Signs a claim for use in a URL or a cookie. The signature becomes invalid when the account's password
    /// or token changes, and when the account expires.
    pub(crate) fn sign<T: SignableClaim>(
        &self,
        account: &AccountConfig,
        expires_unix_s: u64,
        claim: &T,
    ) -> String {
        let signer = self.common.config.load().node.id.get();
        self.keys.lock().sign(signer, account, expires_unix_s, claim)
    }

    /// Returns the account and the claim in `text`, if a member has signed it and it has not expired.
    pub(crate) fn verify<'c, T: SignableClaim>(
        &self,
        config: &'c Config,
        text: &str,
    ) -> Option<(&'c AccountConfig, T)> {
        self.keys.lock().verify(config, super::now_unix_s(), text)
    }

    pub(crate) fn logouts(&self, account: &str) -> u64 {
        self.keys.lock().logouts.get(account).copied().unwrap_or(0)
    }

    /// Ends all logins of an account, on all members. `login` is the logout count in the caller's login
    /// cookie.
    pub(crate) fn log_out(&self, account: &str, login: u64) {
        self.keys.lock().note_logouts(account, login + 1);
        self.changed.notify_one();
    }

    async fn share_and_store(self: Arc<Self>, mut stored: KeyringContents) {
        let mut config = self.common.config.load_full();
        loop {
            let before = std::mem::replace(&mut config, self.common.config.load_full());
            let keys = {
                let mut keys = self.keys.lock();
                // The counts outlive their accounts, so that restoring an account restores none of its logins.
                for removed in before.accounts.iter().filter(|it| config.account(&it.name).is_none()) {
                    *keys.logouts.entry(removed.name.clone()).or_default() += 1;
                }
                keys.clone()
            };
            if let Some(members) = &self.common.members {
                members.peers().broadcast(&Topic::Keyring.encode(json!(keys).to_string().as_bytes()));
            }
            if keys != stored {
                let (file, text) = (config.node.data_dir.join(FILE), json!(keys).to_string());
                match tokio::task::spawn_blocking(move || store(&file, &text)).await {
                    Ok(Ok(())) => stored = keys,
                    Ok(Err(error)) => throttled!(
                        warn,
                        "cannot write {FILE} in the data directory: {error}; console logins and graph links may end when this node restarts"
                    ),
                    Err(_) => {}
                }
            }
            let _ = tokio::time::timeout(SHARE_INTERVAL, self.changed.notified()).await;
        }
    }
}

impl TopicHandler for Keyring {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        self.keys.lock().merge(from.get(), serde_json::from_slice(message).ok()?);
        Some(())
    }
}

impl KeyringContents {
    fn sign<T: SignableClaim>(
        &self,
        signer: u64,
        account: &AccountConfig,
        expires_unix_s: u64,
        claim: &T,
    ) -> String {
        let payload = BASE64.encode(json!((signer, &account.name, expires_unix_s, claim)).to_string());
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.keys[&signer]);
        let signature = hmac::sign(&key, &bytes_to_sign::<T>(account, &payload));
        format!("{payload}.{}", BASE64.encode(signature))
    }

    fn verify<'c, T: SignableClaim>(
        &self,
        config: &'c Config,
        now_s: u64,
        text: &str,
    ) -> Option<(&'c AccountConfig, T)> {
        let (payload, signature) = text.split_once('.')?;
        let (signer, name, expires_unix_s, claim): SignedPayload<T> =
            serde_json::from_slice(&BASE64.decode(payload).ok()?).ok()?;
        let is_member = config.node.id.get() == signer || config.has_member(NodeId::new(signer));
        let (account, key) = (config.account(&name)?, self.keys.get(&signer).filter(|_| is_member)?);
        let key = hmac::Key::new(hmac::HMAC_SHA256, key);
        hmac::verify(&key, &bytes_to_sign::<T>(account, payload), &BASE64.decode(signature).ok()?).ok()?;
        (now_s < expires_unix_s.min(account.limits.end_unix_s())).then_some((account, claim))
    }

    /// Merges the keys that member `from` has sent. A member can replace only its own key. Its copies of
    /// other keys only fill gaps, such as the key of a node that is down.
    fn merge(&mut self, from: u64, theirs: Self) {
        for (node, key) in theirs.keys {
            if node == from || !self.keys.contains_key(&node) {
                self.keys.insert(node, key);
            }
        }
        for (account, count) in &theirs.logouts {
            self.note_logouts(account, *count);
        }
    }

    fn note_logouts(&mut self, account: &str, count: u64) {
        let known = self.logouts.entry(account.to_owned()).or_default();
        *known = count.max(*known);
    }
}

impl std::fmt::Debug for KeyringContents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.keys.keys()).finish()
    }
}

fn bytes_to_sign<T: SignableClaim>(account: &AccountConfig, payload: &str) -> Vec<u8> {
    let [password, token] = [&account.password_hash, &account.token_hash]
        .map(|hash| hash.as_ref().map_or(&[][..], Secret::expose));
    [T::PURPOSE.as_bytes(), password, token, payload.as_bytes()].join(&b'\n')
}

fn load(file: &Path) -> KeyringContents {
    let parse =
        |text: Vec<u8>| serde_json::from_slice(&text).map_err(|_| io::Error::other("the file is damaged"));
    fs::read(file).and_then(parse).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(
                "cannot read {}: {error}; the console logins and graph links of this node have ended",
                file.display()
            );
        }
        KeyringContents::default()
    })
}

fn store(file: &Path, text: &str) -> io::Result<()> {
    holdfast_io::atomic_file::replace(file, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use holdfast_config::test_config;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct TestClaim<const IS_LOGIN: bool>(u8);

    impl<const IS_LOGIN: bool> SignableClaim for TestClaim<IS_LOGIN> {
        const PURPOSE: &str = if IS_LOGIN { "login" } else { "link" };
    }

    fn config(digit: &str) -> Config {
        test_config::with(&format!(
            "[[account]]\nname = \"ann\"\nrole = \"read\"\ntoken_hash = \"sha256:{}\"\n",
            digit.repeat(64)
        ))
    }

    fn keys(of: &[(u64, u8)]) -> KeyringContents {
        KeyringContents {
            keys: of.iter().map(|(node, byte)| (*node, [*byte; 32])).collect(),
            ..KeyringContents::default()
        }
    }

    #[test]
    fn token_is_rejected_if_altered_expired_or_used_in_another_context() {
        let (keys, same) = (keys(&[(1, 1), (2, 2)]), config("a"));
        let text = keys.sign(1, &same.accounts[0], 100, &TestClaim::<true>(7));
        let claim = |config: &Config, now_s, text: &str| {
            keys.verify::<TestClaim<true>>(config, now_s, text).map(|it| it.1.0)
        };
        assert_eq!(claim(&same, 99, &text), Some(7));
        assert_eq!(claim(&same, 100, &text), None);
        let mut expiring = same.clone();
        expiring.accounts[0].limits.expires = "1970-01-01T00:01".parse().ok();
        assert_eq!([59, 60].map(|now_s| claim(&expiring, now_s, &text)), [Some(7), None]);
        assert_eq!(claim(&config("b"), 99, &text), None);
        assert!(keys.verify::<TestClaim<false>>(&same, 99, &text).is_none());
        assert_eq!(claim(&same, 99, &keys.sign(2, &same.accounts[0], 100, &TestClaim::<true>(7))), None);
        for at in 0..text.len() {
            let mut changed = text.clone();
            changed.replace_range(at..=at, if &text[at..=at] == "A" { "B" } else { "A" });
            assert_eq!(claim(&same, 99, &changed), None, "{at}");
            assert_eq!(claim(&same, 99, &text[..at]), None, "{at}");
        }
    }

    #[test]
    fn member_can_replace_only_its_own_key() {
        let mut ours = keys(&[(1, 1), (2, 2), (3, 3)]);
        ours.merge(2, keys(&[(1, 9), (2, 9), (3, 9), (4, 9)]));
        assert!(ours == keys(&[(1, 1), (2, 9), (3, 3), (4, 9)]));
    }

    #[test]
    fn key_file_of_version_1_loads() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = format!(r#"{{"version":1,"keys":{{"2":{:?}}},"logouts":{{"ann":3}}}}"#, [5; 32]);
        store(file.path(), &text).unwrap();
        let loaded = load(file.path());
        assert_eq!((loaded.keys[&2], loaded.logouts["ann"]), ([5; 32], 3));
    }
}
