//! Bloom filters that speed up subscriber searches by skipping calls that cannot match, without decoding
//! them.
//!
//! Each session, and each block of past calls, has [`SearchBloomFilters`] for its *terms*
//! ([`SearchTermHash`]) and, for substring searches, for all four-byte *fragments* of its texts. A
//! [`RecordPrefilter`] then scans the remaining encoded records for the text. Both steps can have false
//! positives, which [`SubscriberQuery::matches`] removes, but no false negatives.

use std::net::{IpAddr, Ipv4Addr};

use holdfast_telemetry::names;
use ipnet::IpNet;
use memchr::memmem::Finder;

use super::subscriber_match::{DIGITS_MIN, NUMBER_PUNCTUATION, fold, login, phone_digits};
use super::{AccessLineIds, MatchQuality, SearchableCallFields, SubscriberQuery};

/// The hash of a name, an ID, a number or an address. It is never stored on disk or sent to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SearchTermHash(u64);

/// Part of the hash, so that equal texts of different kinds give different terms.
#[derive(Clone, Copy)]
enum SearchTermKind {
    Name = 1,
    Whole,
    Number,
    Address,
    Network,
    Unnamed,
}

impl SearchTermHash {
    /// Returns the term for calls from this line that sent no user name.
    pub fn unnamed(line: AccessLineIds<'_>) -> Self {
        Self::of(SearchTermKind::Unnamed, &line.all().concat())
    }

    /// Returns the term for a user name or site name.
    pub fn name(name: &[u8]) -> Self {
        Self::folded(SearchTermKind::Name, name, names::folded)
    }

    /// Returns the term for any of a call's texts, such as its calling number.
    pub fn whole(text: &[u8]) -> Self {
        Self::folded(SearchTermKind::Whole, text.trim_ascii(), fold)
    }

    /// Returns the term for a telephone number. It uses only the last digits, because notations differ in
    /// their prefix.
    fn number(digits: &[u8]) -> Self {
        Self::of(SearchTermKind::Number, last_digits(digits))
    }

    fn address(address: Ipv4Addr) -> Self {
        Self::of(SearchTermKind::Address, &address.octets())
    }

    /// Returns the term for an address, prefix or route of a subscriber.
    pub fn network(net: IpNet) -> Self {
        let first = match (ipv4_host(net), net.network()) {
            (Some(address), _) => return Self::address(address),
            (None, IpAddr::V4(first)) => first.to_ipv6_mapped(),
            (None, IpAddr::V6(first)) => first,
        };
        let mut bytes = [net.prefix_len(); 17];
        bytes[..16].copy_from_slice(&first.octets());
        Self::of(SearchTermKind::Network, &bytes)
    }

    fn folded(kind: SearchTermKind, text: &[u8], fold: fn(&[u8]) -> Vec<u8>) -> Self {
        match text.is_ascii() {
            true => Self::of(kind, text),
            false => Self::of(kind, &fold(text)),
        }
    }

    /// Hashes with FNV-1a, ignoring ASCII case. A final mixing step makes all bits depend on the last bytes.
    fn of(kind: SearchTermKind, bytes: &[u8]) -> Self {
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let start = step(0xcbf2_9ce4_8422_2325, kind as u8);
        let hash = bytes.iter().map(u8::to_ascii_lowercase).fold(start, step);
        let hash = (hash ^ hash >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self(hash ^ hash >> 32)
    }

    /// Returns the term's word index and bit mask in a Bloom filter of `words` words.
    fn bloom_position(self, words: usize) -> (usize, u64) {
        let bits = (0..5).fold(0, |bits, at| bits | 1 << (self.0 >> (6 * at) & 63));
        ((((self.0 >> 32) * words as u64) >> 32) as usize, bits)
    }
}

/// The hash of [`FRAGMENT_BYTES`] consecutive bytes of a text, without regard to the case of ASCII letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubstringHash(u32);

const FRAGMENT_BYTES: usize = 4;

impl SubstringHash {
    fn all(text: &[u8]) -> impl Iterator<Item = Self> {
        let hash = |bytes: &[u8; FRAGMENT_BYTES]| {
            let hash =
                u32::from_le_bytes(bytes.map(|byte| byte.to_ascii_lowercase())).wrapping_mul(0x9e37_79b1);
            Self((hash ^ hash >> 15).wrapping_mul(0x85eb_ca6b))
        };
        text.array_windows().map(hash)
    }

