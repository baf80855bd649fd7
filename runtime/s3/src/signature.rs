//! Signs requests with Signature Version 4.
//!
//! The signer of `object_store` resolves `.` and `..` in the path, so it cannot sign a request for every key.

use aws_lc_rs::{digest, hmac};
use common::time::WallTime;
use hyper::Request;
use hyper::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderValue, InvalidHeaderValue, USER_AGENT,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use time::OffsetDateTime;

/// The characters that are percent-encoded in a query, and in a path.
const QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH: &AsciiSet = &QUERY.remove(b'/');
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The signature covers the payload's MD5 instead of its hash.
const PAYLOAD: &str = "UNSIGNED-PAYLOAD";

pub(crate) struct Signer {
    pub(crate) key_id: String,
    pub(crate) secret: String,
    pub(crate) session_token: Option<String>,
    pub(crate) region: String,
}

/// The URL of an object or of its bucket, in the encoding that a signature requires.
pub(crate) fn request_url(bucket_url: &str, key: Option<&str>, query: &[(&str, &str)]) -> String {
    let mut url = bucket_url.to_owned();
    if let Some(key) = key {
        url = format!("{url}/{}", utf8_percent_encode(key, PATH));
    }
    for (index, (name, value)) in query.iter().enumerate() {
        url = format!("{url}{}{name}={}", if index == 0 { '?' } else { '&' }, utf8_percent_encode(value, QUERY));
    }
    url
}

impl Signer {
    pub(crate) fn sign<B>(&self, request: &mut Request<B>, now: WallTime) -> Result<(), InvalidHeaderValue> {
        let now = OffsetDateTime::from_unix_timestamp_nanos(i128::from(now.as_millis()) * 1_000_000)
            .unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let date = format!("{:04}{:02}{:02}", now.year(), u8::from(now.month()), now.day());
        let time = format!("{date}T{:02}{:02}{:02}Z", now.hour(), now.minute(), now.second());
        let host = HeaderValue::from_str(request.uri().authority().map_or("", |authority| authority.as_str()))?;
        let headers = request.headers_mut();
        headers.insert(HOST, host);
        headers.insert("x-amz-date", HeaderValue::from_str(&time)?);
        headers.insert("x-amz-content-sha256", HeaderValue::from_static(PAYLOAD));
        if let Some(token) = &self.session_token {
            headers.insert("x-amz-security-token", HeaderValue::from_str(token)?);
        }

        let (canonical, names) = canonical_request(request);
        let hash = hex::encode(digest::digest(&digest::SHA256, canonical.as_bytes()));
        let scope = format!("{date}/{}/s3/aws4_request", self.region);
        let key = scope.split('/').fold(format!("AWS4{}", self.secret).into_bytes(), |key, part| mac(&key, part));
        let signature = hex::encode(mac(&key, &format!("{ALGORITHM}\n{time}\n{scope}\n{hash}")));
        let id = &self.key_id;
        let value = format!("{ALGORITHM} Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}");
        request.headers_mut().insert(AUTHORIZATION, HeaderValue::from_str(&value)?);
        Ok(())
    }
}

/// Also returns the names of the signed headers.
fn canonical_request<B>(request: &Request<B>) -> (String, String) {
    let encode = |text: &str| utf8_percent_encode(text, QUERY).to_string();
    let pairs = url::form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
    let mut pairs = Vec::from_iter(pairs.map(|(name, value)| (encode(&name), encode(&value))));
    pairs.sort();
    let query = Vec::from_iter(pairs.iter().map(|(name, value)| format!("{name}={value}"))).join("&");
    let mut text = format!("{}\n{}\n{query}\n", request.method(), request.uri().path());

    // Proxies rewrite `Accept-Encoding`.
    let unsigned = [ACCEPT_ENCODING, AUTHORIZATION, CONTENT_LENGTH, USER_AGENT];
    let signed = request.headers().keys().filter(|name| !unsigned.contains(name));
    let mut names = Vec::from_iter(signed.map(|name| name.as_str()));
    names.sort_unstable();
    for name in &names {
        let values = request.headers().get_all(*name).iter().map(|value| value.to_str().unwrap_or_default());
        let values = values.map(|value| Vec::from_iter(value.split_whitespace()).join(" "));
        text += &format!("{name}:{}\n", Vec::from_iter(values).join(","));
    }
    let names = names.join(";");
    (format!("{text}\n{names}\n{PAYLOAD}"), names)
}

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use proto::tier::v1::S3Bucket;

    use super::*;

    #[test]
    fn signed_host_is_in_lower_case_and_has_no_default_port() {
        let signer =
            Signer { key_id: String::new(), secret: String::new(), session_token: None, region: String::new() };
        for (endpoint, host) in [
            ("HTTPS://S3.Example:443/", "s3.example"),
            ("http://<bucket>.S3.example:80", "b.s3.example"),
            ("http://[::1]:443", "[::1]:443"),
        ] {
            let bucket = S3Bucket { endpoint: endpoint.to_owned(), name: "b".to_owned(), ..S3Bucket::default() };
            let mut request = Request::get(crate::location::bucket_url(&bucket).unwrap()).body(()).unwrap();
            signer.sign(&mut request, WallTime::from_millis(0)).unwrap();
            assert_eq!(request.headers()[HOST], host);
        }
    }

    /// The expected signature is that of botocore.
    #[test]
    fn key_with_dot_segments_is_signed_unchanged() {
        let [key_id, secret, token, region] = ["id", "secret", "token", "eu"].map(str::to_owned);
        let url = request_url("http://localhost:1/b", Some("../a//é +%/."), &[("versionId", "a +/"), ("tagging", "")]);
        let mut request = Request::get(url).header("range", "bytes=1-2").body(()).unwrap();
        let signer = Signer { key_id, secret, session_token: Some(token), region };
        signer.sign(&mut request, WallTime::from_millis(1_000_000_000_000)).unwrap();
        let signature = request.headers()[AUTHORIZATION].to_str().unwrap().rsplit('=').next();
        assert_eq!(signature, Some("82e5b7ee7f9eeff3a5471151ae0ae9bcb50d6ab88c9e089ef43221b3e8dc449c"));
    }
}
