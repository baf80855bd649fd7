//! The identity providers at which anyone can get an account.

/// Each is a host, and the first segment of the path unless all paths count.
const PUBLIC_ISSUERS: [(&str, &str); 20] = [
    ("accounts.google.com", ""),
    ("gitlab.com", ""),
    // Microsoft's personal accounts, and the issuers that span all tenants.
    ("login.microsoftonline.com", "9188040d-6c67-4c5b-b112-36a304b66dad"),
    ("sts.windows.net", "9188040d-6c67-4c5b-b112-36a304b66dad"),
    ("login.microsoftonline.com", "consumers"),
    ("login.microsoftonline.com", "common"),
    ("login.microsoftonline.com", "organizations"),
    ("login.live.com", ""),
    ("appleid.apple.com", ""),
    ("api.login.yahoo.com", ""),
    ("cilogon.org", ""),
    ("codeberg.org", ""),
    ("gitea.com", ""),
    ("github.com", ""),
    ("huggingface.co", ""),
    ("id.twitch.tv", ""),
    ("orcid.org", ""),
    ("slack.com", ""),
    ("www.facebook.com", ""),
    ("www.linkedin.com", ""),
];

/// Whether `issuer` is a well-known provider at which anyone can get an account.
pub fn is_public(issuer: &str) -> bool {
    let Ok(url) = url::Url::parse(issuer) else { return false };
    let tenant = url.path().split('/').nth(1).unwrap_or_default();
    let matches = |(host, start): &(&str, &str)| {
        url.host_str() == Some(host) && (start.is_empty() || start.eq_ignore_ascii_case(tenant))
    };
    PUBLIC_ISSUERS.iter().any(matches)
}
