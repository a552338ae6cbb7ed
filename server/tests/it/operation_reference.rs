//! Generates `docs/operation-reference.md` from the OpenAPI document. `INSTA_UPDATE=always` rewrites the page.

use quorate_domain::Role;
use quorate_domain::auth::access::allows;
use quorate_domain::manual::section_for_operation;
use quorate_domain::operations::OperationKind;
use quorate_testkit::json::ValueExt;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operation-reference.md");
const INTRODUCTION: &str = "# Operation reference

This page lists the `kind` and `params` of `POST /api/v1/plans` and `quorate ctl run`. It is generated from the OpenAPI document; the
[API](api.md) page has example requests. Required parameters are in bold, and the [types](#types) are defined at the end.

Some kinds also take `accept`, which [accepts a failed check](operations.md#accept-a-failed-check) by name.

Each kind names the role that it needs. Key rules can permit or restrict the kinds that change keys.
";

/// The schema itself, or the alternative that is not null.
fn non_null(schema: &Value) -> &Value {
    schema["oneOf"].as_array().and_then(|all| all.iter().find(|one| one["type"] != "null")).unwrap_or(schema)
}

fn description(schema: &Value) -> String {
    schema["description"].as_str().or(non_null(schema)["description"].as_str()).unwrap_or_default().replace('\n', " ")
}

/// Links a named type, and adds it to the `types` that the page must define.
fn type_name(schema: &Value, types: &mut BTreeSet<String>) -> String {
    if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
        types.insert(name.to_owned());
        return format!("[{name}](#{})", name.to_lowercase());
    }
    match schema["type"].as_str().or(schema["type"][0].as_str()).unwrap_or("object") {
        "array" => format!("list of {}", type_name(&schema["items"], types)),
        name => name.to_owned(),
    }
}

fn parameter_table(schema: &Value, types: &mut BTreeSet<String>) -> String {
    let mut table = String::from("| Parameter | Type | Description |\n|---|---|---|\n");
    for (field, property) in schema["properties"].as_object().expect("parameters") {
        let is_required = schema["required"].as_array().is_some_and(|all| all.contains(&field.as_str().into()));
        let bold = if is_required { "**" } else { "" };
        let field_type = type_name(non_null(property), types);
        table += &format!("| {bold}`{field}`{bold} | {field_type} | {} |\n", description(property));
    }
    table
}

fn kind_section(kind: OperationKind, schemas: &Value, types: &mut BTreeSet<String>) -> String {
    let name = kind.name();
    let list = schemas["OperationKind"]["description"].expect_str();
    let params = list.lines().find_map(|line| line.strip_prefix(&format!("- `{name}`: "))).expect("a listed kind");
    let table = parameter_table(&schemas[params.trim_matches('`')], types);

    let role = if allows(Role::Operator, kind.permission()) { "operator" } else { "admin" };
    let target = section_for_operation(kind);
    let (page, anchor) = target.split_at(target.find('#').unwrap_or(target.len()));
    format!("\n## {name}\n\n[{}]({page}.md{anchor}). Role: {role}.\n\n{table}", kind.label())
}

/// A list item with the JSON form of one variant of a tagged enum.
fn variant_item(variant: &Value, types: &mut BTreeSet<String>) -> String {
    let (mut fields, mut text) = (Vec::new(), description(variant));
    for (field, property) in variant["properties"].as_object().expect("a tagged variant") {
        if let Some(tag) = property["enum"][0].as_str() {
            fields.push(format!("\"{field}\": \"{tag}\""));
        } else {
            fields.push(format!("\"{field}\": …"));
            text += &format!(" `{field}` has the type {}.", type_name(property, types));
        }
    }
    let separator = if text.is_empty() { "" } else { ": " };
    format!("- `{{{}}}`{separator}{text}\n", fields.join(", "))
}

fn type_section(name: &str, schema: &Value, types: &mut BTreeSet<String>) -> String {
    let definition: String = if let Some(variants) = schema["oneOf"].as_array() {
        variants.iter().map(|variant| variant_item(variant, types)).collect()
    } else if let Some(values) = schema["enum"].as_array() {
        let values: Vec<String> = values.iter().map(|value| format!("`{value}`")).collect();
        format!("Values: {}.\n", values.join(", "))
    } else if schema["properties"].is_object() {
        parameter_table(schema, types)
    } else {
        format!("JSON type: {}.\n", type_name(schema, types))
    };
    format!("\n### {name}\n\n{}\n\n{definition}", description(schema))
}

fn render_page(schemas: &Value) -> String {
    let mut types = BTreeSet::new();
    let kinds: String = OperationKind::ALL.iter().map(|kind| kind_section(*kind, schemas, &mut types)).collect();

    // A definition can name further types.
    let mut definitions = BTreeMap::new();
    while let Some(name) = types.pop_first() {
        definitions.entry(name.clone()).or_insert_with(|| type_section(&name, &schemas[&name], &mut types));
    }
    format!("{INTRODUCTION}{kinds}\n## Types\n{}", definitions.into_values().collect::<String>())
}

#[test]
fn page_matches_the_openapi_document() {
    let page = render_page(&quorate_server::api::document()["components"]["schemas"]);

    if std::env::var("INSTA_UPDATE").is_ok_and(|mode| mode == "always") {
        std::fs::write(PATH, &page).unwrap();
    }
    assert!(std::fs::read_to_string(PATH).unwrap() == page, "run this test with INSTA_UPDATE=always");
}
