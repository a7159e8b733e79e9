//! The schema of the chart's values. What stands below `config` comes from the manual's page on the configuration, which a test holds against the program.

use serde_json::{Map, Value, json};

const PAGE: &str = include_str!("../../../docs/configuration.md");

/// Keys that the chart sets itself, by section; of a section without keys all of it.
const CHARTS_OWN: [(&str, &[&str]); 6] = [
    ("node", &["id", "name", "data_dir", "reload_on_change"]),
    (
        "cluster",
        &["id", "listen", "ca", "certificate", "key", "join", "automatic"],
    ),
    ("member", &[]),
    ("api", &[]),
    ("http", &[]),
    ("anycast", &["bird_socket", "router_id"]),
];

/// The whole file.
pub fn text() -> String {
    let mut schema = chart();
    schema["properties"]["config"] = config();
    schema["required"]
        .as_array_mut()
        .expect("made so")
        .push("config".into());
    format!("{schema:#}\n")
}

/// What the chart itself has.
fn chart() -> Value {
    let text = || json!({ "type": "string" });
    let strings = || json!({ "type": "array", "items": { "type": "string" } });
    let object = || json!({ "type": "object" });
    let member = json!({ "type": "integer", "minimum": 1, "maximum": 9 });
    // Every key has a default, so one that is missing was set to nothing; a newer one is missing where `--reuse-values` has those of an earlier chart.
    let section = |properties: Value| {
        let keys = properties.as_object().into_iter().flat_map(Map::keys);
        let required: Vec<&String> = keys
            .filter(|key| !["global", "group", "lostNodes", "fastPathInterfaces"].contains(&key.as_str()))
            .collect();
        json!({
            "type": "object",
            "additionalProperties": false,
            "required": required,
            "properties": properties,
        })
    };
    let mut schema = section(json!({
        "global": object(),
        "replicas": member,
        "witnesses": { "type": "array", "items": member, "uniqueItems": true },
        "lostNodes": { "type": "array", "items": { "type": "string", "pattern": "^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$" } },
        "secrets": text(),
        "certificates": section(json!({
            "source": { "enum": ["job", "cert-manager", "secret"] },
            "secret": text(),
            "issuer": section(json!({
                "name": text(),
                "kind": text(),
                "group": text(),
            })),
            "clusterId": { "type": "string", "pattern": "^[A-Za-z0-9._-]{0,64}$" },
        })),
        "image": section(json!({
            "repository": { "type": "string", "minLength": 1 },
            "tag": text(),
            "digest": text(),
            "pullPolicy": { "enum": ["Always", "IfNotPresent", "Never"] },
        })),
        "imagePullSecrets": { "type": "array", "items": section(json!({ "name": text() })) },
        "storage": section(json!({
            "class": text(),
            "size": { "type": "string", "pattern": "^[0-9]+([KMGT]i?)?$" },
        })),
        "network": { "enum": ["host", "pod"] },
        "fastPathInterfaces": strings(),
        "podAnnotations": { "type": "object", "additionalProperties": { "type": "string" } },
        "podLabels": { "type": "object", "additionalProperties": { "type": "string" } },
        "check": { "type": "boolean" },
        "partition": { "type": "integer", "minimum": 0, "maximum": 9 },
        "nodeSelector": { "type": "object", "additionalProperties": { "type": "string" } },
        "tolerations": { "type": "array", "items": object() },
        "affinity": object(),
        "priorityClassName": text(),
        "topologyKey": { "type": "string", "minLength": 1 },
        "resources": object(),
        "birdResources": object(),
        "terminationGracePeriodSeconds": { "type": "integer", "minimum": 60, "maximum": 86400 },
        "monitoring": section(json!({
            "serviceMonitor": { "type": "boolean" },
            "alerts": { "type": "boolean" },
            "dashboard": { "type": "boolean" },
            "labels": { "type": "object", "additionalProperties": { "type": "string" } },
        })),
        "test": section(json!({
            "user": text(),
            "passwordKey": text(),
            "lacSecretKey": text(),
            "ping": strings(),
        })),
    }));
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema
}

