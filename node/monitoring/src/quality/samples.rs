//! Writes measurements of past days, which a test cannot wait for.

use std::ops::Range;
use std::path::Path;
use std::{fs, io};

use holdfast_cluster::NodeId;

use super::file::SeriesFileWriter;
use super::file_retention::{FileName, NodeAndHour};
use super::store::QUALITY_DIR;
use super::{BinWidth, MeasurementBin, SeriesKey, TimeSeries};

/// Gives a line a latency of 20 ms and a loss of 5 % in these hours since 1970. The node must not be running.
pub fn write_lossy_hours(
    data_dir: &Path,
    origin: NodeId,
    line: SeriesKey,
    hours: Range<u64>,
) -> io::Result<()> {
    let (dir, seconds) = (data_dir.join(QUALITY_DIR), BinWidth::Hour.seconds());
    fs::create_dir_all(&dir)?;
    let bin = MeasurementBin {
        seconds,
        probes: 1_000,
        lost: 50,
        replies: 950,
        round_trip_sum_us: 950 * 20_000,
        round_trip_min_us: 20_000,
        round_trip_max_us: 20_000,
        ..MeasurementBin::default()
    };
    for hour in hours.map(|hour| hour * seconds) {
        let name = FileName { slice: NodeAndHour { hour, origin }, serial: 1, merged: Some(BinWidth::Hour) };
        let (mut file, mut series) = (SeriesFileWriter::create(&dir.join(name.to_string()))?, Vec::new());
        TimeSeries([(hour, bin)].into()).encode(hour, &mut series);
        file.add(line, &series)?;
        file.finish()?;
    }
    Ok(())
}
