//! Queries BIRD's control socket for the BGP neighbours: which are up, and whether routes are exported to them.
//!
//! With BFD, BIRD shows an unresponsive router as down within a fraction of a second, whereas a static or default route
//! stays in place.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_dataplane::vrf::VrfId;

/// Socket timeout. BIRD replies immediately unless it is busy with a full routing table.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum reply size in bytes, enough for several thousand protocols.
const ANSWER_MAX: usize = 16 << 20;
/// The command that makes the connection read-only.
const RESTRICT: &[u8] = b"restrict\n";
const SHOW_PROTOCOLS: &str = "show protocols all";

/// The state of one of BIRD's BGP neighbours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BgpNeighbourState {
    /// Whether the BGP session is established. BIRD closes it when BFD detects a failure.
    pub is_up: bool,
    /// The number of routes exported to this neighbour.
    pub announced: u64,
}

/// All BGP neighbours, by address.
pub type BgpNeighbours = BTreeMap<IpAddr, BgpNeighbourState>;

/// A client for BIRD's control socket.
#[derive(Debug)]
pub struct BirdClient {
    socket: PathBuf,
    /// The connection, which is reopened after an error.
    stream: Option<UnixStream>,
}

impl BirdClient {
    /// Creates a client for the control socket at this path.
    pub fn new(socket: PathBuf) -> Self {
        Self { socket, stream: None }
    }

    /// Queries the BGP neighbours. Blocks, with a timeout of one second.
    ///
    /// # Errors
    /// BIRD is not running, does not reply, or denies access.
    pub fn ask(&mut self) -> io::Result<BgpNeighbours> {
        Ok(routers(&self.query(SHOW_PROTOCOLS)?))
    }

    /// Returns the VRFs with an established BGP session. It relies on the protocol names of [`super::bird_config`].
    ///
    /// # Errors
    /// As for [`Self::ask`].
    pub fn connected_vrfs(&mut self) -> io::Result<BTreeSet<VrfId>> {
        let answer = self.query("show protocols \"holdfast_vrf*_router*\"")?;
        let id = |line: &str| line.split_once("holdfast_vrf")?.1.split_once('_')?.0.parse().ok().map(VrfId);
        Ok(answer.lines().filter(|line| line.contains(" Established")).filter_map(id).collect())
    }

    /// Returns the [`super::bird_config::version`] that BIRD runs. A handwritten configuration has none.
    ///
    /// # Errors
    /// As for [`Self::ask`].
    pub fn config_version(&mut self) -> io::Result<Option<String>> {
        let answer = self.query("show protocols all \"holdfast_learn?\"")?;
        Ok(answer
            .lines()
            .find_map(|line| Some(line.split_once(super::bird_config::VERSION_PREFIX)?.1.to_owned())))
    }

    /// Sends a read-only command, and returns the reply with its codes.
    ///
    /// # Errors
    /// As for [`Self::ask`].
    pub fn query(&mut self, line: &str) -> io::Result<String> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.connect()?,
        };
        let answer = command(&mut stream, format!("{line}\n").as_bytes())?;
        self.stream = Some(stream);
        Ok(answer)
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", self.socket.display()));
        let mut stream = UnixStream::connect(&self.socket).map_err(named)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        stream.set_write_timeout(Some(REPLY_TIMEOUT))?;
        read_answer(&mut stream)?;
        command(&mut stream, RESTRICT)?;
        Ok(stream)
    }
}

fn command(stream: &mut UnixStream, command: &[u8]) -> io::Result<String> {
    stream.write_all(command)?;
    read_answer(stream)
}

