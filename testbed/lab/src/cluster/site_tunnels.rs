//! Site-to-site tunnels that the cluster dials to a remote LNS in the LAC namespace. Like subscriber
//! sessions, they must survive every fault.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_api::types::SessionInfo;

use super::error::{Error, Result};
use crate::namespace::Namespace;
use crate::node_api;
use crate::node_config::{NodeUnderTest, Settings};

/// Number of site-to-site tunnels: enough that every node owns some.
const SITE_COUNT: usize = 12;
/// Listen address of the remote LNS.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 10, 3, 1);
/// How long to wait for all site-to-site tunnels. The remote LNS is declared dead after 40 s, and a lost
/// tunnel is redialled within a minute.
const SITES_UP_TIMEOUT: Duration = Duration::from_secs(110);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the nodes' `[[site]]` sections.
pub(crate) fn sections() -> String {
    let line = |number: usize| {
        let keys = if number.is_multiple_of(2) { "call_number = \"0800\"\n" } else { "versions = [2, 3]\n" };
        format!(
            "[[site]]\nname = \"line{number}\"\nendpoints = [\"{ADDRESS}\"]\nuser = \"line{number}\"\npassword = \"line\"\nmppe = \"optional\"\n{keys}\n"
        )
    };
    (1..=SITE_COUNT).map(line).collect()
}

/// The remote LNS of all site-to-site tunnels.
#[derive(Debug)]
pub struct RemoteLns {
    node: NodeUnderTest,
    /// The remote LNS's tunnel and session IDs, and its renegotiation count, at the start of the scenario.
    before: (BTreeSet<(u16, u16)>, u64),
}

impl RemoteLns {
    /// Starts the remote LNS in the LAC namespace. The sites use MPPE or L2TPv3 if `lac_keys` enables it.
    pub fn start(program: &Path, lac: &Namespace, lac_keys: &'static str) -> Result<Self> {
        lac.ip(&format!("addr add {ADDRESS}/32 dev lo"))?;
        let user = |number: usize| format!("[[user]]\nname = \"line{number}\"\npassword = \"line\"\n\n");
        let settings = Settings {
            shards: 1,
            listen: Some((ADDRESS, 1701).into()),
            pool: "100.120.0.0/16",
            lac: lac_keys,
            sections: (1..=SITE_COUNT).map(user).collect(),
            launcher: lac.launcher(),
            ..Settings::default()
        };
        let mut node = NodeUnderTest::with(program, &settings)?;
        node.daemon.start()?;
        Ok(Self { node, before: Default::default() })
    }

    fn ids(&self) -> Result<BTreeSet<(u16, u16)>> {
        let sessions = node_api::sessions(&self.node.socket())?;
        let open = sessions.iter().filter(|session| session.state == "open");
        Ok(open.map(|session: &SessionInfo| (session.tunnel_id, session.session_id)).collect())
    }

    fn renegotiations(&self) -> Result<u64> {
        let status = node_api::status(&self.node.socket())?;
        let row = status.counters.iter().find(|row| row.name == "ppp_renegotiations_total");
        row.map(|row| row.value)
            .ok_or_else(|| Error::Unmet("the far end does not count renegotiations".into()))
    }

    /// Waits until all sites are up, at the start of a scenario. Returns how many were lost since the
    /// previous scenario began, because a dead tunnel is detected late.
    pub fn begin(&mut self) -> Result<u64> {
        let (lost, _) = self.disturbed()?;
        let deadline = Instant::now() + SITES_UP_TIMEOUT;
        loop {
            let ids = self.ids()?;
            if ids.len() == SITE_COUNT {
                self.before = (ids, self.renegotiations()?);
                return Ok(lost);
            }
            if Instant::now() > deadline {
                let log = self.node.daemon.tail();
                return Err(Error::Unmet(format!(
                    "{} of {SITE_COUNT} site-to-site tunnels are up\n{log}",
                    ids.len()
                )));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns how many sites were lost or redialled, and how many renegotiated, since [`Self::begin`].
    pub fn disturbed(&self) -> Result<(u64, u64)> {
        let (ids, renegotiations) = &self.before;
        let lost = ids.difference(&self.ids()?).count() as u64;
        Ok((lost, self.renegotiations()? - renegotiations))
    }
}
