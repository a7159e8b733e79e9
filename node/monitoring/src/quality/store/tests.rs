use super::super::bin::tests::bin;
use super::super::replication::{FileReceiver, FileSender};
use super::*;

const HOUR: u64 = 1_800_000_000;
const RETENTION: Retention = Retention { fine_s: 25 * 3_600, hourly_s: 720 * 3_600 };

fn open(dir: &tempfile::TempDir, id: u64) -> MeasurementStore {
    let store = MeasurementStore::new(dir.path().join(id.to_string()), NodeId::new(id), Arc::default());
    store.load().unwrap();
    store
}

fn key(user: u64) -> SeriesKey {
    SeriesKey::of_line(format!("user{user}").as_bytes(), b"line")
}

/// Records the bins with these numbers. The latency equals the user's number, and the loss equals the bin's
/// number.
fn record(store: &MeasurementStore, users: u64, bins: std::ops::Range<u64>) {
    for number in bins {
        write(store, number, (1..=users).map(|user| (user, bin(number, user))));
    }
}

/// Writes the bin with this number, with one measurement for each user.
fn write(store: &MeasurementStore, number: u64, users: impl Iterator<Item = (u64, MeasurementBin)>) {
    store.memory().rotate(HOUR + number * 100);
    users.for_each(|(user, bin)| _ = store.memory().open.add_line(key(user), bin));
    store.memory().rotate(0);
    let block = store.memory().unwritten[0].clone();
    store.write(&block, 0).unwrap();
}

fn merge_all(store: &MeasurementStore) {
    let now = HOUR + 3 * 3_600;
    let next = || store.catalog().next_merge(RETENTION, now, now);
    while let Some((slice, width)) = next() {
        store.merge(slice, width, false).unwrap();
    }
    store.prune(RETENTION, now).unwrap();
}

fn read(store: &MeasurementStore, user: u64, width: BinWidth) -> Vec<(u64, MeasurementBin)> {
    let held = store.read(&SeriesKeyRange::one(key(user)), width, 0);
    held.into_values().flat_map(BTreeMap::into_values).flat_map(|series| series.0).collect()
}

fn fine(user: u64, bins: std::ops::Range<u64>) -> Vec<(u64, MeasurementBin)> {
    bins.map(|number| (HOUR + number * 100, bin(number, user))).collect()
}

#[test]
fn a_series_is_the_same_before_and_after_a_merge_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir, 1);
    record(&store, 60, 30..40);
    let hourly = read(&store, 7, BinWidth::Hour);
    assert_eq!(
        Vec::from_iter(hourly.iter().map(|(start, bin)| (start - HOUR, bin.seconds, bin.lost))),
        [(0, 600, 195), (3_600, 400, 150)]
    );
    merge_all(&store);
    let store = open(&dir, 1);
    assert_eq!(store.catalog().0.len(), 4);
    assert_eq!((read(&store, 7, BinWidth::Fine), read(&store, 7, BinWidth::Hour)), (fine(7, 30..40), hourly));
    // Record an earlier bin, as happens when the clock is set back.
    record(&store, 60, 29..30);
    merge_all(&store);
    assert_eq!(read(&store, 7, BinWidth::Fine), fine(7, 29..40));
}

#[test]
fn range_read_returns_the_lowest_keys_up_to_its_limit() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir, 1);
    record(&store, 3, 0..1);
    record(&store, 20, 1..2);
    let range = SeriesKeyRange { keys: SeriesKey(0)..=SeriesKey(u128::MAX), most: 5 };
    let mut keys: Vec<SeriesKey> = (1..=20).map(key).collect();
    keys.sort();
    assert_eq!(Vec::from_iter(store.read(&range, BinWidth::Fine, 0).into_keys()), keys[..5]);
}

