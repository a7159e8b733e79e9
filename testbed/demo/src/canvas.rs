//! Draws the cluster demo's live chart: ping replies as a row of bars, and how many of the 256 tunnel groups
//! each node owns.
//!
//! On a terminal, the chart is redrawn below the messages. Otherwise, one plain line is printed per second.

use std::collections::VecDeque;
use std::io::{IsTerminal, Write};

use holdfast_lab::cluster::ParsedClusterStatus;
use holdfast_lab::load_generator::SimulatorReport;

use super::screen::TimestampedPrinter;

/// Number of bars in the chart.
const WIDTH: usize = 72;
const SAMPLES_PER_BAR: u32 = 5;
/// Bars per line when the output is not a terminal.
const PLAIN_WIDTH: usize = 10;
/// Width of the slow-motion view, which has one bar per sample. `SLOW_LEAD` of these precede the event.
const SLOW_WIDTH: usize = 60;
const SLOW_LEAD: usize = 5;
/// Heights of a bar, none to full.
const BARS: [char; 9] = ['.', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Scale of the bar that shows a node's groups.
const GROUPS_PER_CHARACTER: u32 = 8;

/// The live chart of the cluster demo.
#[derive(Debug)]
pub(crate) struct LiveChart {
    screen: TimestampedPrinter,
    /// Whether the output is a terminal that supports redrawing.
    live: bool,
    /// Ping replies per second without any loss.
    full_rate: f64,
    bars: VecDeque<Bar>,
    /// The marker for the next bar.
    mark: Option<char>,
    /// Time and reply count at the end of the last bar. `sample_end` has them for the last sample.
    bar_end: PingReplyCount,
    sample_end: PingReplyCount,
    /// Samples since the last bar. `unprinted` counts the bars since the last plain line.
    undrawn: u32,
    unprinted: usize,
    /// The most recent samples. `slow` holds those around the last event.
    recent: VecDeque<char>,
    slow: Vec<char>,
    /// Number of chart lines currently on the terminal.
    drawn: usize,
}

/// One bar and the marker below it.
#[derive(Clone, Copy, Debug)]
struct Bar {
    height: char,
    mark: char,
}

/// The number of ping replies up to a point in time.
#[derive(Clone, Copy, Debug, Default)]
struct PingReplyCount {
    at_ms: u64,
    answered: u64,
}

impl PingReplyCount {
    /// Returns the replies per second since `earlier`.
    fn rate_since(self, earlier: Self) -> f64 {
        let milliseconds = self.at_ms.saturating_sub(earlier.at_ms).max(1);
        self.answered.saturating_sub(earlier.answered) as f64 * 1000.0 / milliseconds as f64
    }
}

impl LiveChart {
    pub(crate) fn new(screen: TimestampedPrinter, full_rate: f64) -> Self {
        let dumb = std::env::var_os("TERM").is_none_or(|terminal| terminal == "dumb");
        Self {
            screen,
            live: std::io::stdout().is_terminal() && !dumb,
            full_rate,
            bars: VecDeque::new(),
            mark: None,
            bar_end: PingReplyCount::default(),
            sample_end: PingReplyCount::default(),
            undrawn: 0,
            unprinted: 0,
            recent: VecDeque::new(),
            slow: Vec::new(),
            drawn: 0,
        }
    }

    /// Prints a message above the chart.
    pub(crate) fn print_message(&mut self, text: &str) {
        self.erase();
        self.screen.print_message(text);
    }

    /// Prints a message, puts `mark` below the next bar, and starts a slow-motion recording.
    pub(crate) fn event(&mut self, mark: char, text: &str) {
        self.mark = Some(mark);
        self.slow = self.recent.iter().copied().collect();
        self.print_message(text);
    }

    /// Returns the bars around the last event, one per sample.
    pub(crate) fn slow_motion(&self) -> String {
        self.slow.iter().collect()
    }

    /// Starts the chart at this report.
    pub(crate) fn begin(&mut self, report: &SimulatorReport) {
        self.sample_end = count(report);
        self.bar_end = self.sample_end;
    }

    /// Draws what the subscribers have seen since the last sample.
    pub(crate) fn sample(&mut self, report: &SimulatorReport, view: &ParsedClusterStatus) {
        let now = count(report);
        let height = bar(now.rate_since(self.sample_end) / self.full_rate);
        self.sample_end = now;
        if self.slow.len() < SLOW_WIDTH {
            self.slow.push(height);
        }
        push(&mut self.recent, height, SLOW_LEAD);
        self.undrawn += 1;
        if self.undrawn < SAMPLES_PER_BAR {
            return;
        }
        self.undrawn = 0;
        let height = bar(now.rate_since(self.bar_end) / self.full_rate);
        let mark = self.mark.take().unwrap_or(' ');
        push(&mut self.bars, Bar { height, mark }, WIDTH);
        self.bar_end = now;
        self.unprinted += 1;
        if self.live {
            self.erase();
            self.draw(report, view);
        } else if self.unprinted == PLAIN_WIDTH {
            self.unprinted = 0;
            self.screen.print_message(&self.plain_line(report, view));
        }
    }

    /// The last bars and their marks.
    fn bars(&self, count: usize) -> (String, String) {
        let skipped = self.bars.len().saturating_sub(count);
        let bars = || self.bars.iter().skip(skipped);
        let heights = bars().map(|bar| bar.height).collect();
        (heights, bars().map(|bar| bar.mark).collect())
    }

    fn plain_line(&self, report: &SimulatorReport, view: &ParsedClusterStatus) -> String {
        let (bars, _) = self.bars(PLAIN_WIDTH);
        let groups: Vec<_> = view.nodes.iter().map(|member| member.groups.to_string()).collect();
        format!(
            "{bars}  {} sessions up, {} lost, {} renegotiated; groups per node: {}",
            report.sessions_open,
            report.sessions_lost,
            report.sessions_renegotiated,
            groups.join(" + ")
        )
    }

    fn draw(&mut self, report: &SimulatorReport, view: &ParsedClusterStatus) {
        let (bars, marks) = self.bars(WIDTH);
        let mut lines = vec![
            String::new(),
            "  ping replies, one bar per 100 ms (K: kill, S: start, U: undrain)".into(),
            format!("  {bars}"),
            format!("  {marks}"),
            format!(
                "  {} sessions up, {} lost, {} renegotiated; {} of {} tunnels up",
                report.sessions_open,
                report.sessions_lost,
                report.sessions_renegotiated,
                report.tunnels_open - report.tunnels_lost.min(report.tunnels_open),
                report.tunnels_open
            ),
        ];
        for member in &view.nodes {
            let leads = if member.id == view.leader { "leader" } else { "" };
            let groups = "■".repeat(member.groups.div_ceil(GROUPS_PER_CHARACTER) as usize);
            lines.push(format!(
                "  node {}  {:<6} {leads:<6}  {:>3} groups  {groups}",
                member.id, member.state, member.groups
            ));
        }
        self.drawn = lines.len();
        // Disable line wrapping, or `erase` would move the cursor up by too few lines.
        write(&format!("\x1b[?7l{}\n\x1b[?7h", lines.join("\n")));
    }

    /// Erases the chart, so that the next output replaces it.
    fn erase(&mut self) {
        if self.drawn > 0 {
            write(&format!("\x1b[{}A\x1b[J", self.drawn));
            self.drawn = 0;
        }
    }
}

/// Writes `text` in one piece, so that an interrupt cannot leave the terminal in a changed mode. Ignores
/// errors.
fn write(text: &str) {
    let mut output = std::io::stdout().lock();
    let _ = output.write_all(text.as_bytes()).and_then(|()| output.flush());
}

fn count(report: &SimulatorReport) -> PingReplyCount {
    PingReplyCount { at_ms: report.at_ms, answered: report.pings_answered }
}

/// Appends `item`, keeping at most `limit` items.
fn push<T>(queue: &mut VecDeque<T>, item: T, limit: usize) {
    if queue.len() == limit {
        queue.pop_front();
    }
    queue.push_back(item);
}

/// Returns the bar for a fraction of the full height. Only exactly zero gives the empty bar.
fn bar(share: f64) -> char {
    let top = (BARS.len() - 1) as f64;
    let least = if share > 0.0 { 1.0 } else { 0.0 };
    BARS[(share * top).round().clamp(least, top) as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_is_empty_only_if_no_replies_arrived() {
        assert_eq!(bar(0.0), '.');
        assert_eq!(bar(0.001), '▁');
        assert_eq!(bar(0.5), '▄');
        assert_eq!(bar(1.2), '█');
    }

    fn canvas() -> LiveChart {
        let mut canvas = LiveChart::new(TimestampedPrinter::new(), 1000.0);
        canvas.live = false;
        canvas
    }

    /// Feeds a sample every 20 ms, with one ping per millisecond that is answered except during `silence`.
    fn feed_samples(canvas: &mut LiveChart, samples: std::ops::Range<u64>, silence: std::ops::Range<u64>) {
        for sample in samples {
            let at_ms = (sample + 1) * 20;
            let answered = (1..=at_ms).filter(|at| !silence.contains(at)).count() as u64;
            let report = SimulatorReport { at_ms, pings_answered: answered, ..SimulatorReport::default() };
            canvas.sample(&report, &ParsedClusterStatus::default());
        }
    }

    #[test]
    fn old_bars_scroll_out_and_markers_stay_aligned() {
        let mut canvas = canvas();
        feed_samples(&mut canvas, 0..495, 0..0);
        canvas.event('K', "killed");
        feed_samples(&mut canvas, 495..500, 0..0);
        let (bars, marks) = canvas.bars(WIDTH);
        assert_eq!(bars, "█".repeat(WIDTH));
        assert_eq!(marks.trim_start(), "K");
    }

    #[test]
    fn slow_motion_chart_makes_a_short_outage_visible() {
        let mut canvas = canvas();
        feed_samples(&mut canvas, 0..10, 0..0);
        canvas.event('K', "killed");
        feed_samples(&mut canvas, 10..15, 221..261);
        assert_eq!(canvas.slow_motion(), "██████..██");
    }
}
