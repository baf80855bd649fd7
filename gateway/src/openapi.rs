//! Adds the parts that all operations share to the generated OpenAPI document.

use serde_json::{Map, Value, json};
use utoipa::PartialSchema;
use utoipa::openapi::OpenApi;

use crate::auth::COOKIE;
use crate::problem::{Document, MEDIA_TYPE};

pub(crate) fn add_shared_parts(generated: &OpenApi) -> Value {
    let mut paths = Map::new();
    for (path, item) in &generated.paths.paths {
        let mut item = json!(item);
        let operations = item.as_object_mut().into_iter().flat_map(Map::values_mut);
        for responses in operations.filter_map(|operation| operation.get_mut("responses")?.as_object_mut()) {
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
