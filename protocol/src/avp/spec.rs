//! The table of known AVPs (RFC 2661 §4.4; type 46: RFC 3145). For each, it has the default M bit, whether
//! the AVP may be hidden, and the valid format of the unhidden value.

use crate::iana::attribute::*;

/// The valid format of an AVP's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueFormat {
    /// This many octets.
    Exactly(usize),
    /// This many octets or more.
    AtLeast(usize),
    /// Two octets that are not both zero: an id or a window.
    NonZero,
    /// A result code of two octets, optionally followed by an error code and a text.
    ResultCode,
}

/// Why a value does not match its format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FormatError {
    Length,
    Value,
}

impl ValueFormat {
    pub(crate) fn check(self, value: &[u8]) -> Result<(), FormatError> {
        let fits = match self {
            Self::Exactly(len) => value.len() == len,
            Self::AtLeast(len) => value.len() >= len,
            Self::NonZero => value.len() == 2,
            Self::ResultCode => value.len() == 2 || value.len() >= 4,
        };
        if !fits {
            return Err(FormatError::Length);
        }
        if self == Self::NonZero && value == [0, 0] {
            return Err(FormatError::Value);
        }
        Ok(())
    }
}

/// The rules for one attribute type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AvpSpec {
    pub(crate) attribute: u16,
    /// The M bit to set when sending.
    pub(crate) mandatory: bool,
    pub(crate) hideable: bool,
    pub(crate) shape: ValueFormat,
}

const fn row(attribute: u16, m: u8, h: char, shape: ValueFormat) -> AvpSpec {
    AvpSpec { attribute, mandatory: m == 1, hideable: h == 'y', shape }
}

use ValueFormat::{AtLeast, Exactly, NonZero, ResultCode};

/// Sorted by attribute.
const TABLE: &[AvpSpec] = &[
    row(MESSAGE_TYPE, 1, 'n', Exactly(2)),
    row(RESULT_CODE, 1, 'n', ResultCode),
    row(PROTOCOL_VERSION, 1, 'n', Exactly(2)),
    row(FRAMING_CAPABILITIES, 1, 'y', Exactly(4)),
    row(BEARER_CAPABILITIES, 1, 'y', Exactly(4)),
    row(TIE_BREAKER, 0, 'n', Exactly(8)),
    row(FIRMWARE_REVISION, 0, 'y', Exactly(2)),
    row(HOST_NAME, 1, 'n', AtLeast(1)),
    row(VENDOR_NAME, 0, 'y', AtLeast(0)),
    row(ASSIGNED_TUNNEL_ID, 1, 'y', NonZero),
    row(RECEIVE_WINDOW_SIZE, 1, 'n', NonZero),
    row(CHALLENGE, 1, 'y', AtLeast(1)),
    row(Q931_CAUSE_CODE, 1, 'n', AtLeast(3)),
    row(CHALLENGE_RESPONSE, 1, 'y', Exactly(16)),
    row(ASSIGNED_SESSION_ID, 1, 'y', NonZero),
    row(CALL_SERIAL_NUMBER, 1, 'y', Exactly(4)),
    row(MINIMUM_BPS, 1, 'y', Exactly(4)),
    row(MAXIMUM_BPS, 1, 'y', Exactly(4)),
    row(BEARER_TYPE, 1, 'y', Exactly(4)),
    row(FRAMING_TYPE, 1, 'y', Exactly(4)),
    row(CALLED_NUMBER, 1, 'y', AtLeast(0)),
    row(CALLING_NUMBER, 1, 'y', AtLeast(0)),
    row(SUB_ADDRESS, 1, 'y', AtLeast(0)),
    row(TX_CONNECT_SPEED, 1, 'y', Exactly(4)),
    row(PHYSICAL_CHANNEL_ID, 0, 'y', Exactly(4)),
    row(INITIAL_RECEIVED_CONFREQ, 0, 'y', AtLeast(0)),
    row(LAST_SENT_CONFREQ, 0, 'y', AtLeast(0)),
    row(LAST_RECEIVED_CONFREQ, 0, 'y', AtLeast(0)),
    row(PROXY_AUTHEN_TYPE, 0, 'y', Exactly(2)),
    row(PROXY_AUTHEN_NAME, 0, 'y', AtLeast(0)),
    row(PROXY_AUTHEN_CHALLENGE, 0, 'y', AtLeast(1)),
    row(PROXY_AUTHEN_ID, 0, 'y', Exactly(2)),
    row(PROXY_AUTHEN_RESPONSE, 0, 'y', AtLeast(0)),
    row(CALL_ERRORS, 1, 'y', Exactly(26)),
    row(ACCM, 1, 'y', Exactly(10)),
    row(RANDOM_VECTOR, 1, 'n', AtLeast(0)),
    row(PRIVATE_GROUP_ID, 0, 'y', AtLeast(0)),
    row(RX_CONNECT_SPEED, 0, 'y', Exactly(4)),
    row(SEQUENCING_REQUIRED, 1, 'n', Exactly(0)),
    row(PPP_DISCONNECT_CAUSE, 0, 'y', AtLeast(5)),
    row(CONNECT_SPEED_UPDATE_ENABLE, 0, 'y', AtLeast(0)),
];

