//! Detects whether a supervisor will restart this process when it exits.
//!
//! The evidence is the environment variables that service managers and container platforms set, and the ancestors of
//! the process. Where neither shows the supervisor, the operator can set `HOLDFAST_SUPERVISED`.

use std::fs;

/// Environment variables that indicate a supervisor. They are set by systemd, Kubernetes or the operator.
const VARIABLES: [&str; 4] =
    ["INVOCATION_ID", "NOTIFY_SOCKET", "KUBERNETES_SERVICE_HOST", "HOLDFAST_SUPERVISED"];
/// Process names of supervisors that restart their children, and of container init processes.
const SUPERVISORS: [&str; 14] = [
    "runsv",
    "s6-supervise",
    "supervise",
    "supervise-daemo",
    "supervisord",
    "dinit",
    "monit",
    "circusd",
    "tini",
    "dumb-init",
    "docker-init",
    "catatonit",
    "conmon",
    "containerd-shim",
];
/// Number of processes to inspect: this process, its parent and its grandparent.
const DEPTH: usize = 3;

/// Returns whether a supervisor will restart this process when it exits.
pub fn is_supervised() -> bool {
    detect_supervisor(|name| std::env::var_os(name).is_some(), &ancestors())
}

fn detect_supervisor(has_variable: impl Fn(&str) -> bool, ancestors: &[(u32, String)]) -> bool {
    let is_container = |(pid, name): &(u32, String)| *pid == 1 && name == "holdfast";
    VARIABLES.into_iter().any(has_variable)
        || ancestors.iter().any(|one| is_container(one) || SUPERVISORS.contains(&one.1.as_str()))
}

/// Returns the PID and name of this process and its ancestors, nearest first.
fn ancestors() -> Vec<(u32, String)> {
    let mut found = Vec::new();
    let mut pid = std::process::id();
    while pid != 0 && found.len() < DEPTH {
        let Some((name, parent)) =
            fs::read_to_string(format!("/proc/{pid}/stat")).ok().and_then(|stat| read_stat(&stat))
        else {
            break;
        };
        found.push((pid, name));
        pid = parent;
    }
    found
}

/// Parses the name and parent PID from a stat line such as "17 (name) S 1 ...". The name may contain any
/// character, including parentheses.
fn read_stat(stat: &str) -> Option<(String, u32)> {
    let (head, tail) = stat.rsplit_once(')')?;
    let (_, name) = head.split_once('(')?;
    let parent = tail.split_whitespace().nth(1)?.parse().ok()?;
    Some((name.to_owned(), parent))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_detected(variable: &str, ancestors: &[(u32, &str)]) -> bool {
        let ancestors: Vec<_> = ancestors.iter().map(|(pid, name)| (*pid, (*name).to_owned())).collect();
        detect_supervisor(|name| name == variable, &ancestors)
    }

    #[test]
    fn services_and_containers_are_supervised_but_shell_children_are_not() {
        assert!(is_detected("INVOCATION_ID", &[(70, "holdfast"), (1, "systemd")]));
        assert!(is_detected("", &[(71, "holdfast"), (70, "holdfast"), (60, "runsv")]));
        assert!(is_detected("", &[(7, "holdfast"), (1, "holdfast")]), "a container");
        assert!(!is_detected("", &[(70, "holdfast"), (60, "bash"), (1, "systemd")]));
        assert!(!is_detected("", &[(70, "holdfast"), (1, "systemd")]), "the parent shell has exited");
    }

    #[test]
    fn process_name_may_contain_parentheses() {
        assert_eq!(read_stat("17 (a) (b) S 4 17 17 0"), Some(("a) (b".to_owned(), 4)));
        assert_eq!(read_stat("17"), None);
        assert!(!ancestors().is_empty());
    }
}
