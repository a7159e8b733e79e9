//! Writes one log line with all details for each ended call.

use holdfast_protocol::SessionIds;

use super::Record;
use crate::logging::{Escaped, Throttle};
use crate::support::words::{Side, words};

/// Lines a second. A large LAC that fails brings more: their sum is in the next line as `suppressed`, and each call is in the history.
const LINES: usize = 1_000;

/// The target that these lines have always had, by which `[log] level` leaves them out.
const LOG_TARGET: &str = "holdfast::table::online";

/// By the node that served.
pub fn log_over((tunnel, session): SessionIds, record: &Record) {
    static THROTTLE: Throttle = Throttle::allowing(LINES);
    let Some(suppressed) = THROTTLE.admit(|| None) else {
        return;
    };
    let suppressed = (suppressed > 0).then_some(suppressed);
    let words = words(record.why());
    let cause = record.cause();
    let (user, calling, lac) = (
        Escaped(&record.user),
        Escaped(&record.calling_number),
        Escaped(&record.lac),
    );
    let address = record
        .address()
        .map_or_else(String::new, |address| address.to_string());
    if let Some(name) = record
        .user
        .strip_prefix(crate::lns::ethernet::PREFIX.as_bytes())
        .filter(|_| record.was_online())
    {
        let (pseudowire, seconds) = (Escaped(name), record.online_ms / 1_000);
        tracing::warn!(target: LOG_TARGET, suppressed, %tunnel, session = session.get(), %pseudowire, seconds, "pseudowire is down: {cause}");
    } else if record.is_line {
        let seconds = record.online_ms / 1_000;
        match words.side {
            Side::Nowhere => {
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
            address,
            %calling,
            %lac,
            cause,
            seconds = record.online_ms / 1_000,
            rx_octets = record.rx_octets,
            tx_octets = record.tx_octets,
            "subscriber offline"
        );
    } else if matches!(words.side, Side::Account | Side::Provider) {
        tracing::warn!(target: LOG_TARGET, suppressed, %tunnel, session = session.get(), %user, %calling, %lac, "subscriber refused: {cause}");
    } else {
        tracing::info!(target: LOG_TARGET, suppressed, %tunnel, session = session.get(), %user, %calling, %lac, "subscriber failed to connect: {cause}");
    }
}
