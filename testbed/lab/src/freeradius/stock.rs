//! Sets up Debian's default FreeRADIUS configuration, with the symbolic links that an installation creates.
//! Changes the ports, addresses, directories and secret, and the certificate, which is missing without the
//! package `ssl-cert`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use holdfast_host::{Error, Result};

use super::certificates::{self, PASSWORD};
use super::{DEFAULT_CONFIG_DIR, SECRET};

const SITES: &[&str] = &["default", "inner-tunnel"];
const MODULES: &[&str] = &[
    "always",
    "attr_filter",
    "chap",
    "detail",
    "detail.log",
    "digest",
    "dynamic_clients",
    "eap",
    "echo",
    "exec",
    "expiration",
    "expr",
    "files",
    "linelog",
    "logintime",
    "mschap",
    "ntlm_auth",
    "pap",
    "passwd",
    "preprocess",
    "radutmp",
    "realm",
    "replicate",
    "soh",
    "sradutmp",
    "unix",
    "unpack",
    "utf8",
];
/// The secret for localhost in the default `clients.conf`.
const SHIPPED_SECRET: &str = "testing123";

pub(super) fn prepare(
    tree: &Path,
    dir: &Path,
    (auth_port, acct_port): (u16, u16),
    users: &str,
    lines: &str,
) -> Result<()> {
    certificates::copy(&tree.join(DEFAULT_CONFIG_DIR), dir)?;
    let generated = certificates::make(tree, dir, 0)?;
    for (kind, names) in [("sites", SITES), ("mods", MODULES)] {
        for name in names {
            let link = dir.join(format!("{kind}-enabled/{name}"));
            let _ = fs::remove_file(&link);
            symlink(format!("../{kind}-available/{name}"), &link)
                .map_err(|source| Error::io(&link, source))?;
        }
    }
    let here = dir.display();
    edit(
        dir,
        "radiusd.conf",
        &[
            ("= /usr/lib/freeradius", &format!("= {}/usr/lib/freeradius", tree.display())),
            ("= /etc/freeradius/3.0", &format!("= {here}")),
            ("= /var/log/freeradius", &format!("= {here}")),
            ("run_dir = ${localstatedir}/run/${name}", &format!("run_dir = {here}")),
            ("user = freerad", ""),
            ("group = freerad", ""),
        ],
    )?;
    let (auth, acct) = (format!("port = {auth_port}"), format!("port = {acct_port}"));
    let site = dir.join("sites-available/default");
    let text = fs::read_to_string(&site).map_err(|source| Error::io(&site, source))?;
    // The `listen` sections alternate between authentication and accounting, for IPv4 and then IPv6.
    let mut ports = [&auth, &acct].into_iter().cycle();
    let text: String = text
        .split_inclusive('\n')
        .map(|line| match line.trim() {
            "port = 0" => format!("{}\n", ports.next().expect("the port iterator is infinite")),
            "ipaddr = *" => "ipaddr = 127.0.0.1\n".to_owned(),
            line if line.starts_with("ipv6addr = ::") => "ipv6addr = ::1\n".to_owned(),
            "post-auth {" => format!("post-auth {{\n{lines}\n"),
            _ => line.to_owned(),
        })
        .collect();
    fs::write(&site, text).map_err(|source| Error::io(&site, source))?;
    let certificates = generated.ca.parent().unwrap_or(dir).display().to_string();
    edit(
        dir,
        "mods-available/eap",
        &[
            ("/etc/ssl/private/ssl-cert-snakeoil.key", &format!("{certificates}/server.key")),
            ("/etc/ssl/certs/ssl-cert-snakeoil.pem", &format!("{certificates}/server.pem")),
            ("/etc/ssl/certs/ca-certificates.crt", &format!("{certificates}/ca.pem")),
            ("private_key_password = whatever", &format!("private_key_password = {PASSWORD}")),
        ],
    )?;
    edit(dir, "clients.conf", &[(SHIPPED_SECRET, SECRET)])?;
    let authorize = dir.join("mods-config/files/authorize");
    let shipped = fs::read_to_string(&authorize).map_err(|source| Error::io(&authorize, source))?;
    fs::write(&authorize, format!("{users}\n{shipped}")).map_err(|source| Error::io(&authorize, source))
}

/// Replaces texts in a file of the configuration. Each must occur.
pub(super) fn edit(dir: &Path, file: &str, changes: &[(&str, &str)]) -> Result<()> {
    let path = dir.join(file);
    let mut text = fs::read_to_string(&path).map_err(|source| Error::io(&path, source))?;
    for (from, to) in changes {
        if !text.contains(from) {
            return Err(Error::unmet(format!("the shipped {file} has no {from:?}")));
        }
        text = text.replace(from, to);
    }
    fs::write(&path, text).map_err(|source| Error::io(&path, source))
}
