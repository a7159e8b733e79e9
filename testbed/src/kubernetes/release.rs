//! Installs, upgrades and rolls back the chart with Helm, and inspects it with kubectl, as an operator would.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use holdfast_dist::image;
use holdfast_host::command::run;
use holdfast_host::toolchain::workspace;
use holdfast_host::{Error, Result, wait};
use holdfast_lab::error::expect_that;
use holdfast_lab::helm;
use holdfast_lab::node_program::PREVIOUS_RELEASE;
use serde_json::{Value, json};

use super::isp_network::{ANYCAST, CORE};
use super::{KubernetesAccessOptions, LABEL};

/// Each run uses its own namespace, because Kubernetes takes minutes to delete one.
const NAMESPACE_PREFIX: &str = "holdfast-test-";
pub(crate) const NAME: &str = "lns";
/// How long the members may take to reach the expected state after an operation.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(600);

/// A BGP neighbour outside all of the nodes' networks, like the router of another rack.
const OTHER_RACK: &str = "10.99.0.1";

/// The image of the previous release, which goes with that release's chart.
const PREVIOUS_TAG: &str = "previous";

pub(crate) const PASSWORD: &str = "of all subscribers";
pub(crate) const SECRET: &str = "of the tunnels";

/// An installation of the chart in its own namespace.
#[derive(Debug)]
pub(crate) struct HelmRelease {
    context: String,
    client: String,
    namespace: String,
    programs: PathBuf,
    dir: tempfile::TempDir,
    values: Value,
    /// The image of the first installation.
    first_tag: &'static str,
    /// The values of the previous revision.
    previous: Value,
    storage_class: String,
    /// The addresses of the labelled nodes, by name.
    pub nodes: BTreeMap<String, Ipv4Addr>,
}

impl HelmRelease {
    /// Loads the binary onto the nodes as the images `holdfast:test-1` and `holdfast:test-2`, and creates the
    /// namespace. If `previous` gives the previous release's binary, it is loaded too, and [`Self::install`]
    /// installs that release.
    pub(super) fn prepare(
        access: &KubernetesAccessOptions,
        program: &Path,
        previous: Option<&Path>,
    ) -> Result<Self> {
        let dir = holdfast_lab::cleanup::temporary_dir("holdfast-kubernetes-")
            .map_err(|source| Error::io("temporary directory", source))?;
        let previous = previous.map(|previous| (PREVIOUS_TAG, previous));
        for (tag, program) in [("test-1", program), ("test-2", program)].into_iter().chain(previous) {
            let file = dir.path().join(format!("{tag}.tar"));
            image::build(program, &format!("holdfast:{tag}"), &file)?;
            let mut load = super::isp_network::command("", &access.load);
            run(load.arg(&file))?;
        }
        let mut release = Self {
            context: access.context.clone().unwrap_or_default(),
            client: access.client.clone(),
            namespace: format!("{NAMESPACE_PREFIX}{}", std::process::id()),
            programs: helm::programs()?,
            dir,
            values: Value::Null,
            first_tag: previous.map_or("test-1", |(tag, _)| tag),
            previous: Value::Null,
            storage_class: access.storage_class.clone(),
            nodes: BTreeMap::new(),
        };
        release.nodes = release.labelled_nodes()?;
        release.create_namespace()?;
        Ok(release)
    }

    fn labelled_nodes(&self) -> Result<BTreeMap<String, Ipv4Addr>> {
        let nodes = self.kubectl(&["get", "nodes", "--selector", LABEL, "--output=json"])?;
        let nodes: Value = serde_json::from_str(&nodes).map_err(Error::unmet)?;
        let address = |node: &Value| {
            let addresses = node["status"]["addresses"].as_array()?;
            let own = addresses.iter().find(|one| one["type"] == "InternalIP")?;
            let name = node["metadata"]["name"].as_str()?.to_owned();
            Some((name, own["address"].as_str()?.parse().ok()?))
        };
        Ok(nodes["items"].as_array().into_iter().flatten().filter_map(address).collect())
    }

