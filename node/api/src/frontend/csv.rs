//! Exports lists as CSV (RFC 4180), for spreadsheets. The columns are the keys of the JSON output.
//!
//! Subscribers and carriers choose some of the text, so no cell may become a formula, and no record spans two
//! lines. The crate `csv` is not used: it escapes no formulas, so it would replace only the last step of `escape_cell`.

use holdfast_telemetry::names;
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::Value;

/// The leading characters that make a spreadsheet evaluate a cell. Some spreadsheets also accept the
/// full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// Separates list items within a cell. Commas and spaces would be ambiguous, because filter rules contain
/// them.
const LIST_SEPARATOR: &str = " | ";

/// The columns for rows of one type.
#[derive(Clone, Copy, Debug)]
pub struct CsvColumns {
    keys: &'static [&'static str],
}

impl CsvColumns {
    /// Creates one column for each field of the struct `T`, in declaration order. This includes fields that
    /// JSON omits when they are empty.
    pub fn of<T: DeserializeOwned>() -> Self {
        let mut csv = Self { keys: &[] };
        // This always fails. The call only collects the field names.
        let _ = T::deserialize(&mut csv);
        csv
    }

    /// Returns the header line.
    pub fn header(self) -> String {
        self.keys.join(",") + "\r\n"
    }

    /// Formats one row as a CSV line.
    pub fn record(self, row: &impl Serialize) -> serde_json::Result<String> {
        let row = serde_json::to_value(row)?;
        let cells: Vec<String> = self.keys.iter().map(|key| escape_cell(&value_to_text(&row[key]))).collect();
        Ok(cells.join(",") + "\r\n")
    }
}

fn value_to_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(value_to_text).collect::<Vec<_>>().join(LIST_SEPARATOR),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

fn escape_cell(text: &str) -> String {
    let text = names::printable(text);
    // In locales that separate fields by semicolons, a spreadsheet splits there despite the quotes. An
    // escaped name still works in commands.
    let mut parts = text.split(';');
    let mut cell = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        cell += if is_formula(part) { r"\x{3b}" } else { ";" };
        cell += part;
    }
    if is_formula(&cell) {
        cell.insert(0, '\'');
    }
    match cell.contains([',', '"', ';']) {
        true => format!("\"{}\"", cell.replace('"', "\"\"")),
        false => cell,
    }
}

/// Whether a spreadsheet could evaluate `text`. Leading spaces and quotes are skipped, because spreadsheets
/// may strip them. Apostrophes are skipped too, so that an added apostrophe can always be distinguished from
/// one in the text.
fn is_formula(text: &str) -> bool {
    let is_skipped = |c: char| c.is_whitespace() || matches!(c, '\'' | '"');
    text.trim_start_matches(is_skipped).starts_with(FORMULA_STARTS)
}

/// Serde passes a struct's field names to the deserializer, and offers them nowhere else.
impl<'de> Deserializer<'de> for &mut CsvColumns {
    type Error = de::value::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.keys = fields;
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("there is no data"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
        tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_quoted_where_needed_and_never_a_formula() {
        for (text, expected) in [
            (r"CORP\d'arcy-jürgen@isp", r"CORP\d'arcy-jürgen@isp"),
            ("a,\"b\"", "\"a,\"\"b\"\"\""),
            ("=1+1", "'=1+1"),
            ("+4930123", "'+4930123"),
            ("-2", "'-2"),
            ("  @SUM(A1)", "'  @SUM(A1)"),
            ("'=1", "''=1"),
            ("\t=1", r"\x{09}=1"),
            ("\r\n=1", r"\x{0d}\x{0a}=1"),
            ("a;b", "\"a;b\""),
            ("a;=1", r"a\x{3b}=1"),
        ] {
            assert_eq!(escape_cell(text), expected);
        }
    }

    #[test]
    fn every_field_has_a_column_even_if_json_omits_it() {
        #[derive(Serialize, serde::Deserialize)]
        struct SampleRow {
            user: String,
            #[serde(skip_serializing_if = "Option::is_none")]
            age_seconds: Option<u64>,
            filters: Vec<String>,
        }
        let row = SampleRow {
            user: "ada".to_owned(),
            age_seconds: None,
            filters: vec!["a".to_owned(), "b".to_owned()],
        };
        let csv = CsvColumns::of::<SampleRow>();
        assert_eq!(csv.header(), "user,age_seconds,filters\r\n");
        assert_eq!(csv.record(&row).expect("a struct"), "ada,,a | b\r\n");
    }
}
