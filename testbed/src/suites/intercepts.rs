//! Lawful intercept on a node with the fast path, with orders from Debian's FreeRADIUS and `radclient`.
//!
//! Each check compares what the mediation devices get with the packets that have arrived at the LAC and in the core.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, SystemTime};

use holdfast_api::{InterceptEvent, InterceptLogEntry, InterceptOrder};
use holdfast_host::{Error, Result, command};
use holdfast_lab::caller::ConnectedLac;
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use holdfast_lab::radclient;
use holdfast_ppp_client::Client;
use holdfast_protocol::SessionId;
use nix::sys::socket::{setsockopt, sockopt};

use super::keeper::{build_topology, wait_for};
use super::{SuiteOutcome, TestRunContext};
use crate::bench::forwarding::packet::{self, HEADERS};
use crate::bench::forwarding::topology::{BenchTopology, CORE, PROBE_TARGET, SERVER};

const PORT: u16 = 4000;
/// The packet sizes of one round. The copy of the largest does not fit the link to the devices.
const SIZES: [usize; 4] = [64, 577, 1400, 1492];
/// The shaper marks such packets instead of dropping them.
const ECN_CAPABLE: u8 = 2;
/// The port of each device, and the length of its header.
const DEVICES: [(u16, usize); 2] = [(5000, 4), (5001, 8)];

const DICTIONARY: &str = "printf 'BEGIN-VENDOR Cisco\\nATTRIBUTE Cisco-LI-Configuration 36 string encrypt=2\\nEND-VENDOR Cisco\\n' \
    >> /etc/freeradius/3.0/dictionary";
const USERS: &str = r#"
cisco Cleartext-Password := "pw"
    Cisco-LI-Configuration += "li-action=1", Cisco-LI-Configuration += "intercept-id=00010001",
    Cisco-LI-Configuration += "md-ip-addr=203.0.113.2", Cisco-LI-Configuration += "md-port=5000"
shaped Cleartext-Password := "pw"
    ERX-LI-Action = on, ERX-Med-Dev-Handle = 0x0000030000000090, ERX-Med-Ip-Address = 203.0.113.2, ERX-Med-Port-Number = 5001,
    Filter-Id = "slow"
stray Cleartext-Password := "pw"
    ERX-LI-Action = on, ERX-Med-Dev-Handle = 0x40000005, ERX-Med-Ip-Address = 203.0.113.2, ERX-Med-Port-Number = 4000
DEFAULT Cleartext-Password := "pw"
    Cisco-LI-Configuration += "li-action=2"
"#;
const ORDER: &str =
    "ERX-Med-Dev-Handle=0x0000000900000001,ERX-Med-Ip-Address=203.0.113.2,ERX-Med-Port-Number=5001";

/// The packets by the header of their copies. Each is named by its payload.
type Copies = BTreeMap<Vec<u8>, Vec<Vec<u8>>>;

struct Bed<'a> {
    topology: &'a BenchTopology,
    node: NodeUnderTest,
    lac: ConnectedLac,
    downloads: mpsc::Receiver<Vec<u8>>,
    core: UdpSocket,
    devices: Vec<UdpSocket>,
    sent: u64,
}

pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|program| {
        SuiteOutcome::single("intercepts", play(program).map_err(|error| error.to_string()))
    })
}

fn play(program: &Path) -> Result<()> {
    let topology = build_topology()?;
    topology.server.ip("link set core mtu 1500")?;
    topology.core.ip("link set eth0 mtu 1500")?;
    // Debian's configuration also listens on ::1.
    topology.server.sysctl("ipv6/conf/lo/disable_ipv6", 0)?;
    let _radius = FreeRadius::start_as_installed(&topology.server, USERS, DICTIONARY)?;
    let mut bed = Bed::new(&topology, program)?;
    let steps = [
        Bed::orders_in_accepts,
        Bed::orders_in_coa_requests,
        Bed::orders_of_operators,
        Bed::nothing_tells,
        Bed::daemon_is_down,
    ];
    let result = steps.iter().try_for_each(|step| step(&mut bed));
    result.map_err(|error| {
        Error::unmet(format!(
            "{error}\n{}\n{}",
            bed.ask("intercept log").unwrap_or_default(),
            bed.node.daemon.tail()
        ))
    })
}

