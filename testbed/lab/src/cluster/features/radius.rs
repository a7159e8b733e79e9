//! The users of the FreeRADIUS server, and the RADIUS and CoA settings of the nodes.

use std::fmt::Write as _;
use std::net::Ipv4Addr;

use crate::cluster::standing_checks::CANARY;
use crate::cluster::topology::CORE;
use crate::freeradius::SECRET;

/// User name pattern, with a number for the `%`. All these users share one password.
pub const USER: &str = "r%";
pub const PASSWORD: &str = "known to RADIUS alone";
/// Reply attributes for every user. 60 s is the shortest interim interval.
const REPLY_ATTRIBUTES: &str = "    Class = 0x676f6c64,\n    Acct-Interim-Interval = 60\n";
/// Every Nth subscriber gets a fixed address from RADIUS, outside all pools.
const FIXED_EVERY: u32 = 4;
const FIRST_FIXED: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
const FIXED: u32 = 70;
/// The port of CoA and Disconnect.
pub const COA_PORT: u16 = 3799;
/// The number of subscribers in the SQL database.
pub const SUBSCRIBERS: u8 = 24;

/// Returns the nodes' RADIUS and CoA configuration. Local users come first, because other scenarios use them.
pub fn sections() -> String {
    format!(
        "[aaa]\nlocal = \"first\"\n\n[[radius]]\naddress = \"{CORE}\"\nsecret = \"{SECRET}\"\ntimeout = \"1s\"\n\n\
         [coa]\nlisten = [\"0.0.0.0:{COA_PORT}\"]\n\n[[coa_client]]\naddress = \"{CORE}\"\nsecret = \"{SECRET}\"\n\n"
    )
}

/// The server's `users` file.
pub fn users() -> String {
    let mut text = database_users();
    for number in 0..FIXED {
        let (name, address) =
            (name_of(number * FIXED_EVERY), Ipv4Addr::from(u32::from(FIRST_FIXED) + number));
        writeln!(
            text,
            "{name} Cleartext-Password := \"{PASSWORD}\"\n    Framed-IP-Address = {address},\n{REPLY_ATTRIBUTES}"
        )
        .expect("writing to a string cannot fail");
    }
    // The canaries log in during every fault, so they are the most likely to lose a rate limit.
    text += &format!(
        "DEFAULT User-Name =~ \"^{CANARY}\", Cleartext-Password := \"{PASSWORD}\"\n    \
         WISPr-Bandwidth-Max-Down = 1000000000,\n{REPLY_ATTRIBUTES}\n"
    );
    text + &format!("DEFAULT Cleartext-Password := \"{PASSWORD}\"\n{REPLY_ATTRIBUTES}")
}

pub fn name_of(subscriber: u32) -> String {
    USER.replace('%', &subscriber.to_string())
}

/// Returns the SQL pool, with two addresses per subscriber. The scenario has more logins than that, so leaked
/// leases exhaust the pool.
pub fn leases() -> Vec<Ipv4Addr> {
    (1..=2 * SUBSCRIBERS).map(|last| Ipv4Addr::new(198, 18, 9, last)).collect()
}

/// Returns the `users` file entry for names that begin with `q`, which get their addresses from the SQL pool.
fn database_users() -> String {
    format!(
        "DEFAULT User-Name =~ \"^q\", Cleartext-Password := \"{PASSWORD}\", Simultaneous-Use := 1, Pool-Name := \"sql\"\n    Class = 0x73716c\n"
    )
}
