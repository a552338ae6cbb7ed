//! Converts an OpenAPI document into the interface facts that a client can rely on. Descriptions are ignored.

use super::interface::{Facts, breaking_changes};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Whether clients send a schema, receive it, or both.
#[derive(Clone, Copy)]
struct SchemaUsage {
    sent: bool,
    received: bool,
}

const SENT_BY_CLIENT: SchemaUsage = SchemaUsage { sent: true, received: false };
const RECEIVED_BY_CLIENT: SchemaUsage = SchemaUsage { sent: false, received: true };

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn schema_name(reference: &Value) -> Option<&str> {
    reference.as_str()?.strip_prefix("#/components/schemas/")
}

fn schema_types(schema: &Value) -> impl Iterator<Item = &str> {
    items(&schema["type"]).chain([&schema["type"]]).filter_map(Value::as_str)
}

/// Adds the names of all schemas that `value` refers to, directly or not.
fn collect_references<'a>(value: &'a Value, schemas: &'a Value, names: &mut BTreeSet<&'a str>) {
    if let Some(name) = schema_name(&value["$ref"])
        && names.insert(name)
    {
        collect_references(&schemas[name], schemas, names);
    }
    for inner in items(value).chain(entries(value).map(|(_, inner)| inner)) {
        collect_references(inner, schemas, names);
    }
}

pub fn facts(document: &Value) -> Facts {
    let schemas = &document["components"]["schemas"];
    let mut writer = FactWriter { schemas, facts: Facts::new() };
    let (mut sent, mut received) = (BTreeSet::new(), BTreeSet::new());
    for (path, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods) {
            writer.operation(&format!("{} {path}", method.to_uppercase()), operation);
            collect_references(&operation["parameters"], schemas, &mut sent);
            collect_references(&operation["requestBody"], schemas, &mut sent);
            collect_references(&operation["responses"], schemas, &mut received);
        }
    }
    // Up to release 0.4.0, no route referred to the parameters of an operation kind.
    for (name, schema) in entries(schemas).filter(|(name, _)| name.ends_with("Params")) {
        sent.insert(name);
        collect_references(schema, schemas, &mut sent);
    }
    for (name, schema) in entries(schemas) {
        let (sent, received) = (sent.contains(name.as_str()), received.contains(name.as_str()));
        // A schema that no route refers to describes a server-sent event, so clients receive it.
        writer.schema(name, schema, SchemaUsage { sent, received: received || !sent });
    }
    writer.facts
}

struct FactWriter<'a> {
    schemas: &'a Value,
    facts: Facts,
}

