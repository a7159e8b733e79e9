//! Builds and encodes RADIUS requests, including the subscriber's credentials in an Access-Request (RFC 2865).

mod attempt_log;
mod nas_and_session_attributes;
mod realm_hash;

use std::sync::Arc;

use holdfast_config::radius_attributes::dictionary::vendor::{self, microsoft};
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use holdfast_ppp::{AuthRequest, Credential, Secret};

use super::authenticator;
use super::builder::Builder;
use super::error::AttributeTooLong;
pub use attempt_log::AttemptLog;
pub(crate) use nas_and_session_attributes::session_attributes;
pub use nas_and_session_attributes::{NasIdentity, ReportedSessionInfo, nas_attributes};
pub(super) use realm_hash::RealmHash;

/// The User-Name in [`RequestContent::login_check`].
pub(crate) const CHECK_USER: &str = "holdfast-reachability-check";

/// The server-independent part of a request, without identifier, authenticator and secret. It is encoded
/// separately for each server.
#[derive(Clone, Debug)]
pub struct RequestContent {
    packet: Builder,
    /// The PAP password, which is hidden with each server's secret during encoding.
    password: Option<Secret>,
    pub(super) log: Option<Arc<AttemptLog>>,
    pub(super) realm: RealmHash,
}

/// Why an Access-Request cannot be built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessRequestError {
    /// The subscriber provided no credentials.
    #[error("no credentials")]
    NoCredentials,
    /// The password is too long for User-Password (RFC 2865 §5.2).
    #[error("the password is longer than {} bytes", authenticator::MAX_PASSWORD_LEN)]
    Password,
    /// The user name or another attribute is too long.
    #[error(transparent)]
    TooLong(#[from] AttributeTooLong),
}

impl RequestContent {
    /// Builds an Access-Request (RFC 2865 §4.1). Message-Authenticator comes first (CVE-2024-3596), followed
    /// by the user name, the credentials and the session attributes.
    pub fn access(
        request: &AuthRequest,
        nas: &NasIdentity,
        facts: &ReportedSessionInfo<'_>,
    ) -> Result<Self, AccessRequestError> {
        let mut packet = Builder::new(Code::ACCESS_REQUEST, 0);
        packet.message_authenticator().octets(attribute::USER_NAME, &request.name);
        let password = credentials(&mut packet, &request.credential)?;
        if let Some(address) = facts.row.grant.ipv4_address() {
            packet.ipv4(attribute::FRAMED_IP_ADDRESS, address);
        }
        session_attributes(&mut packet, nas, facts);
        packet.fits()?;
        Ok(Self { packet, password, log: None, realm: RealmHash::of(&request.name) })
    }

    /// Builds a Status-Server packet (RFC 5997 §3).
    pub fn status(nas: &NasIdentity) -> Self {
        let mut packet = Builder::new(Code::STATUS_SERVER, 0);
        packet.message_authenticator();
        nas_attributes(&mut packet, nas);
        Self { packet, password: None, log: None, realm: RealmHash::default() }
    }

    /// Builds an Access-Request with a random password, which a server is expected to reject.
    pub fn login_check(nas: &NasIdentity, random: [u8; 16]) -> Self {
        // FreeRADIUS takes an unprintable password as a sign of a wrong shared secret.
        Self::test_login(nas, CHECK_USER, &random.map(|byte| b'a' + byte % 26))
    }

    /// Builds an Access-Request that belongs to no call.
    pub(super) fn test_login(nas: &NasIdentity, user: &str, password: &[u8]) -> Self {
        let mut packet = Builder::new(Code::ACCESS_REQUEST, 0);
        packet.message_authenticator().text(attribute::USER_NAME, user);
        nas_attributes(&mut packet, nas);
        Self { packet, password: Some(Secret::new(password)), log: None, realm: RealmHash::default() }
    }

    /// Decodes an Accounting-Request. Returns `None` for any other packet.
    pub fn from_accounting_packet(octets: &[u8]) -> Option<Self> {
        let parsed = super::Packet::parse(octets).ok().filter(|it| it.code() == Code::ACCOUNTING_REQUEST)?;
        let mut packet = Builder::new(Code::ACCOUNTING_REQUEST, 0);
        for attribute in parsed.attributes() {
            packet.octets(attribute.kind, attribute.value);
        }
        Some(Self::accounting(packet))
    }

    /// Wraps the attributes of an Accounting-Request (RFC 2866 §4.1).
    pub fn accounting(packet: Builder) -> Self {
        Self { packet, password: None, log: None, realm: RealmHash::default() }
    }

    /// Makes the client keep this log.
    #[must_use]
    pub fn with_log(self, log: Arc<AttemptLog>) -> Self {
        Self { log: Some(log), ..self }
    }

