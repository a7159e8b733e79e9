//! An LNS that forwards with Linux's `l2tp_ppp`, as accel-ppp does. xl2tpd and pppd set up its sessions.

use std::fs::{self, File};

use holdfast_host::command::run;
use holdfast_lab::cleanup;
use holdfast_lab::process::ProcessGroup;
use tempfile::TempDir;

use super::super::topology::{BenchTopology, FIRST_SUBSCRIBER, SERVER};
use super::Result;

/// Each after those that it needs.
pub(crate) const MODULES: &[&str] = &[
    "drivers/net/slip/slhc",
    "drivers/net/ppp/ppp_generic",
    "drivers/net/ppp/pppox",
    "net/ipv4/udp_tunnel",
    "net/ipv6/ip6_udp_tunnel",
    "net/l2tp/l2tp_core",
    "net/l2tp/l2tp_netlink",
    "net/l2tp/l2tp_ppp",
    "net/sched/sch_htb",
    "net/sched/sch_ingress",
    "net/sched/cls_matchall",
    "net/sched/act_police",
    "net/sched/act_gact",
];

/// The `tc` commands for the limits of [`super::POLICY`]. Uploads are policed in both cases, which is the cheaper way.
pub(crate) const POLICED: &str = "qdisc add dev PPP clsact
    filter add dev PPP ingress matchall action police rate 20mbit burst 62500 drop
    filter add dev PPP egress matchall action police rate 50mbit burst 62500 drop\n";
pub(crate) const SHAPED: &str = "qdisc add dev PPP clsact
    filter add dev PPP ingress matchall action police rate 20mbit burst 62500 drop
    qdisc replace dev PPP root handle 1: htb default 1
    class add dev PPP parent 1: classid 1:1 htb rate 50mbit burst 62500 cburst 62500 quantum 1500
    qdisc add dev PPP parent 1:1 fq_codel\n";

/// Dropping it kills xl2tpd and its pppds.
pub(crate) struct KernelLns {
    _xl2tpd: ProcessGroup,
    dir: TempDir,
}

impl KernelLns {
    pub(super) fn start(bed: &BenchTopology) -> Result<Self> {
        let dir = cleanup::temporary_dir("kernel-lns")?;
        let options = dir.path().join("options");
        fs::write(
            &options,
            "noauth\nnoccp\nnovj\nnoipv6\nnopcomp\nnoaccomp\nlcp-echo-interval 0\nip-up-script /none\nip-down-script /none\n",
        )?;
        let (address, options) = (SERVER.ip(), options.display());
        fs::write(
            dir.path().join("config"),
            format!(
                "[global]\nlisten-addr = {address}\n[lns default]\nexclusive = no\nlocal ip = 100.64.0.1\n\
             ip range = {FIRST_SUBSCRIBER}-100.64.0.254\npppoptfile = {options}\n"
            ),
        )?;
        let mut command = bed.server.command("xl2tpd");
        command.args(["-D", "-c", "config", "-p", "pid", "-C", "control"]).current_dir(&dir);
        Ok(Self { _xl2tpd: ProcessGroup::spawn(command.stderr(File::create(dir.path().join("log"))?))?, dir })
    }

    /// Runs the `tc` commands for each session. Fails if xl2tpd has fallen back to forwarding in user space.
    pub(crate) fn set_limits(&self, bed: &BenchTopology, sessions: u32, commands: &str) -> Result<()> {
        let in_kernel = run(bed.server.command("cat").arg("/proc/net/pppol2tp"))?;
        let names = Vec::from_iter(
            in_kernel
                .lines()
                .filter_map(|line| line.trim().strip_prefix("interface "))
                .filter(|name| name.starts_with("ppp")),
        );
        if names.len() != sessions as usize {
            return Err(
                format!("the kernel has {} of {sessions} sessions\n{}", names.len(), self.log()).into()
            );
        }
        // A PPP interface has a queue by default, which it does not need with L2TP.
        let commands = format!("qdisc replace dev PPP root noqueue\n{commands}");
        let batch = self.dir.path().join("batch");
        fs::write(&batch, String::from_iter(names.iter().map(|name| commands.replace("PPP", name))))?;
        Ok(run(bed.server.command("tc").arg("-batch").arg(batch)).map(drop)?)
    }

    /// The start of xl2tpd's log.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log"))
            .unwrap_or_default()
            .split_inclusive('\n')
            .take(50)
            .collect()
    }
}