impl<'a> Bed<'a> {
    fn new(topology: &'a BenchTopology, program: &Path) -> Result<Self> {
        let device = |name, port| {
            format!("[[mediation]]\nname = '{name}'\naddress = '{CORE}:{port}'\nheader = '{name}'\n")
        };
        let sections = format!(
            "{}{}[ppp]\nauth = ['pap']\n[http]\nlisten = ['127.0.0.1:9701']\n\
             [[policy]]\nname = 'slow'\nrate_down = '500k'\nrate_up = '500k'\n\
             [[radius]]\naddress = '127.0.0.1'\nsecret = '{SECRET}'\nrequire_message_authenticator = 'no'\nintercept = true\n\
             [coa]\nlisten = ['0.0.0.0:3799']\n[[coa_client]]\naddress = '127.0.0.1'\nsecret = '{SECRET}'\nintercept = true\n\
             [[coa_client]]\naddress = '{CORE}'\nsecret = '{SECRET}'\n",
            device("cisco", DEVICES[0].0),
            device("juniper", DEVICES[1].0)
        );
        let launcher = topology.server.launcher();
        let settings = Settings {
            shards: 2,
            tun: "always",
            listen: Some(SERVER.into()),
            sections,
            launcher,
            ..Settings::default()
        };
        let mut node = NodeUnderTest::with(program, &settings).map_err(Error::unmet)?;
        node.spawn()?;
        let bind = |address: Ipv4Addr, port| {
            let socket = topology.core.enter(|| UdpSocket::bind((address, port)))?.map_err(Error::unmet)?;
            socket.set_nonblocking(true).map(|()| socket).map_err(Error::unmet)
        };
        let socket = topology.lac.enter(|| UdpSocket::bind("10.72.0.2:0"))?.map_err(Error::unmet)?;
        let settings = holdfast_protocol::Settings {
            host_name: b"lac".to_vec(),
            max_retransmits: 100,
            ..Default::default()
        };
        let mut lac = ConnectedLac::open(socket, SERVER.into(), 1, settings).map_err(Error::unmet)?;
        let (sender, downloads) = mpsc::channel();
        lac.impair = Box::new(move |_, frame| {
            _ = frame.strip_prefix(&[0xff, 3, 0, 0x21]).map(|packet| sender.send(packet[HEADERS..].to_vec()));
            Some(Duration::ZERO)
        });
        lac.until("the tunnel is up", |it| it.lac.established);
        let devices = DEVICES.iter().map(|(port, _)| bind(CORE, *port)).collect::<Result<_>>()?;
        let mut bed =
            Self { topology, node, lac, downloads, core: bind(PROBE_TARGET, PORT)?, devices, sent: 0 };
        setsockopt(&bed.core, sockopt::Ipv4Tos, &ECN_CAPABLE.into()).map_err(Error::unmet)?;
        bed.dial(1, "other");
        bed.until_fast_path()?;
        // The first packets make the kernel find its neighbours.
        bed.exchange(1, 1).map(|_| bed)
    }

    fn orders_in_accepts(&mut self) -> Result<()> {
        for (call, user) in [(2, "cisco"), (3, "shaped"), (4, "stray")] {
            self.dial(call, user);
        }
        let before = self.forwarded_in_xdp()?;
        self.expect_copies(2, 3, &[&10_001_u32.to_be_bytes()])?;
        let in_xdp = self.forwarded_in_xdp()? - before;
        expect_that(in_xdp == 2 * 3 * SIZES.len() as u64, || {
            format!("the fast path has forwarded {in_xdp} packets of the target")
        })?;
        // Most of these wait in the queues of the packet threads.
        self.expect_copies(3, 6, &[&[0, 0, 3, 0, 0, 0, 0, 0x90]])?;
        self.expect_copies(1, 1, &[])?;
        self.expect_copies(4, 1, &[])?;
        self.expect_entry(5, InterceptEvent::Refused, "203.0.113.2:4000")?;
        self.lac.hang_up(3);
        self.expect_entry(0x300, InterceptEvent::Ended, "its session has ended")
    }

