//! Parses the attributes that enable MPPE and carry its keys (RFC 2548 §2.4).

use holdfast_config::radius_attributes::{Direction, MppeAttribute};
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_ppp::mppe::{Keys, Mode};
use zeroize::Zeroizing;

use crate::radius::Attribute;
use crate::radius::attribute_results::{AttributeResult, Outcome};

/// The values of MS-MPPE-Encryption-Policy.
pub(crate) const ALLOWED: u32 = 1;
pub(crate) const REQUIRED: u32 = 2;

/// The bit of MS-MPPE-Encryption-Types for 128-bit keys.
pub(crate) const TYPE_128: u32 = 4;

const OTHER_MODE: &str = "Holdfast supports only stateless MPPE with 128-bit keys";

/// Collects the MPPE attributes of one reply.
#[derive(Default)]
pub(super) struct MppeCollector {
    mode: Option<Mode>,
    send: Option<Zeroizing<[u8; 16]>>,
    receive: Option<Zeroizing<[u8; 16]>>,
    /// The index of an attribute in the reply that rules out 128-bit keys, the only length that Holdfast
    /// supports.
    excluding: Option<usize>,
}

impl MppeCollector {
    pub(super) fn add_attribute(&mut self, index: usize, a: &Attribute<'_>, kind: MppeAttribute) -> Outcome {
        let (mode, is_supported) = match (kind, a.u32()) {
            // Servers send this with every MS-CHAPv2 login, so it must not turn MPPE on.
            (MppeAttribute::Policy, Ok(ALLOWED)) => (None, true),
            (MppeAttribute::Policy, Ok(REQUIRED)) => (Some(Mode::Required), true),
            (MppeAttribute::Policy, _) => {
                return Outcome::Rejected("must be Encryption-Allowed or Encryption-Required");
            }
            (MppeAttribute::Types, types) => (None, types.is_ok_and(|types| types & TYPE_128 != 0)),
            (MppeAttribute::Command, _) => {
                parse_ppp_encrypt(&String::from_utf8_lossy(a.value).to_lowercase())
            }
            (MppeAttribute::Key(direction), _) => return self.add_key(a, direction),
        };
        self.mode = self.mode.max(mode);
        if !is_supported {
            self.excluding = Some(index);
        }
        Outcome::Applied
    }

    /// Stores a key. The RADIUS client has already decrypted the value to a zero salt, the length and the
    /// key.
    fn add_key(&mut self, a: &Attribute<'_>, direction: Direction) -> Outcome {
        let Some(key) = a.value.strip_prefix(&[0, 0, 16]).and_then(<[u8]>::first_chunk) else {
            return Outcome::Invalid("must be an encrypted key of 16 bytes");
        };
        *match direction {
            Direction::Down => &mut self.send,
            Direction::Up => &mut self.receive,
        } = Some(Zeroizing::new(*key));
        Outcome::Applied
    }

    /// Stores the mode and the keys in the profile. A session that requires MPPE but has no keys is rejected
    /// later.
    pub(super) fn finish(self, profile: &mut SubscriberProfile, findings: &mut [AttributeResult<'_>]) {
        profile.mppe = self.mode;
        match (self.excluding, self.mode) {
            (Some(index), Some(Mode::Required)) => findings[index].outcome = Outcome::Rejected(OTHER_MODE),
            (Some(index), _) => findings[index].outcome = Outcome::Ignored(OTHER_MODE),
            // Ignore the keys unless the login used MS-CHAPv2, because the peer could not derive the same
            // ones.
            (None, _) if profile.ms_chap_success.is_none() => {}
            (None, _) => {
                profile.mppe_keys =
                    self.send.zip(self.receive).map(|(send, receive)| Keys::new(*send, *receive))
            }
        }
    }
}

/// Parses the arguments of `ppp encrypt`: `mppe {auto | 40 | 128} [passive | required] [stateful]`. IOS
/// accepts abbreviations. Returns the mode, and whether the key length is supported.
fn parse_ppp_encrypt(arguments: &str) -> (Option<Mode>, bool) {
    let has = |keyword: &str| arguments.split_whitespace().any(|word| keyword.starts_with(word));
    let mode = if has("required") { Mode::Required } else { Mode::Optional };
    // With `stateful`, IOS still accepts the stateless mode.
    (Some(mode), !has("40"))
}
