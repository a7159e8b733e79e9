//! An attribute with its operator and value, as FreeRADIUS's files and tables write it.

use std::collections::HashMap;
use std::rc::Rc;

use compact_str::CompactString;
use holdfast_config::radius_attributes::AttributeName;

/// The server keeps these to itself, or derives them from each login.
const NOT_SENT: &str = "auth-type expiration login-time simultaneous-use pool-name user-profile stripped-user-name realm \
    timestamp request-authenticator password ms-chap2-success ms-chap-mppe-keys ms-mppe-send-key ms-mppe-recv-key \
    message-authenticator proxy-state event-timestamp";

/// A report must not show who is the target of a lawful intercept.
const INTERCEPT: [&str; 5] = ["cisco-li-", "erx-li-", "erx-med-", "huawei-li-", "alc-li-"];

#[derive(Clone, Debug)]
pub(crate) struct Pair {
    pub attribute: Rc<Attribute>,
    pub operator: Operator,
    pub value: CompactString,
    /// Whether the server computes the value for each request.
    pub is_expanded: bool,
    /// The `id` of its row.
    pub order: u32,
}

#[derive(Debug)]
pub(crate) struct Attribute {
    /// As it is written, without the tag.
    pub spelling: String,
    pub meaning: Meaning,
    pub tag: u8,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Sent(AttributeName),
    FallThrough,
    NotSent,
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    /// `=`
    AddIfAbsent,
    /// `:=`
    Replace,
    /// `+=`
    Add,
    /// `==`
    Equals,
    /// Any other comparison or edit.
    Other,
}

/// The attributes by their spelling, because looking up a name is slow.
#[derive(Debug, Default)]
pub(crate) struct Attributes(HashMap<String, Rc<Attribute>>);

impl Operator {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "=" => Self::AddIfAbsent,
            ":=" => Self::Replace,
            "+=" => Self::Add,
            "==" => Self::Equals,
            "-=" | "^=" | "!=" | "<" | "<=" | ">" | ">=" | "=~" | "!~" | "=*" | "!*" => Self::Other,
            _ => return None,
        })
    }
}

impl Attribute {
    pub(crate) fn is(&self, name: &str) -> bool {
        self.spelling.eq_ignore_ascii_case(name)
    }

    fn parse(text: &str) -> Option<Self> {
        let (name, tag) = text.split_once(':').unwrap_or((text, "0"));
        let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte));
        let tag = tag.parse().ok().filter(|tag| is_name && !name.is_empty() && *tag < 32)?;
        let lower = name.to_ascii_lowercase();
        let is_internal = NOT_SENT.split_ascii_whitespace().any(|it| it == lower)
            || lower.starts_with("packet-")
            || INTERCEPT.iter().any(|start| lower.starts_with(start))
            || (lower.ends_with("-password") && !lower.contains("tunnel"));
        let meaning = match () {
            () if lower == "fall-through" => Meaning::FallThrough,
            () if is_internal => Meaning::NotSent,
            () => name.parse().map_or(Meaning::Unknown, Meaning::Sent),
        };
        Some(Self { spelling: name.to_owned(), meaning, tag })
    }
}

impl Attributes {
    pub(crate) fn get(&mut self, text: &str) -> Result<Rc<Attribute>, &'static str> {
        if !self.0.contains_key(text) {
            let attribute = Attribute::parse(text).ok_or("an attribute's name is missing or invalid")?;
            self.0.insert(text.to_owned(), attribute.into());
        }
        Ok(self.0[text].clone())
    }

    /// Parses `NAME OPERATOR VALUE, ...` up to a comment.
    pub(crate) fn parse_list(&mut self, mut rest: &str) -> Result<Vec<Pair>, &'static str> {
        let mut pairs = Vec::new();
        loop {
            rest = rest.trim_start_matches(|it: char| it == ',' || it.is_whitespace());
            if rest.is_empty() || rest.starts_with('#') {
                return Ok(pairs);
            }
            let (name, operator, after) = split_at_operator(rest).ok_or("expected NAME = VALUE")?;
            let (value, quote, after) = read_word(after.trim_start())?;
            let is_expanded = quote == Some('`') || (quote == Some('"') && value.contains("%{"));
            pairs.push(Pair { attribute: self.get(name)?, operator, value, is_expanded, order: 0 });
            rest = after.trim_start();
            if !rest.is_empty() && !rest.starts_with([',', '#']) {
                return Err("expected a comma after the value; a value with spaces needs quotes");
            }
        }
    }
}

fn split_at_operator(text: &str) -> Option<(&str, Operator, &str)> {
    let sign = text.find(['=', '<', '>', '!'])?;
    let start = sign - usize::from(text[..sign].ends_with([':', '+', '-', '^']));
    let of_length =
        |length| Some((Operator::parse(text.get(start..start + length)?)?, &text[start + length..]));
    let (operator, rest) = of_length(2).or_else(|| of_length(1))?;
    Some((text[..start].trim_end(), operator, rest))
}

/// Reads a bare or quoted word. Returns it with its kind of quotes, and the remaining text.
pub(crate) fn read_word(text: &str) -> Result<(CompactString, Option<char>, &str), &'static str> {
    let Some(quote) = text.chars().next().filter(|first| "\"'`".contains(*first)) else {
        let (word, rest) = text.split_at(text.find([' ', '\t', ',']).unwrap_or(text.len()));
        return (!word.is_empty()).then(|| (word.into(), None, rest)).ok_or("a value is missing");
    };
    let (mut word, mut rest) = (CompactString::default(), &text[1..]);
    loop {
        let end = rest.find([quote, '\\']).ok_or("a closing quote is missing")?;
        word.push_str(&rest[..end]);
        let Some(escaped) = rest[end..].strip_prefix('\\') else {
            return Ok((word, Some(quote), &rest[end + 1..]));
        };
        let octal = escaped.get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok());
        let (character, length) = match (octal, escaped.chars().next()) {
            (_, Some(next)) if next == quote || next == '\\' => (next, 1),
            _ if quote == '\'' => ('\\', 0),
            (Some(byte), _) => (byte.into(), 3),
            (_, Some('n')) => ('\n', 1),
            (_, Some('r')) => ('\r', 1),
            (_, Some('t')) => ('\t', 1),
            _ => ('\\', 0),
        };
        word.push(character);
        rest = &escaped[length..];
    }
}

/// The value of Fall-Through in a list, if it has one.
pub(crate) fn fall_through(pairs: &[Pair]) -> Option<bool> {
    let pair = pairs.iter().find(|pair| pair.attribute.meaning == Meaning::FallThrough)?;
    Some(pair.value == "1" || pair.value.eq_ignore_ascii_case("yes"))
}
