//! The built-in configuration of `holdfast run --dev` (`dev.toml`), which lets a client connect without a
//! file.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use super::{Config, LoadError, Location, Secret, ValidationError};

pub(crate) const TEXT: &str = include_str!("dev.toml");
/// This variable is rejected, because it could expose the demo/demo login to the network.
const LISTEN_VARIABLE: &str = "HOLDFAST_NODE__LISTEN";
/// The name of the only user. It is also the password if the node listens on loopback.
pub const DEMO: &str = "demo";
/// The default data directory, relative to the home directory.
const DATA_SUBDIR: &str = ".local/share/holdfast-dev";

/// The command-line options of `holdfast run --dev`.
#[derive(Clone, Debug, Default)]
pub struct DevOptions {
    /// Replaces the listen address 127.0.0.1:1701. It comes with a new password, because other hosts may then
    /// connect.
    pub listen: Option<(SocketAddr, Secret)>,
    /// Replaces the default data directory.
    pub data_dir: Option<PathBuf>,
    /// Replaces the default control socket, `holdfast.sock` in the data directory.
    pub socket: Option<PathBuf>,
}

/// The development configuration, with instructions for connecting.
#[derive(Clone, Debug)]
pub struct DevSetup {
    /// The configuration to run.
    pub config: Config,
    /// The instructions to print.
    pub dial_in: DialInInstructions,
}

/// Instructions for connecting a client. `Display` shows the password, so print it to the terminal and never
/// to a log.
#[derive(Clone, Debug)]
pub struct DialInInstructions {
    listen: SocketAddr,
    password: Secret,
    data_dir: PathBuf,
    socket: PathBuf,
}

/// Returns the data directory that is used without `--data`.
pub fn data_dir(home: &Path) -> PathBuf {
    home.join(DATA_SUBDIR)
}

/// Returns the path of the control socket in a data directory.
pub fn socket(data_dir: &Path) -> PathBuf {
    data_dir.join("holdfast.sock")
}

impl Config {
    /// Builds the development configuration. `home` is the user's home directory. The environment can
    /// override any key except the listen address, because a non-loopback address needs the password from
    /// `options`.
    pub fn dev(
        home: &Path,
        options: DevOptions,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<DevSetup, LoadError> {
        let environment: BTreeMap<String, String> = environment.into_iter().collect();
        if environment.contains_key(LISTEN_VARIABLE) {
            let text = "has no effect with --dev; use --listen or --port".to_owned();
            let location = Location::Environment(LISTEN_VARIABLE.to_owned());
            return Err(LoadError::Mistakes(vec![ValidationError {
                place: location,
                key: "node.listen".to_owned(),
                text,
            }]));
        }
        let set = |variable: &str| environment.contains_key(variable);
        let (data_dir_set, socket_set) = (set("HOLDFAST_NODE__DATA_DIR"), set("HOLDFAST_API__SOCKET"));
        let mut config = Config::parse(Path::new("(--dev)"), TEXT, environment)?;
        if let Some(data_dir) = options.data_dir.or_else(|| (!data_dir_set).then(|| data_dir(home))) {
            config.node.data_dir = data_dir;
        }
        if let Some(path) = options.socket.or_else(|| (!socket_set).then(|| socket(&config.node.data_dir))) {
            config.api.socket = path;
        }
        let loopback = || (SocketAddr::from((Ipv4Addr::LOCALHOST, 1701)), Secret::new(DEMO));
        let (listen, password) = options.listen.unwrap_or_else(loopback);
        config.node.listen = vec![listen];
        for user in &mut config.users {
            user.password = password.clone();
        }
        let (data_dir, socket) = (config.node.data_dir.clone(), config.api.socket.clone());
        Ok(DevSetup { config, dial_in: DialInInstructions { listen, password, data_dir, socket } })
    }
}

impl fmt::Display for DialInInstructions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.listen.ip();
        let target = match address.is_unspecified() {
            true => "ADDRESS-OF-THIS-HOST".to_owned(),
            false => address.to_string(),
        };
        let port = self.listen.port();
        let password = String::from_utf8_lossy(self.password.expose());
        writeln!(f, "Development mode: for testing only, not for production.")?;
        writeln!(f, "  listening on  {}", self.listen)?;
        writeln!(f, "  user          {DEMO}, password {password}")?;
        writeln!(f, "  pool          100.64.0.0/24; ping 100.64.0.1 once connected")?;
        writeln!(f, "  data          {}", self.data_dir.display())?;
        writeln!(f, "  status        holdfast status --socket {}", self.socket.display())?;
        writeln!(f)?;
        writeln!(f, "To connect with xl2tpd, put this in /etc/xl2tpd/xl2tpd.conf:")?;
        writeln!(f, "  [global]")?;
        // Two daemons on one host cannot share a port.
        writeln!(
            f,
            "  port = {}          ; must not be Holdfast's port on the same host",
            if port == 1702 { 1703 } else { 1702 }
        )?;
        writeln!(f, "  [lac holdfast]")?;
        writeln!(f, "  lns = {target}:{port}")?;
        writeln!(f, "  pppoptfile = /etc/ppp/options.holdfast")?;
        writeln!(f, "Put this in /etc/ppp/options.holdfast:")?;
        for option in ["noauth", "noipdefault", "nodefaultroute", "mtu 1492", "mru 1492"] {
            writeln!(f, "  {option}")?;
        }
        writeln!(f, "  user {DEMO}")?;
        writeln!(f, "  password {password}")?;
        write!(f, "Then start xl2tpd and run: echo 'c holdfast' > /var/run/xl2tpd/l2tp-control")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dev(options: DevOptions, environment: &[(&str, &str)]) -> Result<DevSetup, LoadError> {
        let environment = environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Config::dev(Path::new("/home/ada"), options, environment)
    }