    /// Encodes the packet for one server. Also returns the Request Authenticator for verifying the reply,
    /// which is `random` except in an Accounting-Request.
    pub fn encode(
        &self,
        id: u8,
        secret: &[u8],
        random: [u8; 16],
    ) -> Result<(Vec<u8>, [u8; 16]), AttributeTooLong> {
        let mut packet = self.complete(secret, &random)?;
        packet.set_id(id);
        if packet.code() != Code::ACCOUNTING_REQUEST {
            return Ok((packet.finish_access(secret, random)?, random));
        }
        let octets = packet.finish_request(secret)?;
        let field = octets[4..].first_chunk().copied().expect("a packet is not shorter than its header");
        Ok((octets, field))
    }

    /// Returns the error that [`Self::encode`] would return, without the cost of signing the packet.
    pub fn fits(&self) -> Result<(), AttributeTooLong> {
        // The size does not depend on the secret.
        self.complete(b"any", &[0; 16])?.fits()
    }

    /// Returns the unsigned packet with all its attributes.
    fn complete(&self, secret: &[u8], random: &[u8; 16]) -> Result<Builder, AttributeTooLong> {
        let mut packet = self.packet.clone();
        if let Some(password) = &self.password {
            let hidden = authenticator::hide_password(password.expose(), secret, random);
            packet
                .octets(attribute::USER_PASSWORD, &hidden.ok_or(AttributeTooLong(attribute::USER_PASSWORD))?);
        }
        if packet.code() != Code::ACCOUNTING_REQUEST {
            packet.message_authenticator();
        }
        Ok(packet)
    }

    /// Returns the packet type.
    pub fn code(&self) -> Code {
        self.packet.code()
    }

    /// Returns whether both requests have the same attributes and password.
    pub fn is_same(&self, other: &Self) -> bool {
        self.packet.is_same(&other.packet) && self.password == other.password
    }
}

