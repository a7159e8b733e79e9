//! Configures, dials, hangs up and monitors xl2tpd and pppd in a guest (virtual machine).

use std::fmt::Write as _;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use holdfast_host::{Error, Result};

use super::error::expect_that;
use super::guest::Guest;

/// How long a client may take until its interface is up.
/// On a busy host, the user-mode kernel has needed 20 seconds to start pppd and log in.
pub const INTERFACE_UP_TIMEOUT: Duration = Duration::from_secs(60);
const HANG_UP_TIMEOUT: Duration = Duration::from_secs(15);

/// The settings of xl2tpd and pppd.
#[derive(Debug, Clone)]
pub struct DialupSettings {
    pub lns: Ipv4Addr,
    pub user: String,
    pub password: String,
    /// The tunnel secret.
    pub secret: Option<String>,
    /// Whether xl2tpd challenges the LNS; it answers a challenge in any case.
    pub challenge: bool,
    /// The client's MRU and MTU in bytes.
    pub mru: u16,
    /// xl2tpd's UDP port.
    pub port: u16,
    /// Whether xl2tpd retransmits a control message for minutes. Otherwise it gives up after 31 seconds.
    pub long_retry: bool,
    /// Extra lines for pppd's options file.
    pub ppp_options: Vec<String>,
}

impl DialupSettings {
    /// A client with the usual options.
    pub fn new(lns: Ipv4Addr, user: &str, password: &str) -> Self {
        Self {
            lns,
            user: user.to_owned(),
            password: password.to_owned(),
            secret: None,
            challenge: false,
            mru: 1400,
            port: 1701,
            long_retry: false,
            ppp_options: Vec::new(),
        }
    }
}

/// An interface that pppd has brought up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PppInterface {
    pub name: String,
    pub local: Ipv4Addr,
    pub peer: Ipv4Addr,
}

/// The client software in a guest.
#[derive(Debug)]
pub struct Xl2tpdClient<'a> {
    pub guest: &'a Guest,
    /// Number of lines that the guest had written to its serial line at the last dial. Earlier events are
    /// ignored.
    since: usize,
}

impl<'a> Xl2tpdClient<'a> {
    /// Writes the configuration and starts xl2tpd, which does not dial yet.
    pub fn start(guest: &'a Guest, dialup: &DialupSettings) -> Result<Self> {
        guest.write("xl2tpd.conf", &tunnel_configuration(guest.address, dialup))?;
        guest.write("ppp.options", &ppp_options(dialup))?;
        guest.write("l2tp-secrets", &format!("* * {}\n", dialup.secret.as_deref().unwrap_or_default()))?;
        guest.check(&format!(
            "printf '%s\\n' '\"{}\" * \"{}\" *' >/etc/ppp/chap-secrets; cp /etc/ppp/chap-secrets /etc/ppp/pap-secrets\n\
             chmod 600 /etc/ppp/*-secrets; rm -f /run/xl2tpd/control\n\
             /run-xl2tpd -D -c /share/xl2tpd.conf -p /run/xl2tpd.pid -C /run/xl2tpd/control >>/share/xl2tpd.log 2>&1 &\n\
             until [ -p /run/xl2tpd/control ]; do sleep 0.05; done",
            dialup.user, dialup.password
        ))?;
        Ok(Self { guest, since: 0 })
    }

    /// Starts a client and dials; returns once its interface is up.
    pub fn connect(guest: &'a Guest, dialup: &DialupSettings) -> Result<(Self, PppInterface)> {
        let mut client = Self::start(guest, dialup)?;
        client.dial()?;
        let interface = client.wait_up()?;
        Ok((client, interface))
    }

    /// Tells xl2tpd to dial.
    pub fn dial(&mut self) -> Result<()> {
        self.since = self.guest.journal_length();
        self.guest.check("echo 'c holdfast' >/run/xl2tpd/control").map(drop)
    }

    /// Tells xl2tpd to request an outgoing call to a number.
    pub fn call(&mut self, number: &str) -> Result<()> {
        self.since = self.guest.journal_length();
        // For such a call, xl2tpd ignores `pppoptfile` and reads a file that is named after the number.
        let script = format!(
            "mkdir -p /var/l2tp; cp /share/ppp.options /var/l2tp/{number}.options\n\
             echo 'o holdfast {number}' >/run/xl2tpd/control"
        );
        self.guest.check(&script).map(drop)
    }

    /// Waits until the interface of the last call is up.
    pub fn wait_up(&self) -> Result<PppInterface> {
        self.wait_for_event("the client's PPP interface", INTERFACE_UP_TIMEOUT, |line| {
            parse_interface_event(line, "up")
        })
    }

    /// Like [`Self::wait_up`], for IPV6CP. Returns the interface name and the LNS's link-local address.
    pub fn wait_ipv6_up(&self) -> Result<(String, Ipv6Addr)> {
        self.wait_for_event("the client's IPv6", INTERFACE_UP_TIMEOUT, |line| {
            let mut words = line.strip_prefix("ppp6 up")?.split_whitespace();
            let name = words.next()?.to_owned();
            Some((name, words.nth(1)?.parse().ok()?))
        })
    }

