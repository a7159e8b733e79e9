//! Converts accel-ppp's `[radius]` section: the servers, accounting and CoA.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ipnet::IpNet;

use super::parser::Setting;
use super::{OptionConverter, unsupported};
use crate::draft::{DraftTable, ValueWithOrigin};
use crate::source::SourceLocation;
use crate::{UNSIGNED_REPLIES, coa_and_interim};

const DEFAULT_COA_LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 3799);
/// The default of `[radius] timeout`, which is longer than Holdfast's.
const TIMEOUT: &str = "3s";
/// The parameters of a `server` option that have no counterpart, each with its note.
const UNSUPPORTED_PARAMETERS: [(&str, &str); 4] = [
    ("req-limit", unsupported::REQUEST_LIMIT),
    ("max-fail", unsupported::SERVER_FAILURES),
    ("weight", "servers of the same priority get equal shares of the requests"),
    ("bind-device", "requests follow the host's routing table"),
];

const REPLIES: &str = "Holdfast applies attributes that accel-ppp ignored: the rate limits, ACLs, policy names and pools of many vendors, \
                       Framed-MTU and Framed-IP-Netmask. It rejects a login with a restriction that it cannot apply, such as an unknown VRF or \
                       Filter-Id. Try each product with \"holdfast radius test USER\"; see [aaa] ignore_attributes and unknown_policy";
const REQUESTS: &str = "Acct-Session-Id, NAS-Port and NAS-Port-Id have different formats, and \
                        NAS-Identifier is always sent. If the LAC sent no called and calling numbers, \
                        accel-ppp put its own address into Called-Station-Id and the LAC's address into \
                        Calling-Station-Id. Holdfast sends these addresses as Tunnel-Server-Endpoint and \
                        Tunnel-Client-Endpoint";

