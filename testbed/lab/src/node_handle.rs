//! Queries and reconfigures one node, however it was started. Each fixture of the lab has such a handle.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_api::{InjectedFault, SessionInfo, StatusReport, TunnelInfo};
use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use serde::de::DeserializeOwned;

use crate::node_api;

#[derive(Clone, Debug)]
pub struct NodeHandle {
    /// The binary for operator commands.
    pub program: PathBuf,
    /// The command line in front of `program`, such as `ip netns exec NAME`.
    pub launcher: Vec<String>,
    config: PathBuf,
    log: PathBuf,
}

impl NodeHandle {
    /// The control socket must be beside the configuration file, with the same name and the extension `sock`.
    pub fn new(program: &Path, config: &Path, log: &Path) -> Self {
        holdfast_host::wait::show_log(log);
        Self { program: program.into(), launcher: Vec::new(), config: config.into(), log: log.into() }
    }

    pub fn config_file(&self) -> PathBuf {
        self.config.clone()
    }

    pub fn socket(&self) -> PathBuf {
        self.config.with_extension("sock")
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Prepares a `holdfast` command with the node's configuration file.
    pub fn command(&self, arguments: &[&str]) -> Command {
        self.command_with(arguments, "--config", &self.config)
    }

    /// Runs a `holdfast` command against the control socket, and returns its output.
    pub fn ask(&self, arguments: &[&str]) -> Result<String> {
        run(&mut self.command_with(arguments, "--socket", &self.socket()))
    }

    /// Runs a [`Self::command`] with `--json`, and parses its output.
    pub fn json<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T> {
        let text = run(self.command(arguments).arg("--json"))?;
        serde_json::from_str(&text)
            .map_err(|error| Error::unmet(format!("{arguments:?}: {error} in {text:?}")))
    }

    /// The status with all counters.
    pub fn status(&self) -> Result<StatusReport> {
        node_api::status(&self.socket()).map_err(Error::unmet)
    }

    /// The sum of a counter over its labels.
    pub fn counter(&self, name: &str) -> Result<u64> {
        Ok(node_api::counter(&self.status()?, name))
    }

    pub fn tunnels(&self) -> Result<Vec<TunnelInfo>> {
        node_api::tunnels(&self.socket()).map_err(Error::unmet)
    }

    pub fn sessions(&self) -> Result<Vec<SessionInfo>> {
        node_api::sessions(&self.socket()).map_err(Error::unmet)
    }

    pub fn inject(&self, fault: InjectedFault) -> Result<()> {
        node_api::inject(&self.socket(), fault).map_err(Error::unmet)
    }

    /// Changes the text of the configuration for the next start.
    pub fn edit_configuration(&self, change: impl FnOnce(String) -> String) -> Result<()> {
        let written = fs::read_to_string(&self.config).and_then(|text| fs::write(&self.config, change(text)));
        written.map_err(|source| Error::io(&self.config, source))
    }

    /// Changes the text of the configuration, and reloads it.
    pub fn reload(&self, change: impl FnOnce(String) -> String) -> Result<()> {
        self.edit_configuration(change)?;
        self.ask(&["reload"]).map(drop)
    }

    fn command_with(&self, arguments: &[&str], option: &str, path: &Path) -> Command {
        let mut words = self.launcher.iter().map(Path::new).chain([&*self.program]);
        let mut command = Command::new(words.next().expect("the program is always there"));
        command.args(words).args(arguments).arg(option).arg(path);
        command
    }
}
