//! Accessors for a session's `line` field, which holds access line AVPs, pseudowire state and line rates.

use holdfast_protocol::v3::Cookie;
use prost::Message;

use super::require;
use crate::extensions::Undecodable;
use crate::records::{EthernetRow, LineAttribute, LineRatesRow, PppRow, PseudowireRow, SessionRow};

/// The number of the `line` entry that holds a [`PseudowireRow`]. It cannot collide with an AVP, whose type
/// has 16 bits.
const PSEUDOWIRE: u32 = 1 << 16;
/// The number of the `line` entry that holds an [`EthernetRow`].
const ETHERNET: u32 = PSEUDOWIRE + 1;
/// The number of the `line` entry that holds a [`LineRatesRow`].
const LINE_RATES: u32 = PSEUDOWIRE + 2;

const VLAN_MAX: u32 = 4094;
/// The highest `line_type` of a line rate.
const LINE_TYPE_MAX: u32 = 3;

impl SessionRow {
    /// The access line AVPs of the ICRQ (RFC 5515).
    pub fn line_attributes(&self) -> impl Iterator<Item = &LineAttribute> + Clone {
        self.line.iter().filter(|entry| entry.number < PSEUDOWIRE)
    }

    /// The value of one access line AVP.
    pub fn line_attribute(&self, number: u32) -> Option<&[u8]> {
        let found = self.line_attributes().find(|entry| entry.number == number);
        found.map(|entry| entry.value.as_slice())
    }

    /// Replaces all access line AVPs.
    pub fn set_line_attributes(&mut self, mut attributes: Vec<LineAttribute>) {
        attributes.retain(|entry| entry.number < PSEUDOWIRE);
        attributes.extend(self.line.drain(..).filter(|entry| entry.number >= PSEUDOWIRE));
        self.line = attributes;
    }

    /// Adds or replaces an access line AVP.
    pub fn set_line_attribute(&mut self, number: u16, value: Vec<u8>) {
        self.set_entry(number.into(), value);
    }

    /// Returns the L2TPv3 session state, or `None` in an L2TPv2 tunnel.
    pub fn pseudowire(&self) -> Option<PseudowireRow> {
        self.entry(PSEUDOWIRE)
    }

    /// Adds or replaces the L2TPv3 session state.
    pub fn set_pseudowire(&mut self, pseudowire: &PseudowireRow) {
        self.set_entry(PSEUDOWIRE, pseudowire.encode_to_vec());
    }

    /// Whether the session carries Ethernet frames instead of PPP.
    pub fn is_ethernet(&self) -> bool {
        self.line.iter().any(|entry| entry.number == ETHERNET)
    }

    /// Returns the Ethernet pseudowire state, or `None` unless [`Self::is_ethernet`].
    pub fn ethernet(&self) -> Option<EthernetRow> {
        self.entry(ETHERNET)
    }

    /// Adds or replaces the Ethernet pseudowire state.
    pub fn set_ethernet(&mut self, ethernet: &EthernetRow) {
        self.set_entry(ETHERNET, ethernet.encode_to_vec());
    }

    /// Returns the rate limits that are derived from the line speed.
    pub fn line_rates(&self) -> LineRatesRow {
        self.entry(LINE_RATES).unwrap_or_default()
    }

    /// Replaces the rate limits that are derived from the line speed. An empty value removes the entry.
    pub fn set_line_rates(&mut self, rates: &LineRatesRow) {
        match *rates == LineRatesRow::default() {
            true => self.line.retain(|entry| entry.number != LINE_RATES),
            false => self.set_entry(LINE_RATES, rates.encode_to_vec()),
        }
    }

    /// Fails if an overloaded field is invalid, so that its accessor would return a default.
    pub fn check_encoding(&self) -> Result<(), Undecodable> {
        self.line.iter().try_for_each(check_entry)?;
        // Only L2TPv3 has session IDs of 32 bits.
        let has_valid_id = u16::try_from(self.peer_session_id).is_ok() || self.pseudowire().is_some();
        require(has_valid_id, "peer's session ID")?;
        self.ppp.as_ref().map_or(Ok(()), PppRow::check_encoding)
    }

    fn entry<M: Message + Default>(&self, number: u32) -> Option<M> {
        let entry = self.line.iter().find(|entry| entry.number == number)?;
        Some(M::decode(entry.value.as_slice()).unwrap_or_default())
    }

    /// Adds an entry or replaces it in place. Keeping the order makes equal contents give equal rows.
    fn set_entry(&mut self, number: u32, value: Vec<u8>) {
        match self.line.iter_mut().find(|entry| entry.number == number) {
            Some(entry) => entry.value = value,
            None => self.line.push(LineAttribute { number, value }),
        }
    }
}

fn check_entry(entry: &LineAttribute) -> Result<(), Undecodable> {
    let is_cookie = |bytes: &[u8]| Cookie::new(bytes).is_some();
    let is_wire =
        |row: PseudowireRow| row.send.iter().chain(&row.receive).all(|format| is_cookie(&format.cookie));
    let is_circuit = |row: EthernetRow| row.vlan <= VLAN_MAX && is_cookie(&row.previous_cookie);
    let are_rates =
        |row: LineRatesRow| row.up.iter().chain(&row.down).all(|rate| rate.line_type <= LINE_TYPE_MAX);
    let value = entry.value.as_slice();
    match entry.number {
        ..PSEUDOWIRE => Ok(()),
        PSEUDOWIRE => require(Message::decode(value).is_ok_and(is_wire), "L2TPv3 session state"),
        ETHERNET => require(Message::decode(value).is_ok_and(is_circuit), "Ethernet pseudowire"),
        LINE_RATES => require(Message::decode(value).is_ok_and(are_rates), "line rates"),
        _ => Err(Undecodable::Field("line attributes")),
    }
}
