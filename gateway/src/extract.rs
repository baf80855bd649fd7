//! Extractors that reject bad input with a problem document.

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::exchange::Exchange;
use crate::problem::Problem;
use crate::request_body::RequestBody;
use crate::state::Gateway;

const JSON_BYTES_MAX: u64 = 64 << 10;

/// A JSON body. A request's Content-Type is ignored, so that `curl -d` works.
pub(crate) struct Json<T>(pub(crate) T);
pub(crate) struct Query<T>(pub(crate) T);
pub(crate) struct Path<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Gateway> for Json<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, gateway: &Gateway) -> Result<Self, Problem> {
        let notes = Exchange::from_extensions(request.extensions()).notes;
        let body = RequestBody::from_request(request, gateway).await?.read_all(JSON_BYTES_MAX).await?;
        let text = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
        // Require a JSON object, because serde would also deserialize a struct from an array.
        if !text.trim_ascii_start().starts_with(b"{") {
            return Err(Problem::invalid("the request body must be a JSON object"));
        }
        notes.set_path_from_json(text);
        axum::Json::from_bytes(text).map(|json| Self(json.0)).map_err(|error| Problem::invalid(error.body_text()))
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        axum::Json(self.0).into_response()
    }
}

impl<T: DeserializeOwned> FromRequestParts<Gateway> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &Gateway) -> Result<Self, Problem> {
        let query = axum::extract::Query::try_from_uri(&parts.uri);
        query.map(|query| Self(query.0)).map_err(|error| Problem::invalid(error.body_text()))
    }
}

impl<T: DeserializeOwned + Send> FromRequestParts<Gateway> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, gateway: &Gateway) -> Result<Self, Problem> {
        let path = axum::extract::Path::from_request_parts(parts, gateway).await;
        path.map(|path| Self(path.0)).map_err(|error| Problem::invalid(error.body_text()))
    }
}