    /// Returns the fragment's word index and bit mask in a Bloom filter of `words` words.
    fn bloom_position(self, words: usize) -> (usize, u64) {
        let bit = ((u64::from(self.0) * 64 * words as u64) >> 32) as usize;
        (bit / 64, 1 << (bit % 64))
    }
}

/// Two Bloom filters, with a false positive rate of about 1 % for terms and up to a third for fragments. A
/// filter of size zero matches everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct SearchBloomFilters<Terms, Fragments> {
    terms: Terms,
    fragments: Fragments,
}

/// The Bloom filters of one call.
pub type CallBloomFilters = SearchBloomFilters<[u64; 2], [u64; 4]>;
/// The Bloom filters of a block of a few hundred calls.
pub type BlockBloomFilters = SearchBloomFilters<Box<[u64]>, Box<[u64]>>;

const TERMS_PER_WORD: usize = 5;
const BLOCK_FRAGMENT_WORDS: usize = 256;

impl<Terms: AsRef<[u64]>, Fragments: AsRef<[u64]>> SearchBloomFilters<Terms, Fragments> {
    /// Returns whether any of these terms may have been added.
    pub fn may_contain(&self, terms: &[SearchTermHash]) -> bool {
        let words = self.terms.as_ref();
        terms.iter().any(|term| is_set(words, term.bloom_position(words.len())))
    }

    /// Returns whether all of these fragments may have been added.
    fn may_contain_all(&self, fragments: &[SubstringHash]) -> bool {
        let words = self.fragments.as_ref();
        fragments.iter().all(|fragment| is_set(words, fragment.bloom_position(words.len())))
    }

    /// Returns the size of both filters, in bytes.
    pub fn bytes(&self) -> usize {
        size_of_val(self.terms.as_ref()) + size_of_val(self.fragments.as_ref())
    }
}

fn is_set(words: &[u64], (at, bits): (usize, u64)) -> bool {
    words.get(at).is_none_or(|word| word & bits == bits)
}

fn add_terms(words: &mut [u64], terms: impl IntoIterator<Item = SearchTermHash>) {
    for term in terms {
        let (at, bits) = term.bloom_position(words.len());
        words[at] |= bits;
    }
}

fn add_fragments(words: &mut [u64], call: &SearchableCallFields<'_>) {
    let mut add = |text: &[u8]| {
        for fragment in SubstringHash::all(text) {
            let (at, bit) = fragment.bloom_position(words.len());
            words[at] |= bit;
        }
    };
    call.texts().into_iter().for_each(&mut add);
    call.numbers().into_iter().filter_map(phone_digits).for_each(|digits| add(&digits));
}

impl CallBloomFilters {
    pub fn of_call(call: &SearchableCallFields<'_>) -> Self {
        let mut set = Self::default();
        add_terms(&mut set.terms, call.terms());
        add_fragments(&mut set.fragments, call);
        set
    }
}

/// Collects the calls for [`BlockBloomFilters`].
#[derive(Debug, Default)]
pub struct BlockBloomFiltersBuilder {
    terms: Vec<SearchTermHash>,
    fragments: Vec<u64>,
}

impl BlockBloomFiltersBuilder {
    pub fn add(&mut self, call: &SearchableCallFields<'_>) {
        self.terms.extend(call.terms());
        self.fragments.resize(BLOCK_FRAGMENT_WORDS, 0);
        add_fragments(&mut self.fragments, call);
    }

    pub fn add_term(&mut self, term: SearchTermHash) {
        self.terms.push(term);
    }

    /// Builds the filters, sized for the number of distinct terms.
    pub fn build(mut self) -> BlockBloomFilters {
        self.terms.sort_unstable();
        self.terms.dedup();
        let mut terms = vec![0; self.terms.len() / TERMS_PER_WORD + 1];
        add_terms(&mut terms, self.terms);
        SearchBloomFilters { terms: terms.into(), fragments: self.fragments.into() }
    }
}

