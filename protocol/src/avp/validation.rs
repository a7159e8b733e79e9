//! Validates and collects the AVPs of one message (RFC 2661 §4.1), for the decoder of that message type.
//!
//! Parsing continues after an error, because the error reply may need an ID from a later AVP. If an AVP
//! occurs twice, the first one is used. The exceptions are Random Vector (each replaces the previous one) and
//! PPP Disconnect Cause (all are kept). A known AVP that does not belong in the message is validated and then
//! ignored.

use std::borrow::Cow;

use super::Context;
use super::fault::{Fault, FaultKind};
use super::hiding::{HidingError, unhide};
use super::raw::{Avp, Avps, Truncated};
use super::spec::{FormatError, spec, v3_spec};
use super::vendor::{MAX_VENDOR_AVPS, VendorAvp};
use crate::iana::attribute::{
    ASSIGNED_SESSION_ID, ASSIGNED_TUNNEL_ID, MESSAGE_TYPE, PPP_DISCONNECT_CAUSE, RANDOM_VECTOR,
};
use crate::iana::{MessageType, VENDOR_ADSL_FORUM, VENDOR_DISCONNECT_PRESTANDARD, VENDOR_IETF};
use crate::ids::{SessionId, TunnelId};
use crate::v3::iana::{VENDOR_CISCO, cisco};

