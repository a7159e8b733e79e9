//! Reads lawful intercept orders from RADIUS packets, and decides whether an order can be carried out.
//!
//! Cisco ("RADIUS-Based Lawful Intercept") sends four `key=value` pairs in its attribute 36, and Juniper ("RADIUS
//! Attributes Used for Subscriber Secure Policy") the attributes 58 to 61 of the vendor ERX. All are salt-encrypted.

use std::net::{IpAddr, SocketAddr};

use holdfast_cluster::limits::INTERCEPT_VERSION;
use holdfast_cluster::records::Intercept;
use holdfast_config::radius_attributes::dictionary::vendor::{CISCO, ERX, HUAWEI, NOKIA};
use holdfast_config::{Config, MirrorHeader};

use crate::radius::classification::{ClassifiedAttribute, items, split_pair};
use crate::radius::{Attribute, Packet};

const CISCO_ORDER: u8 = 36;
const LI_ACTION: u8 = 58;
const MED_DEV_HANDLE: u8 = 59;
const MED_IP_ADDRESS: u8 = 60;
const MED_PORT_NUMBER: u8 = 61;

/// The actions of both vendors. Servers send `NO_ACTION` for other subscribers, so that the targets do not stand out.
const STOP: u32 = 0;
const START: u32 = 1;
const NO_ACTION: u32 = 2;

const UNREADABLE: &str = "the order lacks a valid action, intercept ID, device address or port; send all four attributes of \
    Cisco or Juniper, with salt encryption";

/// What a packet asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Instruction {
    /// The order has no target, author or time yet.
    Start(Intercept),
    Stop {
        id: u32,
    },
    Nothing,
}

/// Why an instruction is not carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The intercept ID, or 0.
    pub id: u32,
    pub is_malformed: bool,
    pub text: String,
}

/// Reads a packet whose salted attributes are revealed. Returns `None` if it has no attribute of an order.
pub fn read(
    packet: &Packet<'_>,
    config: &Config,
    is_entitled: impl FnOnce() -> bool,
    table_version: u32,
) -> Option<Result<Instruction, Refusal>> {
    let mut parts = None::<Parts>;
    items(packet)
        .iter()
        .filter(|item| is_part_of_order(item))
        .for_each(|item| parts.get_or_insert_default().add(item));
    let Parts { action, id, session_id, address, port } = parts?;
    let refuse =
        |is_malformed, text: &str| Refusal { id: id.unwrap_or(0), is_malformed, text: text.to_owned() };
    Some(match (action, id, address.zip(port).map(SocketAddr::from)) {
        (Some(NO_ACTION), ..) => Ok(Instruction::Nothing),
        _ if !is_entitled() => Err(refuse(
            false,
            "the sender may not give orders; set intercept = true in its [[radius]] or [[coa_client]], unless it is a reseller's",
        )),
        (Some(STOP), Some(id), _) => Ok(Instruction::Stop { id }),
        (Some(START), Some(id), Some(address)) => {
            match config.mediation.iter().find(|it| it.address == address) {
                None => Err(refuse(
                    false,
                    &format!("no [[mediation]] has the address {address}; add one, and reload"),
                )),
                Some(device) => {
                    let order = Intercept {
                        id,
                        device: device.name.clone(),
                        header_session_id: session_id,
                        ..Intercept::default()
                    };
                    check(&order, config, table_version)
                        .map(|()| Instruction::Start(order))
                        .map_err(|text| refuse(false, &text))
                }
            }
        }
        _ => Err(refuse(true, UNREADABLE)),
    })
}

/// Returns the reason why the copies of an order cannot be sent.
pub fn check(order: &Intercept, config: &Config, table_version: u32) -> Result<(), String> {
    let name = &order.device;
    let device = config
        .mediation_device(name)
        .ok_or_else(|| format!("no [[mediation]] is named {name:?}; add one, and reload"))?;
    if order.id > device.header.id_max() {
        return Err(format!(
            "the header of {name:?} has room for IDs up to {}; use a lower one",
            device.header.id_max()
        ));
    }
    (table_version >= INTERCEPT_VERSION).ok_or_else(|| {
        "intercepts wait for the finalization of the upgrade; see \"holdfast cluster finalize\"".to_owned()
    })
}

/// Whether the item belongs to an order, also of a vendor whose orders are refused. Nothing may report such an item.
pub(crate) fn is_part_of_order(item: &ClassifiedAttribute<'_>) -> bool {
    let key = pair_key(item);
    key.starts_with("li-")
        || key.starts_with("md-")
        || key == "intercept-id"
        || is_salted(&item.whole)
        || matches!(
            (item.whole.vendor, item.whole.kind),
            (Some(HUAWEI), 101..=104) | (Some(NOKIA), 122..=125 | 138 | 139)
        )
}

