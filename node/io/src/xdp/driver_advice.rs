//! The remedies for drivers that refuse the XDP program, or whose frames it cannot forward. The facts are from the drivers'
//! source in Linux 6.1 and 6.12.

use std::time::Duration;

use super::XdpPacketCounters;
use super::transmit_queues::QueueWarnings;

/// The largest MTU at which a frame fits into one buffer of any driver.
const SINGLE_BUFFER_MTU: u32 = 3000;

/// Explains why a driver may have refused the program at this MTU.
pub(super) fn mtu_limit(nic: &str, driver: &str, mtu: u32) -> Option<String> {
    let (limit, when) = match driver {
        "bnxt_en" | "veth" => return None,
        "mlx5_core" | "sfc" | "ena" | "vmxnet3" => (3498, ""),
        "ixgbe" => (3046, ""),
        "ice" | "i40e" => (3046, " in Linux 6.1"),
        _ => (SINGLE_BUFFER_MTU, " in some kernels"),
    };
    let other = if driver == "mlx5_core" { format!(", or {}", no_striding(nic)) } else { String::new() };
    (mtu > limit).then(|| {
        format!(
            "the MTU is {mtu}, and {driver} supports XDP only up to about {limit}{when}; run \"ip link set {nic} mtu \
             {SINGLE_BUFFER_MTU}\"{other}"
        )
    })
}

fn no_striding(nic: &str) -> String {
    format!("\"ethtool --set-priv-flags {nic} rx_striding_rq off\"")
}

/// Explains the outcomes `split` and `room` while they occur.
#[derive(Debug, Default)]
pub(super) struct BufferAdvice([QueueWarnings; 2]);

impl BufferAdvice {
    /// `nics` have the program. The counters do not say which of them is affected.
    pub(super) fn update(
        &mut self,
        counted: &XdpPacketCounters,
        nics: &[String],
        now: Duration,
    ) -> Option<String> {
        let (nic, which) = match nics {
            [only] => (only.as_str(), String::new()),
            _ => ("NIC", format!(" for {}", nics.join(" and "))),
        };
        let split = format!(
            "the driver delivers the frames' headers in fragments, as mlx5 does above an MTU of about 3500; run {}{which}",
            no_striding(nic)
        );
        let room = format!(
            "the driver leaves no room in front of its frames; run \"ethtool --set-priv-flags {nic} legacy-rx off\"{which}"
        );
        self.0[0].update(vec![split], counted.of("split"), now);
        self.0[1].update(vec![room], counted.of("room"), now);
        self.0.iter().find_map(|warnings| warnings.texts.first().cloned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xdp::OUTCOMES;

    #[test]
    fn mtu_is_blamed_only_above_the_drivers_limit() {
        assert_eq!([mtu_limit("a", "ixgbe", 3040), mtu_limit("a", "bnxt_en", 9000)], [None, None]);
        let text = mtu_limit("a", "mlx5_core", 9000).expect("a remedy");
        assert!(
            text.contains("about 3498") && text.contains("--set-priv-flags a rx_striding_rq off"),
            "{text}"
        );
        assert!(mtu_limit("a", "other", 3001).is_some_and(|text| text.contains("ip link set a mtu 3000")));
    }

    #[test]
    fn buffers_are_blamed_while_their_outcome_is_counted() {
        let mut advice = BufferAdvice::default();
        let mut after = |seconds, outcome: &str| {
            let outcomes = OUTCOMES.map(|name| u64::from(name == outcome)).into();
            let counted = XdpPacketCounters { outcomes, ..XdpPacketCounters::default() };
            advice.update(&counted, &["eth1".into()], Duration::from_secs(seconds)).unwrap_or_default()
        };
        assert_eq!(after(0, "fast"), "");
        assert!(after(5, "room").contains("--set-priv-flags eth1 legacy-rx off"));
        assert_eq!(after(70, "room"), "");
        assert!(after(75, "split").contains("--set-priv-flags eth1 rx_striding_rq off"));
    }
}