/// Appends the CHAP or MS-CHAPv2 attributes. A PAP password is returned instead, for [`RequestContent::encode`] to
/// hide.
fn credentials(packet: &mut Builder, credential: &Credential) -> Result<Option<Secret>, AccessRequestError> {
    match credential {
        Credential::None => Err(AccessRequestError::NoCredentials),
        Credential::Pap { password } if password.expose().len() > authenticator::MAX_PASSWORD_LEN => {
            Err(AccessRequestError::Password)
        }
        Credential::Pap { password } => Ok(Some(password.clone())),
        Credential::ChapMd5 { id, challenge, response } => {
            packet
                .octets(attribute::CHAP_PASSWORD, &[&[*id], &response[..]].concat())
                .octets(attribute::CHAP_CHALLENGE, challenge);
            Ok(None)
        }
        Credential::MsChapV2 { id, challenge, response } => {
            // RFC 2548 §2.3.2: identifier, flags (zero), peer challenge, reserved, response. The Flags octet
            // at the end of the PPP response is omitted.
            let (value, _flags) = response.split_at(48);
            packet.vendor(vendor::MICROSOFT, microsoft::MS_CHAP_CHALLENGE, challenge).vendor(
                vendor::MICROSOFT,
                microsoft::MS_CHAP2_RESPONSE,
                &[&[*id, 0], value].concat(),
            );
            Ok(None)
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::SessionRow;
    use holdfast_protocol::TunnelId;

    use super::*;
    use crate::radius::{Packet, verify_request};

    const SECRET: &[u8] = b"radsecret";
    const RANDOM: [u8; 16] = [7; 16];

    fn nas() -> NasIdentity {
        NasIdentity { identifier: "isp-1".to_owned(), ipv4: Some([192, 0, 2, 1].into()), ipv6: None }
    }

    fn row() -> SessionRow {
        SessionRow {
            session_id: 77,
            call_serial: 4711,
            calling_number: b"0301234".to_vec(),
            called_number: b"isp".to_vec(),
            tx_speed: 100_000_000,
            rx_speed: 40_000_000,
            acct_session_id: "0001-0002".to_owned(),
            nas_port: 513 << 16 | 77,
            ..SessionRow::default()
        }
    }

    fn facts(row: &SessionRow) -> ReportedSessionInfo<'_> {
        ReportedSessionInfo {
            tunnel: TunnelId::new(513).expect("nonzero ID"),
            row,
            lac: Some(([198, 51, 100, 7], 1701).into()),
            local: Some(([192, 0, 2, 1], 1701).into()),
            lac_name: b"lac-7",
            own_name: "lns-1",
        }
    }

    fn access(credential: Credential) -> Vec<u8> {
        let request = AuthRequest { name: b"bob".to_vec(), credential };
        let content = RequestContent::access(&request, &nas(), &facts(&row())).expect("packet fits");
        let (octets, field) = content.encode(9, SECRET, RANDOM).expect("packet fits");
        assert_eq!(field, RANDOM);
        octets
    }

    fn pap() -> Credential {
        Credential::Pap { password: Secret::new(*b"hello") }
    }

    #[test]
    fn access_request_has_all_attributes_with_message_authenticator_first() {
        let octets = access(pap());
        let packet = verify_request(&octets, SECRET).expect("signed");
        assert_eq!((packet.code(), packet.id()), (Code::ACCESS_REQUEST, 9));
        assert_eq!(packet.attributes().next().map(|a| a.kind), Some(80));
        let text = |kind: u8| packet.first(kind).and_then(|a| a.text().ok()).unwrap_or_default().to_owned();
        let number = |kind: u8| packet.first(kind).and_then(|a| a.u32().ok());
        for (kind, expected) in [
            (1, "bob"),
            (30, "isp"),
            (31, "0301234"),
            (32, "isp-1"),
            (44, "0001-0002"),
            (66, "198.51.100.7"),
            (67, "192.0.2.1"),
            (68, "4711"),
            (77, "100000000/40000000"),
            (82, "513"),
            (87, "513/77"),
            (90, "lac-7"),
            (91, "lns-1"),
        ] {
            assert_eq!(text(kind), expected, "attribute {kind}");
        }
        for (kind, expected) in [(5, 513 << 16 | 77), (6, 2), (7, 1), (61, 5), (64, 3), (65, 1)] {
            assert_eq!(number(kind), Some(expected), "attribute {kind}");
        }
        assert_eq!(packet.first(4).map(|a| a.ipv4()), Some(Ok([192, 0, 2, 1].into())));
        assert_eq!(packet.first(8), None);
        let hidden = packet.first(2).expect("a password");
        let plain = authenticator::reveal_password(hidden.value, SECRET, &RANDOM).expect("one");
        assert_eq!(plain.as_slice(), b"hello");
    }

    #[test]
    fn chap_and_ms_chap_credentials_are_encoded() {
        let octets = access(Credential::ChapMd5 { id: 5, challenge: vec![1; 16], response: [2; 16] });
        let packet = Packet::parse(&octets).expect("well-formed");
        let value = |kind: u8| packet.first(kind).map(|a| a.value.to_vec());
        assert_eq!(value(3), Some([&[5][..], &[2; 16]].concat()));
        assert_eq!(value(60), Some(vec![1; 16]));
        assert_eq!(value(2), None);
        let mut response = [3; 49];
        response[48] = 9;
        let octets = access(Credential::MsChapV2 { id: 6, challenge: [4; 16], response });
        let packet = Packet::parse(&octets).expect("well-formed");
        let of_vendor: Vec<_> = packet.all(26).flat_map(|a| a.of_vendor()).collect();
        assert_eq!((of_vendor[0].kind, of_vendor[0].value), (11, &[4; 16][..]));
        assert_eq!(of_vendor[1].kind, 25);
        assert_eq!(of_vendor[1].value, [&[6, 0][..], &[3; 48]].concat());
    }

    #[test]
    fn missing_or_oversized_credentials_are_errors() {
        let ask = |name: Vec<u8>, credential| {
            let request = AuthRequest { name, credential };
            RequestContent::access(&request, &nas(), &facts(&row())).map(|_| ())
        };
        assert_eq!(ask(Vec::new(), Credential::None), Err(AccessRequestError::NoCredentials));
        let long = Credential::Pap { password: Secret::new([b'x'; 129]) };
        assert_eq!(ask(b"bob".to_vec(), long), Err(AccessRequestError::Password));
        assert_eq!(ask(vec![b'x'; 254], pap()), Err(AttributeTooLong(1).into()));
    }

    #[test]
    fn long_calling_number_and_lac_name_are_truncated() {
        let mut row = row();
        row.calling_number = vec![b'1'; 1000];
        let long_name = vec![b'l'; 1000];
        let facts = ReportedSessionInfo { lac_name: &long_name, ..facts(&row) };
        let request = AuthRequest { name: b"bob".to_vec(), credential: pap() };
        let content = RequestContent::access(&request, &nas(), &facts).expect("packet fits");
        let (octets, _) = content.encode(1, SECRET, RANDOM).expect("packet fits");
        let packet = Packet::parse(&octets).expect("well-formed");
        assert_eq!(packet.first(31).map(|a| a.value.len()), Some(253));
        assert_eq!(packet.first(90).map(|a| a.value.len()), Some(252));
    }

    #[test]
    fn no_password_in_debug() {
        let request = AuthRequest { name: b"bob".to_vec(), credential: pap() };
        let content = RequestContent::access(&request, &nas(), &facts(&row())).expect("packet fits");
        assert!(!format!("{content:?}").contains("hello"));
        assert!(content.is_same(&content.clone()));
    }

    #[test]
    fn status_server_is_signed_and_identifies_the_nas() {
        let content = RequestContent::status(&nas());
        let (octets, _) = content.encode(3, SECRET, RANDOM).expect("packet fits");
        let packet = verify_request(&octets, SECRET).expect("signed");
        assert_eq!(packet.code(), Code::STATUS_SERVER);
        assert_eq!(packet.first(32).map(|a| a.value), Some(&b"isp-1"[..]));
    }
}
