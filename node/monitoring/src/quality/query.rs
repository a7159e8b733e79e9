//! Reads the time series of line measurements from all cluster members and adds them up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_members::pending_replies::PendingReplies;
use holdfast_members::request_queue::RequestQueue;
use prost::encoding::{decode_varint, encode_varint};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, timeout_at};

use super::messages::{CHUNK_BYTES, Message, SeriesQuery, SeriesReply};
use super::store::StoredSeries;
use super::{BinWidth, LineQualityHandle, MeasurementBin, SeriesKey, TimeSeries, file};

/// How long the other members may take to answer.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of queued queries from other members. Further ones are dropped and counted in
/// `orders_dropped_total`.
const QUEUED_QUERIES_MAX: usize = 64;
/// The maximum number of queued reply chunks for one query.
const QUEUED_CHUNKS_MAX: usize = 1_024;
/// The maximum number of concurrent disk reads.
const READS_MAX: usize = 4;

/// Selects the first `most` series in a range of keys.
#[derive(Clone, Debug)]
pub struct SeriesKeyRange {
    pub keys: RangeInclusive<SeriesKey>,
    pub most: usize,
}

impl SeriesKeyRange {
    pub fn one(key: SeriesKey) -> Self {
        Self { keys: key..=key, most: 1 }
    }
}

/// Selects the bins of one width that start in a period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BinWindow {
    pub width: BinWidth,
    pub starts: RangeInclusive<u64>,
}

/// The result of a query.
#[derive(Debug, Default)]
pub struct QueryResult {
    pub series: BTreeMap<SeriesKey, TimeSeries>,
    /// The members that were asked but did not answer.
    pub missing: BTreeSet<NodeId>,
}

/// The queries in progress: this node's queries that wait for replies, and the queued queries of other
/// members.
#[derive(Debug)]
pub(crate) struct PendingQueries {
    open: PendingReplies<(NodeId, SeriesReply)>,
    requests: RequestQueue<(NodeId, SeriesQuery), QUEUED_QUERIES_MAX>,
    reads: Semaphore,
}

impl PendingQueries {
    pub(super) fn new() -> Self {
        Self { open: Default::default(), requests: Default::default(), reads: Semaphore::new(READS_MAX) }
    }

    /// Queues another member's query. Returns `false` if the queue is full.
    pub(crate) fn queue_query(&self, from: NodeId, question: SeriesQuery) -> bool {
        self.requests.push((from, question))
    }

    /// Passes a reply chunk to the waiting query. Returns `false` if its queue is full. A late reply is
    /// ignored and returns `true`.
    pub(crate) fn deliver_reply(&self, from: NodeId, answer: SeriesReply) -> bool {
        self.open.deliver(answer.number, (from, answer))
    }
}

impl LineQualityHandle {
    /// Returns the best bin width for a period of `seconds`.
    pub fn width_for(&self, seconds: u64) -> BinWidth {
        let retention = self.retention();
        match seconds <= retention.fine_s || retention.hourly_s <= retention.fine_s {
            true => BinWidth::Fine,
            false => BinWidth::Hour,
        }
    }

    /// Returns the bins of the last `seconds`, combined from all members that reply.
    pub async fn query(
        self: &Arc<Self>,
        range: SeriesKeyRange,
        width: BinWidth,
        seconds: u64,
    ) -> QueryResult {
        let kept = self.retention().seconds(Some(width));
        if kept == 0 {
            return QueryResult::default();
        }
        let question = SeriesQuery {
            number: rand::random(),
            first: range.keys.start().0.to_le_bytes().to_vec(),
            last: range.keys.end().0.to_le_bytes().to_vec(),
            most: range.most as u32,
            is_hourly: width == BinWidth::Hour,
            since_unix_s: clock::unix().as_secs().saturating_sub(seconds.min(kept)),
            ..SeriesQuery::default()
        };
        self.ask_all(question, width).await
    }

    /// Returns a short window of several series, in one round trip and one scan of the files.
    pub async fn query_keys(self: &Arc<Self>, keys: &BTreeSet<SeriesKey>, window: &BinWindow) -> QueryResult {
        let question = SeriesQuery {
            number: rand::random(),
            keys: keys.iter().flat_map(|key| key.0.to_le_bytes()).collect(),
            most: keys.len() as u32,
            is_hourly: window.width == BinWidth::Hour,
            since_unix_s: *window.starts.start(),
            until_unix_s: *window.starts.end(),
            ..SeriesQuery::default()
        };
        self.ask_all(question, window.width).await
    }

    async fn ask_all(self: &Arc<Self>, question: SeriesQuery, width: BinWidth) -> QueryResult {
        let deadline = Instant::now() + MEMBER_TIMEOUT;
        let mut pieces = self.exchange.open.expect(question.number, QUEUED_CHUNKS_MAX);
        let mut requests: BTreeMap<NodeId, Vec<u8>> =
            self.claims.lock().senders(clock::since_boot()).map(|node| (node, Vec::new())).collect();
        requests.retain(|node, _| self.send(*node, &Message::Question(question.clone())));
        let mut stored = vec![self.read(&question).await];
        while !requests.is_empty()
            && let Ok(Some((from, piece))) = timeout_at(deadline, pieces.recv()).await
        {
            let Some(bytes) = requests.get_mut(&from).filter(|bytes| bytes.len() as u64 == piece.offset)
            else {
                continue;
            };
            bytes.extend(piece.bytes);
            if bytes.len() as u64 >= piece.size {
                stored.extend(requests.remove(&from).map(|bytes| decode(&bytes, width)));
            }
        }
        QueryResult {
            series: add_up(stored).into_iter().take(question.most as usize).collect(),
            missing: requests.into_keys().collect(),
        }
    }

