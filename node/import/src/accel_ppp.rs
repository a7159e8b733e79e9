//! Imports `accel-ppp.conf`, with its included files and its `chap-secrets`.
//!
//! Of accel-ppp's access methods, only L2TP has a counterpart. `modules` determines which sections were in
//! use. `settings` converts the tunnel and PPP options, `login` the login rules, `radius` the servers,
//! `shaper` the rate limits, `pools` the addresses and `secrets` the local users. `unsupported` has the notes
//! on all other options, and `implied` those on defaults and combinations.

mod implied;
mod login;
mod modules;
mod mppe;
mod parser;
mod pools;
mod radius;
mod secrets;
mod settings;
mod shaper;
mod unsupported;

use super::NOT_UTF8;
use super::draft::{DraftConfig, ValueWithOrigin};
use super::source::{Files, SourceError};
use modules::Modules;
use parser::{Setting, Settings};

/// Converts the accel-ppp configuration into `draft`.
///
/// # Errors
/// The file is not an accel-ppp configuration, or it includes too many files.
pub(crate) fn read(files: &mut Files<'_, '_>, draft: &mut DraftConfig) -> Result<(), SourceError> {
    let settings = Settings::read(files, draft)?;
    // accel-ppp does nothing without `[modules]`, so it identifies the format. Other programs use the other
    // section names too.
    if !settings.has("modules") {
        return Err(SourceError::Foreign {
            name: files.first_name().to_owned(),
            program: "accel-ppp",
            hint: "specify the accel-ppp.conf file, which has sections such as [modules] and [l2tp]",
        });
    }
    let mut reader = OptionConverter { settings, draft, modules: Modules::default() };
    reader.modules();
    reader.note_implied_behaviour();
    reader.tunnels();
    reader.ppp();
    let allows_ipv6 = reader.login();
    reader.radius();
    let limits = reader.limits();
    let gateways = reader.pools(allows_ipv6);
    reader.lac();
    reader.users(files, &limits, gateways)?;
    let OptionConverter { settings, draft, .. } = reader;
    for (section, setting) in settings.into_rest() {
        unsupported::note_option(&section, setting, draft);
    }
    Ok(())
}

/// Takes options out of the file, topic by topic, and writes their counterparts into the draft.
struct OptionConverter<'d> {
    settings: Settings,
    draft: &'d mut DraftConfig,
    modules: Modules,
}

/// Splits a text as C's `atoi` does, with which accel-ppp reads numbers: the leading digits, and the rest.
fn leading_number(text: &str) -> Option<(u32, &str)> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    Some((text[..end].parse().ok()?, &text[end..]))
}

impl OptionConverter<'_> {
    fn take(&mut self, section: &str, name: &str) -> Option<Setting> {
        self.settings.take(section, name, self.draft)
    }

    /// Takes an option and parses its value. Adds a warning if the value is invalid.
    fn parse<T: std::str::FromStr>(&mut self, section: &str, name: &str, kind: &str) -> Option<(T, Setting)> {
        let setting = self.take(section, name)?;
        match setting.value.as_deref().and_then(|value| value.parse().ok()) {
            Some(value) => Some((value, setting)),
            None => {
                self.draft.warn(setting.origin, format!("is left out: it is not {kind}"));
                None
            }
        }
    }

    fn number(&mut self, section: &str, name: &str) -> Option<(u32, Setting)> {
        let setting = self.take(section, name)?;
        let Some((number, rest)) = leading_number(setting.text()) else {
            self.draft.warn(setting.origin, "is left out: it is not a number");
            return None;
        };
        if !rest.is_empty() {
            let why = format!(
                "is read as {number}, as in accel-ppp, which ignores everything after the first digits"
            );
            self.draft.warn(setting.origin.clone(), why);
        }
        Some((number, setting))
    }

    /// Takes a numeric option and ignores the value 0, which means off or the default.
    fn positive(&mut self, section: &str, name: &str) -> Option<(u32, Setting)> {
        self.number(section, name).filter(|(number, _)| *number > 0)
    }

    /// Copies a positive number unchanged.
    fn copy_number(&mut self, (section, name): (&str, &str), (ours, key): (&'static str, &'static str)) {
        if let Some((number, setting)) = self.positive(section, name) {
            let number = ValueWithOrigin::new(i64::from(number), setting.origin);
            self.draft.section(ours).set(key, number);
        }
    }

    /// Converts a positive number of seconds to a duration.
    fn copy_seconds(&mut self, (section, name): (&str, &str), (ours, key): (&'static str, &'static str)) {
        if let Some((seconds, setting)) = self.positive(section, name) {
            let duration = ValueWithOrigin::new(format!("{seconds}s"), setting.origin);
            self.draft.section(ours).set(key, duration);
        }
    }

    /// Copies a text value unchanged.
    fn copy_text(&mut self, (section, name): (&str, &str), (ours, key): (&'static str, &'static str)) {
        if let Some(setting) = self.take(section, name) {
            let text = ValueWithOrigin::new(setting.value.unwrap_or_default(), setting.origin);
            self.draft.section(ours).set(key, text);
        }
    }

    /// Adds an attribute that accel-ppp did not read to `[aaa] ignore_attributes`.
    fn ignore_attribute(&mut self, name: &str) {
        let aaa = self.draft.section("aaa");
        let mut names = aaa.get("ignore_attributes").map_or_else(Vec::new, |entry| entry.items().to_vec());
        names.push(ValueWithOrigin::own(name));
        aaa.list("ignore_attributes", names)
            .remark("accel-ppp did not read these attributes. Remove a name to have Holdfast apply it.");
    }

    /// Converts a secret from the line `setting`, and warns if it is not UTF-8.
    fn secret(&mut self, secret: &str, setting: &Setting) -> ValueWithOrigin {
        if setting.is_latin1 && !secret.is_ascii() {
            self.draft.warn(setting.origin.clone(), NOT_UTF8);
        }
        ValueWithOrigin::new(secret, setting.origin.clone())
    }
}
