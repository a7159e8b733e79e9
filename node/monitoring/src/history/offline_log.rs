//! Writes the log line for each ended call, such as "subscriber offline" or "subscriber refused".

use holdfast_api::support::disconnect_reasons::{FaultLocation, describe_reason};
use holdfast_protocol::SessionIds;
use holdfast_telemetry::logging::{EscapedText, Throttle};

use super::CallRecord;

/// The rate limit for these lines. The failure of a large LAC exceeds it: the next line then has the number
/// of dropped lines in `suppressed`, and the history still has every call.
const LINES_PER_SECOND: usize = 1_000;

/// The log target of these lines. It must not change, because users filter on it in `[log] level`.
const LOG_TARGET: &str = "holdfast::table::online";

/// Logs the end of a call. Only the node that served the call does this.
pub(crate) fn log_call_end((tunnel, session): SessionIds, record: &CallRecord) {
    static THROTTLE: Throttle = Throttle::allowing(LINES_PER_SECOND);
    let Some(suppressed) = THROTTLE.admit(|| None) else {
        return;
    };
    let suppressed = (suppressed > 0).then_some(suppressed);
    let words = describe_reason(record.why());
    let cause = record.cause();
    let (user, calling, lac) =
        (EscapedText(&record.user), EscapedText(&record.calling_number), EscapedText(&record.lac));
    let address = record.address().map_or_else(String::new, |address| address.to_string());
    if let Some(name) = record
        .user
        .strip_prefix(holdfast_lns::rows::ethernet::PREFIX.as_bytes())
        .filter(|_| record.was_online())
    {
        let (pseudowire, seconds) = (EscapedText(name), record.online_ms / 1_000);
        tracing::warn!(target: LOG_TARGET, suppressed, %tunnel, session = session.get(), %pseudowire, seconds, "pseudowire is down: {cause}");
    } else if record.is_line {
        let seconds = record.online_ms / 1_000;
        match words.side {
            FaultLocation::Nowhere => {
                tracing::info!(target: LOG_TARGET, suppressed, %tunnel, session = session.get(), %user, %lac, seconds, "site-to-site session ended: {cause}");
            }
            _ => {
                tracing::warn!(target: LOG_TARGET, suppressed, %tunnel, session = session.get(), %user, %lac, seconds, "site-to-site session ended: {cause}");
            }
        }
    } else if record.was_online() {
        tracing::info!(
            target: LOG_TARGET,
            suppressed,
            %tunnel,
            session = session.get(),
            %user,
            unverified = record.unverified.as_ref().map(|mark| mark.kind()),
            address,
            %calling,
            %lac,
            cause,
            seconds = record.online_ms / 1_000,
            rx_octets = record.rx_octets,
            tx_octets = record.tx_octets,
            "subscriber offline"
        );
    } else if matches!(words.side, FaultLocation::Account | FaultLocation::Provider) {
        tracing::warn!(target: LOG_TARGET, suppressed, %tunnel, session = session.get(), %user, %calling, %lac, "subscriber refused: {cause}");
    } else {
        tracing::info!(target: LOG_TARGET, suppressed, %tunnel, session = session.get(), %user, %calling, %lac, "subscriber failed to connect: {cause}");
    }
}
