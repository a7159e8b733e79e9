//! Converts the settings for CoA (RFC 5176) and Interim-Updates, for which accel-ppp and l2tpns have the same
//! defaults.

use super::draft::{DraftConfig, DraftTable, ValueWithOrigin};
use super::source::SourceLocation;

/// The valid range of `[accounting] interim_interval` besides 0, in seconds.
const INTERIM_MIN_S: u64 = 60;
const INTERIM_MAX_S: u64 = 24 * 3600;

const ANY_SENDER: &str = "0.0.0.0/0";

/// Writes `[coa]`, and a `[[coa_client]]` for each of `senders`. `None` allows any sender that has the
/// secret.
pub(crate) fn listen(
    address: ValueWithOrigin,
    senders: Option<Vec<ValueWithOrigin>>,
    secret: &ValueWithOrigin,
    origin: SourceLocation,
    draft: &mut DraftConfig,
) {
    let coa = draft.section("coa");
    coa.list("listen", vec![address]);
    coa.set("require_event_timestamp", ValueWithOrigin::own(false)).remark(
        "The old LNS did not require an Event-Timestamp. Without one, a captured request can be replayed.\n\
         Remove this line once all senders include an Event-Timestamp.",
    );
    let from = match senders {
        Some(_) => "",
        None => " and from any address (restrict the [[coa_client]] to your senders' addresses)",
    };
    let note = format!(
        "as before, Disconnect-Requests and CoA-Requests are accepted without an Event-Timestamp ([coa] require_event_timestamp){from}. \
         A request with an attribute that Holdfast cannot apply now gets a NAK"
    );
    draft.warn(origin, note);
    for address in senders.unwrap_or_else(|| vec![ValueWithOrigin::own(ANY_SENDER)]) {
        let mut client = DraftTable::new("coa_client", address.origin.clone());
        client.set("address", address);
        client.set("secret", secret.clone());
        draft.add(client);
    }
}

/// Writes `[accounting] interim_interval`. Unless an interval is set, the old programs send no Interim-Updates.
pub(crate) fn interim(seconds: Option<(u64, SourceLocation)>, draft: &mut DraftConfig) {
    let Some((seconds, origin)) = seconds.filter(|(seconds, _)| *seconds > 0) else {
        let entry = draft.section("accounting").set("interim_interval", ValueWithOrigin::own("0s"));
        entry.remark("The old LNS had no interval for Interim-Updates.");
        return;
    };
    let nearest = seconds.clamp(INTERIM_MIN_S, INTERIM_MAX_S);
    if nearest != seconds {
        let note = format!(
            "Interim-Updates are sent every {nearest} s, the nearest interval that Holdfast supports"
        );
        draft.warn(origin.clone(), note);
    }
    let interval = ValueWithOrigin::new(format!("{nearest}s"), origin);
    draft.section("accounting").set("interim_interval", interval);
}
