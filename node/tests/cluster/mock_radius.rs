//! A mock RADIUS server that accepts every user whose name does not begin with `suspended`, and records all
//! accounting requests.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use holdfast_aaa::radius::authenticator::hide_tunnel_password;
use holdfast_aaa::radius::{Builder, Packet, verify_request};
use holdfast_config::radius_attributes::dictionary::{Code, TUNNEL_TYPE_L2TP, attribute};

pub(crate) const SECRET: &str = "radius-secret";

/// The Tunnel-Password for switched sessions.
pub(crate) const NEXT_SECRET: &[u8] = b"between two LNSs";

/// Acct-Status-Type.
pub(crate) const START: u32 = 1;
pub(crate) const STOP: u32 = 2;
pub(crate) const INTERIM: u32 = 3;
pub(crate) const ON: u32 = 7;
pub(crate) const OFF: u32 = 8;

/// An Accounting-Request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReceivedAccountingRequest {
    pub status: u32,
    /// Acct-Session-Id.
    pub name: Vec<u8>,
    /// All attributes, in the order received.
    pub attributes: Vec<(u8, Vec<u8>)>,
}

impl ReceivedAccountingRequest {
    fn of(packet: &Packet) -> Self {
        let attributes: Vec<_> = packet.attributes().map(|a| (a.kind, a.value.to_vec())).collect();
        let status = packet.first(attribute::ACCT_STATUS_TYPE).expect("the attribute exists");
        let name = packet.first(attribute::ACCT_SESSION_ID).expect("the attribute exists");
        Self { status: status.u32().expect("four octets"), name: name.value.to_vec(), attributes }
    }

    pub(crate) fn number(&self, kind: u8) -> Option<u32> {
        let (_, value) = self.attributes.iter().find(|(found, _)| *found == kind)?;
        Some(u32::from_be_bytes(value.as_slice().try_into().expect("four octets")))
    }

    pub(crate) fn octets(&self, low: u8, high: u8) -> u64 {
        let number = |kind| u64::from(self.number(kind).expect("the attribute exists"));
        number(high) << 32 | number(low)
    }
}

type ReplyWriter = dyn Fn(&mut Builder) + Send + Sync;

#[derive(Default)]
struct ServerState {
    /// If set, it writes the attributes of every Access-Accept.
    accept_with: Option<Box<ReplyWriter>>,
    received: Mutex<Vec<ReceivedAccountingRequest>>,
    /// The user names of Access-Requests.
    users: Mutex<Vec<Vec<u8>>>,
    /// If set, each login gets the reply for this user name.
    reply_as: Mutex<Option<String>>,
    /// If set, accounting requests are recorded but not answered.
    unresponsive: AtomicBool,
    /// Access-Requests whose user name begins with this get no reply.
    dropped: Mutex<Option<&'static str>>,
    stop: AtomicBool,
}

/// The mock server, with one thread for authentication and one for accounting.
pub(crate) struct MockRadius {
    pub access: SocketAddr,
    pub accounting: SocketAddr,
    shared: Arc<ServerState>,
    threads: Vec<JoinHandle<()>>,
}

impl MockRadius {
    pub(crate) fn start(address: &str) -> Self {
        Self::with_state(address, ServerState::default())
    }

    /// Starts a server that accepts every login with the attributes that `fill` writes.
    pub(crate) fn accepting_all(address: &str, fill: impl Fn(&mut Builder) + Send + Sync + 'static) -> Self {
        Self::with_state(address, ServerState { accept_with: Some(Box::new(fill)), ..ServerState::default() })
    }

    fn with_state(address: &str, state: ServerState) -> Self {
        let shared = Arc::new(state);
        let mut threads = Vec::new();
        let [access, accounting] = [(); 2].map(|()| {
            let socket = UdpSocket::bind((address, 0)).expect("a loopback address");
            let bound = socket.local_addr().expect("it is bound");
            socket.set_read_timeout(Some(Duration::from_millis(20))).expect("a timeout");
            let shared = shared.clone();
            threads.push(std::thread::spawn(move || serve(&socket, &shared)));
            bound
        });
        Self { access, accounting, shared, threads }
    }

    /// Returns the `[[radius]]` section for this server. More keys may be appended.
    pub(crate) fn section(&self) -> String {
        self.section_with(self.accounting.port())
    }

    /// Like [`Self::section`], without accounting.
    pub(crate) fn login_section(&self) -> String {
        self.section_with(0)
    }

    fn section_with(&self, acct_port: u16) -> String {
        let (address, port) = (self.access.ip(), self.access.port());
        format!(
            "[[radius]]\naddress = '{address}'\nauth_port = {port}\nacct_port = {acct_port}\nsecret = '{SECRET}'\n"
        )
    }

    pub(crate) fn set_silent(&self, silent: bool) {
        self.shared.unresponsive.store(silent, SeqCst);
    }

    pub(crate) fn drop_logins(&self, prefix: Option<&'static str>) {
        *self.shared.dropped.lock().expect("the lock is not poisoned") = prefix;
    }

    /// Gives all further logins the reply for `user`, as after a change in the server's database.
    pub(crate) fn reply_as(&self, user: &str) {
        *self.shared.reply_as.lock().expect("the lock is not poisoned") = Some(user.to_owned());
    }

    /// Returns the user names of the Access-Requests, without consecutive duplicates.
    pub(crate) fn requested_users(&self) -> Vec<Vec<u8>> {
        let mut names = self.shared.users.lock().expect("the lock is not poisoned").clone();
        names.dedup();
        names
    }

    /// Returns the accounting records with this Acct-Status-Type, including retransmissions.
    pub(crate) fn records(&self, status: u32) -> Vec<ReceivedAccountingRequest> {
        let received = self.shared.received.lock().expect("the lock is not poisoned");
        received.iter().filter(|received| received.status == status).cloned().collect()
    }

