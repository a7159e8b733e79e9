//! Validates proxy LCP and proxy authentication, which the LAC performed before it forwarded the call
//! (RFC 2661 §4.4.5, AVPs 26 to 33).
//!
//! The proxy data is used only if the LNS could have negotiated the same result. Unacceptable or malformed
//! data is ignored. The peer's LCP is then already open, and the LNS's Configure-Request makes the peer
//! renegotiate.

use crate::auth::{AuthMethod, AuthRequest, Credential, MAX_NAME};
use crate::iana::{lcp_option, proxy_authen_type};
use crate::lcp::options::{LcpOptions, LcpParams, MIN_MRU};
use crate::link::LinkConfig;
use crate::negotiator::{ConfigureReply, OptionHandling};
use crate::packet::parse_options;
use crate::random::Random;
use crate::secret::Secret;

/// The proxy AVPs of an ICCN, as received.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proxy {
    /// AVP 26, the options of the peer's first Configure-Request. It is informational and not used.
    pub initial_received: Option<Vec<u8>>,
    /// AVP 27, the options of the LAC's last Configure-Request, which the peer acknowledged. They become the
    /// local options.
    pub last_sent: Option<Vec<u8>>,
    /// AVP 28, the options of the peer's last Configure-Request, which the LAC acknowledged.
    pub last_received: Option<Vec<u8>>,
    /// AVP 29, Proxy Authen Type.
    pub authen_type: Option<u16>,
    /// AVP 30, Proxy Authen Name.
    pub authen_name: Option<Vec<u8>>,
    /// AVP 31, Proxy Authen Challenge.
    pub authen_challenge: Option<Vec<u8>>,
    /// AVP 32, the low octet: identifier of the challenge (CHAP) or of the request (PAP).
    pub authen_id: Option<u8>,
    /// AVP 33: the CHAP response or the clear password.
    pub authen_response: Option<Secret>,
}

impl Proxy {
    /// Returns the LCP options that the LAC negotiated, if they are acceptable under `config`.
    pub(crate) fn lcp(&self, config: &LinkConfig, random: Random) -> Option<LcpOptions> {
        let (ours, auth) = validate_sent_options(self.last_sent.as_deref()?, config)?;
        let received = parse_options(self.last_received.as_deref()?).ok()?;
        let mut options = LcpOptions::agreed(config, random, ours, LcpParams::default(), auth);
        match options.evaluate_request(&received) {
            Ok(ConfigureReply::Ack) => Some(options),
            Ok(ConfigureReply::Nak(_) | ConfigureReply::Reject(_)) | Err(_) => None,
        }
    }

    /// Returns the identifier that the peer expects in the reply, and the credentials that the LAC collected,
    /// if they match the negotiated `method`. MS-CHAPv2 has no proxy type, and type 4 ("none") is never
    /// accepted as authentication.
    pub(crate) fn authentication(&self, method: AuthMethod) -> Option<(u8, AuthRequest)> {
        let id = self.authen_id?;
        let name = self.authen_name.clone().filter(|name| name.len() <= MAX_NAME)?;
        let response = self.authen_response.as_ref()?;
        let credential = match (self.authen_type?, method) {
            (proxy_authen_type::PAP, AuthMethod::Pap) => Credential::Pap { password: response.clone() },
            (proxy_authen_type::CHAP, AuthMethod::ChapMd5) => Credential::ChapMd5 {
                id,
                challenge: self.authen_challenge.clone().filter(|challenge| !challenge.is_empty())?,
                response: response.expose().try_into().ok()?,
            },
            _ => return None,
        };
        Some((id, AuthRequest { name, credential }))
    }
}

/// Validates the options that the LAC sent on behalf of the LNS. Each must be one that the LNS could have
/// sent.
fn validate_sent_options(octets: &[u8], config: &LinkConfig) -> Option<(LcpParams, Option<AuthMethod>)> {
    let (mut ours, mut auth) = (LcpParams::default(), None);
    for option in parse_options(octets).ok()? {
        match option.kind {
            lcp_option::MRU => {
                ours.mru = u16::from_be_bytes(option.array()?);
            }
            lcp_option::ACCM | lcp_option::PFC | lcp_option::ACFC => {}
            lcp_option::AUTHENTICATION_PROTOCOL => {
                auth = config.auth.iter().copied().find(|method| method.lcp_value() == option.value);
                auth?;
            }
            lcp_option::MAGIC_NUMBER => ours.magic = u32::from_be_bytes(option.array()?),
            _ => return None,
        }
    }
    // Without the option, the MRU is 1500. The peer would keep sending packets of that size, which may not
    // fit the path to the LNS.
    if !(MIN_MRU..=config.mru).contains(&ours.mru) {
        return None;
    }
    let matches_policy = auth.is_some() != config.auth.is_empty();
    matches_policy.then_some((ours, auth))
}
