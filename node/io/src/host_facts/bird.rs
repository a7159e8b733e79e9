//! BIRD's version, protocols and BFD sessions, from its control socket.

use std::io;
use std::path::Path;

use holdfast_telemetry::redaction::{PersonalData, mask_addresses};

use super::section;
use crate::anycast::bird_client::BirdClient;

const COMMANDS: [&str; 4] = ["show status", "show protocols all", "show bfd sessions", "show memory"];
/// The reply codes of the version, the status, the protocol list, the memory use and the BFD sessions.
const SHOWN_CODES: [&str; 7] = ["1000", "1011", "0013", "2002", "1002", "1018", "1020"];
/// The reply code of a protocol's details, and how the shown details begin. Others, such as descriptions, are free
/// text.
const DETAILS_CODE: &str = "1006";
const SHOWN_DETAILS: &str = "BGP state:,Neighbor address:,Neighbor AS:,Local AS:,Session:,Source address:,\
    Hold timer:,Keepalive timer:,Connect delay:,Error wait:,Last error:,Channel ,State:,Table:,Peer table:,\
    Preference:,Input filter:,Output filter:,Routes:,Route change stats:,Import updates:,Import withdraws:,\
    Export updates:,Export withdraws:,BGP Next hop:";

pub fn bird(socket: &Path, personal: PersonalData) -> io::Result<String> {
    let mut client = BirdClient::new(socket.to_owned());
    let mut text = String::new();
    for command in COMMANDS {
        text += &section(command, &shown_lines(&client.query(command)?));
    }
    // A BGP or BFD neighbour can be a subscriber.
    Ok(match personal {
        PersonalData::Withheld => mask_addresses(&text),
        PersonalData::Included => text,
    })
}

/// A line starts with its code, or with a space if it has the code of the previous line.
fn shown_lines(reply: &str) -> String {
    let (mut code, mut shown) = ("", Vec::new());
    for line in reply.lines() {
        let text = line.strip_prefix(' ').unwrap_or_else(|| {
            code = line.get(..4).unwrap_or_default();
            line.get(5..).unwrap_or_default()
        });
        let is_listed = SHOWN_DETAILS.split(',').any(|start| text.trim_start().starts_with(start));
        if SHOWN_CODES.contains(&code) || (code == DETAILS_CODE && is_listed) {
            shown.push(text);
        }
    }
    shown.join("\n")
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_listed_lines_are_shown() {
        let reply = "1002-r1 BGP up\n1006-  Description: planted\n   BGP state: Active\n   Password: planted\n\
                     1099-planted\n State: planted\n0000 \n";
        assert_eq!(super::shown_lines(reply), "r1 BGP up\n  BGP state: Active");
    }
}