    /// Returns the Acct-Status-Types in the order received, without consecutive duplicates.
    pub(crate) fn status_sequence(&self) -> Vec<u32> {
        let received = self.shared.received.lock().expect("the lock is not poisoned");
        let mut order: Vec<u32> = received.iter().map(|received| received.status).collect();
        order.dedup();
        order
    }
}

impl Drop for MockRadius {
    fn drop(&mut self) {
        self.shared.stop.store(true, SeqCst);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

fn serve(socket: &UdpSocket, shared: &ServerState) {
    let mut buffer = [0; 4096];
    while !shared.stop.load(SeqCst) {
        let Ok((length, from)) = socket.recv_from(&mut buffer) else {
            continue;
        };
        // A real server drops a request with a wrong secret too.
        let Ok(packet) = verify_request(&buffer[..length], SECRET.as_bytes()) else { continue };
        let reply = match packet.code() {
            Code::ACCESS_REQUEST if let Some(fill) = &shared.accept_with => {
                let mut reply = Builder::new(Code::ACCESS_ACCEPT, packet.id());
                fill(reply.message_authenticator());
                reply
            }
            Code::ACCESS_REQUEST => {
                let name = packet.first(attribute::USER_NAME).expect("the attribute exists").value;
                shared.users.lock().expect("the lock is not poisoned").push(name.to_vec());
                let dropped = *shared.dropped.lock().expect("the lock is not poisoned");
                if dropped.is_some_and(|prefix| name.starts_with(prefix.as_bytes())) {
                    continue;
                }
                let other = shared.reply_as.lock().expect("the lock is not poisoned");
                access_reply(&packet, other.as_ref().map_or(name, String::as_bytes))
            }
            Code::ACCOUNTING_REQUEST => {
                let mut received = shared.received.lock().expect("the lock is not poisoned");
                received.push(ReceivedAccountingRequest::of(&packet));
                if shared.unresponsive.load(SeqCst) {
                    continue;
                }
                Builder::new(Code::ACCOUNTING_RESPONSE, packet.id())
            }
            _ => Builder::new(Code::ACCESS_ACCEPT, packet.id()),
        };
        let octets = { reply }.finish_reply(SECRET.as_bytes(), &packet.authenticator());
        // The node may have exited.
        let _ = socket.send_to(&octets.expect("it fits"), from);
    }
}

fn access_reply(request: &Packet, user: &[u8]) -> Builder {
    if user.starts_with(b"suspended") {
        let mut reply = Builder::new(Code::ACCESS_REJECT, request.id());
        reply
            .message_authenticator()
            .octets(attribute::REPLY_MESSAGE, "account suspended\u{1b}[2J: pay first".as_bytes());
        if user.ends_with(b"cause") {
            reply.u32(attribute::ERROR_CAUSE, 501);
        }
        return reply;
    }
    let mut reply = Builder::new(Code::ACCESS_ACCEPT, request.id());
    reply.message_authenticator().octets(attribute::CLASS, b"gold").u32(attribute::ACCT_INTERIM_INTERVAL, 60);
    if let Some(endpoint) = user.strip_suffix(b"@next.example") {
        // The user name begins with the address of the next LNS.
        let authenticator = request.authenticator();
        let password = hide_tunnel_password(NEXT_SECRET, [7, 7], SECRET.as_bytes(), &authenticator);
        reply
            .tagged_u24(attribute::TUNNEL_TYPE, 1, TUNNEL_TYPE_L2TP)
            .tagged_octets(attribute::TUNNEL_SERVER_ENDPOINT, 1, endpoint)
            .tagged_octets(attribute::TUNNEL_CLIENT_AUTH_ID, 1, b"wholesale")
            .tagged_octets(attribute::TUNNEL_PASSWORD, 1, &password.expect("short"));
    }
    // A name like `ada+192.0.2.9+2001:db8::/56` lists the addresses to assign. A /64 is the link prefix.
    for part in String::from_utf8_lossy(user).split('+').skip(1) {
        if let Ok(address) = part.parse::<std::net::Ipv4Addr>() {
            reply.octets(attribute::FRAMED_IP_ADDRESS, &address.octets());
        } else if let Ok(net) = part.parse::<ipnet::Ipv4Net>() {
            reply
                .ipv4(attribute::FRAMED_IP_ADDRESS, net.addr())
                .ipv4(attribute::FRAMED_IP_NETMASK, net.netmask());
        } else if let Some(route) = part.strip_prefix("route=") {
            reply.text(attribute::FRAMED_ROUTE, route);
        } else if let Some(policy) = part.strip_prefix("policy=") {
            reply.text(attribute::FILTER_ID, policy);
        } else if let Some(class) = part.strip_prefix("class=") {
            reply.text(attribute::CLASS, class);
        } else if let Some(name) = part.strip_prefix("name=") {
            reply.text(attribute::USER_NAME, name);
        } else if ["holdfast:", "ip:", "ipv6:", "lcp:"].iter().any(|protocol| part.starts_with(protocol)) {
            reply.vendor(9, 1, part.as_bytes());
        } else if let Ok(prefix) = part.parse::<ipnet::Ipv6Net>() {
            let kind = match prefix.prefix_len() {
                64 => attribute::FRAMED_IPV6_PREFIX,
                _ => attribute::DELEGATED_IPV6_PREFIX,
            };
            reply.octets(kind, &[&[0, prefix.prefix_len()][..], &prefix.addr().octets()].concat());
        }
    }
    if user.starts_with(b"twin") {
        reply.octets(attribute::FRAMED_IP_ADDRESS, &[100, 64, 0, 77]);
    }
    reply
}
