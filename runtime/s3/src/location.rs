//! Checks the location of a tier before any request is sent.

use http_client::has_metadata_address;
use proto::TIER_BUCKET_IN_HOST;
use proto::tier::v1::{Location, S3Bucket};
use url::Url;

use crate::Error;

const TEXT_BYTES_MAX: usize = 255;
const CA_BYTES_MAX: usize = 32 << 10;

/// Returns the buckets of a valid `location`, the primary one first.
pub fn check(location: &Location) -> Result<Vec<&S3Bucket>, Error> {
    let primary = location.primary.as_ref().ok_or_else(|| invalid("the tier has no bucket"))?;
    let prefix = &location.prefix;
    if !(prefix.is_empty() || prefix.len() <= TEXT_BYTES_MAX && prefix.split('/').all(is_name)) {
        return Err(invalid("the prefix must be at most 255 letters, digits, '-', '_', '.' and single slashes"));
    }
    if location.ca_pem.len() > CA_BYTES_MAX {
        return Err(invalid("the CA certificates are longer than 32 KiB"));
    }
    let buckets: Vec<&S3Bucket> = std::iter::once(primary).chain(&location.replica).collect();
    buckets.iter().try_for_each(|bucket| check_bucket(bucket))?;
    Ok(buckets)
}

pub(crate) fn check_bucket(bucket: &S3Bucket) -> Result<(), Error> {
    for (field, name) in [("bucket name", &bucket.name), ("region", &bucket.region)] {
        if !is_name(name) {
            return Err(invalid(&format!("the {field} must be 1 to 255 letters, digits, '-', '_' or '.'")));
        }
    }
    let is_credential =
        |text: &str| (1..=TEXT_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| (32..127).contains(&byte));
    if !is_credential(&bucket.access_key_id) || !is_credential(&bucket.secret_access_key) {
        return Err(invalid("the access key id and its secret must each be 1 to 255 printable ASCII characters"));
    }
    bucket_url(bucket).map(drop)
}

/// Whether two locations have the same primary bucket and prefix. Different names of one server are not recognized.
pub fn is_same_place(first: &Location, second: &Location) -> bool {
    let bucket_of = |location: &Location| {
        let bucket = location.primary.as_ref()?;
        let server = endpoint(&bucket.endpoint.replace(TIER_BUCKET_IN_HOST, "://")).ok()?;
        Some(format!("{}/{}", server.as_str().trim_end_matches('/'), bucket.name))
    };
    first.prefix == second.prefix && bucket_of(first).is_some_and(|bucket| Some(bucket) == bucket_of(second))
}

/// The URL of `bucket`, without a trailing slash.
pub(crate) fn bucket_url(bucket: &S3Bucket) -> Result<String, Error> {
    let trimmed = |url: Url| url.as_str().trim_end_matches('/').to_owned();
    let name = &bucket.name;
    let Some((scheme, rest)) = bucket.endpoint.split_once(TIER_BUCKET_IN_HOST) else {
        return Ok(format!("{}/{name}", trimmed(endpoint(&bucket.endpoint)?)));
    };
    let has_domain = !scheme.contains(':') && endpoint(&format!("{scheme}://{rest}"))?.domain().is_some();
    if !has_domain || name.contains(|it: char| it.is_ascii_uppercase()) {
        return Err(invalid(
            "virtual-host addressing needs an endpoint with a DNS name, and a bucket name in lower case",
        ));
    }
    endpoint(&format!("{scheme}://{name}.{rest}")).map(trimmed)
}

/// Parses an endpoint. The errors do not quote it, because it may contain a password.
pub(crate) fn endpoint(text: &str) -> Result<Url, Error> {
    let is_plain = |url: &Url| {
        let has_extras = !url.username().is_empty() || url.password().or(url.query()).or(url.fragment()).is_some();
        matches!(url.scheme(), "http" | "https") && !has_extras && text.len() <= TEXT_BYTES_MAX
    };
    let url = Url::parse(text).ok().filter(is_plain).ok_or_else(|| {
        invalid("the endpoint must be an HTTP URL such as https://s3.example.com:9000, without credentials or a query")
    })?;
    if has_metadata_address(&url) {
        return Err(invalid("the endpoint has a link-local or cloud metadata address"));
    }
    Ok(url)
}

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=TEXT_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed) && !matches!(text, "." | "..")
}

fn invalid(reason: &str) -> Error {
    Error::Invalid(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_valid(prefix: &str, change: impl FnOnce(&mut S3Bucket)) -> bool {
        let [name, region, access_key_id, secret_access_key] = ["b", "us-east-1", "id", "secret"].map(str::to_owned);
        let mut bucket =
            S3Bucket { endpoint: "HTTP://localhost:1/".to_owned(), name, region, access_key_id, secret_access_key };
        change(&mut bucket);
        check(&Location { primary: Some(bucket), prefix: prefix.to_owned(), ..Location::default() }).is_ok()
    }

    #[test]
    fn malformed_locations_and_missing_credentials_are_refused() {
        assert!(is_valid("", |_| ()) && is_valid("a/b.c", |_| ()));
        for prefix in ["/", "a//b", "a/../b", "a b"] {
            assert!(!is_valid(prefix, |_| ()), "{prefix}");
        }
        for endpoint in ["", "localhost:1", "ftp://localhost", "http://a:b@localhost", "http://localhost/?a"] {
            assert!(!is_valid("", |bucket| bucket.endpoint = endpoint.to_owned()), "{endpoint}");
        }
        assert!(!is_valid("", |bucket| bucket.name = "a/b".to_owned()));
        assert!(!is_valid("", |bucket| bucket.access_key_id.clear()));
        assert!(!is_valid("", |bucket| bucket.secret_access_key = "a\nb".to_owned()));
    }

    #[test]
    fn same_place_is_recognized_in_every_notation() {
        let at = |server: &str, name: &str, prefix: &str| Location {
            primary: Some(S3Bucket { endpoint: server.to_owned(), name: name.to_owned(), ..S3Bucket::default() }),
            prefix: prefix.to_owned(),
            ..Location::default()
        };
        let first = at("http://localhost", "b", "p");
        for server in ["HTTP://localhost:80/", "http://<bucket>.localhost"] {
            assert!(is_same_place(&first, &at(server, "b", "p")), "{server}");
        }
        assert!(!is_same_place(&first, &at("http://localhost:1", "b", "p")));
        assert!(!is_same_place(&first, &at("http://localhost", "c", "p")));
        assert!(!is_same_place(&first, &at("http://localhost", "b", "")));
    }

    #[test]
    fn virtual_host_needs_a_dns_name() {
        assert!(is_valid("", |bucket| bucket.endpoint = "https://<bucket>.localhost:1".to_owned()));
        for endpoint in ["http://<bucket>.127.0.0.1", "http://<bucket>.[::1]", "http://localhost://<bucket>.a"] {
            assert!(!is_valid("", |bucket| bucket.endpoint = endpoint.to_owned()), "{endpoint}");
        }
    }
}