/// The AVPs that L2TPv3 adds or changes (RFC 3931 §5.4). `mandatory` is not used.
const V3_TABLE: &[AvpSpec] = {
    use crate::v3::iana::attribute::*;
    &[
        // The RFC's text and its figure disagree about the length.
        row(CIRCUIT_ERRORS, 0, 'y', AtLeast(18)),
        row(MESSAGE_DIGEST, 1, 'n', AtLeast(0)),
        row(ROUTER_ID, 1, 'n', Exactly(4)),
        row(ASSIGNED_CONNECTION_ID, 1, 'y', Exactly(4)),
        row(PSEUDOWIRE_CAPABILITIES, 1, 'y', AtLeast(0)),
        row(LOCAL_SESSION_ID, 1, 'y', Exactly(4)),
        row(REMOTE_SESSION_ID, 1, 'y', Exactly(4)),
        row(ASSIGNED_COOKIE, 1, 'y', AtLeast(0)),
        row(REMOTE_END_ID, 1, 'y', AtLeast(0)),
        row(PSEUDOWIRE_TYPE, 1, 'y', Exactly(2)),
        row(SUBLAYER, 1, 'y', Exactly(2)),
        row(DATA_SEQUENCING, 1, 'y', Exactly(2)),
        row(CIRCUIT_STATUS, 1, 'y', Exactly(2)),
        row(PREFERRED_LANGUAGE, 0, 'y', AtLeast(0)),
        row(NONCE, 1, 'n', AtLeast(1)),
        row(TX_SPEED, 0, 'y', Exactly(8)),
        row(RX_SPEED, 0, 'y', Exactly(8)),
    ]
};

/// Returns the rules for an attribute in an L2TPv3 message. Peers also send L2TPv2 attributes there.
pub(crate) fn v3_spec(attribute: u16) -> Option<&'static AvpSpec> {
    V3_TABLE.iter().find(|spec| spec.attribute == attribute).or_else(|| spec(attribute))
}

/// Returns the rules for an attribute of vendor 0.
pub(crate) fn spec(attribute: u16) -> Option<&'static AvpSpec> {
    let row = TABLE.binary_search_by_key(&attribute, |spec| spec.attribute).ok()?;
    Some(&TABLE[row])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn avp_table_is_sorted_and_complete() {
        assert!(TABLE.is_sorted_by_key(|spec| spec.attribute));
        let known = (0..=39)
            .filter(|attribute| *attribute != 20)
            .chain([PPP_DISCONNECT_CAUSE, CONNECT_SPEED_UPDATE_ENABLE]);
        assert!(known.eq(TABLE.iter().map(|spec| spec.attribute)));
    }

    #[test]
    fn s_64_avp_table_marks_the_attributes_that_must_not_be_hidden() {
        let open: Vec<_> = TABLE.iter().filter(|spec| !spec.hideable).map(|spec| spec.attribute).collect();
        assert_eq!(open, [0, 1, 2, 5, 7, 10, 12, 36, 39]);
    }
}
