//! Matches an operator's search text against subscribers by name, telephone number, line ID, address or LAC,
//! and ranks the matches.

use std::net::IpAddr;
use std::str;

use holdfast_cluster::records::{Ipv6Grant, SessionRow};
use holdfast_lns::rows::grant_row;
use holdfast_telemetry::names;
use ipnet::IpNet;

use super::RealmFilter;

/// Minimum number of digits in a telephone number. Fewer digits cannot identify a line.
pub(super) const DIGITS_MIN: usize = 5;
/// The characters allowed between the digits of a telephone number.
pub(super) const NUMBER_PUNCTUATION: &[u8] = b" +-/()";
/// The longest search text, in bytes. No name is longer than an L2TP attribute.
const TEXT_BYTES_MAX: usize = 1_024;
/// The attribute numbers of the Agent Circuit ID and Agent Remote ID (RFC 5515 §5.1 and §5.2).
const AGENT_CIRCUIT_ID: u32 = 1;
const AGENT_REMOTE_ID: u32 = 2;

/// An operator's search text for subscribers, in parsed form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriberQuery {
    /// The text as typed, with escapes decoded.
    pub(super) name: Vec<u8>,
    /// The text in lower case, without surrounding spaces.
    pub(super) folded: Vec<u8>,
    /// The digits, if the text looks like a telephone number.
    pub(super) number: Option<Vec<u8>>,
    /// Set if the text is an IP address or a network.
    pub(super) net: Option<IpNet>,
    /// Whether partial matches are excluded. See [`Self::exactly`].
    pub(super) is_exact: bool,
    /// If set, only calls on the line with this ID match.
    pub(super) line: Option<Vec<u8>>,
    /// The number of matches after which the search may stop. See [`Self::stopping_at`].
    enough: usize,
    /// The number of subscribers that a report leaves out, because earlier pages have shown them.
    pub skipped: usize,
    /// Only calls in this VRF match. It is empty for the default VRF.
    vrf: Option<String>,
    /// If set, only the calls of these realms match.
    realms: Option<RealmFilter>,
}

/// How well a search text matches, from worst to best. A search shows only its best matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum MatchQuality {
    /// The text is a substring of a name, a number or an ID.
    Part,
    /// The text is the same telephone number in a different notation.
    Number,
    /// The text equals a login (the user name without its realm), a calling number, a circuit ID, a remote
    /// ID, an address or a LAC.
    Whole,
    /// The text equals the full user name or site name.
    Name,
}

impl MatchQuality {
    /// All match qualities, in the order in which a search tries them.
    pub const BEST_FIRST: [Self; 4] = [Self::Name, Self::Whole, Self::Number, Self::Part];
}

/// The identifiers of an access line, as sent by the LAC. Each may be empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessLineIds<'a> {
    pub calling_number: &'a [u8],
    pub circuit_id: &'a [u8],
    pub remote_id: &'a [u8],
}

/// The searchable fields of a call.
#[derive(Clone, Copy, Debug, Default)]
pub struct SearchableCallFields<'a> {
    pub user: &'a [u8],
    /// The `[[site]]` that the call was dialled for.
    pub site: &'a str,
    pub line: AccessLineIds<'a>,
    /// The LAC's host name.
    pub lac: &'a [u8],
    /// The LAC's address, and the subscriber's IPv4 address, prefixes and IPv6 address.
    pub networks: [Option<IpNet>; 5],
    /// The link prefixes and delegated prefixes of a live session, after the first of each.
    pub further: Option<&'a Ipv6Grant>,
    /// Empty for the default VRF.
    pub vrf: &'a str,
}

/// Identifies a subscriber, for grouping calls.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SubscriberKey {
    /// A `[[site]]`.
    Site(String),
    /// A user name, in lower case.
    User(Vec<u8>),
    /// The line of a call that sent no user name.
    Line([Vec<u8>; 3]),
}

impl<'a> SearchableCallFields<'a> {
    /// The texts that a search text is compared with.
    pub(super) fn texts(&self) -> [&'a [u8]; 6] {
        let [calling, circuit, remote] = self.line.all();
        [self.user, self.site.as_bytes(), calling, circuit, remote, self.lac]
    }

