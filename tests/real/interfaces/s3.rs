//! A minimal S3 client for one bucket. It signs with Signature Version 2, which is the shorter one to write.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use common::time::Clock;
use serde_json::Value;

use crate::gateway::web::{Reply, Web};

#[derive(Clone)]
pub(crate) struct S3 {
    web: Web,
    bucket: String,
    key_id: String,
    secret: hmac::Key,
}

impl S3 {
    /// `key` is the JSON of `dbfs key create`.
    pub(crate) fn new(url: &str, bucket: &str, key: &Value) -> Self {
        let [key_id, secret] = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap());
        let secret = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        Self { web: Web::new(url), bucket: bucket.to_owned(), key_id: key_id.to_owned(), secret }
    }

    /// A client for the snapshot `name` of the bucket.
    pub(crate) fn at(&self, name: &str) -> Self {
        Self { bucket: format!("{}--at--{name}", self.bucket), ..self.clone() }
    }

    /// `target` is a key, which needs no escaping, with its subresources in order.
    pub(crate) fn send(&self, method: &str, target: &str, headers: &[(&str, String)], body: &[u8]) -> Reply {
        let url = self.presign(method, target, headers);
        headers.iter().fold(self.web.clone(), |web, (name, value)| web.with(name, value)).send(method, &url, body)
    }

    /// The path and the query of the request that [`S3::send`] would send.
    pub(crate) fn presign(&self, method: &str, target: &str, headers: &[(&str, String)]) -> String {
        let (resource, expires) = (format!("/{}/{target}", self.bucket), Clock::real().wall().as_millis() / 1000 + 600);
        let content_type = headers.iter().find(|(name, _)| *name == "content-type").map_or("", |(_, value)| value);
        let mut signed: Vec<_> = headers.iter().filter(|(name, _)| name.starts_with("x-amz-")).collect();
        signed.sort();
        let signed: String = signed.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let text = format!("{method}\n\n{content_type}\n{expires}\n{signed}{resource}");
        let signature = BASE64_STANDARD.encode(hmac::sign(&self.secret, text.as_bytes()));
        let signature = signature.replace('+', "%2B").replace('=', "%3D");
        let separator = if target.contains('?') { '&' } else { '?' };
        format!("{resource}{separator}AWSAccessKeyId={}&Expires={expires}&Signature={signature}", self.key_id)
    }

    pub(crate) fn get(&self, target: &str) -> Reply {
        self.send("GET", target, &[], b"").expect(200)
    }
}

/// The texts of all elements called `name`.
pub(crate) fn elements(xml: &str, name: &str) -> Vec<String> {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&start).skip(1).map(|rest| rest.split(&end).next().unwrap().to_owned()).collect()
}