    /// Waits until the interface of the last call is down.
    pub fn wait_down(&self, limit: Duration) -> Result<()> {
        self.wait_for_event("the client's interface going down", limit, |line| {
            parse_interface_event(line, "down").map(drop)
        })
    }

    /// Waits for an event since the last dial. An error includes the client's logs.
    fn wait_for_event<T>(&self, what: &str, limit: Duration, pick: impl Fn(&str) -> Option<T>) -> Result<T> {
        let event = self.guest.wait_for(what, limit, self.since, pick);
        event.map_err(|error| Error::unmet(format!("{error}\n{}", self.logs())))
    }

    /// Tells xl2tpd to hang up and waits for pppd to take the interface down.
    pub fn hang_up(&self) -> Result<()> {
        self.guest.check("echo 'd holdfast' >/run/xl2tpd/control")?;
        self.wait_down(HANG_UP_TIMEOUT)?;
        // pppd reports the interface as down before it exits, and the next call needs it to have exited.
        self.guest.check("while pidof pppd >/dev/null; do sleep 0.05; done").map(drop)
    }

    /// Fails unless the interface came up exactly once since the last dial and stayed up.
    pub fn expect_undisturbed(&self) -> Result<()> {
        let events = self.guest.journal_since(self.since);
        let ppp: Vec<_> = events.iter().filter(|line| line.starts_with("ppp ")).collect();
        expect_that(ppp.len() == 1, || {
            format!(
                "the client's interface should have come up once and stayed; instead {ppp:?}\n{}",
                self.logs()
            )
        })
    }

    /// How many PPP packets of a kind, such as `sent [LCP ConfReq`, pppd has logged.
    pub fn count_in_ppp_log(&self, pattern: &str) -> usize {
        self.guest.read("pppd.log").matches(pattern).count()
    }

    /// Counts the Configure-Requests in both directions. An increase reveals a renegotiation.
    pub fn configure_requests(&self) -> usize {
        self.count_in_ppp_log(" ConfReq ")
    }

    /// Returns the interface index, which changes if the interface is recreated.
    pub fn interface_index(&self, interface: &PppInterface) -> Result<u32> {
        let text = self.guest.check(&format!("cat /sys/class/net/{}/ifindex", interface.name))?;
        text.trim().parse().map_err(|_| Error::unmet(format!("{text:?} is not an interface index")))
    }

    /// Returns the last lines of the client's logs, for failure reports.
    pub fn logs(&self) -> String {
        let tail = |file: &str| {
            let text = self.guest.read(file);
            let lines: Vec<_> = text.lines().collect();
            lines[lines.len().saturating_sub(60)..].join("\n")
        };
        format!("-- pppd.log\n{}\n-- xl2tpd.log\n{}", tail("pppd.log"), tail("xl2tpd.log"))
    }
}

/// Reads a line that `ip-up` or `ip-down` has written.
fn parse_interface_event(line: &str, event: &str) -> Option<PppInterface> {
    let mut words = line.strip_prefix("ppp ")?.strip_prefix(event)?.split_whitespace();
    let name = words.next()?.to_owned();
    Some(PppInterface { name, local: words.next()?.parse().ok()?, peer: words.next()?.parse().ok()? })
}

fn tunnel_configuration(own: Ipv4Addr, dialup: &DialupSettings) -> String {
    let retries = match dialup.long_retry {
        true => "max retries = 200\ncap backoff = 2\n",
        false => "",
    };
    let mut text = format!(
        "[global]\n{retries}port = {}\nlisten-addr = {own}\naccess control = no\n\
         debug tunnel = yes\ndebug state = yes\nauth file = /share/l2tp-secrets\n\n\
         [lac holdfast]\nlns = {}\nautodial = no\nredial = no\nppp debug = yes\nlength bit = yes\n\
         pppoptfile = /share/ppp.options\n",
        dialup.port, dialup.lns
    );
    if dialup.challenge {
        text.push_str("challenge = yes\n");
    }
    text
}

fn ppp_options(dialup: &DialupSettings) -> String {
    let DialupSettings { user, password, mru, .. } = dialup;
    let mut text = format!(
        "debug\nlogfile /share/pppd.log\nipparam client\nnoauth\nnoipdefault\nipcp-accept-local\nipcp-accept-remote\n\
         user \"{user}\"\npassword \"{password}\"\nmtu {mru}\nmru {mru}\nlcp-restart 1\nipcp-restart 1\n\
         lcp-echo-interval 0\ndefaultroute\n"
    );
    for option in &dialup.ppp_options {
        writeln!(text, "{option}").expect("writing to a string cannot fail");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pppd_events_are_parsed() {
        let line = "ppp up ppp0 100.64.0.2 100.64.0.1 client";
        let interface = PppInterface {
            name: "ppp0".into(),
            local: Ipv4Addr::new(100, 64, 0, 2),
            peer: Ipv4Addr::new(100, 64, 0, 1),
        };
        assert_eq!(parse_interface_event(line, "up"), Some(interface));
        assert_eq!(parse_interface_event(line, "down"), None);
        assert_eq!(parse_interface_event("done 3 0", "up"), None);
    }
}
