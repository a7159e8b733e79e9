//! Reads FreeRADIUS's `users` file, as users(5) describes it.

use crate::accounts::{Accounts, Entry, Rows};
use crate::merge::may_admit;
use crate::pair::read_word;

impl Accounts {
    /// Reads a `users` file. `include` must read the file that a `$INCLUDE` names, with this same method.
    pub fn read_users(
        &mut self,
        file: &str,
        text: &str,
        include: &mut dyn FnMut(&mut Self, &str) -> Result<(), String>,
    ) {
        let mut is_in_entry = false;
        for (number, line) in (1..).zip(text.lines()) {
            let content = line.trim();
            if content.is_empty() || content.starts_with('#') {
                continue;
            }
            let result = if let Some(other) = line.strip_prefix("$INCLUDE") {
                is_in_entry = false;
                // "$INCLUDE-" names an optional file.
                include(self, other.trim_start_matches('-').trim())
                    .or_else(|why| other.starts_with('-').ok_or(why))
            } else if !line.starts_with([' ', '\t']) {
                is_in_entry = true;
                self.begin_entry(content, format_args!("DEFAULT at {file}:{number}")).map_err(str::to_owned)
            } else if is_in_entry {
                let pairs = self.attributes.parse_list(content);
                let reply = &mut self.entries.last_mut().expect("an entry has begun").reply;
                reply.has_bad_line |= pairs.is_err();
                pairs.map(|pairs| reply.pairs.extend(pairs)).map_err(str::to_owned)
            } else {
                Err("an indented line must follow a user's name".to_owned())
            };
            if let Err(why) = result {
                self.note_bad_line(file, number, &why);
            }
        }
    }

    fn begin_entry(&mut self, line: &str, default_name: std::fmt::Arguments<'_>) -> Result<(), &'static str> {
        let (index, name) = (self.entries.len(), read_word(line));
        let checks = name.clone().and_then(|(_, _, rest)| self.attributes.parse_list(rest));
        let result = checks.as_ref().map(drop).map_err(|why| *why);
        let checks = checks.unwrap_or_default();
        match name {
            Ok((name, ..)) if name == "DEFAULT" => {
                self.defaults.push(index);
                // It may serve users who are listed nowhere, such as those whose passwords are in LDAP.
                if may_admit(&checks) {
                    let user = self.user(&default_name.to_string());
                    (user.entries, user.is_nameless) = (vec![index], true);
                }
            }
            // The first word of a line that is no entry could be anything.
            Ok((name, ..)) if result.is_ok() || line.contains('=') => self.user(&name).entries.push(index),
            _ => {}
        }
        self.entries.push(Entry { checks, reply: Rows { pairs: Vec::new(), has_bad_line: result.is_err() } });
        result
    }
}
