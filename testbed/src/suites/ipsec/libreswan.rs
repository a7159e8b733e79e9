//! Runs Libreswan in a VM, with its default algorithms.

use holdfast_host::Result;
use holdfast_lab::apt::DebianRelease;
use holdfast_lab::guest::Guest;

use super::fixture::KEY;

/// Rekeys ESP after 10 s and IKE after 17 s. The margin keeps an SA from expiring on a busy machine.
pub(crate) const SHORT_LIFETIMES: &str = "salifetime=70s ikelifetime=77s rekeymargin=60s rekeyfuzz=0%";

/// Starts pluto without a connection.
pub(super) fn start(guest: &Guest) -> Result<()> {
    guest
        .check(&format!(
            "set -e; echo /usr/bin/modprobe >/proc/sys/kernel/modprobe; modprobe -a xfrm_user esp4
        mkdir -p /run/pluto /var/lib/ipsec/nss; certutil -N -d sql:/var/lib/ipsec/nss --empty-password
        echo ': PSK \"{KEY}\"' >/etc/ipsec.secrets
        printf 'config setup\\n ikev1-policy=accept\\n dnssec-enable=no\\n' >/etc/ipsec.conf
        /usr/libexec/ipsec/pluto --config /etc/ipsec.conf --nofork --stderrlog >/share/pluto.log 2>&1 &
        until /usr/libexec/ipsec/whack --listen; do kill -0 $!; sleep 0.2; done"
        ))
        .map(drop)
}

/// Adds or replaces the only connection. Spaces separate its `settings`.
pub(super) fn load(guest: &Guest, settings: &str) -> Result<()> {
    let settings = format!("authby=secret leftupdown=/bin/true {settings}").replace(' ', "\n ");
    guest.write("ipsec.conf", &format!("config setup\n dnssec-enable=no\nconn peer\n {settings}\n"))?;
    guest.check("/usr/libexec/ipsec/addconn --config /share/ipsec.conf peer").map(drop)
}

pub(super) fn initiate(guest: &Guest) -> Result<()> {
    guest.check("/usr/libexec/ipsec/whack --name peer --initiate").map(drop)
}

/// Rekeys the IKE SA or the ESP SA of an IKEv2 connection.
pub(crate) fn rekey(guest: &Guest, is_ike: bool) -> Result<()> {
    let kind = match (is_ike, DebianRelease::host()) {
        (true, _) => "ike",
        // Libreswan 5 renamed the option.
        (false, DebianRelease::DEBIAN_12) => "ipsec",
        (false, _) => "child",
    };
    guest.check(&format!("/usr/libexec/ipsec/whack --name peer --rekey-{kind} --asynchronous")).map(drop)
}