/// Whether this is an attribute of an order that is encrypted like a Tunnel-Password.
pub(crate) fn is_salted(a: &Attribute<'_>) -> bool {
    matches!((a.vendor, a.kind), (Some(CISCO), CISCO_ORDER) | (Some(ERX), LI_ACTION..=MED_PORT_NUMBER))
}

fn pair_key<'i>(item: &'i ClassifiedAttribute<'_>) -> &'i str {
    item.name.key().rsplit(':').next().unwrap_or_default()
}

#[derive(Default)]
struct Parts {
    action: Option<u32>,
    id: Option<u32>,
    session_id: Option<u32>,
    address: Option<IpAddr>,
    port: Option<u16>,
}

impl Parts {
    fn add(&mut self, item: &ClassifiedAttribute<'_>) {
        if !is_salted(&item.whole) {
            return self.add_pair(pair_key(item).as_bytes(), item.value.value);
        }
        let revealed = match item.whole.value {
            [_, _, length, rest @ ..] => rest.get(..usize::from(*length)).unwrap_or_default(),
            _ => &[],
        };
        let a = Attribute { value: revealed, ..item.whole };
        match a.kind {
            LI_ACTION => self.action = a.u32().ok(),
            MED_IP_ADDRESS => self.address = a.ipv4().ok().map(IpAddr::from),
            MED_PORT_NUMBER => self.port = a.u32().ok().and_then(|port| port.try_into().ok()),
            // The two highest bits only say whether a session ID follows.
            MED_DEV_HANDLE if let (words @ ([_] | [_, _]), []) = revealed.as_chunks() => {
                self.id = Some(u32::from_be_bytes(words[0]) & MirrorHeader::Juniper.id_max());
                self.session_id = words.get(1).copied().map(u32::from_be_bytes);
            }
            MED_DEV_HANDLE => {}
            _ => {
                let (key, value) = split_pair(revealed);
                self.add_pair(&key.to_ascii_lowercase(), value);
            }
        }
    }

    fn add_pair(&mut self, key: &[u8], value: &[u8]) {
        let value = str::from_utf8(value.trim_ascii()).unwrap_or_default();
        match key.trim_ascii() {
            b"li-action" => self.action = value.parse().ok(),
            b"intercept-id" => self.id = value.parse().ok(),
            b"md-ip-addr" => self.address = value.parse().ok(),
            b"md-port" => self.port = value.parse().ok(),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_config::test_config;

    use super::*;
    use crate::radius::{Builder, Code};

    const ORDER: [&str; 4] = ["li-action=1", "intercept-id=00000042", "md-ip-addr=10.0.0.9", "md-port=5000"];

    fn read_pairs(pairs: &[&str], is_entitled: bool, version: u32) -> Option<Result<Instruction, Refusal>> {
        let config =
            test_config::with("[[mediation]]\nname = 'md'\naddress = '10.0.0.9:5000'\nheader = 'cisco'\n");
        let mut builder = Builder::new(Code::ACCESS_ACCEPT, 1);
        for pair in pairs {
            builder.vendor(
                CISCO,
                CISCO_ORDER,
                &[&[0x80, 0, pair.len() as u8], pair.as_bytes(), &[0; 3]].concat(),
            );
        }
        let octets = builder.finish_request(b"s").unwrap();
        read(&Packet::parse(&octets).unwrap(), &config, || is_entitled, version)
    }

    #[test]
    fn only_a_whole_order_of_an_entitled_sender_for_a_listed_device_starts() {
        let order = Intercept { id: 42, device: "md".into(), ..Intercept::default() };
        assert_eq!(read_pairs(&ORDER, true, INTERCEPT_VERSION), Some(Ok(Instruction::Start(order))));
        assert_eq!(read_pairs(&[], true, INTERCEPT_VERSION), None);
        assert_eq!(read_pairs(&["li-action=2"], false, INTERCEPT_VERSION), Some(Ok(Instruction::Nothing)));
        let elsewhere = [ORDER[0], ORDER[1], ORDER[2], "md-port=5001"];
        for (pairs, is_entitled, version, cause) in [
            (&ORDER[..], false, INTERCEPT_VERSION, "may not give orders"),
            (&ORDER[..3], true, INTERCEPT_VERSION, "lacks a valid"),
            (&elsewhere, true, INTERCEPT_VERSION, "no [[mediation]] has the address 10.0.0.9:5001"),
            (&ORDER, true, INTERCEPT_VERSION - 1, "finalization"),
        ] {
            let refusal = read_pairs(pairs, is_entitled, version).unwrap().unwrap_err();
            assert!(refusal.id == 42 && refusal.text.contains(cause), "{refusal:?}");
        }
    }
}
