//! The public API of a crate as a set of facts, read from rustdoc's JSON output.
//!
//! A later version is compatible if every fact still holds. Types are compared as they are written, without their
//! module paths, so replacing a type by an alias counts as a change. Bounds on types and impl blocks are not compared.

use std::collections::BTreeSet;

use serde_json::{Value, json};

/// A property of the public API that a program may rely on.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublicApiProperty {
    pub path: String,
    /// Completes a sentence that starts with the path.
    pub claim: String,
    /// The types behind the claim, as JSON.
    detail: String,
}

/// All facts about the crate that rustdoc's output describes.
pub fn facts(rustdoc: &Value) -> BTreeSet<PublicApiProperty> {
    let mut reader = RustdocJsonReader { index: &rustdoc["index"], facts: BTreeSet::new() };
    let root = reader.item(&rustdoc["root"]);
    reader.visit(name(root), root);
    reader.facts
}

struct RustdocJsonReader<'a> {
    index: &'a Value,
    facts: BTreeSet<PublicApiProperty>,
}

impl<'a> RustdocJsonReader<'a> {
    /// `Null` for an item that is private or belongs to another crate.
    fn item(&self, id: &Value) -> &'a Value {
        &self.index[id.to_string()]
    }

    fn items(&self, ids: &Value) -> Vec<&'a Value> {
        let ids = ids.as_array().into_iter().flatten();
        ids.map(|id| self.item(id)).collect()
    }

    fn note(&mut self, path: &str, claim: impl Into<String>, detail: &Value) {
        self.facts.insert(PublicApiProperty {
            path: path.to_owned(),
            claim: claim.into(),
            detail: comparable(detail).to_string(),
        });
    }

    fn visit(&mut self, path: &str, item: &'a Value) {
        self.note(path, "exists", &Value::Null);
        let Some((kind, inner)) = item["inner"].as_object().and_then(|inner| inner.iter().next()) else {
            return;
        };
        match kind.as_str() {
            "module" => self.visit_all(path, &self.items(&inner["items"])),
            "struct" | "variant" => self.visit_fields(path, item, &inner["kind"]),
            "enum" => self.visit_members(path, item, "variants", &self.items(&inner["variants"])),
            "trait" => self.visit_trait(path, inner),
            "function" => self.visit_function(path, inner),
            "struct_field" => self.note(path, "has the same type", inner),
            _ => self.note(path, "has the same type", &inner["type"]),
        }
        for block in self.items(&inner["impls"]) {
            self.visit_impl(path, &block["inner"]["impl"]);
        }
    }

    fn visit_all(&mut self, parent: &str, items: &[&'a Value]) {
        for item in items.iter().filter(|item| !item.is_null()) {
            let export = &item["inner"]["use"];
            let target = self.item(&export["id"]);
            if export.is_null() {
                self.visit(&format!("{parent}::{}", name(item)), item);
            } else if export["is_glob"] == true {
                self.visit(parent, target);
            } else {
                self.visit(&format!("{parent}::{}", name(export)), target);
            }
        }
    }

    /// Programs may list all fields or variants, unless one is private or the type is `non_exhaustive`.
    fn visit_members(&mut self, path: &str, item: &Value, noun: &str, members: &[&'a Value]) {
        let is_open = item["attrs"].to_string().contains("non_exhaustive")
            || members.iter().any(|member| member.is_null());
        if !is_open {
            let names: BTreeSet<&str> = members.iter().map(|member| name(member)).collect();
            let names = Vec::from_iter(names).join(", ");
            self.note(path, format!("has exactly the {noun} [{names}]"), &Value::Null);
        }
        self.visit_all(path, members);
    }

    fn visit_fields(&mut self, path: &str, item: &Value, kind: &Value) {
        let named = kind.get("plain").unwrap_or(&kind["struct"]);
        let mut fields = self.items(kind.get("tuple").unwrap_or(&named["fields"]));
        if named["has_stripped_fields"] == true {
            fields.push(&Value::Null);
        }
        self.visit_members(path, item, "fields", &fields);
    }

    fn visit_trait(&mut self, path: &str, inner: &Value) {
        let items = self.items(&inner["items"]);
        let required = items.iter().filter(|item| item["inner"]["function"]["has_body"] != true);
        let required = Vec::from_iter(required.map(|item| name(item)).collect::<BTreeSet<_>>());
        let claim = format!("requires exactly [{}]", required.join(", "));
        self.note(path, claim, &inner["bounds"]);
        self.visit_all(path, &items);
    }

    fn visit_function(&mut self, path: &str, inner: &Value) {
        let signature = &inner["sig"];
        let parameters = signature["inputs"].as_array().into_iter().flatten();
        let types: Vec<&Value> = parameters.map(|name_and_type| &name_and_type[1]).collect();
        let detail = json!([inner["generics"], types, signature["output"]]);
        self.note(path, "has the same signature", &detail);
        if inner["header"]["is_const"] == true {
            self.note(path, "is const", &Value::Null);
        }
    }

    fn visit_impl(&mut self, path: &str, block: &Value) {
        let Some(implemented) = block["trait"]["path"].as_str().map(last_segment) else {
            return self.visit_all(path, &self.items(&block["items"]));
        };
        let is_written = block["is_synthetic"] == false && block["blanket_impl"].is_null();
        if (is_written || matches!(implemented, "Send" | "Sync")) && block["is_negative"] == false {
            let detail = json!([block["trait"], block["for"]]);
            self.note(path, format!("implements {implemented}"), &detail);
        }
    }
}

fn name(item: &Value) -> &str {
    item["name"].as_str().unwrap_or_default()
}

fn last_segment(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}

/// Removes what differs between two versions of the same type: rustdoc's IDs, and module paths.
fn comparable(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, _)| *key != "id")
            .map(|(key, value)| (key.clone(), comparable(value)))
            .collect(),
        Value::Array(values) => values.iter().map(comparable).collect(),
        Value::String(text) => last_segment(text).into(),
        other => other.clone(),
    }
}