/// Holdfast's own configuration.
fn config() -> Value {
    let mut sections = Map::new();
    let mut section = String::new();
    for line in PAGE.lines() {
        if let Some(head) = line.strip_prefix("## ") {
            section = head.to_owned();
        }
        let cells: Vec<&str> = line.trim_matches('|').split(" | ").map(str::trim).collect();
        let &[key, default, values, _, about] = &cells[..] else {
            continue;
        };
        let Some(key) = key.strip_prefix('`').and_then(|key| key.strip_suffix('`')) else {
            continue;
        };
        let name = section.trim_matches(['[', ']']);
        let is_own = CHARTS_OWN
            .iter()
            .any(|(own, keys)| *own == name && (keys.is_empty() || keys.contains(&key)));
        if is_own {
            continue;
        }
        let is_list = section.starts_with("[[");
        let table = sections.entry(name).or_insert_with(|| {
            let table = json!({ "type": "object", "additionalProperties": false, "properties": {} });
            match is_list {
                true => json!({ "type": "array", "items": table }),
                false => table,
            }
        });
        let table = if is_list { &mut table["items"] } else { table };
        let mut kind = kind(values);
        kind["description"] = about.into();
        table["properties"][key] = kind;
        if is_list && default == "required" {
            match table.get_mut("required").and_then(Value::as_array_mut) {
                Some(required) => required.push(key.into()),
                None => table["required"] = json!([key]),
            }
        }
    }
    for table in sections.values_mut() {
        let table = match table.get("items").is_some() {
            true => &mut table["items"],
            false => table,
        };
        let properties = table["properties"].clone();
        if let Some(required) = table.get_mut("required").and_then(Value::as_array_mut) {
            // What may stand in a file instead may be missing.
            required.retain(|key| properties[format!("{}_file", key.as_str().unwrap_or_default())].is_null());
        }
    }
    json!({ "type": "object", "additionalProperties": false, "properties": sections })
}

/// What the manual's column of values allows.
fn kind(values: &str) -> Value {
    let named: Vec<&str> = values.split('`').skip(1).step_by(2).collect();
    let is_open = values.starts_with("such as") || named.iter().any(|value| value.contains('='));
    match (&named[..], values.split_once(" to ")) {
        ([], Some((low, high))) => match (low.parse::<i64>(), high.parse::<i64>()) {
            (Ok(low), Ok(high)) => json!({ "type": "integer", "minimum": low, "maximum": high }),
            _ => json!({ "type": "string", "pattern": "^[0-9]+(ms|s|m|h)$" }),
        },
        (["true", "false"], _) => json!({ "type": "boolean" }),
        ([first, ..], _) if first.starts_with('[') => {
            let element = first.trim_matches(['[', ']']);
            let choices = named.iter().map(|value| value.trim_matches(['[', ']', '"']));
            let items = match is_open {
                true => example(element),
                false => json!({ "enum": choices.collect::<Vec<_>>() }),
            };
            json!({ "type": "array", "items": items })
        }
        ([first, ..], _) if is_open => example(first),
        (choices, _) => {
            let choices: Vec<&str> = choices.iter().map(|value| value.trim_matches('"')).collect();
            json!({ "enum": choices })
        }
    }
}

/// As an example looks. Whether a text means something is the program's to judge, which checks the whole before anything is changed.
fn example(value: &str) -> Value {
    let text = value.trim_matches('"');
    let is_rate = text.ends_with(['k', 'M', 'G']) && text.starts_with(|c: char| c.is_ascii_digit());
    let is_address = text.contains(['.', ':'])
        && text
            .chars()
            .all(|c| c.is_ascii_hexdigit() || matches!(c, '.' | ':' | '/'));
    match () {
        () if !value.starts_with('"') => json!({ "type": "integer" }),
        () if is_rate => json!({ "type": ["string", "integer"], "pattern": "^[0-9]+[kMG]?$" }),
        () if is_address => json!({ "type": "string", "pattern": "^[][0-9a-fA-F.:/]+$" }),
        () => json!({ "type": "string" }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_says_what_values_may_be() {
        assert_eq!(kind("`true`, `false`"), json!({ "type": "boolean" }));
        assert_eq!(
            kind("576 to 9000"),
            json!({ "type": "integer", "minimum": 576, "maximum": 9000 })
        );
        assert_eq!(kind("0s to 1h")["type"], "string");
        assert_eq!(kind("`\"udp\"`, `\"tls\"`"), json!({ "enum": ["udp", "tls"] }));
        assert_eq!(
            kind("`[\"pap\"]`, `[\"chap-md5\"]`")["items"],
            json!({ "enum": ["pap", "chap-md5"] })
        );
        assert_eq!(
            kind("such as `[\"100.64.0.0/16\"]`")["items"]["pattern"],
            "^[][0-9a-fA-F.:/]+$"
        );
        assert_eq!(kind("such as `\"fibre\"`"), json!({ "type": "string" }));
        assert_eq!(
            kind("`\"error\"`, `\"info,a=debug\"`"),
            json!({ "type": "string" })
        );
    }

    #[test]
    fn the_chart_has_the_schema_of_this_manual() {
        let file = include_str!("../../../helm/values.schema.json");
        assert_eq!(file, text(), "regenerate it: cargo testbed chart-schema");
    }
}