    /// Fails at once on a Kubernetes cluster that is too small, where a pod would stay pending until the timeout.
    pub(crate) fn expect_nodes(&self, needed: usize) -> Result<()> {
        let found = self.labelled_nodes()?.len();
        expect_that(found >= needed, || {
            format!("the context {} needs {needed} nodes labelled {LABEL}, but has {found}", self.context)
        })
    }

    /// Deletes the namespaces of earlier runs, then creates this run's namespace and Secret.
    fn create_namespace(&self) -> Result<()> {
        let all = self.kubectl(&["get", "namespaces", "--output=name"])?;
        let old = all.lines().filter_map(|name| name.strip_prefix("namespace/"));
        for namespace in old.filter(|name| name.starts_with(NAMESPACE_PREFIX)) {
            self.clear(namespace)?;
        }
        self.kubectl(&["create", "namespace", &self.namespace])?;
        let (password, secret) =
            (format!("--from-literal=password={PASSWORD}"), format!("--from-literal=carrier={SECRET}"));
        self.kubectl(&["create", "secret", "generic", "secrets", &password, &secret])?;
        Ok(())
    }

    fn clear(&self, namespace: &str) -> Result<()> {
        // Force the deletion, because in a graceful shutdown the last members would wait for each other.
        let _ = self.kubectl(&[
            "delete",
            "pods",
            "--all",
            "--force",
            "--grace-period=0",
            "--namespace",
            namespace,
        ]);
        self.kubectl(&["delete", "namespace", namespace, "--wait=false"]).map(drop)
    }

    /// Runs `helm install` with the values that a user must set. `router` is the nodes' BGP neighbour.
    pub(crate) fn install(&mut self, router: Ipv4Addr) -> Result<()> {
        let (key, value) = LABEL.split_once('=').expect("a label has a value");
        self.values = json!({
            "image": { "tag": self.first_tag },
            "secrets": "secrets",
            "nodeSelector": { key: value },
            "storage": { "class": self.storage_class },
            "resources": { "requests": { "cpu": "100m", "memory": "128Mi" } },
            "birdResources": { "requests": { "cpu": "10m", "memory": "16Mi" } },
            "test": { "user": "subscriber", "passwordKey": "password", "lacSecretKey": "carrier", "ping": [CORE] },
            "config": {
                "anycast": { "addresses": [ANYCAST], "neighbours": [router, OTHER_RACK], "bfd_interval": "100ms" },
                "pool": [{ "name": "homes", "prefixes": ["100.64.0.0/16"] }],
                "lac": [
                    { "name": "carrier", "addresses": ["198.51.100.0/24"], "secret_file": "carrier" },
                    { "name": "test", "host_name": "holdfast-call", "secret_file": "carrier" },
                ],
                "user": [{ "name": "subscriber", "password_file": "password" }],
            },
        });
        self.helm("install")
    }

    /// `helm upgrade` with values changed by `change`.
    pub(crate) fn upgrade(&mut self, change: impl FnOnce(&mut Value)) -> Result<()> {
        self.previous = self.values.clone();
        change(&mut self.values);
        self.helm("upgrade")
    }

    /// Rolls back to the previous revision.
    pub(crate) fn roll_back(&mut self) -> Result<()> {
        self.values = self.previous.clone();
        run(self.helm_command("rollback").args(["--wait", "--timeout=10m"])).map(drop)
    }

    /// Runs `helm test`, which dials the anycast address from inside the cluster and pings the core.
    pub(super) fn test(&self) -> Result<()> {
        run(self.helm_command("test").arg("--logs")).map(drop)
    }

    fn helm_command(&self, order: &str) -> Command {
        let mut helm = self.program("helm");
        helm.args(["--kube-context", &self.context, "--namespace", &self.namespace]).args([order, NAME]);
        helm
    }

