//! Reads exports of FreeRADIUS's SQL tables, as MariaDB, psql and spreadsheets write them.

use std::borrow::Cow;

use csv::{ReaderBuilder, StringRecord, Trim};

use crate::accounts::{Accounts, Rows};
use crate::pair::{Meaning, Operator, Pair, read_word};

/// A title may precede the header.
const HEADER_WITHIN: usize = 20;
/// A cell with more line breaks comes from a stray quote.
const CELL_LINES_MAX: usize = 16;

/// A table of FreeRADIUS's schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    Reply,
    GroupReply,
    UserGroup,
}

/// How a file is laid out.
#[derive(Debug)]
struct Layout {
    separator: u8,
    header: StringRecord,
    /// The positions of the table's [columns](Table::columns), and then of the one that orders its rows.
    columns: Vec<usize>,
    order: Option<usize>,
}

impl Table {
    /// The required columns, and the optional one that orders the rows.
    const fn columns(self) -> (&'static [&'static str], &'static str) {
        match self {
            Self::Reply => (&["username", "attribute", "op", "value"], "id"),
            Self::GroupReply => (&["groupname", "attribute", "op", "value"], "id"),
            Self::UserGroup => (&["username", "groupname"], "priority"),
        }
    }
}

impl Accounts {
    /// Reads the export of a table.
    ///
    /// # Errors
    /// The file has no header with the table's columns, or is the export of `radcheck` or `radgroupcheck`.
    pub fn read_table(&mut self, table: Table, file: &str, text: &str) -> Result<(), String> {
        let mut lines = text.split_inclusive('\n');
        let (mut rest, mut line) = (text, 0);
        let layout = lines.by_ref().take(HEADER_WITHIN).find_map(|header| {
            (rest, line) = (&rest[header.len()..], line + 1);
            Layout::of(table, header)
        });
        self.has_groups |= table == Table::GroupReply && layout.is_some();
        let Some(layout) = layout else {
            // MariaDB writes no header for an empty table.
            let columns = table.columns().0.join(", ");
            return text
                .trim()
                .is_empty()
                .ok_or(format!("no header row has the columns {columns}; export them with their names"));
        };
        while !rest.is_empty() {
            (rest, line) = self.read_rows(table, &layout, file, rest, line);
        }
        let pairs: &mut dyn Iterator<Item = &Pair> = match table {
            Table::Reply => &mut self.users.values().flat_map(|user| &user.own.pairs),
            Table::GroupReply => &mut self.groups.values().flat_map(|rows| &rows.pairs),
            Table::UserGroup => return Ok(()),
        };
        let is_sent = pairs.map(|pair| pair.attribute.meaning != Meaning::NotSent).max();
        (is_sent != Some(false)).ok_or("it has only check items; export the table of replies".to_owned())
    }

