//! The I/O of the RADIUS client: one thread with the sockets for all servers of a node.
//!
//! ```text
//!   actors --requests (bounded)--> thread: Client (no I/O) --Send--> UDP sockets, TLS streams ....> servers
//!      ^                             ^                                   |
//!      '--- RadiusOutcome -----------'<------ SocketEvent (bounded) -----'
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use holdfast_aaa::radius::client::reachability_checks::{ServerGroupService, ServiceReachability};
use holdfast_aaa::radius::client::test_logins::TestedServer;
use holdfast_aaa::radius::client::{
    Client, DiscardedReply, EXCHANGES_MAX, EndpointId, Health, Output, RadiusRequest, SOCKETS_MAX,
    ServerState, Settings, SubmitError,
};
use holdfast_config::Config;
use holdfast_io::tasks::Task;
use holdfast_io::{ProgressReporter, ThreadProgressRegistry, clock};
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};
use holdfast_telemetry::throttled;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use self::connection::RadiusConnection;

mod connection;
pub mod names;
mod server_name;
pub mod tls;
mod udp;

const TASK: Task = Task::essential("radius");

/// Maximum requests queued for the thread. Further requests fail immediately with [`RadiusFailure::Busy`].
pub(crate) const REQUEST_QUEUE_CAPACITY: usize = 8_192;
/// Maximum replies queued for the thread. Further replies wait in the kernel's socket buffers.
const REPLY_QUEUE_CAPACITY: usize = 1_024;

/// The outcome of a RADIUS request.
#[derive(Clone, Debug)]
pub enum RadiusOutcome {
    /// A reply that was verified.
    Reply {
        /// The group of the server that replied.
        group: String,
        /// The server that replied.
        server: String,
        /// The reply packet.
        octets: Vec<u8>,
    },
    /// The request got no valid reply.
    None(RadiusFailure),
}

/// Why a RADIUS request got no valid reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RadiusFailure {
    /// No server has answered.
    #[error("no RADIUS server answered")]
    Silence,
    /// Answers came, but none passed verification.
    #[error("{0}")]
    Discarded(DiscardedReply),
    /// The request queue is full.
    #[error("too many RADIUS requests are pending")]
    Busy,
    /// The login has expired in the queue for a busy server.
    #[error("{}", holdfast_api::support::disconnect_reasons::OVERLOAD_AT_RADIUS)]
    Shed,
    /// A newer request with the same token has replaced this one, and gets the reply.
    #[error("superseded by a newer request")]
    Superseded,
    /// The client could not send the request.
    #[error(transparent)]
    NotAsked(#[from] SubmitError),
}

/// How often the thread reports progress, and how long without a report makes it hung.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
const HANG_TIMEOUT: Duration = Duration::from_secs(2);

/// Receives the outcome of a request. It runs on the client's thread and must not block.
pub type OutcomeCallback = Box<dyn FnOnce(RadiusOutcome) + Send>;

/// Handle for sending requests through the RADIUS client's thread.
pub struct RadiusHandle {
    commands: mpsc::Sender<ThreadCommand>,
    /// Settings that have not been applied yet. Newer settings replace older ones.
    settings: Arc<Mutex<Option<Settings>>>,
    client: Arc<Mutex<Client>>,
    metrics: Arc<Metrics>,
}

impl fmt::Debug for RadiusHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Radius")
    }
}

enum ThreadCommand {
    Request(Box<RadiusRequest>, OutcomeCallback),
    Configure,
    Check(BTreeSet<ServerGroupService>),
    Test(Arc<Config>),
    Watch(ProgressReporter),
}

/// An event from a UDP socket or TLS connection.
enum SocketEvent {
    Reply {
        endpoint: EndpointId,
        socket: u16,
        octets: Vec<u8>,
    },
    /// A TLS connection has closed or could not be established.
    Ended {
        endpoint: EndpointId,
        socket: u16,
        /// Distinguishes successive connections for the same endpoint and socket number.
        connection: u64,
        why: String,
    },
}

