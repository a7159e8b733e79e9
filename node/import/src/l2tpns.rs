//! Imports l2tpns's `startup-config`, and the `ip_pool` and `users` files next to it.
//!
//! `startup-config` is a list of commands for l2tpns's CLI. `settings` and `login` convert the variables to
//! Holdfast's keys, `forward` converts tunnel switching, and `access_list` the filters. `unsupported` has the
//! notes on everything else.

mod access_list;
mod forward;
mod login;
mod pool;
mod settings;
mod tokenizer;
mod unsupported;

use std::collections::BTreeMap;

use super::draft::{DraftConfig, ValueWithOrigin};
use super::source::{Files, SourceError, SourceLine, SourceLocation};
use access_list::AccessList;
use forward::SetForwardCommand;

/// The paths of l2tpns's other files.
const POOL_FILE: &str = "/etc/l2tpns/ip_pool";
const USERS_FILE: &str = "/etc/l2tpns/users";

/// The value of an l2tpns variable, with its source line.
#[derive(Clone, Debug)]
struct Variable {
    value: String,
    origin: SourceLocation,
    is_latin1: bool,
}

/// The file's commands, grouped by kind.
#[derive(Debug, Default)]
struct ParsedCommands {
    variables: BTreeMap<String, Variable>,
    lists: BTreeMap<String, AccessList>,
    /// The name of the list that rules are added to.
    current_list: String,
    forwards: Vec<SetForwardCommand>,
    /// Whether the plugin `autothrottle` is loaded.
    throttles: bool,
    bgp: BgpSettings,
}

/// The settings of l2tpns's built-in BGP speaker.
#[derive(Debug, Default)]
struct BgpSettings {
    local_as: Option<String>,
    /// The neighbours, each with its AS number if one is set.
    neighbours: BTreeMap<String, Option<String>>,
}

/// Converts the l2tpns configuration into `draft`.
///
/// # Errors
/// The file is not an l2tpns configuration.
pub(crate) fn read(files: &mut Files<'_, '_>, draft: &mut DraftConfig) -> Result<(), SourceError> {
    let lines = files.take_first();
    let mut commands = ParsedCommands::default();
    let mut understood = false;
    for line in &lines {
        let words = tokenizer::words(&line.text);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        understood |= parse_command(line, &words, &mut commands, draft);
    }
    if !understood {
        return Err(SourceError::Foreign {
            name: files.first_name().to_owned(),
            program: "l2tpns",
            hint: "specify the startup-config file, which has lines such as: set l2tp_secret \"...\"",
        });
    }
    let ParsedCommands { variables, lists, forwards, throttles, bgp, .. } = commands;
    let ranges = files.more(POOL_FILE)?.map(|lines| pool::ranges(&lines, &variables, draft));
    settings::convert_variables(variables, ranges, forwards, throttles, draft);
    lists.into_values().for_each(|list| list.add_to_draft(draft));
    draft.suggestions.extend(bgp.suggestion());
    if let Ok(lines) = files.more(USERS_FILE)? {
        accounts(&lines, draft);
    }
    Ok(())
}

/// Splits a list such as `bind_multi_address`, whose entries are separated by commas, whitespace or both.
fn split_list(addresses: &str) -> impl Iterator<Item = &str> {
    addresses.split([',', ' ', '\t']).filter(|address| !address.is_empty())
}