    /// Reads rows until the end, or until a stray quote. Returns the remaining text, and how many lines precede it.
    fn read_rows<'t>(
        &mut self,
        table: Table,
        layout: &Layout,
        file: &str,
        text: &'t str,
        mut line: usize,
    ) -> (&'t str, usize) {
        let (mut reader, mut record, mut start) = (reader(layout.separator, text), StringRecord::new(), 0);
        while reader.read_record(&mut record).expect("the text is UTF-8 and in memory") {
            let raw = &text[start..reader.position().byte() as usize];
            let row = raw.trim_start_matches(['\r', '\n']);
            let number = line + 1 + breaks(&raw[..raw.len() - row.len()]);
            let (lines, is_complete) = (1 + breaks(row.trim_end()), record.len() == layout.header.len());
            if lines > 1 && (!is_complete || lines > CELL_LINES_MAX || row.matches('"').count() % 2 == 1) {
                self.note_bad_line(file, number, "a closing quote is missing");
                self.rows_of(table, layout, &record).into_iter().for_each(|rows| rows.has_bad_line = true);
                let next = start + raw.len() - row.split_once('\n').expect("it has several lines").1.len();
                return (&text[next..], number);
            }
            (start, line) = (start + raw.len(), line + breaks(raw));
            if is_decoration(&record) || record == layout.header {
                continue;
            }
            let wrong_length = "the row and the header have different numbers of columns";
            if let Err(why) =
                is_complete.ok_or(wrong_length).and_then(|()| self.add_row(table, layout, &record))
            {
                self.note_bad_line(file, number, why);
                self.rows_of(table, layout, &record).into_iter().for_each(|rows| rows.has_bad_line = true);
            }
        }
        ("", line)
    }

    fn add_row(&mut self, table: Table, layout: &Layout, record: &StringRecord) -> Result<(), &'static str> {
        let cell = |column: usize| layout.unescape(&record[layout.columns[column]]);
        let order = layout.order.map_or(Ok(0), |at| record[at].parse::<i64>());
        let order = order.map_err(|_| "the id or priority is not a number")?;
        let nameless = "the name of the user or group is missing";
        if table == Table::UserGroup {
            let group =
                Some(cell(1)).filter(|name| !name.is_empty() && !cell(0).is_empty()).ok_or(nameless)?;
            let (group, user) = (self.group(&group), self.user(&cell(0)));
            user.groups.push((order, group));
            user.is_in_database = true;
            return Ok(());
        }
        // A spreadsheet needs an apostrophe to take "=" as text.
        let operator = Operator::parse(cell(2).trim_start_matches('\'')).ok_or(
            "the op is not an operator such as := or +=; a spreadsheet may have taken it for a formula",
        )?;
        let text = cell(3);
        // The server removes quotes around a whole value, and expands only one in backquotes.
        let (value, quote) = match read_word(&text) {
            Ok((value, quote @ Some(_), "")) => (value, quote),
            _ => (text.as_ref().into(), None),
        };
        let is_expanded = quote == Some('`') || value.contains("%{");
        let pair = Pair {
            attribute: self.attributes.get(&cell(1))?,
            operator,
            value,
            is_expanded,
            order: order as u32,
        };
        self.rows_of(table, layout, record).map(|rows| rows.pairs.push(pair)).ok_or(nameless)
    }

    /// The rows of the user or group that a record names.
    fn rows_of(&mut self, table: Table, layout: &Layout, record: &StringRecord) -> Option<&mut Rows> {
        let name = layout.unescape(record.get(layout.columns[0])?);
        // A record that is cut short may begin with anything.
        if name.is_empty() || name.contains('\n') || record.len() < 2 {
            return None;
        }
        Some(match table {
            Table::GroupReply => {
                let index = self.group(&name);
                &mut self.groups[index]
            }
            Table::Reply | Table::UserGroup => {
                let user = self.user(&name);
                user.is_in_database = true;
                &mut user.own
            }
        })
    }
}

impl Layout {
    fn of(table: Table, line: &str) -> Option<Self> {
        b"\t,;|".iter().find_map(|separator| {
            let header = reader(*separator, line).records().next()?.ok()?;
            let position =
                |name: &str| header.iter().position(|it| it.trim_matches('"').eq_ignore_ascii_case(name));
            let (required, order) = table.columns();
            let columns = required.iter().map(|name| position(name)).collect::<Option<_>>()?;
            Some(Self { separator: *separator, order: position(order), columns, header })
        })
    }

    /// Between tabs, the databases escape with backslashes, and spreadsheets with quotes.
    fn unescape<'t>(&self, cell: &'t str) -> Cow<'t, str> {
        match cell.strip_prefix('"').and_then(|cell| cell.strip_suffix('"')) {
            _ if self.separator != b'\t' => cell.into(),
            Some(quoted) => quoted.replace("\"\"", "\"").into(),
            None if !cell.contains('\\') => cell.into(),
            None => {
                let parts = cell
                    .split("\\\\")
                    .map(|it| it.replace("\\n", "\n").replace("\\t", "\t").replace("\\r", "\r"));
                Vec::from_iter(parts).join("\\").into()
            }
        }
    }
}

fn reader(separator: u8, text: &str) -> csv::Reader<&[u8]> {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(separator).quoting(b",;".contains(&separator)).has_headers(false).flexible(true);
    builder.trim(Trim::All).from_reader(text.as_bytes())
}

fn breaks(text: &str) -> usize {
    text.bytes().filter(|byte| *byte == b'\n').count()
}

/// Whether a record is an empty row, a ruler, or psql's count of rows.
fn is_decoration(record: &StringRecord) -> bool {
    let text = record.as_slice();
    text.bytes().all(|byte| b"-+".contains(&byte))
        || (record.len() == 1 && text.starts_with('(') && text.ends_with(')'))
}
