//! Prints a list row by row, in the format that the operator chose.

use clap::Args;
use holdfast_api::frontend::csv::CsvColumns;
use holdfast_api::frontend::human;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::BufferedStdout;
use super::text_table::TextTable;
use crate::cli::CliError;

/// How a list is printed: as a table unless one of these is set.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct ListFormat {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Print CSV, with the keys of the JSON output as columns
    #[arg(long, conflicts_with = "json")]
    pub csv: bool,
}

/// A list being printed. Nothing is printed before the first row or the end, so a failed request leaves no
/// partial header.
pub(crate) struct ListPrinter<T, const N: usize> {
    format: ListFormat,
    /// The noun for one row, used in the count below a table.
    noun: Option<&'static str>,
    table: TextTable<N>,
    cells: fn(&T) -> [String; N],
    count: u64,
    output: BufferedStdout,
}

impl<T: Serialize + DeserializeOwned, const N: usize> ListPrinter<T, N> {
    /// Starts a list. `cells` converts an item to a row of `table`.
    pub(crate) fn new(
        format: ListFormat,
        noun: &'static str,
        table: TextTable<N>,
        cells: fn(&T) -> [String; N],
    ) -> Self {
        Self { format, noun: Some(noun), table, cells, count: 0, output: BufferedStdout::new() }
    }

    /// Omits the count below the table. For a partial list, it could be misread as the total.
    pub(crate) fn without_count(self) -> Self {
        Self { noun: None, ..self }
    }

    /// Adds a row. JSON output has one row per line.
    pub(crate) fn row(&mut self, row: &T) -> Result<(), CliError> {
        self.count += 1;
        if self.format.json {
            self.output.text(if self.count == 1 { "[\n" } else { ",\n" })?;
            self.output.text(crate::cli::output::json_line(row)?)
        } else if self.format.csv {
            let csv = CsvColumns::of::<T>();
            if self.count == 1 {
                self.output.text(csv.header())?;
            }
            self.output.text(csv.record(row).map_err(crate::cli::output::serialization_error)?)
        } else {
            self.table.row((self.cells)(row), &mut self.output)
        }
    }

    /// Prints all `rows` and ends the list.
    pub(crate) fn all(mut self, rows: &[T]) -> Result<(), CliError> {
        rows.iter().try_for_each(|row| self.row(row))?;
        self.finish()
    }

    /// Ends the list.
    pub(crate) fn finish(mut self) -> Result<(), CliError> {
        if self.format.json {
            self.output.line(if self.count == 0 { "[]" } else { "\n]" })?;
        } else if !self.format.csv {
            self.table.finish(&mut self.output)?;
            if let Some(noun) = self.noun {
                self.output.line(human::count(self.count, noun))?;
            }
        } else if self.count == 0 {
            self.output.text(CsvColumns::of::<T>().header())?;
        }
        self.output.finish()
    }
}
