//! Builds a user's reply as FreeRADIUS 3 does with its stock configuration: first from the `users` file, then from
//! `radreply`, and then from the groups.

use std::collections::{HashMap, HashSet};

use crate::accounts::{Accounts, Rows, User};
use crate::pair::{Meaning, Operator, Pair, fall_through};

/// What each Access-Request of Holdfast has.
const REQUEST: [(&str, &[&str]); 3] = [
    ("Service-Type", &["Framed-User", "Framed", "2"]),
    ("Framed-Protocol", &["PPP", "1"]),
    ("NAS-Port-Type", &["Virtual", "5"]),
];
/// A user who is bound to a line logs in from that line.
const OF_LINE: [&str; 3] = ["Calling-Station-Id", "ADSL-Agent-Circuit-Id", "ADSL-Agent-Remote-Id"];
const OF_NAME: [&str; 4] = ["User-Name", "Suffix", "Prefix", "Realm"];
/// Check items that fetch attributes from elsewhere.
const ADD_TO_REPLY: [&str; 2] = ["Pool-Name", "User-Profile"];
const BAD_LINE: &str = "a line of the user, its group or a DEFAULT entry could not be read";

/// What the server would answer.
#[derive(Debug)]
pub(crate) enum Answer<'a> {
    Accept(Vec<&'a Pair>),
    Reject,
}

/// The accounts, once all files have been read.
#[derive(Debug)]
pub(crate) struct Server {
    pub accounts: Accounts,
    /// Indexes of the users and of the groups that the database also has in another letter case.
    ambiguous: [HashSet<usize>; 2],
}

impl Server {
    pub(crate) fn new(mut accounts: Accounts) -> Self {
        for user in accounts.users.values_mut() {
            user.own.pairs.sort_by_key(|pair| pair.order);
            user.groups.sort_by_key(|(priority, _)| *priority);
        }
        accounts.groups.values_mut().for_each(|rows| rows.pairs.sort_by_key(|pair| pair.order));
        let users = accounts.users.iter().enumerate().filter(|(_, (_, user))| user.is_in_database);
        let ambiguous = [
            same_but_for_case(users.map(|(index, (name, _))| (index, &**name))),
            same_but_for_case(accounts.groups.keys().map(|name| &**name).enumerate()),
        ];
        Self { accounts, ambiguous }
    }

    /// Returns the answer for the user with this index, or why it is unknown.
    pub(crate) fn answer(&self, index: usize) -> Result<Answer<'_>, String> {
        let (name, user) = self.accounts.users.get_index(index).expect("the index is that of a user");
        if name.contains(char::REPLACEMENT_CHARACTER) {
            return Err("the name is not valid UTF-8; save the file as UTF-8".to_owned());
        }
        let groups = || user.groups.iter().map(|(_, group)| *group);
        if self.ambiguous[0].contains(&index) || groups().any(|group| self.ambiguous[1].contains(&group)) {
            return Err("the user or a group is written in two letter cases, which are one name in MariaDB and two in \
                PostgreSQL; for MariaDB, export LOWER(username) and LOWER(groupname)"
                .to_owned());
        }
        let mut reply = Vec::new();
        for entry in self.entries(user).map(|index| &self.accounts.entries[index]) {
            if entry.reply.has_bad_line {
                return Err(BAD_LINE.to_owned());
            }
            let is_own =
                user.entries.len() == 1 && std::ptr::eq(entry, &self.accounts.entries[user.entries[0]]);
            if !(is_own && user.is_nameless || matches(&entry.checks, name, is_own)?) {
                continue;
            }
            if has_auth_type(&entry.checks, "reject") {
                return Ok(Answer::Reject);
            }
            if let Some(name) =
                ADD_TO_REPLY.iter().find(|name| entry.checks.iter().any(|it| it.attribute.is(name)))
            {
                return Err(format!("{name} makes the server add to the reply"));
            }
            if merge(&mut reply, &entry.reply)? != Some(true) {
                break;
            }
        }
        if merge(&mut reply, &user.own)? != Some(false) {
            for group in groups() {
                self.accounts
                    .has_groups
                    .ok_or("the user has a group, but the export of radgroupreply has not even a header")?;
                if merge(&mut reply, &self.accounts.groups[group])? != Some(true) {
                    break;
                }
            }
        }
        Ok(Answer::Accept(reply))
    }

    /// The user's entries and the DEFAULT entries, in the order of the file.
    fn entries<'a>(&'a self, user: &'a User) -> impl Iterator<Item = usize> + 'a {
        let first = user.entries.first().copied().filter(|_| user.is_nameless).unwrap_or(0);
        let mut own = user.entries.iter().filter(|_| !user.is_nameless).peekable();
        let mut defaults = self.accounts.defaults.iter().skip_while(move |index| **index < first).peekable();
        std::iter::from_fn(move || {
            let next_default = defaults.peek().map_or(usize::MAX, |index| **index);
            own.next_if(|index| **index < next_default).or_else(|| defaults.next()).copied()
        })
    }
}

