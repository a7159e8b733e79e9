//! Parses accel-ppp's configuration syntax: sections of options, comment lines that start with `#`, `$include`,
//! `${option}` references to earlier values, and sub-options in braces.

use std::collections::BTreeMap;

use crate::draft::DraftConfig;
use crate::source::{Files, SourceError, SourceLine, SourceLocation};

const REPEATED: &str = "repeats a section. accel-ppp reads only the first section with this name, but the \
                        import has merged them; check that you want the options of this section";

/// A line in a section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The text before `=`.
    pub name: String,
    /// The text after `=`.
    pub value: Option<String>,
    /// The whole line. Address ranges need it, because they have their own syntax with commas and `=`.
    pub raw: String,
    pub origin: SourceLocation,
    pub is_latin1: bool,
}

impl Setting {
    /// Returns the value, or an empty string if there is none.
    pub(super) fn text(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }
}

/// The sections by name, each in the order of the file.
#[derive(Debug, Default)]
pub(super) struct Settings {
    sections: BTreeMap<String, Vec<Setting>>,
    current: Option<String>,
    /// The number of open braces.
    depth: usize,
}

impl Settings {
    /// Reads the first file and what it includes.
    ///
    /// # Errors
    /// There are too many files.
    pub(super) fn read(files: &mut Files<'_, '_>, draft: &mut DraftConfig) -> Result<Self, SourceError> {
        let mut settings = Self::default();
        let mut waiting: Vec<_> = files.take_first().into_iter().rev().collect();
        while let Some(line) = waiting.pop() {
            let text = line.text.trim_ascii();
            if let Some(path) = text.strip_prefix("$include") {
                match files.more(path.trim_ascii())? {
                    Ok(lines) => waiting.extend(lines.into_iter().rev()),
                    Err(why) => draft.warn(
                        line.origin("$include"),
                        format!("its options are missing from the new file: {why}"),
                    ),
                }
            } else if !text.is_empty() && !text.starts_with('#') {
                settings.parse_line(&line, text, draft);
            }
        }
        Ok(settings)
    }

    /// Whether the file has this section.
    pub(super) fn has(&self, section: &str) -> bool {
        self.sections.contains_key(section)
    }

    /// The value of an option that has not been taken yet.
    pub(super) fn peek(&self, section: &str, name: &str) -> Option<&str> {
        let mut all = self.sections.get(section)?.iter();
        all.find(|setting| setting.name == name).map(Setting::text)
    }

    /// Removes and returns an option. If it occurs more than once, the first occurrence applies.
    pub(super) fn take(&mut self, section: &str, name: &str, draft: &mut DraftConfig) -> Option<Setting> {
        let all = self.sections.get_mut(section)?;
        let mut found: Option<Setting> = None;
        for setting in all.extract_if(.., |setting| setting.name == name) {
            match &found {
                None => found = Some(setting),
                Some(first) => {
                    let text =
                        format!("line {} sets it already, and the first value applies", first.origin.line);
                    draft.leave(setting.origin, text);
                }
            }
        }
        found
    }

    /// Removes and returns all options of a section that match the predicate `fits`.
    pub(crate) fn take_all(&mut self, section: &str, fits: impl Fn(&Setting) -> bool) -> Vec<Setting> {
        let all = self.sections.get_mut(section);
        all.map_or_else(Vec::new, |all| all.extract_if(.., |setting| fits(setting)).collect())
    }

    /// Returns the options that were not taken, each with the name of its section.
    pub(crate) fn into_rest(self) -> impl Iterator<Item = (String, Setting)> {
        let of_section = |(section, settings): (String, Vec<Setting>)| {
            settings.into_iter().map(move |setting| (section.clone(), setting))
        };
        self.sections.into_iter().flat_map(of_section)
    }

    fn parse_line(&mut self, line: &SourceLine, text: &str, draft: &mut DraftConfig) {
        if self.depth > 0 {
            self.depth -= usize::from(text.starts_with('}'));
            self.depth += usize::from(text.ends_with('{'));
            draft.leave(line.origin("{ }"), "is a sub-option in braces, which the import does not use");
            return;
        }
        if let Some(rest) = text.strip_prefix('[') {
            let name = rest.split(']').next().unwrap_or_default();
            if self.has(name) {
                draft.warn(line.origin(format!("[{name}]")), REPEATED);
            }
            self.current = Some(name.to_owned());
            self.sections.entry(name.to_owned()).or_default();
            return;
        }
        match self.current.clone() {
            Some(section) => self.parse_option(section, line, text),
            None => draft.leave(line.origin("a line"), "comes before the first section"),
        }
    }

    fn parse_option(&mut self, section: String, line: &SourceLine, text: &str) {
        let end = text.find([' ', '\t', '=']).unwrap_or(text.len());
        let (name, rest) = text.split_at(end);
        let value = rest.trim_ascii_start().strip_prefix(['=', ',']);
        let value = value.map(str::trim_ascii_start).map(|value| {
            let is_open = value.ends_with('{');
            self.depth += usize::from(is_open);
            value.strip_suffix('{').map_or(value, str::trim_ascii_end)
        });
        // In an address range, the name is followed by comma-separated parameters. Show only the range.
        let shown = name.split(',').next().unwrap_or(name);
        let origin = line.origin(format!("[{section}] {shown}"));
        let settings = self.sections.entry(section).or_default();
        let value = value.map(|value| {
            let above = value.strip_prefix("${").and_then(|name| name.strip_suffix('}'));
            let above = above.and_then(|name| settings.iter().find(|setting| setting.name == name));
            let above = above.and_then(|setting| setting.value.clone());
            above.unwrap_or_else(|| value.to_owned())
        });
        settings.push(Setting {
            name: name.to_owned(),
            value,
            raw: text.to_owned(),
            origin,
            is_latin1: line.is_latin1,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::SourceFile;

    #[test]
    fn sections_references_and_includes_are_parsed() {
        let file = |name: &str, text: &str| SourceFile { name: name.into(), octets: text.into() };
        let first = "[l2tp]\n  secret = a#b c \n#secret=x\n$include more\nport=${host-name}\n[ip-pool]\n10.0.0.2-9,name=p\n";
        let mut find = |name: &str| Ok(file(name, "host-name=lns\nhost-name=two\n"));
        let mut files = Files::new(file("f", first), &mut find).expect("small enough");
        let mut draft = DraftConfig::default();
        let mut settings = Settings::read(&mut files, &mut draft).expect("few files");
        let mut value = |name| settings.take("l2tp", name, &mut draft).and_then(|setting| setting.value);
        assert_eq!(value("secret").as_deref(), Some("a#b c"));
        assert_eq!(value("port").as_deref(), Some("lns"));
        assert_eq!(value("host-name").as_deref(), Some("lns"));
        assert_eq!(draft.left().len(), 1, "the second host-name");
        let pool = settings.take_all("ip-pool", |_| true);
        assert_eq!(pool[0].raw, "10.0.0.2-9,name=p");
        assert_eq!(pool[0].origin.what, "[ip-pool] 10.0.0.2-9");
    }
}
