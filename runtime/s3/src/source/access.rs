//! The address and the credentials of a source. No profile and no metadata service is consulted.

use std::path::Path;

use http_client::{Proxy, Variables};
use proto::tier::v1::S3Bucket;

use super::error::Error;
use crate::location;

const DEFAULT_REGION: &str = "us-east-1";
const SET_CREDENTIALS: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key of the source; for an AWS \
                               profile, `aws configure export-credentials --format env` prints them";

#[derive(Clone)]
pub struct Access {
    pub(super) bucket: S3Bucket,
    pub(super) session_token: Option<String>,
    pub(super) ca_pem: String,
    pub(super) proxy: Option<Proxy>,
}

impl Access {
    /// Reads the `AWS_*` and proxy variables through `variable`. An empty variable counts as unset.
    pub fn from_environment(endpoint_url: Option<&str>, bucket: &str, variable: Variables<'_>) -> Result<Self, Error> {
        let read = |name: &str| {
            variable(name).map(|value| common::text::trim_token(&value).to_owned()).filter(|value| !value.is_empty())
        };
        let require = |name: &str| read(name).ok_or_else(|| invalid(format!("{name} is not set"), SET_CREDENTIALS));
        let endpoint = endpoint_url
            .map(str::to_owned)
            .or_else(|| read("AWS_ENDPOINT_URL_S3"))
            .or_else(|| read("AWS_ENDPOINT_URL"))
            .ok_or_else(|| invalid("the source has no endpoint", "pass the URL of its S3 API with --endpoint-url"))?;
        let region = read("AWS_REGION").or_else(|| read("AWS_DEFAULT_REGION"));
        let bucket = S3Bucket {
            endpoint,
            name: bucket.to_owned(),
            region: region.unwrap_or_else(|| DEFAULT_REGION.to_owned()),
            access_key_id: require("AWS_ACCESS_KEY_ID")?,
            secret_access_key: require("AWS_SECRET_ACCESS_KEY")?,
        };
        location::check_bucket(&bucket)?;
        let session_token = read("AWS_SESSION_TOKEN");
        if session_token.as_ref().is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(invalid("AWS_SESSION_TOKEN must be printable ASCII without spaces", ""));
        }
        let ca_pem = match read("AWS_CA_BUNDLE") {
            None => String::new(),
            Some(path) => match common::text::read(Path::new(&path)) {
                Ok(text) if text.is_empty() => return Err(invalid(format!("AWS_CA_BUNDLE {path} is empty"), "")),
                Ok(text) => text,
                Err(error) => return Err(invalid(format!("cannot read AWS_CA_BUNDLE {path}: {error}"), "")),
            },
        };
        let proxy = Proxy::for_url(&location::bucket_url(&bucket)?, variable);
        let proxy = proxy.map_err(|error| invalid(error.to_string(), ""))?;
        Ok(Self { bucket, session_token, ca_pem, proxy })
    }
}

fn invalid(reason: impl Into<String>, hint: &'static str) -> Error {
    Error::Invalid { reason: reason.into(), hint }
}