fn same_but_for_case<'a>(names: impl Iterator<Item = (usize, &'a str)>) -> HashSet<usize> {
    let mut first = HashMap::new();
    names
        .filter_map(|(index, name)| Some([first.insert(name.to_lowercase(), index)?, index]))
        .flatten()
        .collect()
}

/// Whether an entry with these conditions could admit a subscriber with some name.
pub(crate) fn may_admit(checks: &[Pair]) -> bool {
    let mut others = checks.iter().filter(|pair| !OF_NAME.iter().any(|name| pair.attribute.is(name)));
    !has_auth_type(checks, "reject")
        && others.all(|pair| matches(std::slice::from_ref(pair), "", false) != Ok(false))
}

/// Evaluates the conditions of an entry. `is_only` tells whether it is the user's only one.
fn matches(checks: &[Pair], user: &str, is_only: bool) -> Result<bool, String> {
    let holds = |Pair { attribute, operator, value, .. }: &Pair| {
        let is_setting = !matches!(attribute.meaning, Meaning::Sent(_)) || *operator != Operator::AddIfAbsent;
        let known = REQUEST.iter().find(|(name, _)| attribute.is(name));
        Some(match operator {
            Operator::AddIfAbsent | Operator::Replace | Operator::Add if is_setting => true,
            Operator::Other => return None,
            _ if let Some((_, values)) = known => values.iter().any(|it| it.eq_ignore_ascii_case(value)),
            _ if attribute.is("User-Name") => value == user,
            _ if attribute.is("Suffix") => user.ends_with(&**value),
            _ if attribute.is("Prefix") => user.starts_with(&**value),
            _ if attribute.is("Realm") && !["NULL", "DEFAULT", "LOCAL"].contains(&&**value) => {
                user.rsplit_once('@').is_some_and(|(_, realm)| realm.eq_ignore_ascii_case(value))
            }
            // The stock file has entries for these.
            _ if attribute.is("Hint") && value.ends_with("SLIP") => false,
            _ if attribute.spelling.to_ascii_lowercase().ends_with("password") => true,
            _ if is_only && OF_LINE.iter().any(|name| attribute.is(name)) => true,
            _ => return None,
        })
    };
    match checks.iter().find(|pair| holds(pair).is_none()) {
        _ if checks.iter().any(|pair| holds(pair) == Some(false)) => Ok(false),
        Some(open) => Err(format!("an entry applies only under a condition on {}", open.attribute.spelling)),
        None => Ok(true),
    }
}

/// Adds one list to the reply, and returns its Fall-Through. An operator sees only what earlier lists have added.
fn merge<'a>(reply: &mut Vec<&'a Pair>, rows: &'a Rows) -> Result<Option<bool>, String> {
    (!rows.has_bad_line).ok_or(BAD_LINE)?;
    let mut earlier = Vec::from_iter(0..reply.len());
    for pair in &rows.pairs {
        let name = &pair.attribute.spelling;
        match pair.attribute.meaning {
            Meaning::FallThrough | Meaning::NotSent => continue,
            Meaning::Unknown => return Err(format!("Holdfast does not know the attribute {name}")),
            Meaning::Sent(_) => {}
        }
        let same = earlier.iter().position(|at| reply[*at].attribute.meaning == pair.attribute.meaning);
        match (pair.operator, same) {
            (Operator::Equals | Operator::Other, _) => {
                return Err(format!("{name} has an operator other than =, := or +="));
            }
            (Operator::AddIfAbsent, Some(_)) => {}
            (Operator::Replace, Some(at)) => reply[earlier.remove(at)] = pair,
            _ => reply.push(pair),
        }
    }
    Ok(fall_through(&rows.pairs))
}

fn has_auth_type(checks: &[Pair], value: &str) -> bool {
    checks.iter().any(|pair| pair.attribute.is("Auth-Type") && pair.value.eq_ignore_ascii_case(value))
}
