//! Tests L2TPv3 state across restarts, with a scripted LAC that sends individual messages.

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::caller::v3::{Options, V2ToV3Translator};
use holdfast_lab::caller::{ScriptedLac, data_message};
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::node_api;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use holdfast_protocol::Settings as TunnelSettings;
use holdfast_protocol::avp::Accm;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::v3::iana::circuit_status;

use super::topology::{LAC, NamespacePair, SECRET, restart};

/// Configures the user "257", which is what [`ScriptedLac`] calls the first subscriber of tunnel 1.
const USER: &str = "[ppp]\nauth = [\"pap\"]\n\n[[user]]\nname = \"257\"\npassword = \"pw\"\n";
const READ_TIMEOUT: Duration = Duration::from_millis(100);

struct ScriptedV3Lac {
    socket: UdpSocket,
    lac: ScriptedLac,
    translator: V2ToV3Translator,
    started: Instant,
}

impl ScriptedV3Lac {
    fn connect(bed: &NamespacePair) -> Result<Self> {
        let socket = bed.near.enter(|| {
            let socket = UdpSocket::bind("0.0.0.0:0")?;
            socket.connect((bed.ends[1], 1701))?;
            socket.set_read_timeout(Some(READ_TIMEOUT)).map(|()| socket)
        })?;
        let settings =
            TunnelSettings { setup_timeout: Duration::from_secs(600), ..TunnelSettings::default() };
        Ok(Self {
            socket: socket.map_err(Error::unmet)?,
            lac: ScriptedLac::new(Duration::ZERO, SocketAddr::new(bed.ends[0], 0), 1, 1, settings),
            translator: V2ToV3Translator::new(Options {
                secret: Some(SECRET.into()),
                cookie: 8,
                ..Options::default()
            }),
            started: Instant::now(),
        })
    }

    fn receive(&self) -> Option<Vec<u8>> {
        let mut buffer = vec![0; 2048];
        self.socket.recv(&mut buffer).ok().map(|length| buffer[..length].to_vec())
    }

    /// Returns the pending datagrams of the LAC and its subscriber.
    fn due(&mut self) -> Vec<Vec<u8>> {
        let now = self.started.elapsed();
        self.lac.line.connection.handle_timeout(now);
        self.lac.process_events(now);
        let line = &mut self.lac.line;
        let mut out: Vec<_> = std::iter::from_fn(|| line.connection.poll_transmit(now)).collect();
        for call in line.calls.values_mut() {
            call.client.handle_timeout(now);
            let ids = line.connection.peer().tunnel.zip(call.peer);
            out.extend(
                call.client
                    .out
                    .drain(..)
                    .filter_map(|frame| ids.map(|(tunnel, session)| data_message(tunnel, session, &frame))),
            );
        }
        out.iter().filter_map(|datagram| self.translator.outgoing(datagram)).collect()
    }

    /// Exchanges datagrams until the node is silent. Returns how many data messages have arrived.
    fn exchange(&mut self) -> usize {
        let mut frames = 0;
        loop {
            self.due().iter().for_each(|datagram| drop(self.socket.send(datagram)));
            let Some(datagram) = self.receive() else {
                return frames;
            };
            let (now, datagram) =
                (self.started.elapsed(), self.translator.incoming(&datagram).unwrap_or_default());
            if let Ok(Packet::Data(packet)) = header::decode(&datagram) {
                frames += 1;
                self.lac
                    .line
                    .calls
                    .values_mut()
                    .for_each(|call| call.client.handle_input(now, packet.payload));
            } else {
                self.lac.handle_input(now, &datagram);
            }
        }
    }

    fn answer_to(&self, datagram: &[u8]) -> Result<Vec<u8>> {
        retry(|| {
            let _ = self.socket.send(datagram);
            // Anything shorter is an ACK.
            self.receive().filter(|answer| answer.len() > 64).ok_or_else(|| Error::unmet("no SCCRP"))
        })
    }

    fn report_circuit(&mut self, node: &NodeUnderTest, status: u16) -> Result<()> {
        let session = *self.lac.line.calls.keys().next().expect("the call is up");
        let accm = Accm { send: 0, receive: status.into() };
        self.lac.line.connection.send_link_info(session, accm).map_err(Error::unmet)?;
        self.wait_for_circuit(node, status == circuit_status::ACTIVE)
    }

    fn wait_for_circuit(&mut self, node: &NodeUnderTest, is_active: bool) -> Result<()> {
        retry(|| {
            self.exchange();
            let sessions = node.sessions()?;
            let open = sessions.iter().filter(|session| session.state == "open");
            let shown: Vec<_> =
                open.filter_map(|session| Some(session.pseudowire.as_ref()?.circuit_active)).collect();
            expect_that(shown == [is_active], || format!("{sessions:?}\n{}", node.daemon.tail()))
        })
    }

    /// Whether the node answers an LCP Echo-Request.
    fn gets_echo(&mut self) -> bool {
        self.lac.line.calls.values_mut().for_each(|call| call.client.send_echo());
        self.exchange() > 0
    }
}

pub(crate) fn across_a_restart(program: &Path) -> Result<()> {
    let bed = NamespacePair::build(program, false)?;
    let mut node = bed.start(
        1,
        Settings {
            lac: LAC,
            sections: USER.into(),
            l2tp_lines: "setup_timeout = \"60s\"",
            ..Settings::default()
        },
    )?;
    let mut peer = ScriptedV3Lac::connect(&bed)?;
    let sccrq = peer.due().remove(0);
    let sccrp = peer.answer_to(&sccrq)?;
    restart(&mut node)?;
    expect_that(peer.answer_to(&sccrq)? == sccrp, || "V-19: the SCCRP has changed".to_owned())?;
    peer.wait_for_circuit(&node, true)?;

    peer.report_circuit(&node, 0)?;
    // Rename the `[[lac]]` profile. The restored tunnel must still find its secret.
    node.edit_configuration(|text| text.replace("\"any\"", "\"renamed\""))?;
    restart(&mut node)?;
    peer.wait_for_circuit(&node, false)?;
    retry(|| {
        let is_answered = peer.gets_echo();
        let status = node.status()?;
        expect_that(!is_answered && node_api::drops(&status, "circuit_down") > 0, || {
            "V-40: frames are not held back".to_owned()
        })
    })?;
    peer.report_circuit(&node, circuit_status::ACTIVE)?;

    (0..10).for_each(|_| drop(peer.socket.send(&sccrq)));
    while peer.receive().is_some() {}
    retry(|| expect_that(peer.gets_echo(), || "V-18: a replayed SCCRQ has ended the session".to_owned()))
}