/// The validated AVPs of one message.
pub(crate) struct ValidatedAvps<'a> {
    message: MessageType,
    known: Vec<(u16, Cow<'a, [u8]>)>,
    vendor: Vec<VendorAvp>,
    random_vector: Option<&'a [u8]>,
    fault: Option<FaultKind>,
    leftover: bool,
    permissive: bool,
    is_v3: bool,
    /// Cisco's pre-standard AVPs, under their standard attribute types. They are used only if the standard
    /// AVP is missing.
    cisco: Vec<(u16, Cow<'a, [u8]>)>,
}

/// Reads the Message Type AVP of a body. Returns its value and its M bit.
pub(crate) fn message_type(body: &[u8]) -> Result<(u16, bool), Fault> {
    let fault = |kind| Fault { message: None, kind, assigned_tunnel: None, assigned_session: None };
    let first = match Avps::new(body).next() {
        Some(Ok(avp)) => avp,
        Some(Err(_)) => return Err(fault(FaultKind::Truncated)),
        None => return Err(fault(FaultKind::NoMessageType)),
    };
    let open = !first.hidden && !first.reserved;
    match (first.vendor, first.attribute, open, <[u8; 2]>::try_from(first.value)) {
        (VENDOR_IETF, MESSAGE_TYPE, true, Ok(value)) => Ok((u16::from_be_bytes(value), first.mandatory)),
        _ => Err(fault(FaultKind::NoMessageType)),
    }
}

impl<'a> ValidatedAvps<'a> {
    /// Validates and collects the AVPs of `body`, a message of type `message`.
    pub(crate) fn collect(message: MessageType, body: &'a [u8], context: &Context<'_>) -> Self {
        Self::collect_version(message, body, context, false)
    }

    /// Validates and collects the AVPs of an L2TPv3 message, in which framing and speeds are optional.
    pub(crate) fn collect_v3(message: MessageType, body: &'a [u8], context: &Context<'_>) -> Self {
        Self { permissive: true, ..Self::collect_version(message, body, context, true) }
    }

    fn collect_version(message: MessageType, body: &'a [u8], context: &Context<'_>, is_v3: bool) -> Self {
        let mut attributes = Self {
            message,
            known: Vec::new(),
            vendor: Vec::new(),
            random_vector: None,
            fault: None,
            leftover: false,
            permissive: context.permissive,
            is_v3,
            cisco: Vec::new(),
        };
        for avp in Avps::new(body).skip(1) {
            match avp {
                Ok(avp) => {
                    if let Err(kind) = attributes.add(&avp, context) {
                        attributes.fault.get_or_insert(kind);
                    }
                }
                Err(Truncated::Leftover) => attributes.leftover = true,
                Err(Truncated::Length) => {
                    attributes.fault.get_or_insert(FaultKind::Truncated);
                }
            }
        }
        attributes
    }

    /// Validates and stores one AVP. An invalid AVP is an error only if its M bit is set.
    fn add(&mut self, avp: &Avp<'a>, context: &Context<'_>) -> Result<(), FaultKind> {
        let unknown = FaultKind::UnknownMandatory { vendor: avp.vendor, attribute: avp.attribute };
        let known = match (avp.vendor, avp.attribute) {
            (VENDOR_IETF, attribute) if self.is_v3 => v3_spec(attribute),
            (VENDOR_CISCO, cisco::DRAFT_VERSION | cisco::INTERFACE_MTU) if self.is_v3 => return Ok(()),
            (VENDOR_CISCO, attribute) if self.is_v3 && cisco::to_standard(attribute).is_some() => {
                cisco::to_standard(attribute).and_then(v3_spec)
            }
            (_, _) if avp.reserved && !self.is_v3 => None,
            (VENDOR_IETF, attribute) => spec(attribute),
            (VENDOR_DISCONNECT_PRESTANDARD, PPP_DISCONNECT_CAUSE) => spec(PPP_DISCONNECT_CAUSE),
            (VENDOR_ADSL_FORUM, _) => return self.add_vendor(avp, context),
            (_, _) if context.permissive => return Ok(()),
            (_, _) => None,
        };
        let Some(spec) = known else {
            return fail_if_mandatory(avp.mandatory, unknown);
        };
        let attribute = spec.attribute;
        if avp.hidden && !spec.hideable {
            return fail_if_mandatory(avp.mandatory, FaultKind::HiddenForbidden { attribute });
        }
        let value = match self.unhide_value(avp, context) {
            Ok(value) => value,
            Err(reason) => return fail_if_mandatory(avp.mandatory, FaultKind::Hidden { attribute, reason }),
        };
        match spec.shape.check(&value) {
            Ok(()) => self.store_avp(attribute, avp, value),
            Err(FormatError::Length) => {
                return fail_if_mandatory(avp.mandatory, FaultKind::Length { attribute });
            }
            Err(FormatError::Value) => {
                return fail_if_mandatory(avp.mandatory, FaultKind::Value { attribute });
            }
        }
        Ok(())
    }

    fn store_avp(&mut self, attribute: u16, avp: &Avp<'a>, value: Cow<'a, [u8]>) {
        match attribute {
            MESSAGE_TYPE => {}
            _ if avp.vendor == VENDOR_CISCO => self.cisco.push((attribute, value)),
            RANDOM_VECTOR => self.random_vector = Some(avp.value),
            PPP_DISCONNECT_CAUSE => self.known.push((attribute, value)),
            _ if self.known.iter().any(|(known, _)| *known == attribute) => {}
            _ => self.known.push((attribute, value)),
        }
    }

    fn add_vendor(&mut self, avp: &Avp<'a>, context: &Context<'_>) -> Result<(), FaultKind> {
        let Avp { vendor, attribute, .. } = *avp;
        match self.unhide_value(avp, context) {
            Err(_) => fail_if_mandatory(avp.mandatory, FaultKind::UnknownMandatory { vendor, attribute }),
            Ok(value) => {
                if self.vendor.len() < MAX_VENDOR_AVPS {
                    self.vendor.push(VendorAvp { vendor, attribute, value: value.into_owned() });
                }
                Ok(())
            }
        }
    }

    fn unhide_value(&self, avp: &Avp<'a>, context: &Context<'_>) -> Result<Cow<'a, [u8]>, HidingError> {
        if !avp.hidden {
            return Ok(Cow::Borrowed(avp.value));
        }
        let secret = context.secret.ok_or(HidingError::NoSecret)?;
        let random_vector = self.random_vector.ok_or(HidingError::NoRandomVector)?;
        unhide(avp.attribute, avp.value, secret, random_vector).map(Cow::Owned)
    }

    /// Returns the first error in the AVPs, if any.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        self.fault.map_or(Ok(()), |kind| Err(self.fault(kind)))
    }

    /// Builds an error for this message, including the sender's assigned IDs.
    pub(crate) fn fault(&self, kind: FaultKind) -> Fault {
        Fault {
            message: Some(self.message),
            kind,
            assigned_tunnel: self.u16(ASSIGNED_TUNNEL_ID).and_then(TunnelId::new),
            assigned_session: self.u16(ASSIGNED_SESSION_ID).and_then(SessionId::new),
        }
    }

    /// Builds the error for a missing required attribute. If the body has trailing octets, the error is a
    /// truncation. Trailing octets are tolerated if nothing required is missing.
    pub(crate) fn missing(&self, attribute: u16) -> Fault {
        self.fault(if self.leftover { FaultKind::Truncated } else { FaultKind::Missing { attribute } })
    }

    /// Sets or replaces an attribute. Used to translate an L2TPv3 message into its L2TPv2 form.
    pub(crate) fn put(&mut self, attribute: u16, value: impl Into<Vec<u8>>) {
        self.remove(attribute);
        self.known.push((attribute, Cow::Owned(value.into())));
    }

    pub(crate) fn remove(&mut self, attribute: u16) {
        self.known.retain(|(known, _)| *known != attribute);
    }

    pub(crate) fn has_cisco(&self) -> bool {
        !self.cisco.is_empty()
    }

    pub(crate) fn permissive(&self) -> bool {
        self.permissive
    }

    pub(crate) fn get(&self, attribute: u16) -> Option<&[u8]> {
        self.all(attribute).next()
    }

    pub(crate) fn all(&self, attribute: u16) -> impl Iterator<Item = &[u8]> {
        self.known
            .iter()
            .chain(&self.cisco)
            .filter(move |(known, _)| *known == attribute)
            .map(|(_, value)| value.as_ref())
    }

    pub(crate) fn octets(&self, attribute: u16) -> Option<Vec<u8>> {
        self.get(attribute).map(<[u8]>::to_vec)
    }

    pub(crate) fn array<const N: usize>(&self, attribute: u16) -> Option<[u8; N]> {
        self.get(attribute)?.try_into().ok()
    }

    pub(crate) fn u16(&self, attribute: u16) -> Option<u16> {
        self.array(attribute).map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&self, attribute: u16) -> Option<u32> {
        self.array(attribute).map(u32::from_be_bytes)
    }

    pub(crate) fn required<T>(&self, attribute: u16, value: Option<T>) -> Result<T, Fault> {
        value.ok_or_else(|| self.missing(attribute))
    }

    pub(crate) fn required_u32(&self, attribute: u16) -> Result<u32, Fault> {
        self.required(attribute, self.u32(attribute))
    }

    /// Fails for a missing required attribute, except in permissive mode, which uses the default value.
    pub(crate) fn required_unless_permissive<T: Default>(
        &self,
        attribute: u16,
        value: Option<T>,
    ) -> Result<T, Fault> {
        self.required(attribute, value.or_else(|| self.permissive.then(T::default)))
    }

    pub(crate) fn required_u32_unless_permissive(&self, attribute: u16) -> Result<u32, Fault> {
        self.required_unless_permissive(attribute, self.u32(attribute))
    }

    pub(crate) fn tunnel_id(&self) -> Option<TunnelId> {
        self.u16(ASSIGNED_TUNNEL_ID).and_then(TunnelId::new)
    }

    pub(crate) fn session_id(&self) -> Option<SessionId> {
        self.u16(ASSIGNED_SESSION_ID).and_then(SessionId::new)
    }

    pub(crate) fn required_session_id(&self) -> Result<SessionId, Fault> {
        self.required(ASSIGNED_SESSION_ID, self.session_id())
    }

    pub(crate) fn take_vendor(&mut self) -> Vec<VendorAvp> {
        std::mem::take(&mut self.vendor)
    }
}

fn fail_if_mandatory(mandatory: bool, kind: FaultKind) -> Result<(), FaultKind> {
    if mandatory { Err(kind) } else { Ok(()) }
}