fn read_answer(stream: &mut UnixStream) -> io::Result<String> {
    let mut answer = Vec::new();
    let mut part = [0; 8192];
    while !is_complete(&answer) {
        let length = stream.read(&mut part)?;
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        answer.extend_from_slice(&part[..length]);
        if answer.len() > ANSWER_MAX {
            return Err(io::Error::other("BIRD's reply is too long"));
        }
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Returns whether a reply is complete. Only its last line starts with a four-digit code and a space, such as
/// "0000 ".
fn is_complete(answer: &[u8]) -> bool {
    let Some(lines) = answer.strip_suffix(b"\n") else {
        return false;
    };
    let last = lines.rsplit(|octet| *octet == b'\n').next().unwrap_or_default();
    last.len() > 4 && last[..4].iter().all(u8::is_ascii_digit) && last[4] == b' '
}

/// Parses the output of `show protocols all`.
fn routers(answer: &str) -> BgpNeighbours {
    let (mut routers, mut state, mut current) = (BgpNeighbours::new(), None, None);
    let mut is_in_vrf = false;
    for line in answer.lines() {
        // "1002-" begins a protocol; the lines about it follow.
        if line.starts_with("1002") {
            (state, current, is_in_vrf) = (None, None, line.contains("holdfast_vrf"));
        }
        let Some((key, value)) = line.trim_start_matches("1006-").split_once(':') else {
            continue;
        };
        match (key.trim(), value.trim()) {
            // A neighbour in a VRF can have the address of a router in the default VRF.
            ("BGP state", value) if !is_in_vrf => state = Some(value == "Established"),
            ("Neighbor address", value) => {
                // A link-local address is followed by "%" and its interface.
                let address = value.split('%').next().and_then(|text| text.parse::<IpAddr>().ok());
                if let (Some(address), Some(is_up)) = (address, state) {
                    let router: &mut BgpNeighbourState = routers.entry(address).or_default();
                    router.is_up |= is_up;
                    current = Some(address);
                }
            }
            ("Routes", value) if let Some(router) = current.and_then(|address| routers.get_mut(&address)) => {
                router.announced += exported(value);
            }
            _ => {}
        }
    }
    routers
}

/// Extracts the exported count from text such as "1 imported, 2 exported, 1 preferred".
fn exported(text: &str) -> u64 {
    let counts = text.split(',').filter_map(|part| part.trim().split_once(' '));
    let exported = counts.filter(|(_, what)| *what == "exported");
    exported.filter_map(|(count, _)| count.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    const ANSWER: &str = "2002-Name       Proto      Table      State  Since         Info
1002-holdfast_learn4 Kernel     holdfast4  up     00:07:50.859  
1006-  Channel ipv4
     State:          UP
     Routes:         5 imported, 0 exported, 5 preferred
 
1002-r1         BGP        ---        up     00:07:51.657  Established   
1006-  BGP state:          Established
     Neighbor address: 10.1.1.1
     Neighbor AS:      65000
   Channel ipv4
     State:          UP
     Routes:         1 imported, 4 exported, 1 preferred
     Route change stats:     received   rejected   filtered    ignored   accepted
 
1002-r2         BGP        ---        start  00:07:50.859  Idle          Error: Link down
1006-  BGP state:          Idle
     Neighbor address: fe80::1%eth0
   Channel ipv6
     State:          DOWN
 
0000 
";

    #[test]
    fn parses_neighbour_state_and_exported_route_counts() {
        let up = BgpNeighbourState { is_up: true, announced: 4 };
        let expected = [
            ("10.1.1.1".parse().expect("valid address"), up),
            ("fe80::1".parse().expect("valid address"), BgpNeighbourState::default()),
        ];
        assert_eq!(routers(ANSWER), expected.into());
        assert!(routers("0000 \n").is_empty());
    }

    #[test]
    fn reply_is_complete_only_after_its_last_line() {
        for length in 0..ANSWER.len() {
            assert!(!is_complete(&ANSWER.as_bytes()[..length]), "{length}");
            routers(&ANSWER[..length]);
        }
        assert!(is_complete(ANSWER.as_bytes()));
        assert!(is_complete(b"0001 BIRD 2.0.12 ready.\n"));
    }

    #[test]
    fn client_reuses_its_connection_and_reconnects_after_a_restart() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("bird.ctl");
        let mut speaker = BirdClient::new(path.clone());
        assert!(speaker.ask().is_err(), "BIRD is not running");
        for _ in 0..2 {
            let listener = UnixListener::bind(&path).expect("a socket");
            let bird = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().expect("asked");
                stream.write_all(b"0001 BIRD 2.0.12 ready.\n").expect("sent");
                let mut question = [0; 64];
                for answer in ["0016 Access restricted\n", ANSWER, ANSWER] {
                    assert!(stream.read(&mut question).expect("a question") > 0);
                    stream.write_all(answer.as_bytes()).expect("sent");
                }
            });
            for _ in 0..2 {
                assert_eq!(speaker.ask().expect("answered").len(), 2);
            }
            bird.join().expect("no panic");
            assert!(speaker.ask().is_err(), "BIRD has exited");
            std::fs::remove_file(&path).expect("removed");
        }
    }
}