impl SearchableCallFields<'_> {
    /// All terms by which the call can be looked up.
    fn terms(&self) -> impl Iterator<Item = SearchTermHash> {
        let is_set = |text: &&[u8]| !text.is_empty();
        let names = [self.user, self.site.as_bytes()].into_iter().filter(is_set);
        let texts = self.texts().into_iter().chain([login(self.user)]).filter(is_set);
        let numbers = self.numbers().into_iter().filter_map(phone_digits);
        let addresses = self.networks.into_iter().flatten().filter_map(ipv4_host);
        let is_unnamed = self.user.is_empty() && self.line.is_known();
        (names.map(SearchTermHash::name))
            .chain(texts.map(SearchTermHash::whole))
            .chain(numbers.map(|digits| SearchTermHash::number(&digits)))
            .chain(addresses.map(SearchTermHash::address))
            .chain(is_unnamed.then(|| SearchTermHash::unnamed(self.line)))
    }
}

/// An index query, which selects the calls that must be compared with a search text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IndexQuery {
    /// The calls that have at least one of these terms.
    AnyOf(Vec<SearchTermHash>),
    /// The calls that have all fragments of at least one of these texts.
    Parts(Vec<Vec<SubstringHash>>),
    All,
}

impl IndexQuery {
    /// Whether no call can match.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::AnyOf(terms) if terms.is_empty())
    }

    /// Whether the calls covered by these filters may match, and so must be compared with the search text.
    pub fn includes(&self, set: &SearchBloomFilters<impl AsRef<[u64]>, impl AsRef<[u64]>>) -> bool {
        match self {
            Self::AnyOf(terms) => set.may_contain(terms),
            Self::Parts(parts) => parts.iter().any(|part| set.may_contain_all(part)),
            Self::All => true,
        }
    }
}

impl SubscriberQuery {
    /// Returns the index query that finds the calls with this match quality.
    pub fn lookup(&self, quality: MatchQuality) -> IndexQuery {
        let is_loose = !self.is_exact && self.net.is_none();
        let whole = SearchTermHash::whole(&self.name);
        let terms = match (quality, &self.line, self.net) {
            (MatchQuality::Number | MatchQuality::Part, ..) if !is_loose => Vec::new(),
            // Search by the line ID, because thousands of lines may share a login.
            (_, Some(line), _) if !line.is_empty() => vec![SearchTermHash::whole(line)],
            (MatchQuality::Name, ..) => vec![SearchTermHash::name(&self.name)],
            (MatchQuality::Whole, _, None) => vec![whole],
            (MatchQuality::Whole, _, Some(net)) => match ipv4_host(net) {
                Some(address) => vec![whole, SearchTermHash::address(address)],
                None => return IndexQuery::All,
            },
            (MatchQuality::Number, ..) => Vec::from_iter(self.number.as_deref().map(SearchTermHash::number)),
            // The index ignores only ASCII case, so it cannot be used for other letters.
            (MatchQuality::Part, ..) if !self.folded.is_ascii() => return IndexQuery::All,
            (MatchQuality::Part, ..) => {
                let parts = [&self.folded].into_iter().chain(&self.number);
                return IndexQuery::Parts(parts.map(|part| SubstringHash::all(part).collect()).collect());
            }
        };
        IndexQuery::AnyOf(terms)
    }

    /// Returns a prefilter that accepts the encoded record of every matching call.
    pub fn sieve(&self) -> RecordPrefilter {
        match &self.number {
            // Accept everything: addresses are not stored as text, and the prefilter ignores only ASCII case.
            _ if self.net.is_some() || !self.name.is_ascii() => RecordPrefilter::default(),
            Some(digits) => {
                RecordPrefilter { skips_punctuation: true, ..RecordPrefilter::of(last_digits(digits)) }
            }
            None => RecordPrefilter::of(&self.folded),
        }
    }
}

/// A substring search in encoded records, which avoids decoding records that cannot match. The default
/// accepts everything.
#[derive(Debug, Default)]
pub struct RecordPrefilter {
    wanted: Option<Finder<'static>>,
    skips_punctuation: bool,
    /// A reusable buffer for the normalized input.
    folded: Vec<u8>,
}

impl RecordPrefilter {
    /// Creates a prefilter that accepts records containing `text`, ignoring ASCII case.
    pub fn of(text: &[u8]) -> Self {
        Self { wanted: Some(Finder::new(&text.to_ascii_lowercase()).into_owned()), ..Self::default() }
    }