    /// The texts that may be telephone numbers.
    pub(super) fn numbers(&self) -> [&'a [u8]; 4] {
        [self.user, login(self.user), self.line.calling_number, self.line.remote_id]
    }

    /// Returns the key that all calls of the same subscriber share.
    pub fn key(&self) -> SubscriberKey {
        match (self.site, self.user) {
            ("", []) => self.line.key(),
            ("", user) => SubscriberKey::User(names::folded(user)),
            (site, _) => SubscriberKey::Site(site.to_owned()),
        }
    }
}

impl<'a> AccessLineIds<'a> {
    /// Reads the line identifiers from a session's row.
    pub fn of(row: &'a SessionRow) -> Self {
        let attribute = |number| {
            let found = row.line.iter().find(|attribute| attribute.number == number);
            found.map_or(&[][..], |attribute| &attribute.value)
        };
        Self {
            calling_number: &row.calling_number,
            circuit_id: attribute(AGENT_CIRCUIT_ID),
            remote_id: attribute(AGENT_REMOTE_ID),
        }
    }

    /// Returns whether the LAC sent at least one identifier.
    pub fn is_known(&self) -> bool {
        *self != Self::default()
    }

    /// The key of the calls from this line that sent no user name.
    pub fn key(&self) -> SubscriberKey {
        SubscriberKey::Line(self.all().map(<[u8]>::to_vec))
    }

    /// Returns the calling number, circuit ID and remote ID.
    pub fn all(&self) -> [&'a [u8]; 3] {
        [self.calling_number, self.circuit_id, self.remote_id]
    }
}

/// Splits `ADDRESS%VRF` or `PREFIX%VRF`. Any other text has no VRF.
pub fn split_vrf(text: &str) -> (&str, Option<&str>) {
    let is_network = |text: &str| text.parse::<IpAddr>().is_ok() || text.parse::<IpNet>().is_ok();
    match text.split_once('%') {
        Some((network, vrf)) if is_network(network) => (network, Some(vrf)),
        _ => (text, None),
    }
}

/// A VRF's name as reports and the history have it, which is empty for the default VRF.
pub fn stored_vrf_name(name: &str) -> &str {
    if name == "default" { "" } else { name }
}

impl str::FromStr for SubscriberQuery {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = names::bytes(text);
        if name.is_empty() || name.len() > TEXT_BYTES_MAX {
            return Err(format!(
                "specify a user name or part of one, a calling number, a circuit ID, a remote ID, an \
                 address or a LAC (1 to {TEXT_BYTES_MAX} bytes)"
            ));
        }
        let (text, vrf) = split_vrf(text.trim());
        Ok(Self {
            folded: fold(name.trim_ascii()),
            number: phone_digits(&name),
            net: text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()).ok(),
            name,
            vrf: vrf.map(|vrf| stored_vrf_name(vrf).to_owned()),
            is_exact: false,
            line: None,
            enough: usize::MAX,
            skipped: 0,
            realms: None,
        })
    }
}

impl SubscriberQuery {
    /// Restricts the query to exact matches, and optionally to one line.
    pub fn exactly(self, line: Option<Vec<u8>>) -> Self {
        let is_exact = true;
        Self { is_exact, line, ..self }
    }

    /// Allows the search to stop after `enough` matches, for callers that need no exact count.
    pub fn stopping_at(self, enough: usize) -> Self {
        Self { enough, ..self }
    }

    /// Restricts the query to the subscribers of some realms, or lifts that restriction.
    pub fn within(self, realms: Option<RealmFilter>) -> Self {
        Self { realms, ..self }
    }

    /// Whether [`Self::within`] permits a call.
    pub fn permits(&self, call: &SearchableCallFields<'_>) -> bool {
        self.realms.as_ref().is_none_or(|realms| realms.includes(call.user, call.site))
    }

    /// Returns the limit set by [`Self::stopping_at`].
    pub fn enough(&self) -> usize {
        self.enough
    }