    async fn read(self: &Arc<Self>, question: &SeriesQuery) -> StoredSeries {
        let key = |bytes: &[u8]| Some(SeriesKey(u128::from_le_bytes(bytes.try_into().ok()?)));
        let range = key(&question.first).zip(key(&question.last)).filter(|(first, last)| first <= last);
        let range =
            range.map(|(first, last)| SeriesKeyRange { keys: first..=last, most: question.most as usize });
        let keys = question.keys.chunks(size_of::<SeriesKey>()).filter_map(key).collect();
        let (quality, starts) = (self.clone(), question.since_unix_s..=question.until_unix_s);
        let width = if question.is_hourly { BinWidth::Hour } else { BinWidth::Fine };
        let read = move || match range {
            Some(range) => quality.store.read(&range, width, *starts.start()),
            None => quality.store.read_keys(&keys, &BinWindow { width, starts }),
        };
        let _permit = self.exchange.reads.acquire().await;
        // A panic has been reported already.
        tokio::task::spawn_blocking(read).await.unwrap_or_default()
    }
}

/// Handles the queries of other members. Spawn it as a task.
pub(super) async fn serve(quality: Arc<LineQualityHandle>) {
    let Some(mut inbox) = quality.exchange.requests.take_receiver() else {
        return;
    };
    while Task::optional("quality-queries").must_restart(answer_queries(&quality, &mut inbox)).await {}
}

async fn answer_queries(quality: &Arc<LineQualityHandle>, inbox: &mut mpsc::Receiver<(NodeId, SeriesQuery)>) {
    while let Some((from, question)) = inbox.recv().await {
        let bytes = encode(&quality.read(&question).await);
        for offset in (0..bytes.len().max(1)).step_by(CHUNK_BYTES) {
            let piece = SeriesReply {
                number: question.number,
                offset: offset as u64,
                size: bytes.len() as u64,
                bytes: bytes[offset..bytes.len().min(offset + CHUNK_BYTES)].to_vec(),
            };
            quality.send(from, &Message::Answer(piece));
        }
    }
}

fn encode(held: &StoredSeries) -> Vec<u8> {
    let mut out = Vec::new();
    for (key, origins) in held {
        for (origin, series) in origins {
            let mut bytes = Vec::new();
            encode_varint(origin.get(), &mut bytes);
            series.encode(0, &mut bytes);
            file::put_record(&mut out, *key, &bytes);
        }
    }
    out
}

fn decode(bytes: &[u8], width: BinWidth) -> StoredSeries {
    let mut held = StoredSeries::new();
    for (key, mut bytes) in file::records(bytes) {
        if let Ok(origin) = decode_varint(&mut bytes) {
            held.entry(key).or_default().entry(NodeId::new(origin)).or_default().read(0, bytes, width);
        }
    }
    held
}

/// Selects the most complete copy of each node's bin, and sums the bins over the nodes.
fn add_up(stored: Vec<StoredSeries>) -> BTreeMap<SeriesKey, TimeSeries> {
    let fuller: fn(MeasurementBin, MeasurementBin) -> MeasurementBin =
        |one, other| std::cmp::max_by_key(other, one, |bin| (bin.seconds, bin.replies, bin.bytes));
    let mut measured = BTreeMap::<(SeriesKey, NodeId), TimeSeries>::new();
    for (key, origins) in stored.into_iter().flatten() {
        for (origin, series) in origins {
            let best = measured.entry((key, origin)).or_default();
            series.0.into_iter().for_each(|(start, bin)| best.add(start, bin, fuller));
        }
    }
    let mut all = BTreeMap::<SeriesKey, TimeSeries>::new();
    for ((key, _), series) in measured {
        for (start, bin) in series.0 {
            all.entry(key).or_default().add(start, bin, MeasurementBin::beside);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::bin::tests::bin;
    use super::*;

    #[test]
    fn bins_are_summed_over_nodes_without_counting_replicas_twice() {
        let held = |parts: &[(u64, MeasurementBin)]| {
            let origins =
                parts.iter().map(|(node, bin)| (NodeId::new(*node), TimeSeries([(100, *bin)].into())));
            decode(&encode(&[(SeriesKey(5), origins.collect())].into()), BinWidth::Fine)
        };
        let partial = MeasurementBin { seconds: 40, ..bin(1, 10) };
        let all = add_up(vec![
            held(&[(1, partial), (2, bin(0, 30))]),
            held(&[(1, bin(4, 10))]),
            held(&[(2, bin(0, 30))]),
        ]);
        assert_eq!(all[&SeriesKey(5)], TimeSeries([(100, bin(4, 10).beside(bin(0, 30)))].into()));
    }

    proptest! {
        #[test]
        fn arbitrary_reply_bytes_decode_without_a_panic(series in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut bytes = Vec::new();
            file::put_record(&mut bytes, SeriesKey(5), &series);
            let all = add_up(vec![decode(&bytes, BinWidth::Hour), decode(&bytes, BinWidth::Hour)]);
            prop_assert!(all.values().all(|found| found.0.len() <= series.len()));
        }
    }
}
