//! Converts l2tpns's tunnel switching: `setforward`, and the tunnel attributes of RADIUS replies. l2tpns
//! applies both unless `disable_lac_func` is set.

use std::net::{Ipv4Addr, SocketAddrV4};

use crate::NOT_UTF8;
use crate::draft::{DraftConfig, DraftTable, ValueWithOrigin};
use crate::source::{SourceLine, SourceLocation};

const MALFORMED: &str = "is left out, so the sessions of these users are not switched: the command is not \
                         of the form MASK ADDRESS PORT SECRET";

/// One `setforward` command.
#[derive(Debug)]
pub(crate) struct SetForwardCommand {
    /// A session is relayed to `endpoint` if its user name contains this text.
    pub mask: String,
    endpoint: SocketAddrV4,
    secret: String,
    pub origin: SourceLocation,
}

impl SetForwardCommand {
    /// Reads the words after `setforward`, or notes why they cannot be read.
    pub(super) fn read(line: &SourceLine, words: &[&str], draft: &mut DraftConfig) -> Option<Self> {
        let origin = line.origin("setforward");
        let read = || {
            let [mask, address, port, secret] = words else {
                return None;
            };
            Some(Self {
                mask: (*mask).to_owned(),
                endpoint: SocketAddrV4::new(address.parse().ok()?, port.parse().ok()?),
                secret: (*secret).to_owned(),
                origin: origin.clone(),
            })
        };
        let forward = read();
        match &forward {
            None => draft.warn(origin, MALFORMED),
            Some(forward) if line.is_latin1 && !forward.secret.is_ascii() => draft.warn(origin, NOT_UTF8),
            Some(_) => {}
        }
        forward
    }

    /// Builds the `[[forward]]` table. `number` makes its name unique.
    pub(super) fn table(self, number: usize, source: Option<&(Ipv4Addr, SourceLocation)>) -> DraftTable {
        let item = |text: String| ValueWithOrigin::new(text, self.origin.clone());
        let mut table = DraftTable::new("forward", Some(self.origin.clone()));
        table.set("name", item(format!("forward-{number}")));
        table.list("users", vec![item(format!("*{}*", self.mask))]);
        table.list("endpoints", vec![item(self.endpoint.to_string())]);
        if !self.secret.is_empty() {
            table.set("secret", item(self.secret.clone()));
        }
        if let Some((address, origin)) = source {
            table.set("source", ValueWithOrigin::new(address.to_string(), origin.clone()));
        }
        table
    }
}