    fn orders_in_coa_requests(&mut self) -> Result<()> {
        let (start, stop) = (
            format!("User-Name=other,ERX-LI-Action=on,{ORDER}"),
            format!("User-Name=other,ERX-LI-Action=off,{ORDER}"),
        );
        let reply = radclient::send_request(
            Some(&self.topology.core),
            ([203, 0, 113, 1], 3799).into(),
            "coa",
            &start,
            SECRET,
        )?;
        expect_that(reply.contains("Administratively-Prohibited"), || reply.clone())?;
        self.expect_copies(1, 1, &[])?;
        self.expect_entry(9, InterceptEvent::Refused, "may not give orders")?;
        self.coa(&start)?;
        self.expect_copies(1, 2, &[&[0, 0, 0, 9, 0, 0, 0, 1]])?;
        self.coa(&stop)?;
        self.expect_copies(1, 1, &[])?;
        self.expect_entry(9, InterceptEvent::Ended, "CoA client 127.0.0.1")
    }

    fn orders_of_operators(&mut self) -> Result<()> {
        self.ask("intercept add 4294967295 --device cisco --user LATER")?;
        for call in [5, 6] {
            self.dial(call, "later");
            self.expect_copies(call, 1, &[&[0xff; 4]])?;
            self.lac.hang_up(call);
        }
        self.ask("intercept add 2 --device cisco --user cisco")?;
        self.expect_copies(2, 1, &[&10_001_u32.to_be_bytes(), &[0, 0, 0, 2]])?;
        self.ask("intercept end 10001")?;
        self.expect_copies(2, 1, &[&[0, 0, 0, 2]])?;

        let soon = SystemTime::UNIX_EPOCH.elapsed().map_err(Error::unmet)?.as_secs() + 8;
        let until = holdfast_telemetry::dates::format_unix_s(soon, holdfast_telemetry::dates::local_offset)
            .replace(' ', "T");
        self.ask(&format!("intercept add 3 --device cisco --user other --until {until}"))?;
        self.expect_entry(3, InterceptEvent::Ended, "its time was up")?;
        self.expect_copies(1, 1, &[])?;
        for wrong in [
            "2 --device cisco --user x",
            "1073741824 --device juniper --user x",
            "8 --device none --user x",
            "8 --device cisco --address 100.64.9.9",
        ] {
            expect_that(self.ask(&format!("intercept add {wrong}")).is_err(), || {
                format!("{wrong} was accepted")
            })?;
        }
        Ok(())
    }

    /// The target `cisco` must look like the subscriber `other`.
    fn nothing_tells(&mut self) -> Result<()> {
        let commands = [
            "sessions --json",
            "why cisco --json",
            "status --counters --json",
            "events --json",
            "export cisco",
        ];
        let mut texts = commands.iter().map(|words| self.ask(words)).collect::<Result<Vec<_>>>()?;
        let (password, config) = (self.node.directory().join("password"), self.node.config_file());
        std::fs::write(&password, "pw").map_err(Error::unmet)?;
        let mut test = self.topology.server.command(&self.node.program);
        texts.push(command::run(
            test.args(["radius", "test", "cisco", "--password-file"])
                .arg(password)
                .arg("--config")
                .arg(config),
        )?);
        texts.push(self.node.log());
        for text in texts.iter().map(|text| text.to_lowercase()) {
            let told = ["intercept", "mirror", "li-action", "md-ip", "26.9.36", "4874", "radius coa-request"]
                .iter()
                .find_map(|word| text.lines().find(|line| line.contains(word)));
            expect_that(told.is_none(), || format!("a report tells: {told:?}"))?;
        }
        Ok(())
    }

    fn daemon_is_down(&mut self) -> Result<()> {
        self.node.kill()?;
        self.exchange(2, 1)?;
        self.node.spawn()?;
        self.until_fast_path()?;
        self.expect_entry(2, InterceptEvent::Gap, "the daemon did not run")?;
        self.expect_copies(2, 1, &[&[0, 0, 0, 2]])?;

        self.devices.clear();
        wait_for("the lost copies are counted", || {
            self.exchange(2, 1)?;
            let orders: Vec<InterceptOrder> = self.node.json(&["intercept", "list"])?;
            Ok(orders[0].lost > 0 && orders[0].problems.iter().any(|it| it.contains("refused")))
        })?;
        self.expect_entry(2, InterceptEvent::Gap, "copies lost")
    }

    fn dial(&mut self, call: u16, user: &str) {
        let id = self.lac.place_call(call);
        self.lac.lac.call(id).client = Client::full(user, "pw", call.into());
        self.lac.until("the call is up", |it| it.lac.call(id).client.is_up());
    }