    /// Returns how well a call matches, ignoring letter case, or `None` if it does not match.
    pub fn matches(&self, call: &SearchableCallFields<'_>) -> Option<MatchQuality> {
        let is_on_line = self.line.as_ref().is_none_or(|line| call.line.all().contains(&&line[..]));
        (is_on_line && self.permits(call)).then(|| self.match_quality(call)).flatten()
    }

    fn match_quality(&self, call: &SearchableCallFields<'_>) -> Option<MatchQuality> {
        let names = [call.user, call.site.as_bytes()];
        if names.iter().any(|name| is_same_user(&self.name, name)) {
            return Some(MatchQuality::Name);
        }
        let texts = call.texts();
        let is_whole = texts.iter().any(|text| self.equals_text(text)) || self.equals_text(login(call.user));
        if let Some(wanted) = &self.net {
            // Addresses are never matched as substrings: 10.0.0.1 must not find 10.0.0.15.
            let overlaps = |net: IpNet| net.contains(wanted) || wanted.contains(&net);
            let is_in_vrf = self.vrf.as_ref().is_none_or(|vrf| vrf == call.vrf);
            let further =
                call.further.iter().flat_map(|it| it.further_links.iter().chain(&it.further_delegated));
            let mut networks = call.networks.into_iter().flatten().chain(further.filter_map(grant_row::net));
            return (is_whole || (is_in_vrf && networks.any(overlaps))).then_some(MatchQuality::Whole);
        }
        match () {
            () if is_whole => Some(MatchQuality::Whole),
            () if self.is_exact => None,
            () if self.has_number(call, is_same_number) => Some(MatchQuality::Number),
            () if texts.iter().any(|text| self.is_part_of(text)) => Some(MatchQuality::Part),
            () => self.has_number(call, contains).then_some(MatchQuality::Part),
        }
    }

    fn equals_text(&self, text: &[u8]) -> bool {
        let text = text.trim_ascii();
        match self.folded.is_ascii() {
            true => !text.is_empty() && text.eq_ignore_ascii_case(&self.folded),
            false => fold(text) == self.folded,
        }
    }

    fn is_part_of(&self, text: &[u8]) -> bool {
        match self.folded.is_ascii() {
            true => contains(text, &self.folded),
            false => contains(&fold(text), &self.folded),
        }
    }

    fn has_number(&self, call: &SearchableCallFields<'_>, fits: fn(&[u8], &[u8]) -> bool) -> bool {
        self.number.as_ref().is_some_and(|wanted| {
            let mut numbers = call.numbers().into_iter().filter_map(phone_digits);
            numbers.any(|number| fits(&number, wanted))
        })
    }
}

/// Returns whether two user names are equal, ignoring case. Allocates only if the first is not ASCII.
pub fn is_same_user(one: &[u8], other: &[u8]) -> bool {
    one.eq_ignore_ascii_case(other) || (!one.is_ascii() && names::folded(one) == names::folded(other))
}

/// Strips the realm or domain from a user name: both `ann@isp.example` and `CORP\ann` give `ann`.
pub(super) fn login(user: &[u8]) -> &[u8] {
    let end = user.iter().rposition(|byte| *byte == b'@');
    let user = &user[..end.unwrap_or(user.len())];
    user.rsplit(|byte| *byte == b'\\').next().unwrap_or(user)
}

/// Converts to lower case, leaving invalid UTF-8 unchanged.
pub(super) fn fold(text: &[u8]) -> Vec<u8> {
    let mut folded = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        folded.extend_from_slice(chunk.valid().to_lowercase().as_bytes());
        folded.extend_from_slice(chunk.invalid());
    }
    folded
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    // Comparing the first byte separately rules out most positions much faster.
    let fits = |window: &[u8]| window[0].eq_ignore_ascii_case(&part[0]) && window.eq_ignore_ascii_case(part);
    !part.is_empty() && text.windows(part.len()).any(fits)
}

/// Compares two telephone numbers, either of which may include the country code.
fn is_same_number(one: &[u8], other: &[u8]) -> bool {
    one.ends_with(other) || other.ends_with(one)
}

