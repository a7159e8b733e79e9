//! Reads the CPU time of the server's process and of the whole machine. The machine's total matters because a
//! pinned server's softirqs also run on other cores.

use std::fs;
use std::time::Duration;

use holdfast_host::{Error, Result};

/// USER_HZ, which is 100 on all supported architectures.
const TICKS_PER_SECOND: f64 = 100.0;

/// Cumulative CPU time in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct CpuTime {
    /// The process's time in user space. `system` is its time in the kernel.
    pub user: f64,
    pub system: f64,
    /// Busy time of the whole machine.
    pub machine: f64,
}

impl CpuTime {
    /// Reads the current totals.
    pub(crate) fn now(pid: u32) -> Result<Self> {
        let read = |path: String| fs::read_to_string(&path).map_err(|source| Error::io(&path, source));
        let (user, system) = parse_process_times(&read(format!("/proc/{pid}/stat"))?)
            .ok_or_else(|| Error::unmet("no times in /proc/PID/stat"))?;
        let machine = parse_busy_time(&read("/proc/stat".into())?)
            .ok_or_else(|| Error::unmet("no times in /proc/stat"))?;
        Ok(Self { user, system, machine })
    }

    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            user: self.user - before.user,
            system: self.system - before.system,
            machine: self.machine - before.machine,
        }
    }
}

/// Returns this process's nice value, from -20 to 19 (nice(1)).
pub(crate) fn own_niceness() -> Result<i32> {
    let path = "/proc/self/stat";
    let stat = fs::read_to_string(path).map_err(|source| Error::io(path, source))?;
    niceness(&stat).ok_or_else(|| Error::unmet("no niceness in /proc/self/stat"))
}

fn niceness(stat: &str) -> Option<i32> {
    let (_, rest) = stat.rsplit_once(") ")?;
    rest.split_whitespace().nth(16)?.parse().ok()
}

/// Returns the CPU time of all threads of a process, with nanosecond resolution.
pub(crate) fn process_cpu_time(pid: u32) -> Result<Duration> {
    let clock = nix::time::clock_getcpuclockid(nix::unistd::Pid::from_raw(pid.cast_signed()));
    let time = clock.and_then(nix::time::clock_gettime);
    time.map(Duration::from).map_err(|errno| Error::io("the CPU clock of a process", errno.into()))
}

/// Cumulative busy and total ticks of a set of cores.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct CoreTicks {
    busy: f64,
    all: f64,
}

impl CoreTicks {
    /// Reads the current totals.
    pub(crate) fn now(cores: &[usize]) -> Result<Self> {
        let path = "/proc/stat";
        let stat = fs::read_to_string(path).map_err(|source| Error::io(path, source))?;
        Ok(parse_core_ticks(&stat, cores))
    }

    /// The idle time since `before`. A tickless kernel measures it, whereas it only samples the busy time.
    pub(crate) fn idle_since(self, before: Self) -> Duration {
        Duration::from_secs_f64(
            ((self.all - self.busy) - (before.all - before.busy)).max(0.0) / TICKS_PER_SECOND,
        )
    }

    /// Returns the cores' utilization since `before`, in percent.
    pub(crate) fn busy_since(self, before: Self) -> f64 {
        100.0 * (self.busy - before.busy) / (self.all - before.all).max(1.0)
    }
}

fn parse_core_ticks(stat: &str, cores: &[usize]) -> CoreTicks {
    let mut sum = CoreTicks::default();
    for line in stat.lines() {
        let Some((name, rest)) = line.split_once(' ') else {
            continue;
        };
        let number = name.strip_prefix("cpu").and_then(|number| number.parse().ok());
        if !number.is_some_and(|number| cores.contains(&number)) {
            continue;
        }
        let ticks: Vec<f64> = rest.split_whitespace().map_while(|field| field.parse().ok()).collect();
        if let Some([user, nice, system, idle, iowait, irq, softirq, steal]) = ticks.first_chunk() {
            let busy = user + nice + system + irq + softirq + steal;
            sum.busy += busy;
            sum.all += busy + idle + iowait;
        }
    }
    sum
}

/// Parses utime and stime from `/proc/PID/stat`, whose second field may contain any character.
fn parse_process_times(stat: &str) -> Option<(f64, f64)> {
    let (_, rest) = stat.rsplit_once(") ")?;
    let mut fields = rest.split_whitespace();
    let user: f64 = fields.nth(11)?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user / TICKS_PER_SECOND, system / TICKS_PER_SECOND))
}

/// Parses the busy time from `/proc/stat`. Excludes idle, iowait and the guest columns, which other columns
/// already include.
fn parse_busy_time(stat: &str) -> Option<f64> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let ticks: Vec<f64> = line.split_whitespace().map_while(|field| field.parse().ok()).collect();
    let [user, nice, system, _idle, _iowait, irq, softirq, steal] = *ticks.first_chunk()?;
    Some((user + nice + system + irq + softirq + steal) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_times_are_parsed_despite_parentheses_in_the_name() {
        let stat = "42 (a) b) S 1 42 42 0 -1 4194560 500 0 0 0 150 250 0 0 15 -5 3 0 100 1 1";
        assert_eq!(parse_process_times(stat), Some((1.5, 2.5)));
        assert_eq!(parse_process_times("42 (a"), None);
        assert_eq!(niceness(stat), Some(-5));
    }

    #[test]
    fn ticks_of_the_selected_cores_are_summed() {
        let stat =
            "cpu  9 9 9 9 9 9 9 9 9 9\ncpu0 10 0 10 60 0 0 20 0 0 0\ncpu1 0 0 0 100 0 0 0 0 0 0\nintr 7\n";
        let busy = |cores: &[usize]| parse_core_ticks(stat, cores).busy_since(CoreTicks::default());
        assert_eq!([busy(&[0]), busy(&[1]), busy(&[0, 1])], [40.0, 0.0, 20.0]);
    }

    #[test]
    fn busy_time_excludes_idle_iowait_and_guest() {
        let stat = "cpu  100 10 200 9999 8888 20 30 40 7 7\ncpu0 1 1 1 1 1 1 1 1 1 1\n";
        assert_eq!(parse_busy_time(stat), Some(4.0));
    }
}