/// A key of `[[radius]]`, and accel-ppp's global value for it.
type GlobalTimerOption = (&'static str, Option<(u32, Setting)>);

/// A parsed `server` option: `ADDRESS,SECRET[,PARAMETER=VALUE]`.
struct RadiusServer {
    address: IpAddr,
    secret: String,
    parts: Vec<(String, String)>,
    setting: Setting,
}

impl RadiusServer {
    /// Parses a server option. In the older syntax, the two ports follow the secret without names.
    fn read(setting: &Setting) -> Option<Self> {
        match setting.name.as_str() {
            "auth-server" => return Self::parse_single_purpose(setting, "auth-port", "acct-port"),
            "acct-server" => return Self::parse_single_purpose(setting, "acct-port", "auth-port"),
            _ => {}
        }
        let mut fields = setting.value.as_deref()?.split(',');
        let address = fields.next()?.trim().parse().ok()?;
        let secret = fields.next()?.to_owned();
        let ports = ["auth-port", "acct-port"];
        let parts = fields.enumerate().map(|(index, part)| match part.split_once('=') {
            Some((name, value)) => (name.trim().to_owned(), value.trim().to_owned()),
            None if part.trim().parse::<u16>().is_ok() && index < ports.len() => {
                (ports[index].to_owned(), part.trim().to_owned())
            }
            None if part.is_empty() && index < ports.len() => (ports[index].to_owned(), "0".to_owned()),
            None => (part.trim().to_owned(), String::new()),
        });
        Some(Self { address, secret, parts: parts.collect(), setting: setting.clone() })
    }

    /// Parses `ADDRESS[:PORT],SECRET`, the value of the older options `auth-server` and `acct-server`.
    fn parse_single_purpose(setting: &Setting, used: &str, unused: &str) -> Option<Self> {
        let (place, secret) = setting.text().split_once(',')?;
        let (address, port) =
            place.split_once(':').map_or((place, None), |(address, port)| (address, Some(port)));
        let parts = [Some((unused, "0")), port.map(|port| (used, port))].into_iter().flatten();
        Some(Self {
            address: address.trim().parse().ok()?,
            secret: secret.to_owned(),
            parts: parts.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect(),
            setting: setting.clone(),
        })
    }

    /// Returns the key that identifies duplicates: the address, the ports and the backup flag.
    fn identity(&self) -> (IpAddr, [Option<u16>; 2], bool) {
        let ports = [("auth-port", 1812), ("acct-port", 1813)];
        let ports =
            ports.map(|(name, usual)| self.parameter(name).map_or(Some(usual), |port| port.parse().ok()));
        (self.address, ports, self.parameter("backup").is_some())
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        let part = self.parts.iter().find(|(known, _)| known == name);
        part.map(|(_, value)| value.as_str())
    }
}

impl OptionConverter<'_> {
    /// Writes `[aaa]`, `[[radius]]`, `[accounting]`, `[coa]` and `[[coa_client]]`.
    pub(super) fn radius(&mut self) {
        if !self.modules.has("radius") {
            return;
        }
        self.draft.warn(SourceLocation::default_of("RADIUS replies"), REPLIES);
        self.draft.warn(SourceLocation::default_of("RADIUS requests"), REQUESTS);
        self.copy_text(("radius", "nas-identifier"), ("aaa", "nas_identifier"));
        self.copy_text(("radius", "nas-ip-address"), ("aaa", "nas_ip_address"));
        let interim = self.number("radius", "acct-interim-interval");
        coa_and_interim::interim(
            interim.map(|(seconds, setting)| (seconds.into(), setting.origin)),
            self.draft,
        );
        let servers = self.servers();
        let [rest, older] = ["fail-timeout", "fail-time"].map(|name| self.number("radius", name));
        if let (Some(_), Some((_, older))) = (&rest, &older) {
            self.draft.leave(older.origin.clone(), "is overridden by fail-timeout, its newer name");
        }
        let timers = [
            ("timeout", self.positive("radius", "timeout")),
            ("tries", self.positive("radius", "max-try")),
            ("dead_time", rest.or(older).filter(|(seconds, _)| *seconds > 0)),
        ];
        for server in &servers {
            let table = self.server(server, servers.len() > 1, &timers);
            self.draft.add(table);
        }
        self.dynamic_authorization(servers.iter().map(|server| server.address).collect());
    }

    fn servers(&mut self) -> Vec<RadiusServer> {
        let is_server =
            |setting: &Setting| ["server", "auth-server", "acct-server"].contains(&setting.name.as_str());
        let (mut servers, mut endpoints) = (Vec::new(), BTreeSet::new());
        for setting in self.settings.take_all("radius", is_server) {
            match RadiusServer::read(&setting) {
                Some(server) if endpoints.insert(server.identity()) => servers.push(server),
                Some(_) => self.draft.leave(setting.origin, "repeats an earlier server with the same ports"),
                None => {
                    self.draft.warn(setting.origin, "is left out: it is not of the form ADDRESS,SECRET,...")
                }
            }
        }
        servers
    }

    fn server(
        &mut self,
        server: &RadiusServer,
        has_others: bool,
        timers: &[GlobalTimerOption],
    ) -> DraftTable {
        let origin = &server.setting.origin;
        let mut table = DraftTable::new("radius", Some(origin.clone()));
        table.set("address", ValueWithOrigin::new(server.address.to_string(), origin.clone()));
        table.set("secret", self.secret(&server.secret, &server.setting));
        for (part, key) in [("auth-port", "auth_port"), ("acct-port", "acct_port")] {
            match server.parameter(part).map(str::parse::<u16>) {
                Some(Ok(port)) => drop(table.set(key, ValueWithOrigin::new(i64::from(port), origin.clone()))),
                Some(Err(_)) => self
                    .draft
                    .warn(origin.clone(), format!("{part} is not a port; the standard port is used")),
                None => {}
            }
        }
        if has_others {
            let priority = i64::from(server.parameter("backup").is_some());
            table.set("priority", ValueWithOrigin::new(priority, origin.clone()));
        }
        set_timers(&mut table, server, timers);
        // accel-ppp did not check the signature of replies even with `blast-protection`, which only signs
        // requests.
        table.set("require_message_authenticator", ValueWithOrigin::own("auto")).remark(UNSIGNED_REPLIES);
        for (part, why) in UNSUPPORTED_PARAMETERS.iter().filter(|(part, _)| server.parameter(part).is_some())
        {
            self.draft.leave(origin.clone(), format!("{part}: {why}"));
        }
        table
    }

    /// Returns the listen address and the secret for Disconnect and CoA requests.
    fn dae_server(&mut self) -> Option<(SocketAddr, String, Setting)> {
        let Some(setting) = self.take("radius", "dae-server") else {
            let setting = self.take("radius", "dm_coa_secret")?;
            return Some((DEFAULT_COA_LISTEN, setting.value.clone().unwrap_or_default(), setting));
        };
        let value = setting.value.clone().unwrap_or_default();
        let (listen, secret) = value.split_once(',').unwrap_or((&value, ""));
        let without_port = || Some(SocketAddr::new(listen.trim().parse().ok()?, DEFAULT_COA_LISTEN.port()));
        let Some(listen) = listen.trim().parse().ok().or_else(without_port) else {
            self.draft
                .warn(setting.origin, "is left out, so Disconnect-Requests are not received: it is not of the form ADDRESS:PORT,SECRET");
            return None;
        };
        let secret = secret.split(",bind-device=").next().unwrap_or_default();
        Some((listen, secret.to_owned(), setting))
    }

    /// Converts the CoA settings. Without `dae-allowed`, accel-ppp accepts requests from any sender that has
    /// the secret.
    fn dynamic_authorization(&mut self, servers: BTreeSet<IpAddr>) {
        let allowed = self.take("radius", "dae-allowed");
        let Some((listen, secret, setting)) = self.dae_server() else {
            if let Some(allowed) = allowed {
                self.draft.leave(allowed.origin, "has no effect without dae-server");
            }
            return;
        };
        let allowed = allowed.filter(|allowed| !allowed.text().trim_matches([',', ' ']).is_empty());
        let senders = allowed.map(|allowed| {
            let mut senders = self.allowed(&allowed);
            if senders.is_empty() {
                let why = "has no valid entry, so only the RADIUS servers may send requests";
                self.draft.warn(allowed.origin.clone(), why);
                senders.extend(
                    servers
                        .iter()
                        .map(|server| ValueWithOrigin::new(server.to_string(), allowed.origin.clone())),
                );
            }
            senders
        });
        let listen = ValueWithOrigin::new(listen.to_string(), setting.origin.clone());
        let secret = self.secret(&secret, &setting);
        coa_and_interim::listen(listen, senders, &secret, setting.origin, self.draft);
    }

    /// The addresses and prefixes of `dae-allowed`, each once.
    fn allowed(&mut self, allowed: &Setting) -> Vec<ValueWithOrigin> {
        let list = allowed.value.as_deref().unwrap_or_default();
        let mut nets = BTreeSet::new();
        for (index, entry) in list.split(',').map(str::trim).enumerate() {
            match net(entry) {
                Some(net) => drop(nets.insert(net)),
                None if entry.is_empty() => {}
                // Do not print the entry: `dae-server` has its secret after a comma too, so this could be a
                // secret.
                None => self.draft.warn(
                    allowed.origin.clone(),
                    format!("entry {} is left out: it is neither an address nor a prefix", index + 1),
                ),
            }
        }
        let item = |net: IpNet| match net.prefix_len() == net.max_prefix_len() {
            true => net.addr().to_string(),
            false => net.to_string(),
        };
        nets.into_iter().map(|net| ValueWithOrigin::new(item(net), allowed.origin.clone())).collect()
    }
}

