//! Writes a draft as a commented TOML file.

use std::fmt::Write;

use super::SourceFormat;
use super::draft::{DraftConfig, DraftKeyValue, DraftTable, SECTIONS, ValueOrList, ValueWithOrigin};
use super::notes::{self, NoteSeverity, sanitize_name};

/// A list with at most this many values is written on one line.
const SHORT_LIST: usize = 3;

/// The comment above the first table of each section.
const SECTION_COMMENTS: [(&str, &str); 17] = [
    ("node", "The name of this node, and the addresses on which it listens for LACs."),
    ("tun", "The interface that carries subscribers' packets to the core."),
    ("l2tp", "L2TP tunnel settings."),
    ("ppp", "PPP options that are negotiated with subscribers."),
    ("login", "Rules for every login."),
    ("aaa", "How subscribers are authenticated, and how this LNS identifies itself to RADIUS servers."),
    ("radius", "RADIUS servers."),
    ("rate_attribute", "RADIUS attributes that carry rate limits."),
    ("accounting", "Acct-Interim-Interval in an Access-Accept overrides this interval."),
    ("coa", "Where Disconnect-Requests and CoA-Requests are received."),
    ("coa_client", "Clients that may send Disconnect-Requests and CoA-Requests."),
    (
        "pool",
        "Addresses for subscribers. A pool with default = false is used only when it is selected by name.",
    ),
    ("lac", "LACs that may open tunnels. Add your LACs' addresses, and a [[lac]] for each carrier."),
    ("forward", "Tunnel switching: these subscribers are served by another LNS."),
    ("policy", "Rate limits and timeouts. RADIUS selects a policy by Filter-Id."),
    ("filter", "Packet filters for sessions. RADIUS selects a filter by Filter-Id."),
    ("user", "Local subscriber accounts."),
];

/// Renders the whole file. `names` holds the names of the old files, by file index.
pub(crate) fn file(draft: &DraftConfig, format: SourceFormat, names: &[String]) -> String {
    let mut text = format!(
        "# Holdfast, an L2TP Network Server. Imported from {} ({}). The comment after a value names its \
         source line.\n\
         # Keys that are not set here have their default values; see docs/configuration.md.\n\
         # This file contains secrets: keep its mode at 0600.\n",
        sanitize_name(&names[0]),
        format.program(),
    );
    let heading = format!("Read this first. These things differ from {}:", format.program());
    write_notes(&mut text, &heading, NoteSeverity::Change, draft, names);
    for (section, is_list) in SECTIONS {
        // Keep an empty table in an array of tables, because it shows that something must be filled in.
        let tables = draft.all(section).filter(|table| is_list || !table.entries.is_empty());
        for (index, table) in tables.enumerate() {
            text.push('\n');
            let about = SECTION_COMMENTS.iter().find(|(name, _)| index == 0 && *name == section);
            comment(&mut text, about.map(|(_, about)| *about));
            write_table(&mut text, table, is_list, names);
        }
    }
    for suggestion in &draft.suggestions {
        text.push('\n');
        comment(&mut text, Some(suggestion));
    }
    write_notes(&mut text, "Not carried over:", NoteSeverity::Unused, draft, names);
    text
}

fn write_notes(text: &mut String, heading: &str, kind: NoteSeverity, draft: &DraftConfig, names: &[String]) {
    let notes = notes::texts(draft.left(), kind, |file| match file {
        0 => "line ".to_owned(),
        file => format!("{}:", sanitize_name(&names[file])),
    });
    if !notes.is_empty() {
        text.push('\n');
        comment(text, Some(heading));
        notes.iter().for_each(|line| comment(text, Some(&format!("* {line}"))));
    }
}

fn write_table(text: &mut String, table: &DraftTable, is_list: bool, names: &[String]) {
    comment(text, table.remark.as_deref());
    let (open, close) = if is_list { ("[[", "]]") } else { ("[", "]") };
    writeln!(text, "{open}{}{close}", table.section).expect("write to a String");
    for entry in &table.entries {
        comment(text, entry.remark.as_deref());
        write_entry(text, entry, names);
    }
}

fn write_entry(text: &mut String, entry: &DraftKeyValue, names: &[String]) {
    let key = entry.key;
    match &entry.setting {
        ValueOrList::One(item) => {
            let from = origins(std::slice::from_ref(item), names);
            writeln!(text, "{key} = {}{from}", item.value)
        }
        ValueOrList::List(items) if items.len() <= SHORT_LIST => {
            let values: Vec<String> = items.iter().map(|item| item.value.to_string()).collect();
            writeln!(text, "{key} = [{}]{}", values.join(", "), origins(items, names))
        }
        ValueOrList::List(items) => {
            let lines = items.iter().map(|item| {
                let from = origins(std::slice::from_ref(item), names);
                format!("    {},{from}\n", item.value)
            });
            writeln!(text, "{key} = [\n{}]", lines.collect::<String>())
        }
    }
    .expect("write to a String");
}

/// Formats the source comment of a value: ` # line 7` for the main file, or ` # ip_pool:7` for another file.
fn origins(items: &[ValueWithOrigin], names: &[String]) -> String {
    let mut locations: Vec<String> = items
        .iter()
        .filter_map(|item| item.origin.as_ref())
        .map(|origin| match origin.file {
            0 => format!("line {}", origin.line),
            file => format!("{}:{}", sanitize_name(&names[file]), origin.line),
        })
        .collect();
    locations.dedup();
    if locations.is_empty() {
        return String::new();
    }
    format!(" # {}", locations.join(", "))
}

/// Appends a comment, with `#` before each line.
fn comment(text: &mut String, comment: Option<&str>) {
    for line in comment.into_iter().flat_map(str::lines) {
        writeln!(text, "# {}", line.replace(char::is_control, "?")).expect("write to a String");
    }
}
