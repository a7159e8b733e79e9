//! Builds the frames for `bench --isp-mix`.

use super::super::cases::Direction::{self, Down, Up};
use super::super::frame_loop::{FrameLoopTraffic, LoopSubscriber, TEMPLATE_LEN};
use super::super::packet::{ENCAPSULATION, HEADERS};
use super::super::topology::BenchTopology;
use super::Result;

/// Direction and size of the IP packets that each subscriber cycles through, in addition to the downloads.
const MIXED: [(Direction, u16); 8] =
    [(Down, 1_400), (Up, 64), (Down, 576), (Down, 1_400), (Up, 576), (Down, 64), (Down, 1_400), (Up, 64)];
/// The size of a download's IP packets.
pub(crate) const DOWNLOAD_BYTES: u16 = 1_400;
/// Mixed packets for each packet of a download, so that the downloads have a third of the bytes.
pub(crate) const MIXED_PER_DOWNLOAD: f64 = 4.0;
/// Maximum number of downloads. Must match `mix.bpf.c`.
pub(crate) const DOWNLOADS_MAX: u32 = 256;
const ETHERNET_HEADER: u16 = 14;
/// The IPv6 header is this much longer than that of IPv4.
const IPV6_EXTRA: u32 = 20;

/// `struct frame` of `mix.bpf.c`.
pub(super) type Frame = [u8; TEMPLATE_LEN + 8];

/// The frames of both streams, in the order in which they are sent.
pub(crate) struct StreamFrames {
    pub mixed: Vec<Frame>,
    /// One for each download.
    pub downloads: Vec<Frame>,
}

impl StreamFrames {
    pub(super) fn of(bed: &BenchTopology, members: &[LoopSubscriber]) -> Result<Self> {
        let kinds = MIXED.map(|(direction, bytes)| frames(bed, members, direction, bytes));
        let kinds = kinds.into_iter().collect::<Result<Vec<_>>>()?;
        // Consecutive packets differ in both subscriber and kind.
        let slots = (0..MIXED.len()).flat_map(|round| (0..members.len()).map(move |member| (round, member)));
        let mixed = slots.map(|(round, member)| kinds[(round + member) % MIXED.len()][member]);
        Ok(Self {
            mixed: mixed.collect(),
            downloads: frames(
                bed,
                &members[..members.len().min(DOWNLOADS_MAX as usize)],
                Down,
                DOWNLOAD_BYTES,
            )?,
        })
    }

    /// Moves the first downloads into the mixed stream. They then keep their rate, whatever the server forwards.
    pub(crate) fn without_windows(self, downloads: usize) -> Self {
        let groups =
            self.mixed.chunks(MIXED_PER_DOWNLOAD as usize).zip(self.downloads[..downloads].iter().cycle());
        let mixed = groups.flat_map(|(others, download)| others.iter().chain([download])).copied().collect();
        Self { mixed, downloads: Vec::new() }
    }
}

/// Builds one frame per session.
fn frames(
    bed: &BenchTopology,
    members: &[LoopSubscriber],
    direction: Direction,
    octets: u16,
) -> Result<Vec<Frame>> {
    let load = FrameLoopTraffic { direction, octets, members };
    let is_downstream = u16::from(direction == Down);
    let tunnel = if load.is_tunnelled() { (HEADERS + ENCAPSULATION) as u16 } else { 0 };
    let frames = load.sessions(bed)?.into_iter().zip(members).map(|(session, member)| {
        let packet = ETHERNET_HEADER + tunnel;
        let payload = u32::from(packet) + HEADERS as u32 + u32::from(member.address.is_ipv6()) * IPV6_EXTRA;
        let fields = [
            &session[..TEMPLATE_LEN],
            &(packet + octets).to_ne_bytes(),
            &is_downstream.to_ne_bytes(),
            &payload.to_ne_bytes(),
        ];
        fields.concat().try_into().expect("the fields fill a frame")
    });
    Ok(frames.collect())
}

#[test]
fn downloads_make_up_a_third_of_the_traffic_mix() {
    let mean = f64::from(MIXED.iter().map(|(_, bytes)| bytes).sum::<u16>()) / MIXED.len() as f64;
    let share = f64::from(DOWNLOAD_BYTES) / (f64::from(DOWNLOAD_BYTES) + MIXED_PER_DOWNLOAD * mean);
    assert!((0.33..0.34).contains(&share), "{share}");
}