    fn until_fast_path(&mut self) -> Result<()> {
        wait_for("two NICs and a keeper", || {
            self.lac.step();
            Ok(self
                .node
                .status()
                .ok()
                .and_then(|it| it.fast_path)
                .is_some_and(|it| it.interfaces.len() == 2 && it.linger_s > 0))
        })
    }

    fn forwarded_in_xdp(&self) -> Result<u64> {
        Ok(self.node.status()?.fast_path.map_or(0, |it| it.packets))
    }

    fn ask(&self, words: &str) -> Result<String> {
        self.node.ask(&Vec::from_iter(words.split(' ')))
    }

    fn coa(&self, attributes: &str) -> Result<()> {
        let reply = radclient::send_request(
            Some(&self.topology.server),
            SocketAddr::from(([127, 0, 0, 1], 3799)),
            "coa",
            attributes,
            SECRET,
        )?;
        expect_that(reply.contains("Received CoA-ACK"), || reply.clone())
    }

    fn expect_entry(&mut self, id: u32, event: InterceptEvent, text: &str) -> Result<()> {
        wait_for(&format!("the entry {event:?} with {text:?} for the order {id}"), || {
            self.lac.step();
            let log: Vec<InterceptLogEntry> = self.node.json(&["intercept", "log", &id.to_string()])?;
            Ok(log.iter().any(|it| it.event == event && (it.text.contains(text) || it.by.contains(text))))
        })
    }

    /// Sends rounds of packets in both directions, and returns their sorted payloads once all have arrived.
    fn exchange(&mut self, call: u16, rounds: usize) -> Result<Vec<Vec<u8>>> {
        let client = &mut self.lac.lac.call(SessionId::new(call).expect("not zero")).client;
        let (subscriber, mut sent) = (SocketAddrV4::new(client.address(), PORT), Vec::new());
        for size in SIZES.repeat(rounds) {
            self.sent += 2;
            let [up, down] = [0, 1].map(|at| {
                packet::udp(
                    subscriber,
                    SocketAddrV4::new(PROBE_TARGET, PORT),
                    ECN_CAPABLE,
                    size,
                    &(self.sent + at).to_be_bytes(),
                )
            });
            let frame = client.ipv4_frame(&up);
            client.out.push(frame);
            self.core.send_to(&down[HEADERS..], subscriber).map_err(Error::unmet)?;
            sent.extend([up, down].map(|packet| packet[HEADERS..].to_vec()));
        }
        let (mut missing, mut buffer) = (BTreeSet::from_iter(sent.clone()), [0; 2048]);
        wait_for("the subscriber's packets", || {
            SIZES.repeat(rounds).iter().for_each(|_| self.lac.step());
            let uploads = std::iter::from_fn(|| {
                self.core.recv(&mut buffer).ok().map(|length| buffer[..length].to_vec())
            });
            uploads.chain(self.downloads.try_iter()).for_each(|payload| _ = missing.remove(&payload));
            Ok(missing.is_empty())
        })
        .map_err(|error| Error::unmet(format!("{} are missing: {error}", missing.len())))?;
        sent.sort();
        Ok(sent)
    }

    /// Each packet must arrive once behind each of these headers, and nothing else may arrive.
    fn expect_copies(&mut self, call: u16, rounds: usize, headers: &[&[u8]]) -> Result<()> {
        let sent = self.exchange(call, rounds)?;
        let expected = Copies::from_iter(headers.iter().map(|header| (header.to_vec(), sent.clone())));
        let (mut copies, mut buffer) = (Copies::new(), [0; 2048]);
        let complete = wait_for("the copies", || {
            for (device, (_, header)) in self.devices.iter().zip(DEVICES) {
                while let Ok(length) = device.recv(&mut buffer) {
                    // IPv6 is the node's own router advertisements.
                    if let (header, packet @ [0x45, ..]) = buffer[..length].split_at(header) {
                        copies.entry(header.to_vec()).or_default().push(packet[HEADERS..].to_vec());
                    }
                }
            }
            copies.values_mut().for_each(|all| all.sort());
            Ok(copies.values().map(Vec::len).sum::<usize>() >= headers.len() * sent.len())
        });
        let counts = Vec::from_iter(copies.iter().map(|(header, all)| (header, all.len())));
        expect_that(complete.is_ok() && copies == expected, || {
            format!("call {call} has sent {} packets, and the copies are {counts:?}", sent.len())
        })
    }
}
