//! SQL accounting, Simultaneous-Use and leases by `sqlippool`, over SQLite, with the queries and tables that
//! FreeRADIUS ships.

use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use holdfast_host::{Error, Result};

use super::DEFAULT_CONFIG_DIR;
use super::configuration::ExtraConfig;

/// The condition that selects the database's users.
const USERS: &str = "&User-Name =~ /^q/";

/// Writes the schema and query files, and returns the configuration that uses them.
pub(super) fn prepare(tree: &Path, dir: &Path, leases: &[Ipv4Addr]) -> Result<ExtraConfig> {
    let shipped = tree.join(DEFAULT_CONFIG_DIR);
    let read = |path: &str| {
        let path = shipped.join("mods-config/sql").join(path);
        fs::read_to_string(&path).map_err(|source| Error::io(&path, source))
    };
    let write = |name: &str, text: &str| {
        let path = dir.join(name);
        fs::write(&path, text).map_err(|source| Error::io(&path, source))
    };
    let mut schema = read("main/sqlite/schema.sql")? + &read("ippool/sqlite/schema.sql")?;
    for (number, address) in leases.iter().enumerate() {
        writeln!(
            schema,
            "INSERT INTO radippool (id, pool_name, framedipaddress, expiry_time) \
             VALUES ({number}, 'sql', '{address}', datetime('now', '-1 day'));"
        )
        .expect("writing to a string cannot fail");
    }
    write("schema.sql", &schema)?;
    write("accounting.conf", &without_verification(&read("main/sqlite/queries.conf")?))?;
    write("leases.conf", &add_missing_and(&read("ippool/sqlite/queries.conf")?))?;
    Ok(ExtraConfig {
        modules: modules(dir),
        policies: format!("  $INCLUDE {}/policy.d/accounting", shipped.display()),
        preacct: "    acct_unique".to_owned(),
        accounting: format!("    if ({USERS}) {{\n      sql\n      sqlippool\n    }}"),
        session: "    sql".to_owned(),
        post_auth: "    if (&control:Pool-Name) {\n      sqlippool\n    }".to_owned(),
        ..ExtraConfig::default()
    })
}

/// Removes `simul_verify_query`, which wrongly searches by group name instead of user name and finds no
/// session. FreeRADIUS skips the step without it.
fn without_verification(queries: &str) -> String {
    let Some(start) = queries.find("\nsimul_verify_query") else {
        return queries.to_owned();
    };
    let end = queries[start..].find("\n\n").map_or(queries.len(), |end| start + end);
    [&queries[..start], &queries[end..]].concat()
}

/// Fixes the SQLite query for a free address, which lacks an AND.
fn add_missing_and(queries: &str) -> String {
    queries
        .replace("'%{control:${pool_name}}' \\\n\texpiry_time", "'%{control:${pool_name}}' AND expiry_time")
}

fn modules(dir: &Path) -> String {
    let dir = dir.display();
    format!(
        r#"
  expr {{
  }}
  sql {{
    driver = "rlm_sql_sqlite"
    dialect = "sqlite"
    sqlite {{
      filename = "{dir}/database"
      busy_timeout = 5000
      bootstrap = "{dir}/schema.sql"
    }}
    acct_table1 = "radacct"
    acct_table2 = "radacct"
    postauth_table = "radpostauth"
    authcheck_table = "radcheck"
    groupcheck_table = "radgroupcheck"
    authreply_table = "radreply"
    groupreply_table = "radgroupreply"
    usergroup_table = "radusergroup"
    client_table = "nas"
    group_attribute = "SQL-Group"
    pool {{
      start = ${{thread[pool].max_servers}}
      min = ${{thread[pool].max_servers}}
      max = ${{thread[pool].max_servers}}
      spare = 0
    }}
    $INCLUDE {dir}/accounting.conf
  }}
  sqlippool {{
    sql_module_instance = "sql"
    dialect = "sqlite"
    pool_name = "Pool-Name"
    ippool_table = "radippool"
    lease_duration = 3600
    attribute_name = Framed-IP-Address
    req_attribute_name = Framed-IP-Address
    pool_key = "%{{NAS-Port}}"
    $INCLUDE {dir}/leases.conf
  }}"#
    )
}