    fn helm(&self, order: &str) -> Result<()> {
        let values = self.dir.path().join("values.json");
        fs::write(&values, self.values.to_string()).map_err(|source| Error::io(&values, source))?;
        run(self
            .helm_command(order)
            .arg(self.chart()?)
            .arg("--values")
            .arg(values)
            .args(["--wait", "--timeout=10m"]))
        .map(drop)
    }

    fn chart(&self) -> Result<PathBuf> {
        if self.values["image"]["tag"] != PREVIOUS_TAG {
            return Ok(workspace().join("helm"));
        }
        let archive = self.dir.path().join("previous.tgz");
        let mut git = Command::new("git");
        git.current_dir(workspace()).args(["archive", "--output"]);
        run(git.arg(&archive).args([PREVIOUS_RELEASE, "helm"]))?;
        Ok(archive)
    }

    /// kubectl in the release's namespace.
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        run(self
            .program("kubectl")
            .args(["--context", &self.context, "--namespace", &self.namespace])
            .args(arguments))
    }

    fn program(&self, name: &str) -> Command {
        let mut command = super::isp_network::command(&self.client, "env");
        command.arg(self.programs.join(name));
        command
    }

    /// The node that a member's pod is on.
    pub(crate) fn node_of(&self, member: u8) -> Result<String> {
        let pod = pod(member);
        self.kubectl(&["get", "pod", &pod, "--output=jsonpath={.spec.nodeName}"])
    }

    /// Runs `holdfast COMMAND --json` in a member's pod and returns the parsed output.
    fn run_cli(&self, member: u8, command: &[&str]) -> Result<Value> {
        let pod = pod(member);
        let exec = ["exec", &pod, "--container=holdfast", "--", "holdfast"];
        let text = self.kubectl(&[&exec, command, &["--json"]].concat())?;
        serde_json::from_str(&text).map_err(Error::unmet)
    }

    /// Waits until the output of `command` on a member satisfies `condition`. The kubelets need a minute or two
    /// to deliver a new configuration.
    pub(crate) fn wait_for(
        &self,
        member: u8,
        command: &[&str],
        condition: impl Fn(&Value) -> bool,
    ) -> Result<()> {
        let (what, observe) =
            (format!("{command:?} on member {member}"), || Result::Ok(self.run_cli(member, command)));
        match wait::wait_for(&what, SETTLE_TIMEOUT, observe, |output| output.as_ref().is_ok_and(&condition)) {
            Ok(_) => Ok(()),
            Err(error) => {
                Err(Error::unmet(format!("{error}\n{}", self.kubectl(&["get", "pods", "--output=wide"])?)))
            }
        }
    }

    /// Waits until the cluster has exactly `members` live voters, and all own tunnel groups except the
    /// `witness`, which only votes.
    pub(crate) fn settle_with(&self, members: u8, witness: Option<u8>) -> Result<()> {
        self.wait_for(1, &["cluster", "status"], |status| {
            let nodes = status["nodes"].as_array().map_or(&[][..], Vec::as_slice);
            let is_healthy = |node: &Value| {
                let is_witness = witness.is_some_and(|witness| node["id"] == witness);
                let is_live_voter = node["membership"] == "voter" && node["state"] == "alive";
                is_live_voter && node["witness"] == is_witness && (node["groups"] == 0) == is_witness
            };
            nodes.len() == usize::from(members) && nodes.iter().all(is_healthy)
        })
    }

    /// Like [`Self::settle_with`], without a witness.
    pub(super) fn settle(&self, members: u8) -> Result<()> {
        self.settle_with(members, None)
    }
}

impl Drop for HelmRelease {
    fn drop(&mut self) {
        let _ = self.clear(&self.namespace);
    }
}

/// Returns a member's pod name. Member IDs start at 1.
pub(crate) fn pod(member: u8) -> String {
    format!("{NAME}-{}", member - 1)
}