    #[test]
    fn defaults_to_loopback_and_the_demo_login() {
        let dev = dev(DevOptions::default(), &[]).expect("valid config");
        assert_eq!(dev.config.node.listen, ["127.0.0.1:1701".parse().unwrap()]);
        assert_eq!(dev.config.node.data_dir, Path::new("/home/ada/.local/share/holdfast-dev"));
        assert_eq!(dev.config.api.socket, Path::new("/home/ada/.local/share/holdfast-dev/holdfast.sock"));
        assert_eq!(dev.config.api.mode, 0o600);
        assert_eq!(dev.config.users[0].password, Secret::new("demo"));
        let lac = dev.config.lac(b"anyone", "192.0.2.1".parse().unwrap()).expect("any LAC is allowed");
        assert!(lac.secret.is_none() && !lac.require_challenge);
        assert!(dev.dial_in.to_string().contains("password demo"));
    }

    #[test]
    fn custom_listen_address_uses_the_given_password() {
        let listen = "192.0.2.7:1701".parse().unwrap();
        let options = DevOptions { listen: Some((listen, Secret::new("xyzzy"))), ..DevOptions::default() };
        let dev = dev(options, &[]).expect("valid config");
        assert_eq!(dev.config.node.listen, [listen]);
        assert_eq!(dev.config.users[0].password, Secret::new("xyzzy"));
        let text = dev.dial_in.to_string();
        assert!(text.contains("xyzzy") && text.contains("lns = 192.0.2.7:1701"), "{text}");
    }

    #[test]
    fn environment_overrides_keys_except_the_listen_address() {
        let environment = [("HOLDFAST_NODE__SHARDS", "4"), ("HOLDFAST_NODE__DATA_DIR", "/d")];
        let dev1 = dev(DevOptions::default(), &environment).expect("valid config");
        assert_eq!((dev1.config.node.shards, dev1.config.node.data_dir.as_path()), (4, Path::new("/d")));
        assert_eq!(dev1.config.api.socket, Path::new("/d/holdfast.sock"));
        let options = DevOptions { data_dir: Some("/e".into()), ..DevOptions::default() };
        let dev2 = dev(options, &environment).expect("valid config");
        assert_eq!(dev2.config.node.data_dir, Path::new("/e"), "the command line takes precedence");
        let error = dev(DevOptions::default(), &[(LISTEN_VARIABLE, "0.0.0.0:1701")])
            .expect_err("a door to the world");
        assert!(error.to_string().contains("use --listen"), "{error}");
    }
}
