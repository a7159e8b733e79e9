//! Matches an operator's search text against subscribers by name, telephone number, line ID, address or LAC,
//! and ranks the matches.

use std::net::IpAddr;
use std::str;

use holdfast_cluster::records::SessionRow;
use holdfast_telemetry::names;
use ipnet::IpNet;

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
pub struct Who {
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
}

/// How well a search text matches, from worst to best. A search shows only its best matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Match {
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

impl Match {
    /// All match qualities, in the order in which a search tries them.
    pub const BEST_FIRST: [Self; 4] = [Self::Name, Self::Whole, Self::Number, Self::Part];
}

/// The identifiers of an access line, as sent by the LAC. Each may be empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LineIds<'a> {
    pub calling_number: &'a [u8],
    pub circuit_id: &'a [u8],
    pub remote_id: &'a [u8],
}

/// The searchable fields of a call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Identity<'a> {
    pub user: &'a [u8],
    /// The `[[site]]` that the call was dialled for.
    pub site: &'a str,
    pub line: LineIds<'a>,
    /// The LAC's host name.
    pub lac: &'a [u8],
    /// The LAC's address, and the subscriber's address and prefixes.
    pub networks: [Option<IpNet>; 4],
}

/// Identifies a subscriber, for grouping calls.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Key {
    /// A `[[site]]`.
    Site(String),
    /// A user name, in lower case.
    User(Vec<u8>),
    /// The line of a call that sent no user name.
    Line([Vec<u8>; 3]),
}

impl<'a> Identity<'a> {
    /// The texts that a search text is compared with.
    pub(super) fn texts(&self) -> [&'a [u8]; 6] {
        let [calling, circuit, remote] = self.line.all();
        [
            self.user,
            self.site.as_bytes(),
            calling,
            circuit,
            remote,
            self.lac,
        ]
    }

    /// The texts that may be telephone numbers.
    pub(super) fn numbers(&self) -> [&'a [u8]; 4] {
        [
            self.user,
            login(self.user),
            self.line.calling_number,
            self.line.remote_id,
        ]
    }

    /// Returns the key that all calls of the same subscriber share.
    pub fn key(&self) -> Key {
        match (self.site, self.user) {
            ("", []) => self.line.key(),
            ("", user) => Key::User(names::folded(user)),
            (site, _) => Key::Site(site.to_owned()),
        }
    }
}

impl<'a> LineIds<'a> {
    /// Reads the line identifiers from a session's row.
    pub fn of(row: &'a SessionRow) -> Self {
        let attribute = |number| {
            let found = row.line_attributes().find(|attribute| attribute.number == number);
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
    pub fn key(&self) -> Key {
        Key::Line(self.all().map(<[u8]>::to_vec))
    }

    /// Returns the calling number, circuit ID and remote ID.
    pub fn all(&self) -> [&'a [u8]; 3] {
        [self.calling_number, self.circuit_id, self.remote_id]
    }
}

impl str::FromStr for Who {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = names::bytes(text);
        if name.is_empty() || name.len() > TEXT_BYTES_MAX {
            return Err(format!(
                "specify a user name or part of one, a calling number, a circuit ID, a remote ID, an \
                 address or a LAC (1 to {TEXT_BYTES_MAX} bytes)"
            ));
        }
        let text = text.trim();
        Ok(Self {
            folded: fold(name.trim_ascii()),
            number: number(&name),
            net: text
                .parse::<IpAddr>()
                .map(IpNet::from)
                .or_else(|_| text.parse())
                .ok(),
            name,
            is_exact: false,
            line: None,
            enough: usize::MAX,
        })
    }
}

impl Who {
    /// Restricts the query to exact matches, and optionally to one line.
    pub fn exactly(self, line: Option<Vec<u8>>) -> Self {
        let is_exact = true;
        Self {
            is_exact,
            line,
            ..self
        }
    }

    /// Allows the search to stop after `enough` matches, for callers that need no exact count.
    pub fn stopping_at(self, enough: usize) -> Self {
        Self { enough, ..self }
    }

    /// Returns the limit set by [`Self::stopping_at`].
    pub fn enough(&self) -> usize {
        self.enough
    }

    /// Returns how well a call matches, ignoring letter case, or `None` if it does not match.
    pub fn matches(&self, call: &Identity<'_>) -> Option<Match> {
        let is_on_line = self
            .line
            .as_ref()
            .is_none_or(|line| call.line.all().contains(&&line[..]));
        is_on_line.then(|| self.rate(call)).flatten()
    }

    fn rate(&self, call: &Identity<'_>) -> Option<Match> {
        let names = [call.user, call.site.as_bytes()];
        if names.iter().any(|name| is_same_user(&self.name, name)) {
            return Some(Match::Name);
        }
        let texts = call.texts();
        let is_whole = texts.iter().any(|text| self.is(text)) || self.is(login(call.user));
        if let Some(wanted) = &self.net {
            // Addresses are never matched as substrings: 10.0.0.1 must not find 10.0.0.15.
            let overlaps = |net: &IpNet| net.contains(wanted) || wanted.contains(net);
            return (is_whole || call.networks.iter().flatten().any(overlaps)).then_some(Match::Whole);
        }
        match () {
            () if is_whole => Some(Match::Whole),
            () if self.is_exact => None,
            () if self.has_number(call, is_same_number) => Some(Match::Number),
            () if texts.iter().any(|text| self.is_part_of(text)) => Some(Match::Part),
            () => self.has_number(call, contains).then_some(Match::Part),
        }
    }

