//! `holdfast sites`: lists the site-to-site tunnels and their state.

use holdfast_api::frontend::human;
use holdfast_api::{Reply, Request, SiteInfo};

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::request::list;
use super::{CliError, NodeArgs};

/// `holdfast sites`
pub(super) fn sites(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    let table = TextTable::new([
        ("SITE", Left),
        ("STATE", Left),
        ("UPTIME", Right),
        ("ENDPOINT", Left),
        ("ADDRESS", Left),
        ("PREFIX", Left),
        ("SESSION", Left),
        ("LAST FAILURE", Left),
    ]);
    let pick = |reply| match reply {
        Reply::Site(info) => Some(*info),
        _ => None,
    };
    list(node, Request::Sites, ListPrinter::new(format, "site", table, site_row), pick)
}

fn site_row(info: &SiteInfo) -> [String; 8] {
    let is_up = info.state == "up";
    let session = format!("{}/{}", info.tunnel_id, info.session_id);
    [
        info.name.clone(),
        info.state.clone(),
        if is_up { human::duration(info.age_seconds) } else { String::new() },
        info.endpoint.clone(),
        info.address.clone(),
        info.prefix.clone(),
        if info.session_id > 0 { session } else { String::new() },
        info.last_end.clone(),
    ]
}
