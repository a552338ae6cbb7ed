//! Generates `docs/operation-reference.md` from the OpenAPI document. `INSTA_UPDATE=always` rewrites the page.

use quorate_domain::Role;
use quorate_domain::auth::access::allows;
use quorate_domain::manual::section_for_operation;
use quorate_domain::operations::OperationKind;
use quorate_testkit::json::ValueExt;
use serde_json::Value;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operation-reference.md");
const INTRODUCTION: &str = "# Operation reference

The `kind` and `params` of `POST /api/v1/plans` and `quorate ctl run`. This page is generated from the [OpenAPI document](api.md), which
also defines the named types. Key rules can permit or restrict the kinds that change keys. Required parameters are in bold.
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

fn section(kind: OperationKind, schemas: &Value) -> String {
    let name = kind.name();
    let list = schemas["OperationKind"]["description"].expect_str();
    let params = list.lines().find_map(|line| line.strip_prefix(&format!("- `{name}`: "))).expect("a listed kind");
    let schema = &schemas[params.trim_matches('`')];

    let role = if allows(Role::Operator, kind.permission()) { "operator" } else { "admin" };
    let target = section_for_operation(kind);
    let (page, anchor) = target.split_at(target.find('#').unwrap_or(target.len()));
    let mut text = format!("\n## {name}\n\n[{}]({page}.md{anchor}). Role: {role}.\n\n", kind.label());

    text += "| Parameter | Type | Description |\n|---|---|---|\n";
    for (field, property) in schema["properties"].as_object().expect("parameters") {
        let is_required = schema["required"].as_array().is_some_and(|all| all.contains(&field.as_str().into()));
        let bold = if is_required { "**" } else { "" };
        let description =
            property["description"].as_str().or(non_null(property)["description"].as_str()).unwrap_or_default();
        text += &format!(
            "| {bold}`{field}`{bold} | {} | {} |\n",
            type_name(non_null(property)),
            description.replace('\n', " ")
        );
    }
    text
}

#[test]
fn page_matches_the_openapi_document() {
    let document = serde_json::to_value(quorate_server::api::document()).unwrap();
    let sections = OperationKind::ALL.iter().map(|kind| section(*kind, &document["components"]["schemas"]));
    let page = INTRODUCTION.to_owned() + &sections.collect::<String>();

    if std::env::var("INSTA_UPDATE").is_ok_and(|mode| mode == "always") {
        std::fs::write(PATH, &page).unwrap();
    }
    assert!(std::fs::read_to_string(PATH).unwrap() == page, "run this test with INSTA_UPDATE=always");
}
