//! Runs a real Kubernetes in namespaces of this host, without a container registry and without a route to the host.
//!
//! The control plane's namespace is also the router between the nodes. The kubelets accept any request from inside.

use std::fs::{self, File};
use std::process::Command;
use std::time::Duration;

use holdfast_host::apt::install_missing;
use holdfast_host::command::run;
use holdfast_host::process::{Process, poll};
use holdfast_host::{Error, Result, wait};
use holdfast_lab::apt::DebianRelease;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::{cleanup, helm};

use super::KubernetesAccessOptions;
use super::isp_network::command;

const SCRIPT: &str = include_str!("local_cluster/cluster.sh");
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// A cgroup can be removed only after its last process has ended.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// All processes of a machine end with its `unshare`. `ip netns exec` would hide the cgroups.
const MACHINE: &str = "unshare --mount --uts --ipc --pid --mount-proc --fork --kill-child catatonit --";

/// Dropping it removes the cluster.
#[derive(Debug)]
pub(super) struct LocalCluster {
    machines: Vec<(Process, Namespace)>,
    /// The command prefix that replaces the environment, which may name a proxy.
    environment: String,
    dir: tempfile::TempDir,
}

impl LocalCluster {
    pub(super) fn start(nodes: u8) -> Result<(Self, KubernetesAccessOptions)> {
        install_missing(&[
            ("runc", "runc"),
            ("iptables", "iptables"),
            ("openssl", "openssl"),
            ("sysctl", "procps"),
        ])?;
        let debian =
            DebianRelease::host().unpacked(&["containerd", "containernetworking-plugins", "catatonit"])?;
        let dir =
            cleanup::temporary_dir("hf-k8s-").map_err(|source| Error::io("temporary directory", source))?;
        let [debian, servers, clients, own] =
            [debian, helm::servers()?, helm::programs()?, dir.path().into()]
                .map(|it| it.display().to_string());
        let environment = format!(
            "env -i PATH={servers}:{clients}:{debian}/usr/bin:/usr/sbin:/usr/bin CNI_PLUGINS={debian}/usr/lib/cni \
             HOME={own} KUBECONFIG={own}/kubeconfig"
        );
        let mut cluster = Self { machines: Vec::new(), environment, dir };
        cluster.write("cluster.sh", SCRIPT)?;
        run(&mut command("", &cluster.script("pause")))?;

        let control = Namespace::create("control")?;
        control.ip("link add nodes up type bridge")?;
        control.ip("address add 172.30.0.1/24 dev nodes")?;
        for number in 1..=nodes {
            let (name, node) = (format!("node{number}"), Namespace::create("node")?);
            control.ip(&format!(
                "link add {name} up master nodes type veth peer name eth0 netns {}",
                node.name()
            ))?;
            control.ip(&format!("route add 10.244.{number}.0/24 via 172.30.0.1{number}"))?;
            node.ip(&format!("address add 172.30.0.1{number}/24 dev eth0"))?;
            node.ip("link set eth0 up")?;
            node.ip("route add 10.244.0.0/16 via 172.30.0.1")?;
            node.ip("route add 10.96.0.0/16 via 172.30.0.1")?;
            cluster.boot(&name, &format!("node {number}"), node)?;
        }
        let router = control.launcher().join(" ");
        cluster.boot("control", "control", control)?;

        let access = KubernetesAccessOptions {
            context: Some("test".to_owned()),
            client: format!("{router} {}", cluster.environment),
            router,
            load: cluster.script("load"),
            storage_class: "disks".to_owned(),
            destroy: Some(cluster.script("destroy")),
        };
        let list = || Result::Ok(run(&mut command(&access.client, "kubectl get nodes")).unwrap_or_default());
        wait::wait_for("ready Kubernetes nodes", START_TIMEOUT, list, |it| {
            it.matches(" Ready ").count() == usize::from(nodes)
        })?;
        Ok((cluster, access))
    }

    fn boot(&mut self, name: &str, part: &str, namespace: Namespace) -> Result<()> {
        let path = self.dir.path().join(format!("{name}.log"));
        let log = File::create(&path).map_err(|source| Error::io(&path, source))?;
        wait::show_log(&path);
        let prefix = format!("{} nsenter --net=/run/netns/{} {MACHINE}", self.environment, namespace.name());
        let mut machine = command(&prefix, &format!("bash {}/cluster.sh {part}", self.dir.path().display()));
        let process = Process::spawn(machine.stdout(std::process::Stdio::null()).stderr(log))?;
        self.write(&format!("{name}.pid"), &process.pid().to_string())?;
        self.machines.push((process, namespace));
        Ok(())
    }

    fn script(&self, part: &str) -> String {
        format!("{} bash {}/cluster.sh {part}", self.environment, self.dir.path().display())
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.path().join(name);
        fs::write(&path, text).map_err(|source| Error::io(&path, source))
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        self.machines.clear();
        let mut clean: Command = command("", &self.script("clean"));
        poll(STOP_TIMEOUT, || run(&mut clean).ok());
    }
}
