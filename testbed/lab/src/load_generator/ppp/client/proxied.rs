//! Proxy LCP and proxy authentication: a client whose LAC has already negotiated LCP and collected the
//! credentials (RFC 2661 §4.4.5).

use holdfast_ppp_client::packet::push_option;
use holdfast_protocol::iana::proxy_authen;
use holdfast_protocol::message::Proxy;
use rand::RngExt;

use super::authentication::{AllowedAuthMethods, NegotiatedAuthMethod, chap_response};
use super::{Client, Context, Phase, RESTART_INTERVAL};

/// Octets of the challenge that the LAC sent.
const CHALLENGE_LEN: usize = 16;
/// The MRU of PPPoE. With a larger one, a node with the default settings negotiates LCP again.
const LAC_MRU: u16 = 1492;

impl Client {
    /// Returns a client with LCP already open, and the proxy AVPs for the ICCN.
    ///
    /// The AVPs hold the password for [`AllowedAuthMethods::Pap`], and otherwise a CHAP response. There is no
    /// standard for proxying MS-CHAPv2, so such a client uses CHAP until the LNS renegotiates.
    pub(crate) fn start_proxied(ctx: &mut Context<'_>) -> (Self, Proxy) {
        let mut client = Self::new(ctx);
        let method = match ctx.login.authentication {
            AllowedAuthMethods::Pap => NegotiatedAuthMethod::Pap,
            AllowedAuthMethods::Any | AllowedAuthMethods::Chap | AllowedAuthMethods::MsChapV2 => {
                NegotiatedAuthMethod::ChapMd5
            }
        };
        client.method = Some(method);
        client.lcp.ours_acknowledged = true;
        client.lcp.theirs_acknowledged = true;
        client.phase = Phase::Authenticate;
        client.deadline = Some(ctx.now + RESTART_INTERVAL);
        let proxy = client.proxy(ctx, method);
        (client, proxy)
    }

    fn proxy(&mut self, ctx: &mut Context<'_>, method: NegotiatedAuthMethod) -> Proxy {
        let (user, password) = (ctx.login.user.as_bytes(), ctx.login.password.as_bytes());
        let received = self.lcp_options(ctx.login.mru);
        let mut proxy = Proxy::default();
        proxy.initial_received_confreq = Some(received.clone());
        proxy.last_received_confreq = Some(received);
        proxy.last_sent_confreq = Some(sent_by_lac(method, ctx.rng.random_range(1..=u32::MAX)));
        proxy.authen_name = Some(user.to_vec());
        proxy.authen_id = Some(u16::from(self.pap_id));
        match method {
            NegotiatedAuthMethod::Pap => {
                proxy.authen_type = Some(proxy_authen::PAP);
                proxy.authen_response = Some(password.to_vec());
            }
            NegotiatedAuthMethod::ChapMd5 | NegotiatedAuthMethod::MsChapV2 => {
                let challenge: [u8; CHALLENGE_LEN] = ctx.rng.random();
                proxy.authen_type = Some(proxy_authen::CHAP);
                proxy.authen_challenge = Some(challenge.to_vec());
                let response = chap_response(self.pap_id, password, &challenge);
                proxy.authen_response = Some(response.to_vec());
                self.chap_response =
                    Some((self.pap_id, [&[response.len() as u8], &response[..], user].concat().into()));
            }
        }
        proxy
    }
}

/// The LAC's last Configure-Request: the MRU, authentication, a magic number.
fn sent_by_lac(method: NegotiatedAuthMethod, magic: u32) -> Vec<u8> {
    let mut options = Vec::new();
    push_option(&mut options, 1, &LAC_MRU.to_be_bytes());
    push_option(&mut options, 3, method.option());
    push_option(&mut options, 5, &magic.to_be_bytes());
    options
}
