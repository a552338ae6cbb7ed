//! Describes in the OpenAPI document what `edits` adds to the routes of editable objects.

use crate::edits::Object;
use serde_json::{Value, json};

const SCHEMAS: &str = "#/components/schemas/";
const REQUEST_SCHEMA: &str = "/requestBody/content/application~1json/schema";
/// A file is uploaded whole, so its fields stay required.
const UPLOADS: [&str; 2] = ["import_cluster_ca", "upload_member_certificate"];

pub(super) fn describe(document: &mut Value) {
    let mut schemas = document["components"]["schemas"].take();
    for route in Object::ROUTES {
        let item = &mut document["paths"][route];
        let method = if item.get("put").is_some() { "put" } else { "patch" };
        if item.get("get").is_none() {
            item["get"] = read_operation(&item[method]);
        }
        item["get"]["responses"]["200"]["headers"]["ETag"] =
            json!({"description": "The version of the editable fields, for `If-Match`.", "schema": {"type": "string"}});

        let is_upload = UPLOADS.iter().any(|id| item[method]["operationId"] == *id);
        if let Some(schema) = item[method].pointer_mut(REQUEST_SCHEMA).filter(|_| !is_upload) {
            make_partial(schema, &mut schemas);
        }
        for method in [method, "delete"] {
            item.get_mut(method).into_iter().for_each(add_preconditions);
        }
    }
    document["components"]["schemas"] = schemas;
}

/// Derives, for example, `get_host_labels` from `set_host_labels`.
fn read_operation(edit: &Value) -> Value {
    let name = edit["operationId"].as_str().and_then(|id| id.split_once('_')).unwrap_or_default().1;
    let content = json!({"application/json": {"schema": edit.pointer(REQUEST_SCHEMA)}});
    json!({
        "operationId": format!("get_{name}"),
        "summary": format!("Get the {}", name.replace('_', " ")),
        "tags": edit["tags"],
        "parameters": edit["parameters"].as_array().cloned().unwrap_or_default(),
        "responses": {
            "200": {"description": "The editable fields, without secrets.", "content": content},
            "default": edit["responses"]["default"],
        },
    })
}

/// Points `reference` to a copy of its schema without required fields and defaults. A generated client would send
/// those, and overwrite the stored values.
fn make_partial(reference: &mut Value, schemas: &mut Value) {
    let Some(name) = reference["$ref"].as_str().and_then(|path| path.strip_prefix(SCHEMAS)) else { return };
    let (mut schema, name) = (schemas[name].clone(), format!("{name}Edit"));
    let Some(properties) = schema.get_mut("properties").and_then(Value::as_object_mut) else { return };

    let mut is_changed = false;
    for property in properties.values_mut() {
        is_changed |= property.as_object_mut().and_then(|property| property.remove("default")).is_some();
        make_partial(property, schemas);
    }
    is_changed |= schema.as_object_mut().and_then(|schema| schema.remove("required")).is_some();
    if is_changed {
        reference["$ref"] = format!("{SCHEMAS}{name}").into();
        schemas[name] = schema;
    }
}

fn add_preconditions(operation: &mut Value) {
    let header = |name: &str, description: &str| json!({"name": name, "in": "header", "required": false, "description": description, "schema": {"type": "string"}});
    let mut parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
    parameters.push(header("If-Match", "The `ETag` that you read. If the object has changed, the response is 412."));
    parameters.push(header("If-None-Match", "`*` only creates. If the object exists, the response is 412."));
    operation["parameters"] = parameters.into();
}