    pub fn passes(&mut self, bytes: &[u8]) -> bool {
        let Some(wanted) = &self.wanted else {
            return true;
        };
        self.folded.clear();
        match self.skips_punctuation {
            true => self.folded.extend(bytes.iter().filter(|byte| !IS_PUNCTUATION[usize::from(**byte)])),
            false => self.folded.extend(bytes.iter().map(u8::to_ascii_lowercase)),
        }
        wanted.find(&self.folded).is_some()
    }
}

/// A lookup table for speed, because a search tests every byte of the call history.
static IS_PUNCTUATION: [bool; 256] = {
    let (mut table, mut at) = ([false; 256], 0);
    while at < NUMBER_PUNCTUATION.len() {
        table[NUMBER_PUNCTUATION[at] as usize] = true;
        at += 1;
    }
    table
};

fn last_digits(digits: &[u8]) -> &[u8] {
    &digits[digits.len() - DIGITS_MIN..]
}

/// Returns the address of an IPv4 /32. Every IPv4 network of an [`SearchableCallFields`] is a /32.
fn ipv4_host(net: IpNet) -> Option<Ipv4Addr> {
    match net.addr() {
        IpAddr::V4(address) if net.prefix_len() == 32 => Some(address),
        IpAddr::V4(_) | IpAddr::V6(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A small alphabet, so that many texts match. The Kelvin sign and the final sigma have irregular case
    /// mappings.
    const TEXT: &str =
        "[aAkK\u{212a}äÄΣσς@\\\\ ]{0,4}|[aAb@ ]{4,8}|[+0]{0,2}[12 -]{4,9}(@a)?|10\\.0\\.0\\.[12](/3[12])?";

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]

        #[test]
        fn index_and_prefilter_have_no_false_negatives(
            texts in proptest::array::uniform6(TEXT),
            (other, source, skipped, is_upper) in (TEXT, 0..8usize, 0..3usize, any::<bool>()),
            line in proptest::option::of(proptest::option::of(2..5usize)),
        ) {
            let [user, site, calling, circuit, remote, lac] = &texts;
            let call = SearchableCallFields {
                vrf: "",
                further: None,
                user: user.as_bytes(),
                site,
                line: AccessLineIds {
                    calling_number: calling.as_bytes(),
                    circuit_id: circuit.as_bytes(),
                    remote_id: remote.as_bytes(),
                },
                lac: lac.as_bytes(),
                networks: [None, "10.0.0.1/32".parse().ok(), None, None, None],
            };
            let text: String = texts.get(source).unwrap_or(&other).chars().skip(skipped).collect();
            let text = if is_upper { text.to_uppercase() } else { text };
            let Ok(mut who) = text.parse::<SubscriberQuery>() else { return Ok(()) };
            if let Some(line) = line {
                who = who.exactly(line.map(|at| texts[at].clone().into_bytes()));
            }
            if let Some(quality) = who.matches(&call) {
                prop_assert!(who.lookup(quality).includes(&CallBloomFilters::of_call(&call)), "{quality:?}");
                prop_assert!(who.sieve().passes(texts.join("\x12").as_bytes()), "{quality:?}");
            }
        }
    }

    #[test]
    fn index_and_prefilter_have_few_false_positives() {
        let name = |number: usize| format!("user{}@isp.example", number * 7_919 % 1_000_000);
        let mut block = BlockBloomFiltersBuilder::default();
        for user in (0..250).map(name) {
            let user = user.as_bytes();
            block.add(&SearchableCallFields { user, ..SearchableCallFields::default() });
        }
        let set = block.build();
        let claimed = |numbers: std::ops::Range<usize>, quality, skipped: usize| {
            let lookup =
                |number| name(number)[skipped..].parse::<SubscriberQuery>().expect("a text").lookup(quality);
            numbers.filter(|number| lookup(*number).includes(&set)).count()
        };
        for (quality, skipped) in [(MatchQuality::Name, 0), (MatchQuality::Part, 2)] {
            assert_eq!(claimed(0..250, quality, skipped), 250);
            assert!(claimed(250..10_250, quality, skipped) < 200, "{quality:?}");
        }

        let passes = |text: &str, stored: &[u8]| {
            text.parse::<SubscriberQuery>().expect("a text").sieve().passes(stored)
        };
        assert!(passes("ann", b"\x12JOANNA") && !passes("ann", b"\x12an n"));
        assert!(passes("030 1234567", b"+49 30 1234-567") && !passes("030 1234567", b"1234x567"));
    }
}
