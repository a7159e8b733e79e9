//! Reads FreeRADIUS's log of replies, in the detail format: a line with the time, and then indented attributes.

use std::collections::HashSet;

use crate::accounts::{Accounts, Rows};
use crate::pair::{Meaning, Operator};

impl Accounts {
    /// Reads a reply log. The latest Access-Accept of each user counts.
    pub fn read_reply_log(&mut self, file: &str, text: &str) {
        let (mut record, mut start, mut nameless) = (Rows::default(), 0, HashSet::new());
        for (number, line) in (1..).zip(text.lines().chain([""])) {
            if !line.starts_with([' ', '\t']) || line.trim().is_empty() {
                let place = format_args!("the reply at {file}:{start}");
                self.add_reply(std::mem::take(&mut record), place, &mut nameless);
                start = number;
                continue;
            }
            match self.attributes.parse_list(line) {
                Ok(pairs) => record.pairs.extend(pairs),
                Err(why) => {
                    record.has_bad_line = true;
                    self.note_bad_line(file, number, why);
                }
            }
        }
    }

    /// `nameless` has the content of the earlier replies without a user name.
    fn add_reply(
        &mut self,
        mut record: Rows,
        place: std::fmt::Arguments<'_>,
        nameless: &mut HashSet<String>,
    ) {
        let value =
            |name| record.pairs.iter().find(|pair| pair.attribute.is(name)).map(|pair| pair.value.clone());
        let is_other = value("Packet-Type").is_some_and(|kind| kind != "Access-Accept");
        if record.pairs.is_empty() || is_other || value("Acct-Status-Type").is_some() {
            return;
        }
        let (name, logged_at) = (value("User-Name"), value("Timestamp").and_then(|time| time.parse().ok()));
        record.pairs.retain(|pair| pair.attribute.meaning != Meaning::NotSent);
        record.pairs.iter_mut().for_each(|pair| (pair.operator, pair.is_expanded) = (Operator::Add, false));
        // Class often identifies a single login.
        let content = record.pairs.iter().filter(|pair| !pair.attribute.is("Class"));
        let content = content.map(|pair| format!("{}={}\n", pair.attribute.spelling, pair.value));
        let user = match &name {
            Some(name) => self.user(name),
            None if nameless.insert(content.collect()) => self.user(&place.to_string()),
            None => return,
        };
        // Each NAS has its own log.
        if logged_at >= user.logged_at {
            (user.own, user.is_nameless, user.logged_at) = (record, name.is_none(), logged_at);
        }
    }
}
