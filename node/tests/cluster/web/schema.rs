//! Checks a JSON value against the part of JSON Schema that the OpenAPI description uses. It is stricter than the
//! standard: a key that is not described is an error.

use serde_json::Value;

/// Validates `value` against `schema`. `description` is the whole OpenAPI document.
pub(super) fn check(description: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    let schema = resolved(description, schema);
    if let Some(choices) = schema["oneOf"].as_array() {
        let errors: Result<Vec<String>, ()> =
            choices.iter().map(|it| check(description, it, value).err().ok_or(())).collect();
        return errors.map_or(Ok(()), |errors| Err(errors.join(", or ")));
    }
    let parts = schema["allOf"]
        .as_array()
        .map_or(vec![schema], |parts| parts.iter().map(|it| resolved(description, it)).collect());
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let has = |list: &Value, wanted: &Value| {
        list == wanted || list.as_array().is_some_and(|list| list.contains(wanted))
    };
    let required = || parts.iter().flat_map(|part| part["required"].as_array()).flatten();
    let fits = |part: &&Value| {
        has(&part["type"], &kind.into()) && (part["enum"].is_null() || has(&part["enum"], value))
    };
    if !parts.iter().all(fits) || required().any(|key| value.get(key.as_str().unwrap()).is_none()) {
        return Err(format!("{value} does not fit {schema}"));
    }
    for (key, field) in value.as_object().into_iter().flatten() {
        let described =
            parts.iter().find_map(|part| part["properties"].get(key).or(part.get("additionalProperties")));
        check(description, described.ok_or(format!("{key} is not described"))?, field)
            .map_err(|error| format!("{key}: {error}"))?;
    }
    value.as_array().into_iter().flatten().try_for_each(|item| check(description, &schema["items"], item))
}

/// Panics if a `$ref` has no target.
pub(super) fn check_references(description: &Value, part: &Value) {
    match resolved(description, part) {
        _ if part.get("$ref").is_some() => {}
        Value::Object(fields) => fields.values().for_each(|field| check_references(description, field)),
        Value::Array(items) => items.iter().for_each(|item| check_references(description, item)),
        _ => {}
    }
}

fn resolved<'a>(description: &'a Value, schema: &'a Value) -> &'a Value {
    match schema["$ref"].as_str() {
        Some(reference) => {
            description.pointer(&reference[1..]).unwrap_or_else(|| panic!("{reference} is not defined"))
        }
        None => schema,
    }
}
