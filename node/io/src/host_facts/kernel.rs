//! The kernel's version, settings and counters, and the resources of this process.

use std::collections::BTreeSet;

use super::{read, section, settings};

const FILES: &str = "/etc/os-release /proc/uptime /proc/loadavg /proc/meminfo /proc/pressure/cpu \
    /proc/pressure/io /proc/pressure/memory /proc/softirqs /proc/net/softnet_stat /proc/net/sockstat \
    /proc/net/snmp /proc/net/snmp6 /proc/net/xfrm_stat /sys/devices/system/cpu/online \
    /sys/devices/system/clocksource/clocksource0/current_clocksource";
/// Listed one by one, because `/proc/sys/net` also has keys, such as `stable_secret` and `tcp_fastopen_key`.
const SYSCTLS: &str = "kernel/ostype kernel/osrelease kernel/version kernel/tainted kernel/io_uring_disabled \
    net/core/bpf_jit_enable net/core/rmem_max net/core/wmem_max net/core/netdev_max_backlog \
    net/core/netdev_budget net/ipv4/ip_forward net/ipv4/conf/all/rp_filter net/ipv4/fib_multipath_hash_policy \
    net/ipv6/conf/all/forwarding net/ipv6/conf/all/disable_ipv6 net/ipv6/route/max_size \
    net/netfilter/nf_conntrack_count net/netfilter/nf_conntrack_max vm/overcommit_memory";
/// The boot parameters that are shown. Others can carry credentials for provisioning or storage.
const BOOT_PARAMETERS: &str = "isolcpus nohz nohz_full rcu_nocbs irqaffinity nosmt mitigations preempt iommu \
    intel_iommu amd_iommu transparent_hugepage ipv6.disable lockdown clocksource";

pub fn kernel() -> String {
    let (cpus, modules) = (read("/proc/cpuinfo"), read("/proc/modules"));
    let model = cpus.lines().find(|line| line.starts_with("model name"));
    // The other columns include kernel addresses.
    let modules = modules.lines().filter(|line| !line.starts_with('('));
    let modules: BTreeSet<_> = modules.filter_map(|line| line.split(' ').next()).collect();
    let mut text = section("/proc/sys", &settings("/proc/sys", SYSCTLS));
    text += &section("selected boot parameters", &boot_parameters(&read("/proc/cmdline")));
    text += &section("CPU", model.unwrap_or_default());
    text += &section("modules", &Vec::from_iter(modules).join(" "));
    text.extend(FILES.split(' ').map(|file| section(file, &read(file))));
    text
}

/// Describes this process's memory, limits and cgroup, and what each thread waits for.
pub fn own_process() -> String {
    let thread = |task: std::fs::DirEntry| {
        ["comm", "wchan", "schedstat"].map(|name| read(task.path().join(name))).join("\t") + "\n"
    };
    let tasks = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let mut text = section("threads: name, wchan, schedstat", &tasks.map(thread).collect::<String>());
    text.extend(["/proc/self/status", "/proc/self/limits"].map(|file| section(file, &read(file))));
    if let Some(group) = read("/proc/self/cgroup").lines().find_map(|line| line.strip_prefix("0::")) {
        let files = ["cpu.max", "cpu.stat", "memory.max", "memory.current", "memory.events"];
        text.extend(files.map(|file| section(file, &read(format!("/sys/fs/cgroup{group}/{file}")))));
    }
    text
}

fn boot_parameters(command_line: &str) -> String {
    let unquoted: String = command_line.split('"').step_by(2).collect();
    let words = unquoted.split_whitespace().take_while(|word| *word != "--");
    let is_listed = |word: &&str| BOOT_PARAMETERS.split(' ').any(|name| word.split('=').next() == Some(name));
    Vec::from_iter(words.filter(is_listed)).join(" ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_listed_boot_parameters_are_shown() {
        let line =
            "planted isolcpus=2-3 rd.iscsi.password=planted x=\"a nohz=planted\" nosmt -- iommu=planted";
        assert_eq!(super::boot_parameters(line), "isolcpus=2-3 nosmt");
    }
}