impl FactWriter<'_> {
    fn operation(&mut self, route: &str, operation: &Value) {
        self.facts.insert(route.to_owned());
        self.facts.insert(format!("{route} has the id {}", operation["operationId"]));
        for parameter in items(&operation["parameters"]) {
            let name = format!("{}:{}", parameter["in"].as_str().unwrap(), parameter["name"].as_str().unwrap());
            self.schema(&format!("{route} {name}"), &parameter["schema"], SENT_BY_CLIENT);
            if parameter["required"] == true {
                self.facts.insert(format!("{route} requires {name}"));
            }
        }
        if operation["requestBody"]["required"] == true {
            self.facts.insert(format!("{route} requires a body"));
        }
        for (media, content) in entries(&operation["requestBody"]["content"]) {
            self.schema(&format!("{route} body {media}"), &content["schema"], SENT_BY_CLIENT);
        }
        for (status, response) in entries(&operation["responses"]) {
            self.facts.insert(format!("{route} {status}"));
            for (header, _) in entries(&response["headers"]) {
                self.facts.insert(format!("{route} {status} header:{header}"));
            }
            for (media, content) in entries(&response["content"]) {
                self.schema(&format!("{route} {status} {media}"), &content["schema"], RECEIVED_BY_CLIENT);
            }
        }
    }

    fn schema(&mut self, subject: &str, schema: &Value, usage: SchemaUsage) {
        self.facts.insert(subject.to_owned());
        if let Some(name) = schema_name(&schema["$ref"]) {
            self.facts.insert(format!("{subject} is {name}"));
            // Also record the referenced schema's type, so that replacing a plain string with a named type is not a
            // breaking change.
            self.facts.extend(schema_types(&self.schemas[name]).map(|kind| format!("{subject} is {kind}")));
        }
        // Releases up to 0.4.0 declared the same bytes as an array of integers.
        if schema["format"] == "binary" {
            self.schema(subject, &json!({"type": "array", "items": {"type": "integer"}}), usage);
        }
        let is_relevant = |kind: &&str| *kind != "null" || usage.sent;
        self.facts.extend(schema_types(schema).filter(is_relevant).map(|kind| format!("{subject} is {kind}")));
        self.facts.extend(items(&schema["enum"]).map(|value| format!("{subject} can be {value}")));
        if let Some(default) = schema.get("default") {
            self.facts.insert(format!("{subject} defaults to {default}"));
        }
        for (name, property) in entries(&schema["properties"]) {
            self.schema(&format!("{subject}.{name}"), property, usage);
        }
        for name in items(&schema["required"]).filter_map(Value::as_str) {
            if usage.sent {
                self.facts.insert(format!("{subject} requires {name}"));
            }
            if usage.received && !is_nullable(&schema["properties"][name]) {
                self.facts.insert(format!("{subject} always has {name}"));
            }
        }
        for (suffix, inner) in [("[]", &schema["items"]), ("{}", &schema["additionalProperties"])] {
            if inner.is_object() {
                self.schema(&format!("{subject}{suffix}"), inner, usage);
            }
        }
        for (index, inner) in items(&schema["prefixItems"]).enumerate() {
            self.schema(&format!("{subject}[{index}]"), inner, usage);
        }
        for variant in ["oneOf", "anyOf", "allOf"].into_iter().flat_map(|key| items(&schema[key])) {
            self.schema(&format!("{subject}{}", variant_tag(variant)), variant, usage);
        }
    }
}

fn is_nullable(schema: &Value) -> bool {
    schema_types(schema).any(|kind| kind == "null") || items(&schema["oneOf"]).any(is_nullable)
}

/// Names a variant by its discriminator, so that the order of variants does not matter.
fn variant_tag(variant: &Value) -> String {
    entries(&variant["properties"])
        .find_map(|(name, property)| match property["enum"].as_array()?.as_slice() {
            [Value::String(value)] => Some(format!("({name}={value})")),
            _ => None,
        })
        .unwrap_or_default()
}

#[test]
fn removals_and_new_requirements_are_breaking_changes_and_additions_are_not() {
    let content = |name| json!({"application/json": {"schema": {"$ref": format!("#/components/schemas/{name}")}}});
    let released = json!({
        "paths": {"/a": {"post": {
            "parameters": [{"name": "limit", "in": "query", "schema": {"type": "integer"}}],
            "requestBody": {"content": content("In")},
            "responses": {"200": {"content": content("Out")}},
        }}},
        "components": {"schemas": {
            "In": {"required": ["name"], "properties": {"name": {"type": "string"}, "size": {"default": 1}}},
            "Out": {"required": ["state"], "properties": {"state": {"type": "string", "enum": ["on", "off"]}}},
        }},
    });
    for (pointer, value, expected) in [
        ("/paths/~1a", json!({}), Some("removed: POST /a")),
        ("/paths/~1a/post/parameters", json!([]), Some("removed: POST /a query:limit")),
        ("/components/schemas/In/required", json!(["name", "size"]), Some("new: In requires size")),
        ("/components/schemas/In/properties/size/default", json!(2), Some("removed: In.size defaults to 1")),
        ("/components/schemas/In/properties/name/type", json!("integer"), Some("removed: In.name is string")),
        ("/components/schemas/Out/properties", json!({}), Some("removed: Out.state")),
        ("/components/schemas/Out/required", json!([]), Some("removed: Out always has state")),
        ("/components/schemas/Out/properties/state/enum", json!(["on"]), Some("removed: Out.state can be \"off\"")),
        ("/components/schemas/In/required", json!([]), None),
        ("/components/schemas/Out/required", json!(["state", "since"]), None),
        ("/components/schemas/Out/properties/state/enum", json!(["on", "off", "paused"]), None),
    ] {
        let mut changed = released.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        let changes = breaking_changes(&facts(&released), &facts(&changed));
        assert_eq!(changes.first().map(String::as_str), expected, "{pointer}");
    }
}
