//! Generates `radiusd.conf` for a server with a `users` file and optional extra sections.

use std::net::Ipv4Addr;
use std::path::Path;

use super::SECRET;

/// Extra configuration lines, by section.
#[derive(Debug, Default)]
pub(super) struct ExtraConfig {
    pub(super) modules: String,
    pub(super) policies: String,
    /// Top-level lines, outside the default virtual server.
    pub(super) sites: String,
    pub(super) authorize: String,
    pub(super) preacct: String,
    pub(super) accounting: String,
    pub(super) session: String,
    pub(super) post_auth: String,
}

/// Returns the whole `radiusd.conf`: a `users` file with PAP, CHAP and MS-CHAPv2, without proxying or a
/// database. This FreeRADIUS version adds a Message-Authenticator to replies only if configured to.
pub(super) fn configuration(
    tree: &Path,
    dir: &Path,
    address: Ipv4Addr,
    (auth_port, acct_port): (u16, u16),
    more: &ExtraConfig,
) -> String {
    let (tree, dir) = (tree.display(), dir.display());
    let ExtraConfig { modules, policies, sites, authorize, preacct, accounting, session, post_auth } = more;
    format!(
        r#"
prefix = {dir}
libdir = {tree}/usr/lib/freeradius
raddbdir = {dir}
logdir = {dir}
run_dir = {dir}
name = freeradius
max_request_time = 30
cleanup_delay = 5
max_requests = 16384
hostname_lookups = no
security {{
  reject_delay = 0
  status_server = yes
}}
thread pool {{
  start_servers = 1
  max_servers = 4
  min_spare_servers = 1
  max_spare_servers = 4
}}
client lab {{
  ipaddr = 0.0.0.0/0
  secret = {SECRET}
  require_message_authenticator = yes
}}
modules {{
  pap {{
  }}
  chap {{
  }}
  mschap {{
    use_mppe = yes
  }}
  files {{
    usersfile = {dir}/users
  }}
  detail requests {{
    filename = {dir}/requests
    header = "%t"
    permissions = 0600
    suppress {{
      User-Password
    }}
  }}
  detail records {{
    filename = {dir}/records
    header = "%t"
    permissions = 0600
  }}
{modules}
}}
policy {{
{policies}
}}
{sites}
server default {{
  listen {{
    type = auth
    ipaddr = {address}
    port = {auth_port}
  }}
  listen {{
    type = acct
    ipaddr = {address}
    port = {acct_port}
  }}
  authorize {{
    requests
    chap
    mschap
    files
{authorize}
    pap
  }}
  authenticate {{
    Auth-Type PAP {{
      pap
    }}
    Auth-Type CHAP {{
      chap
    }}
    Auth-Type MS-CHAP {{
      mschap
    }}
  }}
  preacct {{
{preacct}
  }}
  accounting {{
    records
{accounting}
  }}
  session {{
{session}
  }}
  post-auth {{
{post_auth}
    update reply {{
      Message-Authenticator := 0x00
    }}
    Post-Auth-Type REJECT {{
      update reply {{
        Message-Authenticator := 0x00
      }}
    }}
    Post-Auth-Type Challenge {{
      update reply {{
        Message-Authenticator := 0x00
      }}
    }}
  }}
}}
"#
    )
}
