//! Generates `docs/operation-reference.md` from the OpenAPI document. `INSTA_UPDATE=always` rewrites the page.

use quorate_domain::Role;
use quorate_domain::auth::access::allows;
use quorate_domain::manual::section_for_operation;
use quorate_domain::operations::OperationKind;
use quorate_testkit::json::ValueExt;
use serde_json::Value;
use std::collections::HashMap;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operation-reference.md");
const INTRODUCTION: &str = "# Operation reference

The `kind` and `params` of `POST /api/v1/plans` and `quorate ctl run`. This page is generated from the [OpenAPI document](api.md), which
also defines the named types. Key rules can permit or restrict the kinds that change keys. Required parameters are in bold.

`cluster` is the ID of the cluster to change. `token` is a unique name for what the operation saves on hosts, and a new or restored
cluster's `initial-cluster-token`; it is generated if empty.
";

/// The schema itself, or the alternative that is not null.
fn non_null(schema: &Value) -> &Value {
    schema["oneOf"].as_array().and_then(|all| all.iter().find(|one| one["type"] != "null")).unwrap_or(schema)
}

fn type_name(schema: &Value) -> String {
    let named = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next());
    match named.or(schema["type"].as_str()).or(schema["type"][0].as_str()).unwrap_or("object") {
        "array" => format!("list of {}", type_name(&schema["items"])),
        name => name.to_owned(),
    }
}

/// `described` has the kind under which each row first appeared.
fn section(kind: OperationKind, schemas: &Value, described: &mut HashMap<String, &'static str>) -> String {
    let name = kind.name();
    let list = schemas["OperationKind"]["description"].expect_str();
    let params = list.lines().find_map(|line| line.strip_prefix(&format!("- `{name}`: "))).expect("a listed kind");
    let schema = &schemas[params.trim_matches('`')];

    let role = if allows(Role::Operator, kind.permission()) { "operator" } else { "admin" };
    let target = section_for_operation(kind);
    let (page, anchor) = target.split_at(target.find('#').unwrap_or(target.len()));

    let (mut rows, mut shared) = (String::new(), Vec::new());
    for (field, property) in schema["properties"].as_object().expect("parameters") {
        let is_required = schema["required"].as_array().is_some_and(|all| all.contains(&field.as_str().into()));
        let bold = if is_required { "**" } else { "" };
        let description =
            property["description"].as_str().or(non_null(property)["description"].as_str()).unwrap_or_default();
        let row = format!(
            "| {bold}`{field}`{bold} | {} | {} |\n",
            type_name(non_null(property)),
            description.replace('\n', " ")
        );

        match *described.entry(row.clone()).or_insert(name) {
            _ if field == "cluster" || field == "token" => shared.push(format!("{bold}`{field}`{bold}")),
            first if first != name => shared.push(format!("{bold}[`{field}`](#{first}){bold}")),
            _ => rows += &row,
        }
    }

    let mut text = format!("\n## {name}\n\n[{}]({page}.md{anchor}). Role: {role}.\n", kind.label());
    if !shared.is_empty() {
        text += &format!("Shared parameters: {}.\n", shared.join(", "));
    }
    if !rows.is_empty() {
        text += &format!("\n| Parameter | Type | Description |\n|---|---|---|\n{rows}");
    }
    text
}

#[test]
fn page_matches_the_openapi_document() {
    let document = quorate_server::api::document();
    let mut described = HashMap::new();
    let sections =
        OperationKind::ALL.iter().map(|kind| section(*kind, &document["components"]["schemas"], &mut described));
    let page = INTRODUCTION.to_owned() + &sections.collect::<String>();

    if std::env::var("INSTA_UPDATE").is_ok_and(|mode| mode == "always") {
        std::fs::write(PATH, &page).unwrap();
    }
    assert!(std::fs::read_to_string(PATH).unwrap() == page, "run this test with INSTA_UPDATE=always");
}
