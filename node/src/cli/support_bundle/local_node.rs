//! Finds the selected node's socket and files, and collects what needs no daemon.

use std::path::{Path, PathBuf};

use holdfast_api::{SupportFacts, SupportFile, TimelineQuery, TimelineReport};
use holdfast_config::{Config, LenientConfig, STANDARD_FILE, dev};
use holdfast_daemon::support_facts::{CONFIG_FILE, FILE_TIMEOUT, Jobs, host_files};
use holdfast_monitoring::timeline;
use holdfast_telemetry::redaction::PersonalData;

use crate::cli::{CliError, NodeArgs, socket_selection};

/// Each part that is unknown has the reason instead.
pub(crate) struct LocalNode {
    pub socket: Result<PathBuf, String>,
    storage: Result<Config, String>,
    config: Result<LenientConfig, String>,
}

impl LocalNode {
    pub(super) fn find(args: &NodeArgs) -> Result<Self, CliError> {
        if let Some(file) = &args.config {
            return Ok(Self::configured(LenientConfig::load(file)));
        }
        let socket = socket_selection::socket(args)?;
        let is_trial =
            socket_selection::home().is_ok_and(|home| socket == dev::socket(&dev::data_dir(&home)));
        if is_trial || args.data.is_some() {
            let config = LenientConfig::dev();
            let mut storage = config.storage();
            storage.node.data_dir = socket.with_file_name("");
            return Ok(Self { socket: Ok(socket), storage: Ok(storage), config: Ok(config) });
        }
        let reason = match LenientConfig::load(Path::new(STANDARD_FILE)) {
            Ok(config) if config.socket() == socket || (args.socket.is_none() && !socket.exists()) => {
                return Ok(Self::configured(Ok(config)));
            }
            Ok(_) => format!("{STANDARD_FILE} belongs to another node"),
            Err(reason) => reason,
        };
        let unknown = Self::configured(Err(format!("{reason}; name the node's file with --config")));
        Ok(Self { socket: Ok(socket), ..unknown })
    }

    /// Stands in for a daemon that does not answer. The node's ID is 0 if it is unknown.
    pub(super) fn facts(&self, personal: PersonalData) -> SupportFacts {
        let (config, mut jobs) = (self.config.as_ref(), Jobs::begin());
        for (name, job) in host_files(config.ok().and_then(LenientConfig::bird_socket), personal) {
            jobs.add(name, job);
        }
        let mut files = jobs.finish(FILE_TIMEOUT);
        let text = config.map(|config| SupportFile::Redacted(config.redacted(personal)));
        files.insert(CONFIG_FILE.to_owned(), text.map_err(String::clone));
        SupportFacts {
            node: config.map(LenientConfig::node).unwrap_or_default(),
            members: config.map(LenientConfig::members).unwrap_or_default(),
            files,
        }
    }

    pub(crate) fn stored_timeline(&self, query: TimelineQuery) -> Result<TimelineReport, String> {
        let (config, mut jobs) = (self.storage.clone()?, Jobs::<(), _>::begin());
        jobs.add((), move || {
            let directory = &config.node.data_dir;
            let report = directory.metadata().and_then(|_| timeline::read_stored(&config, &query));
            report.map_err(|error| format!("cannot read {}: {}", directory.display(), error.kind()))
        });
        jobs.finish(FILE_TIMEOUT).remove(&()).expect("each job has a result")
    }

    fn configured(config: Result<LenientConfig, String>) -> Self {
        let known = || config.as_ref().map_err(String::clone);
        Self {
            socket: known().map(LenientConfig::socket),
            storage: known().map(LenientConfig::storage),
            config,
        }
    }
}
