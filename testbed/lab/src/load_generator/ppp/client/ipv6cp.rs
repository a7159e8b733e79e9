//! The client's IPV6CP (RFC 5072): proposes an interface identifier after the server's request, and adopts
//! the one in a Configure-Nak.

use holdfast_ppp_client::packet::{self, Packet, options, push_option};

use super::{Client, Context, Phase};

const INTERFACE_IDENTIFIER: u8 = 1;

impl Client {
    /// Handles an IPV6CP packet. No timer is needed: the server retransmits its request until both sides
    /// agree, and the client sends its own after each one.
    pub(super) fn handle_ipv6cp(&mut self, ctx: &mut Context<'_>, packet: Packet<'_>) {
        if !ctx.login.ipv6 || !matches!(self.phase, Phase::Network | Phase::Open) {
            return;
        }
        match packet.code {
            packet::CONFIGURE_REQUEST => {
                ctx.send(packet::PROTOCOL_IPV6CP, packet::CONFIGURE_ACK, packet.id, packet.data);
                self.send_ipv6cp_request(ctx, packet.id);
            }
            packet::CONFIGURE_NAK => {
                let given = options(packet.data).unwrap_or_default();
                if let Some((INTERFACE_IDENTIFIER, value)) = given.first()
                    && let Ok(identifier) = (*value).try_into()
                {
                    self.interface = identifier;
                    self.send_ipv6cp_request(ctx, packet.id.wrapping_add(1));
                }
            }
            _ => {}
        }
    }

    fn send_ipv6cp_request(&self, ctx: &mut Context<'_>, id: u8) {
        let mut data = Vec::new();
        push_option(&mut data, INTERFACE_IDENTIFIER, &self.interface);
        ctx.send(packet::PROTOCOL_IPV6CP, packet::CONFIGURE_REQUEST, id, &data);
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use crate::load_generator::LoadGeneratorConfig;
    use holdfast_ppp_client::packet::{PROTOCOL_IPV6CP, split};

    #[test]
    fn ipv6_client_adopts_the_suggested_interface_identifier() {
        let given = [1, 10, 0, 0, 0, 0, 0, 0, 0, 9];
        for (ipv6, expected) in [(true, 3), (false, 0)] {
            let login = LoadGeneratorConfig { ipv6, ..LoadGeneratorConfig::default() }.login(0);
            let (mut rng, mut frames) = (StdRng::seed_from_u64(1), Vec::new());
            let mut ctx = Context {
                now: Default::default(),
                login: &login,
                network_repeats: false,
                hold_acknowledgement: false,
                rng: &mut rng,
                frames: &mut frames,
            };
            let mut client = Client::new(&mut ctx);
            client.phase = Phase::Network;
            for code in [packet::CONFIGURE_REQUEST, packet::CONFIGURE_NAK] {
                let data = &given;
                let frame = Packet { code, id: 7, data }.to_frame(PROTOCOL_IPV6CP);
                client.handle_frame(&mut ctx, split(&frame).expect("a frame"));
            }
            assert_eq!(frames.len(), expected, "expected an Ack, a request and its retransmission");
            assert!(frames.last().is_none_or(|last| last.ends_with(&given)));
        }
    }
}
