//! A prepaid data volume with `sqlcounter`, configured as in the manual.

use std::fs;
use std::path::Path;

use holdfast_host::{Error, Result};

use super::configuration::ExtraConfig;
use super::database;

pub(super) const DICTIONARY: &str = "
ATTRIBUTE Max-Volume 3000 integer64
ATTRIBUTE Volume-Left 3001 integer64
";

pub(super) const MODULE: &str = r#"
sqlcounter volume {
    sql_module_instance = sql
    counter_name = Used-Volume
    check_name = Max-Volume
    reply_name = Volume-Left
    key = User-Name
    reset = never
    query = "SELECT COALESCE(SUM(acctinputoctets + acctoutputoctets), 0) FROM radacct WHERE username = '%{User-Name}'"
}
"#;

pub(super) const AUTHORIZE: &str = r#"
volume
if (&reply:Volume-Left) {
    update reply {
        Mikrotik-Total-Limit := "%{expr:%{reply:Volume-Left} & 4294967295}"
        Mikrotik-Total-Limit-Gigawords := "%{expr:%{reply:Volume-Left} >> 32}"
    }
}
"#;

pub(super) fn prepare(tree: &Path, dir: &Path) -> Result<ExtraConfig> {
    let path = dir.join("dictionary");
    fs::write(&path, DICTIONARY).map_err(|source| Error::io(&path, source))?;
    let mut config = database::prepare(tree, dir, &[])?;
    config.modules += MODULE;
    config.authorize += AUTHORIZE;
    Ok(config)
}
