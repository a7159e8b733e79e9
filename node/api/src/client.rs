//! A blocking client for the control socket, which the `holdfast` subcommands use.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use super::RequestOptions;
use super::types::{ApiError, Reply, Request, VERSION, VersionedRequest};

/// A node that does not respond for this long is considered hung.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection to a node.
#[derive(Debug)]
pub struct Client {
    path: PathBuf,
    reader: BufReader<UnixStream>,
}

/// The reason why a request failed. The messages name the socket and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No daemon is listening on the socket.
    #[error(
        "cannot connect to the daemon at {}; start it with \"holdfast run\", or select another control \
         socket with --socket, --config or --dev",
        .0.display()
    )]
    NoDaemon(PathBuf),
    /// The socket's file permissions deny access.
    #[error("no permission to use the control socket {}; run this command as root or as a member of the \
        socket's group", .0.display())]
    NotAllowed(PathBuf),
    /// An I/O error occurred on the connection.
    #[error("the connection to {} failed: {source}", path.display())]
    Io {
        /// The path of the socket.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// The reply cannot be parsed, possibly because the node runs another release.
    #[error("cannot parse the reply from the node at {}: {text}", path.display())]
    Protocol {
        /// The path of the socket.
        path: PathBuf,
        /// The JSON error message.
        text: String,
    },
    /// The node rejected the request.
    #[error(transparent)]
    Refused(#[from] ApiError),
}

impl Client {
    /// Connects to the socket at `path`.
    pub fn connect(path: &Path) -> Result<Self, ClientError> {
        let stream = UnixStream::connect(path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
                ClientError::NoDaemon(path.to_owned())
            }
            io::ErrorKind::PermissionDenied => ClientError::NotAllowed(path.to_owned()),
            _ => ClientError::Io { path: path.to_owned(), source },
        })?;
        let timeout = |stream: &UnixStream| {
            stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
            stream.set_write_timeout(Some(RESPONSE_TIMEOUT))
        };
        timeout(&stream).map_err(|source| ClientError::Io { path: path.to_owned(), source })?;
        Ok(Self { path: path.to_owned(), reader: BufReader::new(stream) })
    }

    /// Sends a request and passes each reply to `take`, except the final `Reply::End`. Stops early if `take`
    /// fails, for example because standard output is closed.
    pub fn request<E: From<ClientError>>(
        &mut self,
        request: Request,
        take: impl FnMut(Reply) -> Result<(), E>,
    ) -> Result<(), E> {
        self.request_with(request, RequestOptions::default(), take)
    }

    /// Like [`Self::request`], with options.
    pub fn request_with<E: From<ClientError>>(
        &mut self,
        request: Request,
        options: RequestOptions,
        mut take: impl FnMut(Reply) -> Result<(), E>,
    ) -> Result<(), E> {
        self.send(request, options)?;
        loop {
            match self.receive()? {
                Reply::End { .. } => return Ok(()),
                Reply::Error(error) => return Err(ClientError::Refused(error).into()),
                reply => take(reply)?,
            }
        }
    }

    /// Waits for the error that a stopping node sends if Stops are left, or else for its exit.
    pub fn shutdown_error(&mut self, timeout: Duration) -> Option<ApiError> {
        self.reader.get_ref().set_read_timeout(Some(timeout)).ok()?;
        match self.receive() {
            Ok(Reply::Error(error)) => Some(error),
            _ => None,
        }
    }

    /// Waits until the node exits and thereby closes the connection. Returns `false` if the timeout
    /// `timeout` expires first.
    pub fn wait_for_end(&mut self, timeout: Duration) -> bool {
        // Without a timeout the read could block forever, so report that the node has not exited.
        if self.reader.get_ref().set_read_timeout(Some(timeout)).is_err() {
            return false;
        }
        match self.reader.fill_buf() {
            Ok(octets) => octets.is_empty(),
            Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
        }
    }

    fn send(&mut self, request: Request, options: RequestOptions) -> Result<(), ClientError> {
        #[derive(Serialize)]
        struct Line {
            #[serde(flatten)]
            request: VersionedRequest,
            #[serde(flatten)]
            options: RequestOptions,
        }
        let request = VersionedRequest { version: VERSION, request };
        let mut line = serde_json::to_vec(&Line { request, options })
            .map_err(|error| self.protocol_error(error.to_string()))?;
        line.push(b'\n');
        match self.reader.get_mut().write_all(&line) {
            // A node that refuses the connection writes the reason and closes. The reason can still be read.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            result => result.map_err(|source| self.io_error(source)),
        }
    }

    fn receive(&mut self) -> Result<Reply, ClientError> {
        let mut line = Vec::new();
        match self.reader.read_until(b'\n', &mut line) {
            Ok(0) => Err(self.io_error(io::ErrorKind::UnexpectedEof.into())),
            Ok(_) => serde_json::from_slice(&line).map_err(|error| self.protocol_error(error.to_string())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let text = format!("the node has not responded for {} s", RESPONSE_TIMEOUT.as_secs());
                Err(self.io_error(io::Error::new(io::ErrorKind::TimedOut, text)))
            }
            Err(source) => Err(self.io_error(source)),
        }
    }

    fn io_error(&self, source: io::Error) -> ClientError {
        ClientError::Io { path: self.path.clone(), source }
    }

    fn protocol_error(&self, text: String) -> ClientError {
        ClientError::Protocol { path: self.path.clone(), text }
    }
}
