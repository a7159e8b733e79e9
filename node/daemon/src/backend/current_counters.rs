//! Brings the traffic counters in the control socket's answers up to date. The web server does without this, because
//! its clients may ask far more often than a disk can sync.

use holdfast_api::{Answer, EthernetInfo, Page, Reply, SessionInfo, TunnelOrSessionId};
use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use super::NodeBackend;
use crate::cluster::frozen_queries::unless_hung;
use crate::queries::pseudowires;

impl NodeBackend {
    /// Answers with the page that follows the cursor `after`.
    pub(super) async fn answer_with(
        &self,
        mut page: Page<SessionInfo>,
        after: Option<TunnelOrSessionId>,
    ) -> Answer {
        match (after, page.after) {
            (None, None) => self.update_counters_of(&mut page.items).await,
            // One write for a long list costs less than a sync for each page.
            (None, Some(_)) => {
                unless_hung(&self.process, self.process.checkpoint.update_all()).await;
                self.copy_counters(&mut page.items);
            }
            (Some(_), _) => {}
        }
        Answer::page(page, Reply::Session)
    }

    pub(super) async fn update_counters_of(&self, sessions: &mut [SessionInfo]) {
        let identify =
            |it: &SessionInfo| Some((ids(it.tunnel_id, it.session_id)?, it.acct_session_id.clone()));
        let identified = sessions.iter().filter_map(identify).collect();
        unless_hung(&self.process, self.process.checkpoint.update(identified)).await;
        self.copy_counters(sessions);
    }

    pub(super) async fn update_counters_of_pseudowire(&self, wire: &mut EthernetInfo) -> Option<()> {
        let ids = ids(wire.tunnel_id, wire.session_id)?;
        let id = self.shared.directory.session(ids.0, ids.1)?.row.acct_session_id.clone();
        unless_hung(&self.process, self.process.checkpoint.update(vec![(ids, id.clone())])).await;
        pseudowires::set_counters(wire, self.process.checkpoint.totals(&id));
        Some(())
    }

    fn copy_counters(&self, sessions: &mut [SessionInfo]) {
        for info in sessions {
            let totals = self.process.checkpoint.totals(&info.acct_session_id);
            (info.rx_packets, info.rx_octets) = (totals.rx_packets, totals.rx_octets);
            (info.tx_packets, info.tx_octets) = (totals.tx_packets, totals.tx_octets);
            // A diagnosis has asked all nodes for their drops.
            if info.diagnosis.is_none() {
                info.drops = totals.drops;
            }
        }
    }
}

fn ids(tunnel: u16, session: u16) -> Option<SessionIds> {
    TunnelId::new(tunnel).zip(SessionId::new(session))
}
