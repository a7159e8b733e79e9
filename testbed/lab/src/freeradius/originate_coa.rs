//! Configures FreeRADIUS to send Disconnect requests, based on its `originate-coa` example.

use super::SECRET;
use super::configuration::ExtraConfig;

pub(super) fn disconnect_on_start(port: u16, lines: &str) -> ExtraConfig {
    let sites = format!(
        r#"
home_server lns {{
  type = coa
  ipaddr = 127.0.0.1
  port = {port}
  secret = {SECRET}
  coa {{
    irt = 1
    mrt = 2
    mrc = 3
    mrd = 10
  }}
}}
home_server_pool lns {{
  type = fail-over
  home_server = lns
  virtual_server = originate-coa
}}
server originate-coa {{
  pre-proxy {{
{lines}
  }}
}}"#
    );
    let accounting = r#"
    if (&User-Name == "ada" && &Acct-Status-Type == Start) {
      update disconnect {
        &User-Name = "%{User-Name}"
        &Acct-Session-Id = "%{Acct-Session-Id}"
        &Home-Server-Pool = "lns"
      }
    }"#;
    ExtraConfig { sites, accounting: accounting.to_owned(), ..ExtraConfig::default() }
}
