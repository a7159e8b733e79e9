//! The UDP socket for CoA and Disconnect requests (RFC 5176 §2.2). Each reply is sent from the address that received
//! the request, so the anycast address works too.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::batch::{Destination, ReceiveBatch, SendBatch};
use super::socket::{ShardSocket, SocketError, SocketGroup};

/// Offset of a reply in the buffer of the send batch.
const REPLY_OFFSET: usize = 4;

/// A received datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The sender's address.
    pub from: SocketAddr,
    /// The local address that received the datagram.
    pub to: IpAddr,
    /// The UDP payload.
    pub octets: Vec<u8>,
}

/// An asynchronous socket that receives CoA and Disconnect requests and sends the replies.
pub struct CoaSocket {
    /// A second descriptor of the socket, for tokio to watch.
    readable: AsyncFd<OwnedFd>,
    sockets: Vec<ShardSocket>,
    receive: ReceiveBatch,
    send: SendBatch,
}

impl std::fmt::Debug for CoaSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CoaSocket({})", self.address())
    }
}

impl CoaSocket {
    /// Opens one socket for each address. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// The first failure. No socket stays open.
    pub fn open(listen: &[SocketAddr]) -> Result<Vec<Self>, SocketError> {
        let sockets = SocketGroup::open(listen, 1)?.into_shards().into_iter().flatten();
        sockets.map(Self::new).collect()
    }

    fn new(socket: ShardSocket) -> Result<Self, SocketError> {
        let address = socket.address;
        let fail = |source| SocketError::Io { address, step: "epoll", source };
        let descriptor = socket.as_fd().try_clone_to_owned().map_err(fail)?;
        // SAFETY: the new `AsyncFd` owns the descriptor, which is neither replaced nor closed until it is
        // dropped.
        let readable = unsafe { AsyncFd::register_with_interest(descriptor, Interest::READABLE) };
        let sockets = vec![socket];
        Ok(Self {
            readable: readable.map_err(|error| fail(error.into()))?,
            receive: ReceiveBatch::new(),
            send: SendBatch::new(&sockets),
            sockets,
        })
    }

    /// Returns the listen address.
    pub fn address(&self) -> SocketAddr {
        self.sockets[0].address
    }

    /// Waits for datagrams. This is cancel safe: dropping the future loses none.
    ///
    /// # Errors
    /// A socket error.
    pub async fn receive(&mut self) -> io::Result<Vec<Datagram>> {
        let own = self.address().ip();
        loop {
            let mut ready = self.readable.readable().await?;
            let messages = self.receive.receive(&self.sockets[0])?;
            if messages == 0 {
                ready.clear_ready();
                continue;
            }
            let mut datagrams = Vec::new();
            for at in 0..messages {
                let Some(message) = self.receive.get(at) else {
                    continue;
                };
                let to = message.to.unwrap_or(own);
                for range in message.segments {
                    datagrams.push(Datagram {
                        from: message.from,
                        to,
                        octets: self.receive.octets()[range].to_vec(),
                    });
                }
            }
            return Ok(datagrams);
        }
    }

    /// Sends a reply. Send errors are ignored, because the client retransmits its request.
    pub fn answer(&mut self, to: SocketAddr, from: IpAddr, octets: &[u8]) {
        let range = REPLY_OFFSET..REPLY_OFFSET + octets.len();
        self.send.slot()[range.clone()].copy_from_slice(octets);
        let destination = Destination {
            via: holdfast_dataplane::ipsec::IpsecPath::Plain,
            socket: 0,
            to,
            source: Some(from).filter(|from| !from.is_unspecified()),
            tos: 0,
            exceeds_path: false,
        };
        self.send.push(&destination, range, false);
        self.send.flush(&self.sockets);
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;

    /// The socket listens on the wildcard address, and the request goes to one of the many loopback
    /// addresses.
    #[tokio::test]
    async fn reply_is_sent_from_the_address_that_received_the_request() {
        let mut sockets = CoaSocket::open(&["0.0.0.0:0".parse().expect("an address")]).expect("opened");
        let port = sockets[0].address().port();
        let client = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        // A connected socket receives only from this address.
        client.connect(("127.7.7.7", port)).expect("connected");
        for question in [&b"one"[..], b"two"] {
            client.send(question).expect("sent");
            let received = sockets[0].receive().await.expect("received");
            assert_eq!((received.len(), received[0].octets.as_slice()), (1, question));
            assert_eq!(received[0].to, IpAddr::from([127, 7, 7, 7]));
            sockets[0].answer(received[0].from, received[0].to, b"yes");
            let mut answer = [0; 8];
            let length = client.recv(&mut answer).expect("answered");
            assert_eq!(&answer[..length], b"yes");
        }
    }
}
