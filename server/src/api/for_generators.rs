//! Rewrites the schemas that are valid OpenAPI, but from which client generators produce nothing usable.

use quorate_domain::operations::OperationKind;
use serde_json::{Value, json};

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

pub(super) fn refine(document: &mut Value) {
    refine_all(document);

    let schemas = &mut document["components"]["schemas"];
    let mut variants = Vec::new();
    for kind in OperationKind::ALL {
        let words: String = kind.name().split('_').map(|word| word[..1].to_uppercase() + &word[1..]).collect();
        let name = format!("Plan{words}");
        let properties =
            json!({"kind": {"type": "string", "enum": [kind.name()]}, "params": reference(&kind.params_schema())});
        schemas[&name] = json!({"type": "object", "description": kind.label(), "required": ["kind", "params"], "properties": properties});
        variants.push(reference(&name));
    }
    schemas["PlanRequest"]["oneOf"] = variants.into();
    schemas["PlanRequest"]["properties"]["params"]["additionalProperties"] = true.into();

    // One open type lets a client pass a plan's parameters on, including those that it does not know.
    let description = schemas["PlanView"]["properties"]["params"]["description"].take();
    schemas["CompletedParameters"] =
        json!({"type": "object", "description": description, "additionalProperties": true});
    for name in ["PlanView", "StartRequest"] {
        schemas[name]["properties"]["params"] = reference("CompletedParameters");
    }
}

fn refine_all(value: &mut Value) {
    // A tuple.
    if let Some(items) = value["prefixItems"].as_array().cloned() {
        (value["minItems"], value["maxItems"]) = (items.len().into(), items.len().into());
        value.as_object_mut().map(|fields| fields.remove("items"));
    }

    // A file.
    for (media_type, content) in value.get_mut("content").and_then(Value::as_object_mut).into_iter().flatten() {
        if media_type != "application/json" && content["schema"]["items"]["type"] == "integer" {
            content["schema"] = json!({"type": "string", "format": "binary"});
        }
    }

    match value {
        Value::Array(items) => items.iter_mut().for_each(refine_all),
        Value::Object(fields) => fields.values_mut().for_each(refine_all),
        _ => {}
    }
}
