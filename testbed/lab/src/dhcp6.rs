//! Runs a real DHCPv6 client in a guest (virtual machine), and reads the guest's IPv6 addresses.

use std::net::Ipv6Addr;
use std::time::Duration;

use holdfast_host::{Error, Result};

use super::guest::Guest;

/// dhcp6c configuration that assigns a /64 of the delegated prefix to eth0.
const DHCP6C: &str = "interface ppp0 { send ia-pd 0; request domain-name-servers; script \"/share/dhcp6c.sh\"; };\n\
                      id-assoc pd 0 { prefix-interface eth0 { sla-id 1; sla-len 8; }; };\n";

/// dhcp6c's hook script. It reports the DNS servers to the host over the serial line; see `realclient/init`.
const SCRIPT: &str = "#!/bin/sh\necho \"dhcp6 told $new_domain_name_servers\" >/dev/ttyS0\n";

/// How long to wait for dhcp6c to get a reply and report the DNS servers through [`SCRIPT`].
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(20);

/// Waits for a global IPv6 address on a guest's interface and returns it.
pub fn global_address(guest: &Guest, interface: &str) -> Result<Ipv6Addr> {
    let text = guest.check(&format!(
        "for i in $(seq 150); do\n\
         found=$(ip -6 addr show dev {interface} scope global | grep -v tentative | sed -n 's/.*inet6 \\([^/]*\\).*/\\1/p')\n\
         [ \"$found\" ] && {{ echo $found; exit 0; }}; sleep 0.1; done\n\
         ip -6 addr >&2; ip -6 route >&2; cat /share/dhcp6c.log >&2; exit 1"
    ))?;
    let first = text.split_whitespace().next().unwrap_or_default();
    first.parse().map_err(|_| Error::unmet(format!("{text:?} is not an IPv6 address")))
}

/// Starts the client, which puts an address of a delegated prefix on eth0.
pub fn start_dhcp6c(guest: &Guest) -> Result<()> {
    guest.write("dhcp6c.conf", DHCP6C)?;
    guest.write("dhcp6c.sh", SCRIPT)?;
    guest
        .check(
            "chmod 755 /share/dhcp6c.sh; mkdir -p /var/lib/dhcpv6\n\
             dhcp6c -f -D -c /share/dhcp6c.conf -p /run/dhcp6c.pid ppp0 >>/share/dhcp6c.log 2>&1 &",
        )
        .map(drop)
}

/// Waits for the client's hook script and returns the DNS servers. The script runs after the addresses are
/// configured.
pub fn dns_servers(guest: &Guest) -> Result<Vec<Ipv6Addr>> {
    guest
        .wait_for("the script of the DHCPv6 client", SCRIPT_TIMEOUT, 0, parse_dns_servers)
        .map_err(|error| Error::unmet(format!("{error}\n{}", guest.read("dhcp6c.log"))))
}

/// Parses an output line of the hook script.
fn parse_dns_servers(line: &str) -> Option<Vec<Ipv6Addr>> {
    let servers = line.strip_prefix("dhcp6 told")?;
    servers.split_whitespace().map(|server| server.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dns_servers_are_parsed_from_the_script_output() {
        let server = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x53);
        assert_eq!(parse_dns_servers("dhcp6 told 2001:db8::53 "), Some(vec![server]));
        assert_eq!(parse_dns_servers("dhcp6 told "), Some(Vec::new()));
        assert_eq!(parse_dns_servers("ppp6 up ppp0 fe80::2 fe80::1 client"), None);
    }
}
