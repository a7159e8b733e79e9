//! Redacts the reports and metrics of a bundle, without I/O.
//!
//! Numbers stay. A text stays only if `rules` lists its field, so a field of a later release is withheld.

mod rules;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;

use holdfast_api::support::disconnect_reasons::describe_reason;
use holdfast_api::{ConditionCode, SupportFile};
use holdfast_cluster::records::Why;
use holdfast_telemetry::redaction::{PersonalData, WITHHELD, mask_addresses};
use serde_json::{Map, Value};

use rules::Rule;

pub(crate) struct Redactor {
    personal: PersonalData,
    /// Aliases are serial numbers, because a digest would let its reader test guesses.
    aliases: HashMap<String, usize>,
    profiles: HashSet<String>,
    /// Holdfast's fixed descriptions of why a call has ended.
    causes: Vec<&'static str>,
}

/// Keeps the position of a panic of the session table, but not its message, which can quote a row with keys.
pub(crate) fn without_panic_message(text: &str) -> String {
    match text.find("(panic)").and_then(|start| Some(start + text[start..].find(':')?)) {
        Some(end) => format!("{}: {WITHHELD}", &text[..end]),
        None => text.to_owned(),
    }
}

impl Redactor {
    pub(super) fn new(personal: PersonalData) -> Self {
        let reasons = (0..=u8::MAX).filter_map(|number| Why::try_from(i32::from(number)).ok());
        let causes = reasons.map(|why| describe_reason(why).cause).collect();
        Self { personal, aliases: HashMap::new(), profiles: HashSet::new(), causes }
    }

    /// Notes the names of the `[[lac]]` sections that a redacted configuration shows.
    pub(crate) fn note_profiles(&mut self, config: &str) {
        let config: toml_edit::DocumentMut = config.parse().unwrap_or_default();
        let lacs = config.get("lac").and_then(|lacs| lacs.as_array_of_tables());
        let names = lacs.into_iter().flatten().filter_map(|lac| lac.get("name")?.as_str());
        self.profiles.extend(names.map(str::to_owned));
    }

    pub(super) fn file(&mut self, path: &str, file: SupportFile) -> String {
        match file {
            SupportFile::Redacted(text) => text,
            SupportFile::Metrics(page) => page.lines().map(|line| self.metric(line) + "\n").collect(),
            SupportFile::Report(mut report) => {
                let name = path.rsplit('/').next().unwrap_or(path).trim_end_matches(".json");
                self.value(name, Rule::Foreign, &mut report);
                format!("{report:#}\n")
            }
        }
    }

    fn value(&mut self, path: &str, rule: Rule, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(rule, text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.value(path, rule, item)),
            Value::Object(fields) => self.object(path, fields),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn object(&mut self, path: &str, fields: &mut Map<String, Value>) {
        // The conditions repeat the warnings, with the codes that decide what can be shown.
        if fields.get("conditions").and_then(Value::as_array).is_some_and(|all| !all.is_empty()) {
            fields.remove("warnings");
        }
        let code = fields.get("code").and_then(Value::as_str).unwrap_or_default().to_owned();
        for (field, value) in fields.iter_mut() {
            self.value(&format!("{path}.{field}"), Rule::of_field(path, field, &code), value);
        }
        if let Some(Value::String(text)) = fields.get_mut("text")
            && text.ends_with(WITHHELD)
            && let Some((_, meaning)) = ConditionCode::ALL.iter().find(|(name, _)| *name == code)
        {
            *text = format!("{meaning} ({text})");
        }
    }

    fn text(&mut self, rule: Rule, text: &str) -> String {
        match (rule, self.personal) {
            _ if text.is_empty() => String::new(),
            (Rule::Foreign, _) | (Rule::PersonalText, PersonalData::Withheld) => {
                let causes = self.causes.iter().filter(|cause| text.contains(**cause));
                let cause = causes.max_by_key(|cause| cause.len());
                cause.map_or_else(|| WITHHELD.to_owned(), |cause| format!("{cause}; {WITHHELD}"))
            }
            (Rule::FirstWord, _) => match text.split_once(' ') {
                Some((word, rest)) => format!("{word} {}", self.alias(rest)),
                None => text.to_owned(),
            },
            (Rule::Public, _) | (_, PersonalData::Included) => without_panic_message(text),
            (Rule::PersonalAddresses, PersonalData::Withheld) => mask_addresses(&without_panic_message(text)),
            (Rule::Profile, _) if self.profiles.contains(text) => text.to_owned(),
            (Rule::Personal | Rule::Profile, PersonalData::Withheld) => {
                match (text.parse::<SocketAddr>(), text.rsplit_once('@')) {
                    (Ok(peer), _) => format!("{}:{}", self.alias(&peer.ip().to_string()), peer.port()),
                    (_, Some((host, address))) => format!("{}@{}", self.alias(host), self.alias(address)),
                    _ => self.alias(text),
                }
            }
        }
    }

    fn alias(&mut self, name: &str) -> String {
        let next = self.aliases.len() + 1;
        format!("<alias-{}>", self.aliases.entry(name.to_owned()).or_insert(next))
    }

    /// Redacts the labels in a line such as `name{label="value",other="value"} 7`.
    fn metric(&mut self, line: &str) -> String {
        if line.starts_with('#') {
            return line.to_owned();
        }
        let (mut shown, mut rest) = (String::new(), line);
        while let Some((head, tail)) = rest.split_once("=\"") {
            // Hide the escapes, and keep the length.
            let end = tail.replace("\\\\", "__").replace("\\\"", "__").find('"').unwrap_or(tail.len());
            let label = head.rsplit(['{', ',']).next().unwrap_or(head);
            shown += &format!("{head}=\"{}", self.text(Rule::of_label(label), &tail[..end]));
            rest = &tail[end..];
        }
        shown + rest
    }
}
