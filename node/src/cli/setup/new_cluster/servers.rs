//! Writes the settings for FreeRADIUS and Prometheus.

use std::net::{IpAddr, SocketAddr};

use holdfast_config::Config;
use holdfast_config::sections::http;

use super::Files;
use super::archives::name_of;

const FREERADIUS_HEADER: &str = "\
# The members of a Holdfast cluster. On Debian, save this as /etc/freeradius/3.0/sites-enabled/holdfast, readable by
# the user freerad, and restart FreeRADIUS. A version before 3.2.5 must also be told to sign its replies. Run once:
#   sed -i '/^authorize {/a update reply {\\nMessage-Authenticator := 0x00\\n}' /etc/freeradius/3.0/sites-available/default
";

/// Each server has its own secret, so that they can be changed one at a time.
pub(super) fn secret_file(server: impl ToString) -> String {
    format!("radius-{}.secret", label(server))
}

pub(super) fn settings(config: &Config, secrets: &Files) -> Files {
    let members =
        Vec::from_iter(config.members.iter().filter_map(|it| Some((name_of(it), it.address.ip()?))));
    let mut files = Files::new();
    for server in &config.radius {
        let Some(secret) = secrets.get(&secret_file(&server.host)) else { continue };
        let secret = String::from_utf8_lossy(secret).trim_end().replace('\\', r"\\").replace('\'', r"\'");
        let client = |(name, address): &(String, IpAddr)| {
            format!(
                "\nclient holdfast-{name} {{\n\tipaddr = {address}\n\tsecret = '{secret}'\n\trequire_message_authenticator = yes\n}}\n"
            )
        };
        let text = FREERADIUS_HEADER.to_owned() + &String::from_iter(members.iter().map(client));
        files.insert(format!("freeradius-{}.conf", label(&server.host)), text.into());
    }
    let targets =
        Vec::from_iter(members.iter().map(|(_, address)| SocketAddr::new(*address, http::PORT).to_string()));
    let job = format!(
        "scrape_configs:\n  - job_name: holdfast\n    static_configs:\n      - targets: {targets:?}\n\
         # Copy /usr/share/doc/holdfast/examples/alerts.yml of a member to /etc/prometheus/holdfast-alerts.yml.\n\
         rule_files: [/etc/prometheus/holdfast-alerts*.yml]\n"
    );
    files.insert("prometheus.yml".into(), job.into());
    files
}

/// `scp` would take the text before a colon for a host.
fn label(server: impl ToString) -> String {
    server.to_string().replace(':', "_")
}