impl RadiusHandle {
    /// Starts the thread, which runs until the handle is dropped.
    pub fn start(settings: Settings, metrics: Arc<Metrics>) -> io::Result<Self> {
        let (commands, mut queue) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
        let client = Arc::new(Mutex::new(Client::default()));
        let settings = Arc::new(Mutex::new(Some(settings)));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut worker = RadiusWorker::new(client.clone(), settings.clone(), metrics.clone());
        TASK.spawn_thread(move || runtime.block_on(worker.run(&mut queue)))?;
        for (limit, bound) in [
            (Limit::RadiusQueue, REQUEST_QUEUE_CAPACITY),
            (Limit::RadiusRequests, EXCHANGES_MAX),
            (Limit::RadiusIdentifiers, usize::from(SOCKETS_MAX) * 256),
        ] {
            metrics.set_limit(limit, bound as u64);
        }
        Ok(Self { commands, settings, client, metrics })
    }

    /// Sends a request. `callback` is called once with the outcome, unless the caller abandons the request.
    pub fn ask(&self, request: RadiusRequest, callback: OutcomeCallback) {
        let Err(refused) = self.commands.try_send(ThreadCommand::Request(Box::new(request), callback)) else {
            return;
        };
        self.metrics.hit(Limit::RadiusQueue);
        if let ThreadCommand::Request(_, callback) = refused.into_inner() {
            callback(RadiusOutcome::None(RadiusFailure::Busy));
        }
    }

    /// Registers the thread with the health monitor, because no login succeeds without it.
    pub fn sign_on(&self, registry: &ThreadProgressRegistry) {
        let progress = registry.sign_on_control("radius", HANG_TIMEOUT, clock::since_boot());
        // If the queue is full, the handle is dropped, which unregisters the thread.
        let _ = self.commands.try_send(ThreadCommand::Watch(progress));
    }

    /// Replaces the server settings.
    pub fn configure(&self, settings: Settings) {
        *self.settings.lock() = Some(settings);
        // If the queue is full, the thread applies the settings with its next command.
        let _ = self.commands.try_send(ThreadCommand::Configure);
    }

    /// Returns why the last reply to a pending request failed verification.
    pub fn discarded(&self, token: u64) -> Option<DiscardedReply> {
        self.client.lock().discarded(token)
    }

    /// See [`Client::is_queued`].
    pub fn is_queued(&self, token: u64) -> bool {
        self.client.lock().is_queued(token)
    }

    /// See [`Client::check`].
    pub fn check(&self, wanted: BTreeSet<ServerGroupService>) {
        // If the queue is full, the check is skipped until the next call.
        let _ = self.commands.try_send(ThreadCommand::Check(wanted));
    }

    /// Has the due test logins sent, and returns the results of the earlier ones.
    pub fn test_logins(&self, config: Arc<Config>) -> Vec<TestedServer> {
        // If the queue is full, the tests wait for the next call.
        let _ = self.commands.try_send(ThreadCommand::Test(config));
        self.client.lock().test_results(clock::since_boot())
    }

    /// See [`Client::reachability`].
    pub fn reachability(&self) -> BTreeMap<ServerGroupService, ServiceReachability> {
        let mut client = self.client.lock();
        // The thread applies new settings only with its next command.
        if let Some(settings) = self.settings.lock().take() {
            client.configure(clock::since_boot(), settings);
        }
        client.reachability(clock::since_boot())
    }

    /// Returns the health and counters of all servers.
    pub fn servers(&self) -> Vec<ServerState> {
        self.client.lock().servers()
    }
}

struct RadiusWorker {
    client: Arc<Mutex<Client>>,
    settings: Arc<Mutex<Option<Settings>>>,
    metrics: Arc<Metrics>,
    callbacks: HashMap<u64, OutcomeCallback>,
    connections: BTreeMap<(EndpointId, u16), RadiusConnection>,
    next_connection: u64,
    event_tx: mpsc::Sender<SocketEvent>,
    event_rx: mpsc::Receiver<SocketEvent>,
    progress: Option<ProgressReporter>,
}

