//! A RADIUS server that takes logins from an unlimited queue, and treats a retransmission as a new request. It
//! acknowledges accounting records at once, on the same port.

use std::collections::VecDeque;
use std::net::UdpSocket;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use holdfast_aaa::radius::Code;
use nix::sys::socket::{setsockopt, sockopt};

use crate::bench::radius::answer;

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// It holds the full windows of all nodes.
const RECEIVE_BUFFER_BYTES: usize = 16 << 20;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerSpeed {
    pub threads: usize,
    pub per_login: Duration,
}

impl ServerSpeed {
    /// Serves until the returned handle is dropped. The server stalls until the time that is stored in it.
    pub(super) fn start(self, socket: UdpSocket) -> std::io::Result<Arc<OnceLock<Instant>>> {
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        setsockopt(&socket, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES)?;
        let handle = Arc::new(OnceLock::new());
        let wanted = Arc::downgrade(&handle);
        std::thread::spawn(move || self.serve(&socket, &wanted));
        Ok(handle)
    }

    fn serve(self, socket: &UdpSocket, wanted: &Weak<OnceLock<Instant>>) {
        let mut free_at = VecDeque::from(vec![Instant::now(); self.threads]);
        let (mut buffer, mut replies) = ([0; 4096], VecDeque::new());
        while let Some(stall) = wanted.upgrade() {
            if let Ok((length, from)) = socket.recv_from(&mut buffer)
                && let Some(reply) = answer(&buffer[..length], None)
            {
                match free_at.pop_front_if(|_| reply[0] == Code::ACCESS_ACCEPT.0) {
                    Some(free) => {
                        let done =
                            stall.get().into_iter().copied().fold(free.max(Instant::now()), Instant::max)
                                + self.per_login;
                        free_at.push_back(done);
                        replies.push_back((done, from, reply));
                    }
                    None => replies.push_front((Instant::now(), from, reply)),
                }
            }
            while let Some((_, to, reply)) = replies.pop_front_if(|(due, ..)| *due <= Instant::now()) {
                // The node retransmits if the reply is lost.
                let _ = socket.send_to(&reply, to);
            }
        }
    }
}
