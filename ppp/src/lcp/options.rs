//! LCP option negotiation: MRU, authentication protocol and magic number (RFC 1661 §6).
//!
//! The local side requests these three options. From the peer it accepts MRU, ACCM (which has no effect
//! inside L2TP), magic number, PFC and ACFC, and in the client role also authentication. All other options
//! are rejected, notably multilink.

use crate::auth::AuthMethod;
use crate::disconnect_cause::Cause;
use crate::iana::lcp_option;
use crate::link::LinkConfig;
use crate::negotiator::{ConfigureReply, OptionHandling};
use crate::packet::ConfigOption;
use crate::random::Random;

/// The MRU if none is negotiated. Every implementation must be able to receive this size (RFC 1661 §6.1).
pub(crate) const DEFAULT_MRU: u16 = 1500;

/// The smallest acceptable MRU.
pub(crate) const MIN_MRU: u16 = 128;

/// Number of Configure-Requests with the local magic number that are treated as coincidence. One more means
/// that the link is looped back.
const MAX_MAGIC_COLLISIONS: u32 = 4;

/// The LCP options that one side requested and the other side acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LcpParams {
    pub(crate) mru: u16,
    /// The magic number, or 0 if there is none.
    pub(crate) magic: u32,
    pub(crate) pfc: bool,
    pub(crate) acfc: bool,
    /// The authentication method that this side requires. Set only for the peer: the local methods are in
    /// [`LcpOptions`].
    pub(crate) auth: Option<AuthMethod>,
}

impl Default for LcpParams {
    fn default() -> Self {
        Self { mru: DEFAULT_MRU, magic: 0, pfc: false, acfc: false, auth: None }
    }
}

/// The LCP negotiation state of one link.
#[derive(Debug)]
pub(crate) struct LcpOptions {
    random: Random,
    /// The locally requested options. Requests omit a magic number of 0, and omit the MRU unless `send_mru`
    /// is set.
    ours: LcpParams,
    send_mru: bool,
    /// The authentication protocols that the peer has not refused yet. The first one is requested.
    auth: Vec<AuthMethod>,
    /// Whether the link is in the client role, and can therefore authenticate itself.
    calls: bool,
    peer: LcpParams,
    loops: u32,
}

impl LcpOptions {
    /// Options for a negotiation from scratch.
    pub(crate) fn new(config: &LinkConfig, mut random: Random) -> Self {
        let magic = random.magic();
        let ours = LcpParams { mru: config.mru, magic, ..LcpParams::default() };
        Self {
            random,
            ours,
            send_mru: true,
            auth: config.auth.clone(),
            calls: config.calling.is_some(),
            peer: LcpParams::default(),
            loops: 0,
        }
    }

    /// Creates the state for a link whose LCP is already open.
    pub(crate) fn agreed(
        config: &LinkConfig,
        random: Random,
        ours: LcpParams,
        peer: LcpParams,
        auth: Option<AuthMethod>,
    ) -> Self {
        let auth = auth.into_iter().collect();
        Self { ours, peer, auth, ..Self::new(config, random) }
    }

    /// Discards the negotiated values and picks a new magic number, to prepare a renegotiation.
    pub(crate) fn reset(&mut self, config: &LinkConfig) {
        *self = Self::new(config, self.random.fork());
    }

    pub(crate) fn ours(&self) -> LcpParams {
        self.ours
    }

    pub(crate) fn peer(&self) -> LcpParams {
        self.peer
    }

    /// Returns the protocol with which the peer must authenticate.
    pub(crate) fn auth(&self) -> Option<AuthMethod> {
        self.auth.first().copied()
    }

    fn check_peer_option(&mut self, option: &ConfigOption, peer: &mut LcpParams) -> OptionReply {
        match option.kind {
            lcp_option::MRU => match option.array().map(u16::from_be_bytes) {
                Some(mru) if mru >= MIN_MRU => peer.mru = mru,
                Some(_) => return nak(option.kind, MIN_MRU.to_be_bytes()),
                None => return nak(option.kind, DEFAULT_MRU.to_be_bytes()),
            },
            lcp_option::ACCM if option.value.len() == 4 => {}
            lcp_option::ACCM => return nak(option.kind, [0; 4]),
            lcp_option::MAGIC_NUMBER => match option.array().map(u32::from_be_bytes) {
                Some(magic) if magic != 0 && magic != self.ours.magic => {
                    self.loops = 0;
                    peer.magic = magic;
                }
                Some(magic) => {
                    self.loops += u32::from(magic != 0);
                    return nak(option.kind, self.random.magic().to_be_bytes());
                }
                None => return nak(option.kind, self.random.magic().to_be_bytes()),
            },
            lcp_option::AUTHENTICATION_PROTOCOL if self.calls => {
                match AuthMethod::from_lcp_value(&option.value) {
                    Some(method) => peer.auth = Some(method),
                    None => return nak(option.kind, AuthMethod::ChapMd5.lcp_value()),
                }
            }
            lcp_option::PFC if option.value.is_empty() => peer.pfc = true,
            lcp_option::ACFC if option.value.is_empty() => peer.acfc = true,
            _ => return OptionReply::Reject,
        }
        OptionReply::Ack
    }