/// Processes one line. Returns whether it is a known l2tpns command.
fn parse_command(
    line: &SourceLine,
    words: &[&str],
    commands: &mut ParsedCommands,
    draft: &mut DraftConfig,
) -> bool {
    let origin = |what: &str| line.origin(what);
    match words {
        [] => return false,
        ["set", name, value] => {
            let origin = origin(&format!("set {name}"));
            let (value, is_latin1) = ((*value).to_owned(), line.is_latin1);
            let new = Variable { value, origin, is_latin1 };
            if let Some(old) = commands.variables.insert((*name).to_owned(), new) {
                let text = format!("line {} sets it again, and the last value applies", line.number);
                draft.leave(old.origin, text);
            }
        }
        ["set", name, ..] => {
            draft.warn(
                origin(&format!("set {name}")),
                "is left out, as in l2tpns: it has no value, or several; a value with spaces needs quotes",
            );
        }
        ["load", "plugin", name] => commands.plugin(name, origin(&format!("load plugin {name}")), draft),
        ["ip", "access-list", kind @ ("standard" | "extended"), name] => {
            // A list that is opened again gets more rules.
            let new =
                || AccessList::new(name, *kind == "extended", origin(&format!("ip access-list {name}")));
            commands.lists.entry((*name).to_owned()).or_insert_with(new);
            (*name).clone_into(&mut commands.current_list);
        }
        [action @ ("permit" | "deny"), rule @ ..] => match commands.lists.get_mut(&commands.current_list) {
            Some(list) => list.rule(action, rule, origin(action), draft),
            None => draft.warn(origin(action), "is left out: it does not follow an ip access-list"),
        },
        ["exit" | "end"] => {}
        ["router", "bgp", number] => {
            commands.bgp.local_as = Some((*number).to_owned());
            draft.leave(origin("router bgp"), unsupported::BGP);
        }
        ["neighbour" | "neighbor", peer, rest @ ..] => {
            let system = commands.bgp.neighbours.entry((*peer).to_owned()).or_default();
            if let ["remote-as", number] = rest {
                *system = Some((*number).to_owned());
            }
            draft.leave(origin("neighbour"), unsupported::BGP);
        }
        ["setforward", rest @ ..] => commands.forward(line, rest, draft),
        [first, ..] => {
            draft.warn(
                origin(first),
                "is left out: the import does not know this command; check whether it is misspelt or \
                 abbreviated",
            );
            return false;
        }
    }
    true
}

impl ParsedCommands {
    fn plugin(&mut self, name: &str, origin: SourceLocation, draft: &mut DraftConfig) {
        let name = name.trim_end_matches(".so");
        self.throttles |= name == "autothrottle";
        if name == "stripdomain" {
            draft.section("login").set("strip_realm", ValueWithOrigin::new(true, origin.clone()));
        }
        unsupported::note_plugin(name, origin, draft);
    }

    /// Adds a `setforward` command. A later command for the same mask replaces the earlier one.
    fn forward(&mut self, line: &SourceLine, words: &[&str], draft: &mut DraftConfig) {
        let Some(new) = SetForwardCommand::read(line, words, draft) else {
            return;
        };
        match self.forwards.iter_mut().find(|old| old.mask == new.mask) {
            Some(old) => {
                let why = format!("line {} sets this mask again, and the last command applies", line.number);
                draft.leave(std::mem::replace(old, new).origin, why);
            }
            None => self.forwards.push(new),
        }
    }
}

/// Adds a note for each account of l2tpns's CLI. These accounts are not converted.
fn accounts(lines: &[SourceLine], draft: &mut DraftConfig) {
    let used = lines.iter().filter(|line| !line.text.is_empty() && !line.text.starts_with('#'));
    for line in used {
        let name = line.text.split(':').next().unwrap_or_default();
        draft.leave(
            line.origin(name),
            "is an account for l2tpns's command line; the holdfast commands are available to root and to \
             members of the group that [api] group names",
        );
    }
}

impl BgpSettings {
    /// Returns an `[anycast]` section with these BGP settings. It is written as a comment, because it needs
    /// BIRD on the same host.
    fn suggestion(self) -> Option<String> {
        let local_as = self.local_as?;
        let number = |text: &str| text.parse::<u32>().ok();
        let local_as = number(&local_as)?;
        let routers: Vec<String> = self.neighbours.keys().map(|peer| format!("{peer:?}")).collect();
        let remote = self.neighbours.values().flatten().find_map(|system| number(system));
        let remote = remote.map_or_else(String::new, |system| format!("neighbour_as = {system}\n"));
        Some(format!(
            "Holdfast announces routes through BIRD 2, which runs on the same host (see \
             docs/cluster.md).\n\
             To use BGP, uncomment this section and set addresses to the address that LACs dial:\n\
             [anycast]\n\
             addresses = [\"192.0.2.1\"]\n\
             local_as = {local_as}\n\
             {remote}neighbours = [{}]",
            routers.join(", ")
        ))
    }
}