impl RadiusWorker {
    fn new(
        client: Arc<Mutex<Client>>,
        settings: Arc<Mutex<Option<Settings>>>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let (event_tx, event_rx) = mpsc::channel(REPLY_QUEUE_CAPACITY);
        Self {
            client,
            settings,
            metrics,
            callbacks: HashMap::new(),
            connections: BTreeMap::new(),
            next_connection: 0,
            event_tx,
            event_rx,
            progress: None,
        }
    }

    async fn run(&mut self, commands: &mut mpsc::Receiver<ThreadCommand>) {
        let mut beats = tokio::time::interval(PROGRESS_INTERVAL);
        beats.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            // A deadline after the next tick needs no timer yet, and its reply nearly always comes first.
            let next_tick = clock::since_boot() + PROGRESS_INTERVAL;
            let deadline = self.client.lock().poll_timeout().filter(|at| *at <= next_tick);
            tokio::select! {
                _ = beats.tick() => self.report_progress(),
                command = commands.recv() => match command {
                    Some(ThreadCommand::Watch(given)) => self.progress = Some(given),
                    Some(command) => self.on_command(command),
                    None => return,
                },
                Some(arrival) = self.event_rx.recv() => self.on_socket_event(arrival),
                () = sleep_until(deadline) => {}
            }
            // Even a sleep that is due takes until the next millisecond, so a stream of events would starve the queue.
            self.client.lock().handle_timeout(clock::since_boot(), &mut random);
            self.process_outputs();
        }
    }

    /// A restart keeps the client's state. If that state causes the panics, the thread must count as hung, so that the
    /// tunnels move and the daemon is restarted.
    fn report_progress(&self) {
        if let Some(progress) = self.progress.as_ref().filter(|_| !TASK.keeps_failing()) {
            progress.beat(clock::since_boot());
        }
    }

    fn on_command(&mut self, command: ThreadCommand) {
        let now = clock::since_boot();
        let mut client = self.client.lock();
        if let Some(settings) = self.settings.lock().take() {
            client.configure(now, settings);
        }
        if let ThreadCommand::Check(wanted) = &command {
            client.check(now, &mut random, wanted);
        }
        if let ThreadCommand::Test(config) = &command {
            client.send_test_logins(now, &mut random, &config.radius);
        }
        drop(client);
        let ThreadCommand::Request(request, callback) = command else {
            return;
        };
        let token = request.token;
        let result = self.client.lock().ask(now, &mut random, *request);
        match result {
            Ok(()) => {
                if let Some(earlier) = self.callbacks.insert(token, callback) {
                    earlier(RadiusOutcome::None(RadiusFailure::Superseded));
                }
            }
            Err(error) => {
                if error == SubmitError::TooMany {
                    self.metrics.hit(Limit::RadiusRequests);
                }
                callback(RadiusOutcome::None(error.into()));
            }
        }
    }

    fn on_socket_event(&mut self, arrival: SocketEvent) {
        let now = clock::since_boot();
        match arrival {
            SocketEvent::Reply { endpoint, socket, octets } => {
                self.client.lock().handle_reply(now, endpoint, socket, &octets)
            }
            SocketEvent::Ended { endpoint, socket, connection, why } => {
                if self.connections.get(&(endpoint, socket)).is_some_and(|known| known.number() == connection)
                {
                    self.connections.remove(&(endpoint, socket));
                    let mut client = self.client.lock();
                    if let Some(settings) = client.endpoint(endpoint) {
                        throttled!(
                            warn,
                            server = %settings.address,
                            "the TLS connection to a RADIUS server failed or was closed: {why}"
                        );
                    }
                    client.handle_disconnected(now, endpoint, socket);
                }
            }
        }
    }

    fn process_outputs(&mut self) {
        loop {
            let Some(output) = self.client.lock().poll_output() else {
                break;
            };
            match output {
                Output::Send { endpoint, socket, octets } => self.send(endpoint, socket, octets),
                Output::Answered { token, group, server, reply: octets } => {
                    self.complete_request(token, RadiusOutcome::Reply { group, server, octets })
                }
                Output::Unanswered { token, discarded } => {
                    self.metrics.count(Counter::RadiusUnanswered);
                    let why = discarded.map_or(RadiusFailure::Silence, RadiusFailure::Discarded);
                    self.complete_request(token, RadiusOutcome::None(why));
                }
                Output::Shed { token } => {
                    self.metrics.count(Counter::LoginsShed);
                    self.complete_request(token, RadiusOutcome::None(RadiusFailure::Shed));
                }
                Output::Changed { group, server, purpose, from, to, discarded } => {
                    let (purpose, from, to_name) = (purpose.name(), from.name(), to.name());
                    if to == Health::Alive {
                        tracing::info!(group, server, purpose, from, "RADIUS server: alive");
                    } else {
                        self.metrics.count(Counter::RadiusServerLost);
                        let cause = discarded.map_or_else(String::new, |discarded| format!(": {discarded}"));
                        tracing::warn!(group, server, purpose, from, "RADIUS server: {to_name}{cause}");
                    }
                }
                Output::Dropped { server, why } => {
                    self.metrics.count(Counter::RadiusDropped);
                    throttled!(warn, server, "reply of a RADIUS server dropped: {why}");
                }
                Output::NoRoom => self.metrics.hit(Limit::RadiusIdentifiers),
                Output::Unwanted { token } => drop(self.callbacks.remove(&token)),
                Output::Redial { endpoint, socket } => {
                    if let Some(settings) = self.client.lock().endpoint(endpoint) {
                        throttled!(
                            warn,
                            server = %settings.address,
                            "a RADIUS server is unresponsive on its TLS connection; reconnecting with the \
                             next request"
                        );
                    }
                    self.connections.remove(&(endpoint, socket));
                }
                Output::Close(endpoint) => self.connections.retain(|(of, _), _| *of != endpoint),
            }
        }
        let in_flight = self.client.lock().under_way();
        self.metrics.set_current(Limit::RadiusRequests, in_flight as u64);
    }

    fn complete_request(&mut self, token: u64, answer: RadiusOutcome) {
        if let Some(callback) = self.callbacks.remove(&token) {
            callback(answer);
        }
    }

    /// Sends a packet, and opens the connection if necessary. A packet that cannot be sent now is dropped,
    /// and retransmitted like one lost in the network.
    fn send(&mut self, endpoint: EndpointId, socket: u16, octets: Arc<[u8]>) {
        let key = (endpoint, socket);
        if !self.connections.contains_key(&key) {
            let Some(settings) = self.client.lock().endpoint(endpoint).cloned() else {
                return;
            };
            self.next_connection += 1;
            match RadiusConnection::open(&settings, key, self.next_connection, self.event_tx.clone()) {
                Ok(connection) => drop(self.connections.insert(key, connection)),
                Err(error) => {
                    throttled!(
                        warn,
                        server = %settings.address,
                        "cannot open a socket to a RADIUS server: {error}"
                    );
                    self.metrics.count(Counter::RadiusNotSent);
                    return;
                }
            }
        }
        if !self.connections[&key].send(octets) {
            self.metrics.count(Counter::RadiusNotSent);
        }
    }
}

/// Returns unpredictable bytes (RFC 2865 §3) from a cryptographic generator that the operating system seeds.
fn random() -> [u8; 16] {
    rand::random()
}

async fn sleep_until(deadline: Option<Duration>) {
    match deadline {
        Some(at) => tokio::time::sleep(at.saturating_sub(clock::since_boot())).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
