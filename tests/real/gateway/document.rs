//! Compares the OpenAPI document with the released API (P12) and with the manual.

use std::collections::{BTreeMap, BTreeSet};

use dbfs_tests::check_released;
use serde_json::Value;

use super::team::parse_request;

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// The operations by `METHOD PATH`.
pub(super) fn operations(document: &Value) -> BTreeMap<String, &Value> {
    let mut all = BTreeMap::new();
    for (path, item) in fields(&document["paths"]) {
        all.extend(fields(item).map(|(method, operation)| (format!("{} {path}", method.to_uppercase()), operation)));
    }
    all
}

/// Lists the fields of `schema` as dotted paths. The paths contain no schema names, so schemas may be renamed.
fn list_fields(document: &Value, schema: &Value, prefix: &str, items: &mut Vec<String>) {
    let referenced = schema["$ref"].as_str().map(|name| document.pointer(&name[1..]).expect(name));
    let parts = elements(&schema["allOf"]).chain(elements(&schema["oneOf"])).chain(elements(&schema["anyOf"]));
    for part in parts.chain(referenced).chain(schema.get("items")) {
        list_fields(document, part, prefix, items);
    }
    for (name, field) in fields(&schema["properties"]) {
        items.push(format!("{prefix}.{name}"));
        list_fields(document, field, &format!("{prefix}.{name}"), items);
    }
}

#[test]
fn released_routes_parameters_and_fields_still_exist() {
    let (document, mut items) = (gateway::openapi_document(), Vec::new());
    list_fields(&document, &document["components"]["schemas"]["Problem"], "problem", &mut items);
    for (route, operation) in operations(&document) {
        for parameter in elements(&operation["parameters"]).filter(|parameter| parameter["in"] != "path") {
            let [place, name] = ["in", "name"].map(|key| parameter[key].as_str().unwrap());
            items.push(format!("{route} {place}.{name}"));
        }
        let responses = fields(&operation["responses"]).map(|(status, response)| (status.as_str(), response));
        let request = operation.get("requestBody").map(|body| ("body", body));
        for (label, message) in responses.filter(|(status, _)| !status.ends_with("XX")).chain(request) {
            let prefix = format!("{route} {label}");
            list_fields(&document, &message["content"]["application/json"]["schema"], &prefix, &mut items);
            items.push(prefix);
        }
    }
    check_released("http", items);
}

#[test]
fn reference_page_lists_exactly_the_routes() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/http.md")).unwrap();
    let cells = page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let listed: BTreeSet<String> = cells.map(parse_request).map(|(method, path)| format!("{method} {path}")).collect();
    let served = operations(&gateway::openapi_document()).into_keys().collect();
    let differing: Vec<_> = listed.symmetric_difference(&served).collect();
    assert!(differing.is_empty(), "docs/reference/http.md and the gateway differ in {differing:#?}");
}
