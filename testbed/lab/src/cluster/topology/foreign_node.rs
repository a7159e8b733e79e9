//! A host on the cluster network that is not a member, and a node of another cluster on it.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Stdio;

use super::ChaosLab;
use super::network::host;
use crate::cluster::error::Result;
use crate::cluster::{membership, mesh};
use crate::namespace::Namespace;
use crate::node_config;
use crate::process::ProcessGroup;

/// Host number of the non-member namespace on the cluster network.
const OUTSIDER_HOST: u8 = 250;

/// A host on the cluster network that is not a member.
#[derive(Debug)]
pub(super) struct NonMemberHost {
    process: Option<ProcessGroup>,
    /// Number of foreign nodes started so far.
    serial: u32,
    namespace: Namespace,
}

impl ChaosLab {
    /// Starts a node of another cluster, with the ID `number` and this lab's nodes as its configured peers.
    ///
    /// Returns the directory of that cluster's certificates.
    pub fn start_foreign_node(&mut self, number: u8) -> Result<PathBuf> {
        let common = self.template.clone();
        let mut members: BTreeMap<u8, Ipv4Addr> =
            self.nodes.keys().map(|id| (*id, mesh::address(*id))).collect();
        members.insert(number, mesh::address(OUTSIDER_HOST));
        let outside = self.outsider_host()?;
        outside.serial += 1;
        let name = format!("strangers{}", outside.serial);
        let dir = common.dir.join(&name);
        let sections = membership::sections(&common.program, &dir, &members, &[])?;
        let config = dir.join("holdfast.toml");
        let settings = node_config::Settings {
            id: u64::from(number),
            sections: sections[&number].clone(),
            ..node_config::Settings::default()
        };
        let address = (Ipv4Addr::LOCALHOST, 1701).into();
        node_config::write(&config, &node_config::config(&dir, &dir.join("data"), address, &settings))?;
        let log = File::create(dir.join("log"))?;
        let mut command = outside.namespace.command(&common.program);
        command
            .args(["run", "--config"])
            .arg(&config)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        outside.process = Some(ProcessGroup::spawn(&mut command)?);
        Ok(dir)
    }

    pub fn stop_foreign_node(&mut self) {
        if let Some(outside) = &mut self.non_member {
            outside.process = None;
        }
    }

    /// Runs `work` in the namespace of the non-member host.
    pub fn run_as_outsider(&mut self, work: impl FnOnce() -> std::io::Result<()> + Send) -> Result<()> {
        Ok(self.outsider_host()?.namespace.enter(work)??)
    }

    fn outsider_host(&mut self) -> Result<&mut NonMemberHost> {
        if self.non_member.is_none() {
            let namespace = host("outside")?;
            self.mesh.connect(OUTSIDER_HOST, &namespace)?;
            self.non_member = Some(NonMemberHost { process: None, serial: 0, namespace });
        }
        Ok(self.non_member.as_mut().expect("just made"))
    }
}
