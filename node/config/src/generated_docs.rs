//! Generates the key tables of `docs/configuration.md`, and the schema of `config` in the Helm chart's
//! values.
//!
//! `cargo testbed chart-schema` writes both files.

use serde_json::{Map, Value, json};

use crate::keys::{KeyInfo, KeyValueType, MissingKeyBehaviour};
use crate::sections::{SECTIONS, SectionInfo};

const TABLE_HEADER: &str = "| Key | Default | Values | Reload | Description |";

/// The keys that the Helm chart sets itself, and that its values therefore must not contain. An empty list
/// means the whole section.
const SET_BY_CHART: [(&str, &[&str]); 7] = [
    ("node", &["id", "name", "data_dir", "reload_on_change"]),
    (
        "cluster",
        &["id", "listen", "ca", "certificate", "key", "join", "automatic"],
    ),
    ("member", &[]),
    ("api", &[]),
    ("http", &[]),
    ("web", &["listen", "certificate", "key"]),
    ("anycast", &["bird_socket", "router_id"]),
];

/// Returns `page` with current key tables. All other text is kept.
///
/// Each section needs a heading such as `## [ppp]`, followed by the header of a key table.
pub fn with_key_tables(page: &str) -> Result<String, String> {
    let mut remaining: Vec<&SectionInfo> = SECTIONS.iter().collect();
    let (mut text, mut heading) = (String::new(), "");
    let mut lines = page.lines().peekable();
    while let Some(line) = lines.next() {
        text += &format!("{line}\n");
        heading = line.strip_prefix("## ").unwrap_or(heading);
        if line == TABLE_HEADER {
            let position = remaining.iter().position(|section| section.header() == heading);
            let position = position.ok_or(format!("remove the extra key table below \"## {heading}\""))?;
            while lines.next_if(|line| line.starts_with('|')).is_some() {}
            text += "|---|---|---|---|---|\n";
            text.extend((remaining.remove(position).keys)().into_iter().map(row));
        }
    }
    match remaining.first().map(|section| section.header()) {
        Some(header) => Err(format!(
            "add the heading \"## {header}\" and the line \"{TABLE_HEADER}\""
        )),
        None => Ok(text),
    }
}

fn row(key: &KeyInfo) -> String {
    let default = match &key.missing {
        MissingKeyBehaviour::Error => "required".to_owned(),
        MissingKeyBehaviour::Value(value) => format!("`{}`", key.to_toml(value)),
        MissingKeyBehaviour::Described(meaning) => (*meaning).to_owned(),
    };
    let named = key.named_values().join("`, `");
    let values = match key.range() {
        // The only range with gaps.
        Some(_) if key.name == "cookie" => "0, 4 or 8".to_owned(),
        Some([low, high]) => format!("{low} to {high}"),
        None if key.examples.is_empty() => format!("`{named}`"),
        None => format!("such as `{named}`"),
    };
    let reload = if key.needs_restart { "restart" } else { "yes" };
    let KeyInfo {
        name, description, ..
    } = key;
    format!("| `{name}` | {default} | {values} | {reload} | {description} |\n")
}

/// The JSON schema of `config` in the chart's values. It checks only the form of a value; `holdfast check`
/// does the rest.
pub fn chart_schema() -> Value {
    let sections = SECTIONS
        .iter()
        .filter_map(|section| Some((section.name.to_owned(), section_schema(section)?)));
    object(sections.collect())
}

/// `None` if the chart sets the whole section.
fn section_schema(section: &SectionInfo) -> Option<Value> {
    let mut keys = (section.keys)();
    if let Some((_, set)) = SET_BY_CHART.iter().find(|(name, _)| *name == section.name) {
        if set.is_empty() {
            return None;
        }
        keys.retain(|key| !set.contains(&key.name));
    }
    let mut table = object(
        keys.iter()
            .map(|key| (key.name.to_owned(), key_schema(key)))
            .collect(),
    );
    if !section.is_list {
        return Some(table);
    }
    // A required secret may be given as a file instead.
    let has_file = |name: &str| keys.iter().any(|key| key.name == format!("{name}_file"));
    let required = keys
        .iter()
        .filter(|key| key.missing == MissingKeyBehaviour::Error && !has_file(key.name));
    table["required"] = required.map(|key| key.name).collect();
    Some(json!({ "type": "array", "items": table }))
}