    fn is(&self, text: &[u8]) -> bool {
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

    fn has_number(&self, call: &Identity<'_>, fits: fn(&[u8], &[u8]) -> bool) -> bool {
        self.number.as_ref().is_some_and(|wanted| {
            let mut numbers = call.numbers().into_iter().filter_map(number);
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
    let fits = |there: &[u8]| there[0].eq_ignore_ascii_case(&part[0]) && there.eq_ignore_ascii_case(part);
    !part.is_empty() && text.windows(part.len()).any(fits)
}

/// Compares two telephone numbers, either of which may include the country code.
fn is_same_number(one: &[u8], other: &[u8]) -> bool {
    one.ends_with(other) || other.ends_with(one)
}

/// The digits of a telephone number, without punctuation and leading zeros.
pub(super) fn number(text: &[u8]) -> Option<Vec<u8>> {
    if !text
        .iter()
        .all(|byte| byte.is_ascii_digit() || NUMBER_PUNCTUATION.contains(byte))
    {
        return None;
    }
    let digits = text.iter().copied().filter(u8::is_ascii_digit);
    let digits: Vec<u8> = digits.skip_while(|digit| *digit == b'0').collect();
    (digits.len() >= DIGITS_MIN).then_some(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(who: &str, call: &Identity<'_>) -> Option<Match> {
        who.parse::<Who>().expect("a search text").matches(call)
    }

    fn of_user(who: &str, user: &[u8]) -> Option<Match> {
        matches(
            who,
            &Identity {
                user,
                ..Identity::default()
            },
        )
    }

    #[test]
    fn a_name_beats_a_login_and_a_login_beats_a_longer_name() {
        assert_eq!(of_user("ann", b"ANN"), Some(Match::Name));
        assert_eq!(of_user("ann", b"ann@isp.example"), Some(Match::Whole));
        assert_eq!(of_user("ann", br"CORP\ann"), Some(Match::Whole));
        assert_eq!(of_user("ann", b"joanna@isp.example"), Some(Match::Part));
        assert_eq!(of_user("ann", b"bob"), None);
        assert_eq!(of_user("12345", b"12345@isp.example"), Some(Match::Whole));
        assert_eq!(of_user("12345", b"9912345@isp.example"), Some(Match::Number));
    }

    #[test]
    fn a_number_is_found_however_it_is_written() {
        let of_line = |who: &str, number: &str| {
            let line = LineIds {
                calling_number: number.as_bytes(),
                ..LineIds::default()
            };
            matches(
                who,
                &Identity {
                    line,
                    ..Identity::default()
                },
            )
        };
        for who in [
            "03012345",
            "030 12345",
            "030/12345",
            "+49 30 12345",
            "004930 12345",
            "(030) 12345",
        ] {
            assert!(of_line(who, "03012345") >= Some(Match::Number), "{who}");
            assert!(of_line(who, "+493012345") >= Some(Match::Number), "{who}");
            assert_eq!(of_line(who, "03012346"), None, "{who}");
        }
        assert_eq!(of_line("2345", "03012345"), Some(Match::Part));
    }

    #[test]
    fn a_line_is_found_by_circuit_id_and_remote_id() {
        let line = LineIds {
            circuit_id: b"dslam-7 eth 1/1/30",
            remote_id: b"10.0.0.15",
            ..LineIds::default()
        };
        let call = Identity {
            line,
            ..Identity::default()
        };
        assert_eq!(matches("DSLAM-7 eth 1/1/30", &call), Some(Match::Whole));
        assert_eq!(matches("dslam-7 eth 1/1/3", &call), Some(Match::Part));
        assert_eq!(matches("10.0.0.15", &call), Some(Match::Whole));
        assert_eq!(matches("10.0.0.1", &call), None);
    }

    #[test]
    fn any_name_can_be_typed() {
        assert_eq!(of_user("MÜLLER", "müller".as_bytes()), Some(Match::Name));
        assert_eq!(of_user("MÜLLER", "Jürgen Müller".as_bytes()), Some(Match::Part));
        assert_eq!(of_user("MÜLLER", b"muller"), None);
        assert_eq!(of_user(r"m\x{fc}ller", b"m\xfcller"), Some(Match::Name));
        assert_eq!(of_user(r"m\x{fc}ller", b"m\xf6ller"), None);
        assert_eq!(of_user("ann ", b"ann "), Some(Match::Name));
        assert_eq!(of_user("ann ", b"ann"), Some(Match::Whole));
        assert_eq!(of_user("10.0.0.1", b"10.0.0.1"), Some(Match::Name));
        assert_eq!(of_user(" ", b"ann"), None);
        assert!("".parse::<Who>().is_err() && "x".repeat(TEXT_BYTES_MAX + 1).parse::<Who>().is_err());
    }
}
