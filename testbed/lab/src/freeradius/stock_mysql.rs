//! Debian's default configuration with MariaDB: SQL accounting, Simultaneous-Use, `sqlippool` and `sqlcounter` are
//! switched on, and the schema and the queries are unchanged.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use holdfast_host::apt::install_missing;
use holdfast_host::{Error, Result};

use super::stock::{self, edit};
use super::{FreeRadius, PACKAGES, STANDARD_PORTS, certificates, sqlcounter};
use crate::apt::DebianRelease;
use crate::cleanup;
use crate::mariadb::MariaDb;

/// A file of the configuration, a text in it, and the replacement of that text.
pub type ConfigEdit<'a> = (&'a str, &'a str, &'a str);

/// FreeRADIUS before 3.2.5 does not sign its replies by default.
const SIGN: &str = "update reply {\nMessage-Authenticator := 0x00\n}";

impl FreeRadius {
    /// Downloads what [`Self::start_with_mariadb`] needs. This needs the host's network.
    pub fn fetch_with_mysql() -> Result<PathBuf> {
        install_missing(certificates::NEEDED)?;
        DebianRelease::host().unpacked(&[PACKAGES, &["freeradius-mysql"]].concat())
    }

    /// Creates the tables, and starts a server on the standard ports of loopback. Call it inside a network namespace.
    pub fn start_with_mariadb(database: &MariaDb, edits: &[ConfigEdit<'_>]) -> Result<Self> {
        let io = |source| Error::io("FreeRADIUS", source);
        let (tree, temporary) =
            (Self::fetch_with_mysql()?, cleanup::temporary_dir("holdfast-freeradius-").map_err(io)?);
        let dir = temporary.path();
        stock::prepare(&tree, dir, STANDARD_PORTS, "", SIGN)?;
        for (module, schema) in [("sql", "main"), ("sqlippool", "ippool")] {
            symlink(format!("../mods-available/{module}"), dir.join("mods-enabled").join(module))
                .map_err(io)?;
            let schema = dir.join(format!("mods-config/sql/{schema}/mysql/schema.sql"));
            database.query(&fs::read_to_string(schema).map_err(io)?)?;
        }
        fs::write(dir.join("dictionary"), sqlcounter::DICTIONARY).map_err(io)?;
        fs::write(dir.join("mods-enabled/volume"), sqlcounter::MODULE).map_err(io)?;
        enable_sql(dir)?;
        edits.iter().try_for_each(|(file, from, to)| edit(dir, file, &[(from, to)]))?;
        Self::run(&tree, None, temporary, STANDARD_PORTS)
    }
}

fn enable_sql(dir: &Path) -> Result<()> {
    let connection = [
        ("dialect = \"sqlite\"", "dialect = \"mysql\""),
        ("driver = \"rlm_sql_null\"", "driver = \"rlm_sql_mysql\"\nserver = \"127.0.0.1\""),
        ("\ttls {", "\tunused_tls {"),
    ];
    edit(dir, "mods-available/sql", &connection)?;
    edit(dir, "mods-available/detail", &[("\n\tfilename = ", "\n\tfilename = ${logdir}/records\n#")])?;
    let site = [
        ("\n#\tsqlippool\n", "\nsqlippool\n"),
        ("\nsession {", "\nsession {\nsql"),
        ("\n\tlogintime\n", &format!("\nlogintime{}", sqlcounter::AUTHORIZE)),
        ("\tPost-Auth-Type REJECT {", &format!("\tPost-Auth-Type REJECT {{\n{SIGN}")),
    ];
    edit(dir, "sites-available/default", &site)
}
