//! The addresses of the other members' hosts and of their neighbouring routers. Members exchange them so that
//! every node blocks subscribers' packets to them.

use std::collections::BTreeMap;

use holdfast_cluster::NodeId;
use ipnet::IpNet;
use parking_lot::Mutex;

use crate::peers::tags;

/// Maximum networks per member; a typical host has a few dozen. The sender truncates a longer list, and the
/// receiver rejects one.
pub(crate) const HOST_NETWORKS_MAX: usize = 1_024;

/// The host networks that each member last reported.
#[derive(Debug, Default)]
pub struct MemberHostNetworks(Mutex<BTreeMap<NodeId, Vec<IpNet>>>);

impl MemberHostNetworks {
    /// Stores a member's report.
    pub fn set(&self, node: NodeId, networks: Vec<IpNet>) {
        self.0.lock().insert(node, networks);
    }

    /// Returns the networks that a member last reported, even if it is unreachable now.
    pub fn of(&self, node: NodeId) -> Vec<IpNet> {
        self.0.lock().get(&node).cloned().unwrap_or_default()
    }
}

/// Encodes each network as prefix length, address length and address. Releases that do not support the
/// message ignore it.
pub fn encode(networks: &[IpNet]) -> Vec<u8> {
    let mut octets = vec![tags::HOST_NETWORKS];
    for net in networks.iter().take(HOST_NETWORKS_MAX) {
        octets.push(net.prefix_len());
        match net {
            IpNet::V4(net) => {
                octets.push(4);
                octets.extend(net.network().octets());
            }
            IpNet::V6(net) => {
                octets.push(16);
                octets.extend(net.network().octets());
            }
        }
    }
    octets
}

/// Decodes a message. Returns `None` if it is malformed or of another type.
pub fn decode(octets: &[u8]) -> Option<Vec<IpNet>> {
    let mut rest = octets.strip_prefix(&[tags::HOST_NETWORKS])?;
    let mut networks = Vec::new();
    while let Some((&[length, size], more)) = rest.split_first_chunk() {
        let (address, more) = more.split_at_checked(size.into())?;
        let address = match size {
            4 => <[u8; 4]>::try_from(address).ok()?.into(),
            16 => <[u8; 16]>::try_from(address).ok()?.into(),
            _ => return None,
        };
        networks.push(IpNet::new(address, length).ok()?);
        rest = more;
    }
    (rest.is_empty() && networks.len() <= HOST_NETWORKS_MAX).then_some(networks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config_consistency::ConfigDigests;
    use crate::leader_messages::LeaderMessage;
    use crate::pending_handovers::HandoverMessage;
    use crate::remote_session_commands::{EchoReplyNotice, RemoteSessionCommand};

    #[test]
    fn host_networks_round_trip_and_match_no_other_message_type() {
        let networks = ["10.0.0.7/32", "172.16.0.0/12", "2001:db8::7/128"];
        let networks = networks.map(|text| text.parse::<IpNet>().expect("a network"));
        let octets = encode(&networks);
        assert_eq!(decode(&octets), Some(networks.to_vec()));
        assert_eq!(decode(&encode(&[])), Some(Vec::new()));
        assert!(ConfigDigests::decode(&octets).is_none() && HandoverMessage::decode(&octets).is_none());
        assert!(LeaderMessage::decode(&octets).is_none() && RemoteSessionCommand::decode(&octets).is_none());
        assert!(EchoReplyNotice::decode(&octets).is_none());
        assert_eq!(crate::relay_codec::decode_disconnect(&octets), None);
        for length in 0..octets.len() {
            assert!(decode(&octets[..length]).is_none_or(|some| some.len() < 3), "{length}");
        }
        assert_eq!(
            decode(&[tags::HOST_NETWORKS, 33, 4, 10, 0, 0, 7]),
            None,
            "the prefix length is too large"
        );
        assert_eq!(decode(&[tags::HOST_NETWORKS, 8, 5, 10, 0, 0, 7, 1]), None);
        let many = vec![networks[0]; HOST_NETWORKS_MAX + 1];
        assert_eq!(decode(&encode(&many)).map(|some| some.len()), Some(HOST_NETWORKS_MAX));
    }
}
