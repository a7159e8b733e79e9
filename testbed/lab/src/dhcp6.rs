//! Runs real DHCPv6 clients in a guest (virtual machine), and reads the guest's IPv6 addresses.

use std::net::Ipv6Addr;
use std::time::Duration;

use holdfast_host::{Error, Result};

use super::guest::Guest;

/// dhcp6c configuration that asks for an address, and assigns a /64 of the delegated prefix to eth0.
const DHCP6C: &str = "interface ppp0 { send ia-na 0; send ia-pd 0; request domain-name-servers; script \"/share/dhcp6c.sh\"; };\n\
                      id-assoc na 0 { };\n\
                      id-assoc pd 0 { prefix-interface eth0 { sla-id 1; sla-len 8; }; };\n";

/// Starts systemd-networkd with the settings of its manual for a router. Without udev, it needs a read-only /sys.
/// libfaketime lets a test advance its clock.
const START_NETWORKD: &str = r#"set -e
echo systemd-network:x:998:998::/:/bin/false >>/etc/passwd; echo systemd-network:x:998: >>/etc/group
echo 0123456789abcdef0123456789abcdef >/etc/machine-id; mount -o remount,ro /sys
mkdir -p /run/systemd/network /run/systemd/netif; chown 998:998 /run/systemd/netif; cd /run/systemd/network
printf '[Match]\nName=ppp0\n[Network]\nDHCP=ipv6\nIPv6AcceptRA=yes\nKeepConfiguration=yes\n' >wan.network
printf '[Match]\nName=eth0\n[Network]\nDHCPPrefixDelegation=yes\nIPv6AcceptRA=no\nKeepConfiguration=yes\n' >lan.network
echo +0 >/run/clock; chmod -R a+rX /run/clock /run/systemd /etc/machine-id
LD_PRELOAD="/usr/lib/timerfd.so $(echo /usr/lib/*/faketime/libfaketime.so.1)" \
FAKETIME_TIMESTAMP_FILE=/run/clock FAKETIME_NO_CACHE=1 \
SYSTEMD_LOG_LEVEL=debug SYSTEMD_LOG_TARGET=console /lib/systemd/systemd-networkd >>/share/dhcp6c.log 2>&1 &"#;

/// dhcp6c's hook script. It reports the DNS servers to the host over the serial line; see `realclient/init`.
const SCRIPT: &str = "#!/bin/sh\necho \"dhcp6 told $new_domain_name_servers\" >/dev/ttyS0\n";

/// How long to wait for dhcp6c to get a reply and report the DNS servers through [`SCRIPT`].
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(20);

/// Waits for an IPv6 address in a /64 on a guest's interface, and returns it.
pub fn global_address(guest: &Guest, interface: &str) -> Result<Ipv6Addr> {
    address_with_length(guest, interface, 64)
}

/// Waits for an address from DHCPv6 on a guest's interface, and returns it.
pub fn leased_address(guest: &Guest, interface: &str) -> Result<Ipv6Addr> {
    address_with_length(guest, interface, 128)
}

fn address_with_length(guest: &Guest, interface: &str, length: u8) -> Result<Ipv6Addr> {
    let text = guest.check(&format!(
        "end=$(($(date +%s) + 30)); while [ $(date +%s) -lt $end ]; do\n\
         found=$(ip -6 addr show dev {interface} scope global | grep -v tentative | sed -n 's/.*inet6 \\([^/]*\\).{length} .*/\\1/p')\n\
         [ \"$found\" ] && {{ echo $found; exit 0; }}; sleep 0.1; done\n\
         ip -6 addr >&2; ip -6 route >&2; cat /share/dhcp6c.log >&2; exit 1"
    ))?;
    let first = text.split_whitespace().next().unwrap_or_default();
    first.parse().map_err(|_| Error::unmet(format!("{text:?} is not an IPv6 address")))
}

/// Starts systemd-networkd, which does the same as [`start_dhcp6c`], and logs to the same file. It needs
/// [`crate::image::Image::prepare_for_routers`].
pub fn start_networkd(guest: &Guest) -> Result<()> {
    guest.check(START_NETWORKD).map(drop)
}

/// Starts the client, which puts its address on ppp0, and an address of a delegated prefix on eth0.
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
