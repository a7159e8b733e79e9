//! The schema of the chart's values. The part below `config` comes from the declarations of the configuration keys.

use serde_json::{Map, Value, json};

/// Returns the contents of `values.schema.json`.
pub(crate) fn text() -> String {
    let mut schema = chart();
    schema["properties"]["config"] = holdfast_config::generated_docs::chart_schema();
    schema["required"].as_array_mut().expect("the schema root is an object").push("config".into());
    format!("{schema:#}\n")
}

/// Returns the schema of all values except `config`.
fn chart() -> Value {
    let text = || json!({ "type": "string" });
    let strings = || json!({ "type": "array", "items": { "type": "string" } });
    let object = || json!({ "type": "object" });
    let member = json!({ "type": "integer", "minimum": 1, "maximum": 9 });
    // Every key has a default, so a missing key was set to null. Newer keys are optional, because
    // `--reuse-values` with an earlier chart's values omits them.
    let section = |properties: Value| {
        let keys = properties.as_object().into_iter().flat_map(Map::keys);
        let required: Vec<&String> = keys
            .filter(|key| {
                !["global", "group", "lostNodes", "fastPathInterfaces", "web", "serviceType"]
                    .contains(&key.as_str())
            })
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
        "web": section(json!({
            "tlsSecret": text(),
            "serviceType": { "enum": ["ClusterIP", "NodePort", "LoadBalancer"] },
        })),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helm_chart_schema_is_up_to_date() {
        let file = include_str!("../../../helm/values.schema.json");
        assert_eq!(file, text(), "regenerate it: cargo testbed chart-schema");
    }

    #[test]
    fn restart_keys_are_up_to_date() {
        let file = include_str!("../../../helm/restart-keys.yaml");
        let text = holdfast_config::generated_docs::chart_restart_keys();
        assert_eq!(file, text, "regenerate it: cargo testbed chart-schema");
    }
}
