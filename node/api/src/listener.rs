//! Binds the control socket. The socket file has the right permissions from the start, and never replaces a socket that
//! is in use.

use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, chown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use nix::sys::stat::{Mode, fchmod};
use nix::unistd::Group;
use socket2::{Domain, SockAddr, Socket, Type};

/// Connections that may wait to be accepted.
const BACKLOG: i32 = 64;

/// A bound control socket. Dropping it removes the socket file, unless another process has replaced the file.
#[derive(Debug)]
pub struct Listener {
    socket: UnixListener,
    path: PathBuf,
    /// Device and inode of the file.
    identity: (u64, u64),
}

/// The reason why the control socket cannot be bound. The messages name the path and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another daemon is listening on the path.
    #[error("another Holdfast daemon is listening on {}; stop it, or set a different api.socket for this \
        node", .0.display())]
    InUse(PathBuf),
    /// The path exists and is not a socket, so it must not be deleted.
    #[error("{} exists and is not a socket; remove it, or set a different api.socket", .0.display())]
    NotASocket(PathBuf),
    /// The configured group does not exist.
    #[error(
        "the group \"{0}\" (api.group) does not exist; create it with \"groupadd --system {0}\", or set a \
         different group"
    )]
    NoGroup(String),
    /// Changing the socket's group failed. Only root or a member of the group may do that.
    #[error("cannot change the group of {} to \"{group}\" (api.group): {source}; run the daemon as root or \
        as a member of that group", path.display())]
    Group {
        /// The name of the group.
        group: String,
        /// The path of the socket.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// Another system call failed.
    #[error("cannot {action} {}: {source}; check that the directory exists and is writable, or set a \
        different api.socket", path.display())]
    System {
        /// The operation that failed.
        action: &'static str,
        /// The path of the socket or its directory.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
}

impl Listener {
    /// Binds `path` with the file mode `mode`. Creates the directory and removes a stale socket, if
    /// necessary.
    pub fn bind(path: &Path, mode: u32) -> Result<Self, BindError> {
        let failed = |action| move |source| BindError::System { action, path: path.to_owned(), source };
        if let Some(dir) = path.parent().filter(|dir| !dir.exists()) {
            fs::create_dir_all(dir).map_err(failed("create the directory for"))?;
            // If the group may open the socket, it also needs access to the directory.
            let dir_mode = if mode & 0o060 == 0 { 0o700 } else { 0o750 };
            fs::set_permissions(dir, fs::Permissions::from_mode(dir_mode))
                .map_err(failed("set the mode of the directory for"))?;
        }
        remove_stale(path)?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None).map_err(failed("open"))?;
        // The file inherits the descriptor's mode, so other users cannot connect even briefly.
        fchmod(socket.as_fd(), Mode::from_bits_truncate(mode))
            .map_err(|errno| failed("set the mode of")(errno.into()))?;
        let address = SockAddr::unix(path).map_err(failed("bind"))?;
        socket.bind(&address).map_err(failed("bind"))?;
        // The umask may have removed the group's permissions.
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(failed("set the mode of"))?;
        socket.listen(BACKLOG).map_err(failed("listen on"))?;
        socket.set_nonblocking(true).map_err(failed("open"))?;
        let file = fs::symlink_metadata(path).map_err(failed("open"))?;
        Ok(Self { socket: socket.into(), path: path.to_owned(), identity: (file.dev(), file.ino()) })
    }

    /// Changes the socket's group. Also changes the directory's group, if only the daemon's own group can
    /// enter the directory.
    pub fn give_to(&self, group: &str) -> Result<(), BindError> {
        let failed = |source| BindError::Group { group: group.to_owned(), path: self.path.clone(), source };
        let gid = group_id(group)?;
        if let Some(dir) = self.path.parent() {
            let file = fs::metadata(dir).map_err(failed)?;
            let closed = file.mode() & 0o051 == 0o050 && file.gid() == nix::unistd::getegid().as_raw();
            if closed && file.gid() != gid {
                chown(dir, None, Some(gid)).map_err(failed)?;
            }
        }
        chown(&self.path, None, Some(gid)).map_err(failed)
    }

    /// Returns the path of the socket.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns a non-blocking duplicate of the socket.
    pub(super) fn try_clone_socket(&self) -> io::Result<UnixListener> {
        self.socket.try_clone()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let ours = |file: &fs::Metadata| (file.dev(), file.ino()) == self.identity;
        if fs::symlink_metadata(&self.path).is_ok_and(|file| ours(&file)) {
            // A failure is harmless, because the next start removes the stale socket.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Looks up a Unix group ID by name.
pub fn group_id(group: &str) -> Result<u32, BindError> {
    let found = Group::from_name(group).ok().flatten();
    let found = found.ok_or_else(|| BindError::NoGroup(group.to_owned()))?;
    Ok(found.gid.as_raw())
}

fn remove_stale(path: &Path) -> Result<(), BindError> {
    let failed = |action| move |source| BindError::System { action, path: path.to_owned(), source };
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed("inspect")(error)),
        Ok(file) if !file.file_type().is_socket() => return Err(BindError::NotASocket(path.to_owned())),
        Ok(_) => {}
    }
    match UnixStream::connect(path) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            fs::remove_file(path).map_err(failed("remove the stale socket"))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // A full backlog or a permission error also means that the socket is in use.
        Ok(_) | Err(_) => Err(BindError::InUse(path.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn temp_dir() -> tempfile::TempDir {
        tempfile::tempdir().expect("a temporary directory")
    }

    #[test]
    fn socket_has_the_given_mode_and_is_removed_on_drop() {
        let dir = temp_dir();
        let path = dir.path().join("run/h.sock");
        for mode in [0o600, 0o660] {
            let listener = Listener::bind(&path, mode).expect("bound");
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, mode);
            drop(listener);
            assert!(!path.exists());
        }
    }

    #[test]
    fn group_change_applies_to_the_socket_and_its_directory() {
        let dir = temp_dir();
        let path = dir.path().join("run/h.sock");
        let listener = Listener::bind(&path, 0o660).expect("bound");
        let own = nix::unistd::getegid();
        // Root can choose any group, and other users only their own.
        let gid = if nix::unistd::geteuid().is_root() { 1.into() } else { own };
        let group = Group::from_gid(gid).expect("read").expect("the group exists");
        listener.give_to(&group.name).expect("given");
        for path in [path.as_path(), path.parent().expect("a parent directory")] {
            assert_eq!(fs::metadata(path).expect("there").gid(), gid.as_raw(), "{}", path.display());
        }
        let error = listener.give_to("nobody-has-this-name").expect_err("no such group");
        assert!(error.to_string().contains("groupadd"), "{error}");
    }

    #[test]
    fn stale_socket_is_replaced_but_an_active_one_is_not() {
        let dir = temp_dir();
        let path = dir.path().join("h.sock");
        drop(UnixListener::bind(&path).expect("bound"));
        assert!(path.exists(), "a killed daemon leaves its socket");
        let live = Listener::bind(&path, 0o600).expect("the stale one is removed");
        assert_matches!(Listener::bind(&path, 0o600), Err(BindError::InUse(_)));
        assert!(path.exists());
        drop(live);
    }

    #[test]
    fn regular_file_at_the_socket_path_is_not_deleted() {
        let dir = temp_dir();
        let path = dir.path().join("h.sock");
        fs::write(&path, "precious").unwrap();
        let error = Listener::bind(&path, 0o600).expect_err("not a socket");
        assert!(error.to_string().contains("h.sock"), "{error}");
        assert_eq!(fs::read_to_string(&path).unwrap(), "precious");
    }

    #[test]
    fn drop_does_not_remove_the_socket_of_a_newer_listener() {
        let dir = temp_dir();
        let path = dir.path().join("h.sock");
        let old = Listener::bind(&path, 0o600).expect("bound");
        fs::remove_file(&path).unwrap();
        let new = Listener::bind(&path, 0o600).expect("bound");
        drop(old);
        assert!(path.exists());
        drop(new);
    }
}
