//! Prints text tables. The first rows determine the column widths, and the remaining rows are streamed.
//!
//! `tabwriter` is not used, because it aligns all columns to the same side, and forgets their widths at each flush.

use holdfast_telemetry::names;
use unicode_width::UnicodeWidthStr;

use super::BufferedStdout;
use crate::cli::CliError;

/// The number of rows that are buffered to measure the column widths. A wider cell in a later row shifts the
/// following cells to the right.
const MEASURED_ROWS: usize = 500;

/// The alignment of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Align {
    /// For text.
    Left,
    /// For numbers.
    Right,
}

/// A table being written.
#[derive(Debug)]
pub(crate) struct TextTable<const N: usize> {
    aligns: [Align; N],
    widths: [usize; N],
    /// The header and the first rows, buffered until the widths are known.
    waiting: Option<Vec<[String; N]>>,
}

impl<const N: usize> TextTable<N> {
    /// Creates a table from the title and alignment of each column.
    pub(crate) fn new(columns: [(&str, Align); N]) -> Self {
        let head = columns.map(|(title, _)| title.to_owned());
        Self { aligns: columns.map(|(_, align)| align), widths: [0; N], waiting: Some(vec![head]) }
    }

    /// Writes the whole table.
    pub(crate) fn print(
        mut self,
        rows: impl IntoIterator<Item = [String; N]>,
        output: &mut BufferedStdout,
    ) -> Result<(), CliError> {
        rows.into_iter().try_for_each(|row| self.row(row, output))?;
        self.finish(output)
    }

    /// Adds a row.
    pub(crate) fn row(&mut self, row: [String; N], output: &mut BufferedStdout) -> Result<(), CliError> {
        // Some cells contain text from a peer, so escape terminal control characters.
        let row = row.map(|cell| names::printable(&cell));
        match &mut self.waiting {
            None => output.line(self.format(&row)),
            Some(rows) => {
                rows.push(row);
                if rows.len() <= MEASURED_ROWS { Ok(()) } else { self.flush_buffered_rows(output) }
            }
        }
    }

    /// Writes the rows that are still buffered.
    pub(crate) fn finish(mut self, output: &mut BufferedStdout) -> Result<(), CliError> {
        self.flush_buffered_rows(output)
    }

    fn flush_buffered_rows(&mut self, output: &mut BufferedStdout) -> Result<(), CliError> {
        let rows = self.waiting.take().unwrap_or_default();
        for row in &rows {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = (*width).max(cell.width());
            }
        }
        rows.iter().try_for_each(|row| output.line(self.format(row)))
    }

    fn format(&self, row: &[String; N]) -> String {
        let mut line = String::new();
        for (index, cell) in row.iter().enumerate() {
            let padding = " ".repeat(self.widths[index].saturating_sub(cell.width()));
            let (before, behind) = match self.aligns[index] {
                Align::Left => ("", padding.as_str()),
                Align::Right => (padding.as_str(), ""),
            };
            line.extend([before, cell, behind, "  "]);
        }
        line.truncate(line.trim_end().len());
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_before_a_cell_is_measured() {
        let mut table = TextTable::new([("NAME", Align::Left)]);
        table.row(["a\x1b[2Jb".to_owned()], &mut BufferedStdout::new()).expect("the rows are buffered");
        assert_eq!(table.waiting.expect("the rows are buffered")[1], [r"a\x{1b}[2Jb"]);
    }

    #[test]
    fn columns_are_aligned_and_lines_have_no_trailing_spaces() {
        let mut table =
            TextTable::new([("ID", Align::Left), ("SESSIONS", Align::Right), ("NAME", Align::Left)]);
        table.widths = [6, 8, 4];
        let row = |cells: [&str; 3]| cells.map(str::to_owned);
        assert_eq!(table.format(&row(["4711", "20", "lac1"])), "4711          20  lac1");
        assert_eq!(table.format(&row(["4711/23", "1", ""])), "4711/23         1");
        // Each of these characters is two terminal columns wide.
        assert_eq!(table.format(&row(["王小明", "1", ""])), "王小明         1");
    }
}
