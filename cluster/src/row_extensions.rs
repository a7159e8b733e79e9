//! Where rows and commands keep the state of L2TPv3 and of rates from the line. Their types are public and cannot gain fields,
//! so that state is encoded into fields that they already have.

use prost::Message;

use crate::commands::{TunnelAnswer, TunnelUpdate};
use crate::records::{
    ControlRow, EthernetRow, LineAttribute, LineRatesRow, PseudowireRow, SessionRow, TunnelRow,
};

/// The number of the entry of `line` that holds a [`PseudowireRow`]. Attribute types have 16 bits.
const PSEUDOWIRE: u32 = 1 << 16;
/// The same for an [`EthernetRow`].
const ETHERNET: u32 = PSEUDOWIRE + 1;
/// The same for a [`LineRatesRow`].
const LINE_RATES: u32 = PSEUDOWIRE + 2;

impl TunnelRow {
    /// The bit of `protocol_version` that says that the tunnel uses IPsec in transport mode.
    pub const IPSEC_TRANSPORT: u32 = 1 << 16;

    /// Whether the tunnel uses L2TPv3, or has offered it and has no answer yet.
    pub fn is_v3(&self) -> bool {
        !self.expected_response.is_empty()
    }

    /// `None` unless [`Self::is_v3`].
    pub fn control(&self) -> Option<ControlRow> {
        self.is_v3()
            .then(|| ControlRow::decode(self.expected_response.as_slice()).unwrap_or_default())
    }

    /// `None` makes it a tunnel of L2TPv2.
    pub fn set_control(&mut self, control: Option<ControlRow>) {
        let encoded = control.map(|control| {
            ControlRow {
                version: 3,
                ..control
            }
            .encode_to_vec()
        });
        self.expected_response = encoded.unwrap_or_default();
    }

    /// Applies the `host_name` of a [`TunnelUpdate`].
    pub(crate) fn take_answer(&mut self, host_name: Vec<u8>) -> Result<(), prost::DecodeError> {
        if !self.is_v3() {
            self.host_name = host_name;
            return Ok(());
        }
        let answer = TunnelAnswer::decode(host_name.as_slice())?;
        self.host_name = answer.host_name;
        self.set_control(answer.control);
        Ok(())
    }
}

impl TunnelUpdate {
    /// Sets what the peer has answered, for a row that [`TunnelRow::is_v3`]. Without `control`, it stops being one.
    pub fn set_v3_answer(&mut self, host_name: Vec<u8>, control: Option<ControlRow>) {
        self.host_name = Some(TunnelAnswer { host_name, control }.encode_to_vec());
    }
}

impl SessionRow {
    /// `None` in a tunnel of L2TPv2.
    pub fn pseudowire(&self) -> Option<PseudowireRow> {
        self.extension(PSEUDOWIRE)
    }

    /// Adds or replaces it.
    pub fn set_pseudowire(&mut self, pseudowire: &PseudowireRow) {
        self.set_extension(PSEUDOWIRE, pseudowire);
    }

    /// Whether the session carries Ethernet frames instead of PPP.
    pub fn is_ethernet(&self) -> bool {
        self.line.iter().any(|entry| entry.number == ETHERNET)
    }

    /// `None` unless [`Self::is_ethernet`].
    pub fn ethernet(&self) -> Option<EthernetRow> {
        self.extension(ETHERNET)
    }

    /// Adds or replaces it.
    pub fn set_ethernet(&mut self, ethernet: &EthernetRow) {
        self.set_extension(ETHERNET, ethernet);
    }

    /// The rate limits that follow the speed of the line.
    pub fn line_rates(&self) -> LineRatesRow {
        self.extension(LINE_RATES).unwrap_or_default()
    }

    /// Replaces them. A row without any has no entry.
    pub fn set_line_rates(&mut self, rates: &LineRatesRow) {
        match *rates == LineRatesRow::default() {
            true => self.line.retain(|entry| entry.number != LINE_RATES),
            false => self.set_extension(LINE_RATES, rates),
        }
    }

    fn extension<M: Message + Default>(&self, number: u32) -> Option<M> {
        let entry = self.line.iter().find(|entry| entry.number == number)?;
        Some(M::decode(entry.value.as_slice()).unwrap_or_default())
    }

    /// Keeps the order of the entries, so that equal contents give equal rows.
    fn set_extension(&mut self, number: u32, message: &impl Message) {
        let value = message.encode_to_vec();
        match self.line.iter_mut().find(|entry| entry.number == number) {
            Some(entry) => entry.value = value,
            None => self.line.push(LineAttribute { number, value }),
        }
    }
}