/// The digits of a telephone number, without punctuation and leading zeros.
pub(super) fn phone_digits(text: &[u8]) -> Option<Vec<u8>> {
    if !text.iter().all(|byte| byte.is_ascii_digit() || NUMBER_PUNCTUATION.contains(byte)) {
        return None;
    }
    let digits = text.iter().copied().filter(u8::is_ascii_digit);
    let digits: Vec<u8> = digits.skip_while(|digit| *digit == b'0').collect();
    (digits.len() >= DIGITS_MIN).then_some(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(query: &str, call: &SearchableCallFields<'_>) -> Option<MatchQuality> {
        query.parse::<SubscriberQuery>().expect("a search text").matches(call)
    }

    fn match_user(query: &str, user: &[u8]) -> Option<MatchQuality> {
        matches(query, &SearchableCallFields { user, ..SearchableCallFields::default() })
    }

    #[test]
    fn exact_user_name_ranks_above_match_without_realm_and_substring() {
        assert_eq!(match_user("ann", b"ANN"), Some(MatchQuality::Name));
        assert_eq!(match_user("ann", b"ann@isp.example"), Some(MatchQuality::Whole));
        assert_eq!(match_user("ann", br"CORP\ann"), Some(MatchQuality::Whole));
        assert_eq!(match_user("ann", b"joanna@isp.example"), Some(MatchQuality::Part));
        assert_eq!(match_user("ann", b"bob"), None);
        assert_eq!(match_user("12345", b"12345@isp.example"), Some(MatchQuality::Whole));
        assert_eq!(match_user("12345", b"9912345@isp.example"), Some(MatchQuality::Number));
    }

    #[test]
    fn phone_number_matches_in_any_notation() {
        let of_line = |query: &str, number: &str| {
            let line = AccessLineIds { calling_number: number.as_bytes(), ..AccessLineIds::default() };
            matches(query, &SearchableCallFields { line, ..SearchableCallFields::default() })
        };
        for query in ["03012345", "030 12345", "030/12345", "+49 30 12345", "004930 12345", "(030) 12345"] {
            assert!(of_line(query, "03012345") >= Some(MatchQuality::Number), "{query}");
            assert!(of_line(query, "+493012345") >= Some(MatchQuality::Number), "{query}");
            assert_eq!(of_line(query, "03012346"), None, "{query}");
        }
        assert_eq!(of_line("2345", "03012345"), Some(MatchQuality::Part));
    }

    #[test]
    fn subscriber_is_found_by_agent_circuit_id_and_remote_id() {
        let line = AccessLineIds {
            circuit_id: b"dslam-7 eth 1/1/30",
            remote_id: b"10.0.0.15",
            ..AccessLineIds::default()
        };
        let call = SearchableCallFields { line, ..SearchableCallFields::default() };
        assert_eq!(matches("DSLAM-7 eth 1/1/30", &call), Some(MatchQuality::Whole));
        assert_eq!(matches("dslam-7 eth 1/1/3", &call), Some(MatchQuality::Part));
        assert_eq!(matches("10.0.0.15", &call), Some(MatchQuality::Whole));
        assert_eq!(matches("10.0.0.1", &call), None);
    }

    #[test]
    fn names_with_unicode_escapes_or_spaces_can_be_searched() {
        assert_eq!(match_user("MÜLLER", "müller".as_bytes()), Some(MatchQuality::Name));
        assert_eq!(match_user("MÜLLER", "Jürgen Müller".as_bytes()), Some(MatchQuality::Part));
        assert_eq!(match_user("MÜLLER", b"muller"), None);
        assert_eq!(match_user(r"m\x{fc}ller", b"m\xfcller"), Some(MatchQuality::Name));
        assert_eq!(match_user(r"m\x{fc}ller", b"m\xf6ller"), None);
        assert_eq!(match_user("ann ", b"ann "), Some(MatchQuality::Name));
        assert_eq!(match_user("ann ", b"ann"), Some(MatchQuality::Whole));
        assert_eq!(match_user("10.0.0.1", b"10.0.0.1"), Some(MatchQuality::Name));
        assert_eq!(match_user(" ", b"ann"), None);
        assert!(
            "".parse::<SubscriberQuery>().is_err()
                && "x".repeat(TEXT_BYTES_MAX + 1).parse::<SubscriberQuery>().is_err()
        );
    }
}