    fn adopt_mru(&mut self, option: &ConfigOption) {
        if let Some(mru) = option.array().map(u16::from_be_bytes)
            && (MIN_MRU..=DEFAULT_MRU.max(self.ours.mru)).contains(&mru)
        {
            self.ours.mru = mru;
        }
    }

    /// Selects another authentication protocol after a Nak. The first allowed protocol that the peer proposes
    /// is used (RFC 1661 §5.3 permits several proposals), or else the next allowed protocol.
    fn change_auth(&mut self, proposals: &[&ConfigOption]) -> Result<(), Cause> {
        let Some(refused) = self.auth() else {
            return Ok(());
        };
        self.auth.remove(0);
        let wanted = proposals
            .iter()
            .find_map(|proposal| self.auth.iter().position(|method| method.lcp_value() == proposal.value));
        if let Some(at) = wanted {
            self.auth[..=at].rotate_right(1);
        }
        if self.auth.is_empty() { Err(Cause::AuthUnacceptable(refused)) } else { Ok(()) }
    }
}

/// The reply to a single option of the peer.
enum OptionReply {
    Ack,
    Nak(ConfigOption),
    Reject,
}

fn nak(kind: u8, value: impl Into<Vec<u8>>) -> OptionReply {
    OptionReply::Nak(ConfigOption::new(kind, value))
}

impl LcpOptions {
    /// Rebuilds the options of the peer's Configure-Request from the negotiated values.
    pub(crate) fn peer_request(&self) -> Vec<ConfigOption> {
        let LcpParams { mru, magic, pfc, acfc, auth: _ } = self.peer;
        let mut options = Vec::new();
        if mru != DEFAULT_MRU {
            options.push(ConfigOption::new(lcp_option::MRU, mru.to_be_bytes()));
        }
        if magic != 0 {
            options.push(ConfigOption::new(lcp_option::MAGIC_NUMBER, magic.to_be_bytes()));
        }
        options.extend(pfc.then(|| ConfigOption::new(lcp_option::PFC, [])));
        options.extend(acfc.then(|| ConfigOption::new(lcp_option::ACFC, [])));
        options
    }
}

impl OptionHandling for LcpOptions {
    fn request(&self) -> Vec<ConfigOption> {
        let mut options = Vec::new();
        if self.send_mru {
            options.push(ConfigOption::new(lcp_option::MRU, self.ours.mru.to_be_bytes()));
        }
        if let Some(method) = self.auth() {
            options.push(ConfigOption::new(lcp_option::AUTHENTICATION_PROTOCOL, method.lcp_value()));
        }
        if self.ours.magic != 0 {
            options.push(ConfigOption::new(lcp_option::MAGIC_NUMBER, self.ours.magic.to_be_bytes()));
        }
        options
    }

    fn evaluate_request(&mut self, options: &[ConfigOption]) -> Result<ConfigureReply, Cause> {
        let mut peer = LcpParams::default();
        let (mut naks, mut rejected) = (Vec::new(), Vec::new());
        for option in options {
            match self.check_peer_option(option, &mut peer) {
                OptionReply::Ack => {}
                OptionReply::Nak(wanted) => naks.push(wanted),
                OptionReply::Reject => rejected.push(option.clone()),
            }
        }
        if self.loops > MAX_MAGIC_COLLISIONS {
            return Err(Cause::Loop);
        }
        if !rejected.is_empty() {
            return Ok(ConfigureReply::Reject(rejected));
        }
        if !naks.is_empty() {
            return Ok(ConfigureReply::Nak(naks));
        }
        self.peer = peer;
        Ok(ConfigureReply::Ack)
    }

    fn apply_nak(&mut self, options: &[ConfigOption], exhausted: bool) -> Result<(), Cause> {
        for option in options {
            match option.kind {
                // Omit the option if the peer keeps sending Naks for it.
                lcp_option::MRU if exhausted => self.send_mru = false,
                lcp_option::MRU => self.adopt_mru(option),
                lcp_option::MAGIC_NUMBER if exhausted => self.ours.magic = 0,
                // Ignore the suggested value, which may be our own Nak looped back. A new random number
                // distinguishes a loop from a coincidence.
                lcp_option::MAGIC_NUMBER => self.ours.magic = self.random.magic(),
                // Authentication is handled below. Other options that the peer suggests are ignored.
                _ => {}
            }
        }
        let auth = |option: &&ConfigOption| option.kind == lcp_option::AUTHENTICATION_PROTOCOL;
        let proposals: Vec<_> = options.iter().filter(auth).collect();
        if proposals.is_empty() {
            return Ok(());
        }
        self.change_auth(&proposals)
    }

    fn apply_reject(&mut self, options: &[ConfigOption]) -> Result<(), Cause> {
        for option in options {
            match option.kind {
                lcp_option::MRU => {
                    self.send_mru = false;
                    self.ours.mru = DEFAULT_MRU;
                }
                lcp_option::MAGIC_NUMBER => self.ours.magic = 0,
                lcp_option::AUTHENTICATION_PROTOCOL => {
                    return Err(self.auth().map_or(Cause::LcpTimeout, Cause::AuthUnacceptable));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn disagreement(&self) -> Cause {
        Cause::LcpTimeout
    }
}