fn key_schema(key: &KeyInfo) -> Value {
    let mut schema = match &key.kind {
        KeyValueType::Text | KeyValueType::OpenChoice(_) => json!({ "type": "string" }),
        KeyValueType::Boolean => json!({ "type": "boolean" }),
        KeyValueType::Number(low, high) => json!({ "type": "integer", "minimum": low, "maximum": high }),
        KeyValueType::Duration(..) => json!({ "type": "string", "pattern": "^[0-9]+(ms|s|m|h)$" }),
        KeyValueType::Choice(choices) => json!({ "enum": choices }),
        KeyValueType::Address => json!({ "type": "string", "pattern": "^[][0-9a-fA-F.:/]+$" }),
        KeyValueType::Rate => json!({ "type": ["string", "integer"], "pattern": "^[0-9]+[kMG]?$" }),
    };
    if key.is_list {
        schema = json!({ "type": "array", "items": schema });
    }
    schema["description"] = key.description.as_str().into();
    schema
}

fn object(properties: Map<String, Value>) -> Value {
    json!({ "type": "object", "additionalProperties": false, "properties": properties })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = include_str!("../../../docs/configuration.md");
    const SCHEMA: &str = include_str!("../../../helm/values.schema.json");
    const OUTDATED: &str = "is not current; regenerate it with: cargo testbed chart-schema";

    #[test]
    fn generated_manual_and_helm_schema_are_up_to_date() {
        let page = with_key_tables(PAGE).expect("docs/configuration.md has one table for each section");
        assert!(page == PAGE, "docs/configuration.md {OUTDATED}");
        let schema: Value = serde_json::from_str(SCHEMA).expect("the schema is JSON");
        assert!(
            schema["properties"]["config"] == chart_schema(),
            "helm/values.schema.json {OUTDATED}"
        );
    }

    #[test]
    fn manual_gets_one_regenerated_key_table_per_section() {
        let edited = PAGE.replace("| `mru` | `1492` |", "| `mru` | `1` |");
        assert_ne!(edited, PAGE);
        assert_eq!(with_key_tables(&edited), with_key_tables(PAGE));
        let unknown = with_key_tables(&PAGE.replace("## [ppp]", "## [pp]"));
        assert!(unknown.is_err_and(|error| error.contains("below \"## [pp]\"")));
        assert!(with_key_tables("").is_err_and(|error| error.contains("add the heading \"## [node]\"")));
    }

    #[test]
    fn schema_matches_the_value_type_of_each_key() {
        let schema = chart_schema();
        let of = |section: &str, key: &str| {
            let section = &schema["properties"][section];
            let mut key = section.get("items").unwrap_or(section)["properties"][key].clone();
            key.as_object_mut().expect("a key").remove("description");
            key
        };
        assert_eq!(of("ppp", "mss_clamp"), json!({ "type": "boolean" }));
        assert_eq!(
            of("ppp", "mru"),
            json!({ "type": "integer", "minimum": 576, "maximum": 9000 })
        );
        assert_eq!(of("ppp", "echo_interval")["type"], "string");
        assert_eq!(of("radius", "transport"), json!({ "enum": ["udp", "tls"] }));
        assert_eq!(
            of("ppp", "auth")["items"]["enum"],
            json!(["chap-md5", "ms-chap-v2", "pap"])
        );
        assert_eq!(of("pool", "prefixes")["items"]["pattern"], "^[][0-9a-fA-F.:/]+$");
        assert_eq!(of("user", "policy"), json!({ "type": "string" }));
        assert_eq!(of("log", "level"), json!({ "type": "string" }));
    }
}
