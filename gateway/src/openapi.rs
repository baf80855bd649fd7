//! Adds the parts that all operations share to the generated OpenAPI document.

use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use utoipa::PartialSchema;
use utoipa::openapi::OpenApi;

use crate::auth::COOKIE;
use crate::problem::{Document, MEDIA_TYPE};

const BYTES: &str = "application/octet-stream";

pub(crate) fn add_shared_parts(generated: &OpenApi) -> Value {
    let mut paths = Map::new();
    for (path, item) in &generated.paths.paths {
        let mut item = json!(item);
        let operations = item.as_object_mut().into_iter().flat_map(Map::values_mut);
        for responses in operations.filter_map(|operation| operation.get_mut("responses")?.as_object_mut()) {
            responses.values_mut().filter_map(|it| it.get_mut("content")?.as_object_mut()).for_each(describe_bytes);
            responses
                .extend(["4XX", "5XX"].map(|it| (it.to_owned(), json!({"$ref": "#/components/responses/Problem"}))));
        }
        // OpenAPI has no notation for a parameter that contains slashes.
        paths.insert(path.replace("{*", "{"), item);
    }
    let mut schemas = generated.components.clone().unwrap_or_default().schemas;
    schemas.insert("Problem".to_owned(), Document::schema());
    json!({
        "openapi": generated.openapi,
        "info": {"title": "DBFS", "version": env!("CARGO_PKG_VERSION")},
        "security": [{"access_key": []}, {"token": []}, {"cookie": []}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": {"Problem": {
                "description": "An error",
                "content": {MEDIA_TYPE: {"schema": {"$ref": "#/components/schemas/Problem"}}},
            }},
            "securitySchemes": {
                "access_key": {"type": "http", "scheme": "basic", "description": "The id and secret of an access key."},
                "token": {"type": "http", "scheme": "bearer", "description": "The token of a login."},
                "cookie": {"type": "apiKey", "in": "cookie", "name": COOKIE, "description": "Changes need X-DBFS-CSRF."},
            },
        },
    })
}

/// Gives a binary schema to each media type that has no schema. Some generators know only one binary type, so that
/// type is listed too.
fn describe_bytes(content: &mut Map<String, Value>) {
    if content.values().any(|media| media.get("schema").is_none()) {
        content.insert(BYTES.to_owned(), json!({}));
    }
    for media in content.values_mut().filter(|media| media.get("schema").is_none()) {
        *media = json!({"schema": {"type": "string", "format": "binary"}});
    }
}

/// Serializes a document with the binary media type before the others. Generators use the first type that they know,
/// and a JSON parser would fail on the content of a file.
pub(crate) struct BytesFirst<'a>(pub(crate) &'a Value);

impl Serialize for BytesFirst<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Value::Object(fields) = self.0 else { return self.0.serialize(serializer) };
        let ordered = fields.get_key_value(BYTES).into_iter().chain(fields.iter().filter(|(key, _)| *key != BYTES));
        serializer.collect_map(ordered.map(|(key, value)| (key, BytesFirst(value))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_content_other_than_json_has_a_binary_schema() {
        let document = crate::openapi_document();
        let values = |object: &Value| Vec::from_iter(object.as_object().into_iter().flat_map(Map::values).cloned());
        for operation in values(&document["paths"]).iter().flat_map(values) {
            for message in values(&operation["responses"]).iter().chain([&operation["requestBody"]]) {
                for (media_type, media) in message["content"].as_object().into_iter().flatten() {
                    let schema = media["schema"].to_string();
                    let is_binary = schema.contains(r#""binary""#) || schema.contains(r#"/Content""#);
                    assert!(is_binary || media_type == "application/json", "{}", operation["operationId"]);
                }
            }
        }
        for path in ["/api/v1/files/{path}", "/api/v1/zip/{path}", "/s/{secret}", "/public/{path}"] {
            let content = &document["paths"][path]["get"]["responses"]["200"]["content"];
            let served = serde_json::to_string(&BytesFirst(content)).unwrap();
            assert!(served.starts_with(r#"{"application/octet-stream":"#), "{path}: {served}");
        }
    }
}