/// Sets a server's timers from the global options, and then from its own parameters, which take precedence.
fn set_timers(table: &mut DraftTable, server: &RadiusServer, timers: &[GlobalTimerOption]) {
    table.set("timeout", ValueWithOrigin::own(TIMEOUT)).remark("The default of accel-ppp.");
    for (key, timer) in timers {
        let Some((number, setting)) = timer else { continue };
        let origin = setting.origin.clone();
        let item = match *key {
            "tries" => ValueWithOrigin::new(i64::from(*number), origin),
            _ => ValueWithOrigin::new(format!("{number}s"), origin),
        };
        table.set(key, item);
    }
    let rest = server.parameter("fail-timeout").or_else(|| server.parameter("fail-time"));
    let rest = rest.and_then(|rest| rest.parse::<u32>().ok());
    if let Some(seconds) = rest.filter(|seconds| *seconds > 0) {
        let origin = server.setting.origin.clone();
        table.set("dead_time", ValueWithOrigin::new(format!("{seconds}s"), origin));
    }
}

/// Parses an address or a prefix, and clears any host bits.
fn net(text: &str) -> Option<IpNet> {
    let net = text.parse().ok().map(|net: IpNet| net.trunc());
    net.or_else(|| text.parse().ok().map(|address: IpAddr| address.into()))
}