#[test]
fn erasing_a_user_leaves_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir, 1);
    record(&store, 9, 0..3);
    merge_all(&store);
    record(&store, 9, 3..4);
    store.memory().open.add_line(key(7), bin(0, 1));
    store.erase(&SeriesKey::of_user(b"USER7")).unwrap();
    assert_eq!((read(&store, 7, BinWidth::Fine), read(&store, 7, BinWidth::Hour)), (vec![], vec![]));
    assert_eq!(read(&store, 8, BinWidth::Fine), fine(8, 0..4));
}

#[test]
fn damaged_file_leaves_a_gap_in_the_series() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir, 1);
    record(&store, 9, 0..3);
    let (name, entry) = store.catalog().0.first_key_value().map(|(name, entry)| (*name, *entry)).unwrap();
    fs::write(store.path(name, entry), "damaged file").unwrap();
    assert_eq!(read(&store, 7, BinWidth::Fine), fine(7, 1..3));
    merge_all(&store);
    assert_eq!(read(&store, 7, BinWidth::Fine), fine(7, 1..3));
    assert!(store.metrics.get(Counter::QualityDamaged) > 0);
}

#[test]
fn replication_survives_lost_chunks_and_omits_erased_users() {
    let dir = tempfile::tempdir().unwrap();
    let (own, other) = (open(&dir, 1), open(&dir, 2));
    record(&own, 3_000, 0..2);
    let (mut sender, mut receiver) = (FileSender::default(), FileReceiver::default());
    receiver.forget(&other, SeriesKey::of_user(b"user9"), std::time::Duration::ZERO);
    for second in 0..200 {
        let now = std::time::Duration::from_secs(second);
        let Some((to, chunk)) = sender.poll(&own, &[other.me], now).unwrap() else {
            continue;
        };
        assert_eq!(to, other.me);
        if second != 1 {
            let receipt = receiver.store_chunk(&other, own.me, &chunk, now, |_| true);
            sender.handle_receipt(&own, to, &receipt, now).unwrap();
        }
    }
    assert_eq!(sender.take_failures(), 1);
    assert!(own.catalog().0.values().all(|entry| !entry.is_local));
    assert_eq!((read(&other, 7, BinWidth::Fine), read(&other, 9, BinWidth::Fine)), (fine(7, 0..2), vec![]));
}

/// Verifies the sizes stated in `docs/design/line-quality.md`.
#[test]
fn an_hour_of_a_busy_line_takes_631_bytes_in_100_second_bins_and_38_in_hourly_bins() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir, 1);
    for number in 0..36 {
        write(&store, number, (0..500).map(|user| (user, bin(0, 12))));
    }
    merge_all(&store);
    assert_eq!(Vec::from_iter(store.catalog().0.values().map(|entry| entry.bytes / 500)), [631, 38]);
}

/// Format 1, as the first release with series wrote it.
#[test]
fn files_of_format_1_are_still_readable() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir, 1);
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/quality/stored")).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), store.dir.join(file.file_name())).unwrap();
    }
    store.load().unwrap();
    assert_eq!(read(&store, 2, BinWidth::Fine), fine(2, 0..3));
    assert_eq!(read(&store, 2, BinWidth::Hour), [(HOUR, bin(0, 2).then(bin(1, 2)).then(bin(2, 2)))]);
}

#[test]
fn a_window_of_several_keys_is_read_from_files_and_memory() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir, 1);
    record(&store, 1_500, 33..37);
    store.memory().rotate(HOUR + 3_700);
    let users = [3, 700, 1_499];
    for user in users {
        store.memory().open.add_line(key(user), bin(37, user));
    }
    for bins in [34..35, 35..38] {
        let window = BinWindow {
            width: BinWidth::Fine,
            starts: HOUR + 100 * bins.start..=HOUR + 100 * (bins.end - 1),
        };
        let series = |user| TimeSeries(fine(user, bins.clone()).into_iter().collect());
        let expected = users.map(|user| (key(user), [(NodeId::new(1), series(user))].into()));
        assert_eq!(store.read_keys(&users.map(key).into(), &window), StoredSeries::from(expected));
    }
}
