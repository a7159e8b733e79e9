//! Loads and attaches the frame loop's XDP program (`testbed/bpf/wheel.bpf.c`).

use std::time::Duration;

use aya::maps::xdp::DevMap;
use aya::maps::{Array, MapData};
use aya::programs::{Xdp, XdpMode};
use aya::{Ebpf, EbpfLoader, include_bytes_aligned};
use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::namespace::Namespace;
use nix::net::if_::if_nametoindex;

use super::FrameLoopTraffic;
use super::frame::SESSION_ENTRY_LEN;

/// Compiled by `testbed/bpf/build.sh`.
static OBJECT: &[u8] = include_bytes_aligned!("../../../../bpf/wheel.bpf.o");
const PROGRAM: &str = "wheel";
/// Capacity of the program's `sessions` map.
const SESSIONS_MAX: usize = 4096;
/// Interface name in both the LAC and the core namespace.
const INTERFACE: &str = "eth0";

/// The loaded XDP program. The loop stops at its time limit or when this is dropped.
pub(crate) struct XdpLoopProgram {
    program: Ebpf,
    states: Array<MapData, [u64; 5]>,
}

/// The XDP program's counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct XdpLoopCounters {
    /// Completed passes. `misrouted` counts frames with the wrong session or address.
    pub passes: u64,
    pub misrouted: u64,
    /// Frames that arrived after the time limit.
    pub left: u64,
}

impl XdpLoopProgram {
    /// Loads the program into the kernel. It runs for `limit` after its first frame.
    pub(super) fn load(
        load: &FrameLoopTraffic<'_>,
        sessions: &[[u8; SESSION_ENTRY_LEN]],
        limit: Duration,
    ) -> Result<Self> {
        expect_that((1..=SESSIONS_MAX).contains(&sessions.len()), || {
            format!("{} sessions for a frame loop", sessions.len())
        })?;
        let (count, octets) = (sessions.len() as u32, u32::from(load.octets));
        let (tunnelled, limit) = (u32::from(load.is_tunnelled()), limit.as_nanos() as u64);
        let mut program = EbpfLoader::new()
            .override_global("sessions_used", &count, true)
            .override_global("tunnelled", &tunnelled, true)
            .override_global("packet_octets", &octets, true)
            .override_global("limit_ns", &limit, true)
            .load(OBJECT)
            .map_err(bpf_error)?;
        let all = program.map_mut("sessions").expect("the BPF object has this map");
        let mut all = Array::<_, [u8; SESSION_ENTRY_LEN]>::try_from(all).map_err(bpf_error)?;
        for (number, session) in sessions.iter().enumerate() {
            all.set(number as u32, session, 0).map_err(bpf_error)?;
        }
        let states = program.take_map("states").expect("the BPF object has this map");
        let states = states.try_into().map_err(bpf_error)?;
        let mut loaded = Self { program, states };
        loaded.xdp()?.load().map_err(bpf_error)?;
        Ok(loaded)
    }

    /// Attaches the program: frames that arrive in `from` are sent out again from `to`.
    pub(crate) fn attach(&mut self, [from, to]: [&Namespace; 2]) -> Result<()> {
        let out = self.program.map_mut("out").expect("the BPF object has this map");
        let mut out = DevMap::try_from(out).map_err(bpf_error)?;
        // An interface index is valid only in its namespace.
        to.enter(|| out.set(0, if_nametoindex(INTERFACE).unwrap_or(0), None, 0))?.map_err(bpf_error)?;
        let wheel = self.xdp()?;
        from.enter(|| wheel.attach(if_nametoindex(INTERFACE).unwrap_or(0), XdpMode::Driver))?
            .map_err(bpf_error)?;
        Ok(())
    }

    fn xdp(&mut self) -> Result<&mut Xdp> {
        let program = self.program.program_mut(PROGRAM).expect("the BPF object has this map");
        program.try_into().map_err(bpf_error)
    }

    pub(super) fn state(&self) -> Result<XdpLoopCounters> {
        let [_, passes, misrouted, left, _] = self.states.get(&0, 0).map_err(bpf_error)?;
        Ok(XdpLoopCounters { passes, misrouted, left })
    }
}

fn bpf_error(error: impl std::error::Error) -> Error {
    let mut text = format!("the frame loop: {error}");
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    Error::unmet(text)
}

/// Whether a BPF object in `testbed/bpf` was compiled from this source, according to the MD5 digest embedded
/// in it.
#[cfg(test)]
pub(crate) fn is_compiled_from(object: &[u8], source: &str) -> bool {
    use md5::{Digest, Md5};

    let digest = Md5::digest([include_str!("../../../../bpf/load.h"), source].concat());
    let mark = hex::encode(digest);
    object.windows(mark.len()).any(|window| window == mark.as_bytes())
}

#[cfg(test)]
mod tests {
    use aya::programs::{TestRun, TestRunOptions};
    use holdfast_lab::load_generator::CallIds;

    use super::super::super::cases::Direction;
    use super::super::super::packet::{data_message, udp};
    use super::super::super::topology::{SERVER, SINK, lac_address};
    use super::super::frame::tests::member;
    use super::*;

    /// Builds a downstream frame for `session`, whose inner packet belongs to the subscriber with index
    /// `named`.
    fn frame(session: u16, named: u32) -> Vec<u8> {
        let ids = CallIds {
            peer_tunnel: 0x0102,
            peer_session: session,
            ..member(1).ids.expect("the subscriber has a session")
        };
        let inner = udp(SINK, SINK, 0, 64, &named.to_ne_bytes());
        let outer = udp(SERVER, lac_address(1), 0, 0, &data_message(&ids, &inner));
        [&[2; 12], &[0x08, 0x00][..], &outer].concat()
    }

    #[test]
    #[ignore = "needs root"]
    fn frame_in_the_wrong_session_is_counted() {
        let load =
            FrameLoopTraffic { direction: Direction::Down, octets: 64, members: &[member(1), member(2)] };
        let sessions = load.sessions_with_macs(&[2; 12]);
        let mut wheel =
            XdpLoopProgram::load(&load, &sessions, Duration::from_secs(60)).expect("the XDP program loads");
        for (session, named, misrouted) in [(1, 0, 0), (2, 1, 0), (2, 0, 1), (1, 9, 2)] {
            let frame = frame(session, named);
            let options = TestRunOptions { data_in: Some(&frame), ..TestRunOptions::default() };
            let run = wheel.xdp().expect("the program is of type XDP").test_run(options);
            run.expect("the BPF test run succeeds");
            let state = wheel.state().expect("a map");
            assert_eq!(state.misrouted, misrouted, "session {session}, packet of {named}");
        }
        assert_eq!(wheel.state().expect("a map").passes, 4);
    }

    #[test]
    fn bpf_object_is_up_to_date_with_its_source() {
        let source = include_str!("../../../../bpf/wheel.bpf.c");
        assert!(is_compiled_from(OBJECT, source), "run testbed/bpf/build.sh");
    }
}
