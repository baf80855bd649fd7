//! The HTTP proxy that the environment names for a server. Imports and webhooks use it.

use std::net::Ipv6Addr;

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::Matcher;

use crate::address;
use crate::error::Error;

/// Reads a variable of the environment.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Clone)]
pub struct Proxy {
    pub(crate) uri: Uri,
    pub(crate) authorization: Option<HeaderValue>,
    /// The proxy forwards the requests for an `http` URL, and opens a tunnel for an `https` URL.
    pub(crate) is_tunnel: bool,
}

impl Proxy {
    /// Reads `HTTPS_PROXY` or `HTTP_PROXY`, and `NO_PROXY`, in lower or upper case.
    pub fn for_url(url: &str, variable: Variables<'_>) -> Result<Option<Self>, Error> {
        let read = |name: &str| {
            let values = [name.to_ascii_lowercase(), name.to_owned()].into_iter().filter_map(|name| variable(&name));
            values.map(|value| common::text::trim_token(&value).to_owned()).find(|value| !value.is_empty())
        };
        let Ok(target) = url.parse::<Uri>() else { return Ok(None) };
        let is_tunnel = target.scheme_str() == Some("https");
        let name = if is_tunnel { "HTTPS_PROXY" } else { "HTTP_PROXY" };
        let Some(value) = read(name) else { return Ok(None) };
        let port = target.port_u16().unwrap_or(if is_tunnel { 443 } else { 80 });
        if is_exempt(&target, port, &read("NO_PROXY").unwrap_or_default()) {
            return Ok(None);
        }
        let proxy = Matcher::builder().all(value).build().intercept(&target);
        // A proxy on another machine would reach its own loopback.
        if is_loopback(&target) && !proxy.as_ref().is_some_and(|proxy| is_loopback(proxy.uri())) {
            return Ok(None);
        }
        let proxy = proxy.filter(|proxy| is_usable(proxy.uri())).ok_or(Error::Proxy(name))?;
        Ok(Some(Self { uri: proxy.uri().clone(), authorization: proxy.basic_auth().cloned(), is_tunnel }))
    }

    /// The `Proxy-Authorization` of each request. In a tunnel, that header would reach the server.
    pub(crate) fn request_authorization(&self) -> Option<HeaderValue> {
        self.authorization.clone().filter(|_| !self.is_tunnel)
    }
}

/// The matcher knows `*`, domains, addresses and networks. It lacks ports, brackets and `*.domain`.
fn is_exempt(target: &Uri, port: u16, no_proxy: &str) -> bool {
    let port = format!(":{port}");
    let rules = Vec::from_iter(no_proxy.split(',').map(str::trim).map(|rule| {
        // The last group of an address without brackets is not a port.
        let host = rule.strip_suffix(port.as_str()).filter(|_| rule.parse::<Ipv6Addr>().is_err());
        host.unwrap_or(rule).trim_matches(['[', ']'])
    }));
    let host = target.host().unwrap_or_default().to_ascii_lowercase();
    rules.iter().filter_map(|rule| rule.strip_prefix('*')).any(|suffix| host.ends_with(&suffix.to_ascii_lowercase()))
        || Matcher::builder().all("any").no(rules.join(",")).build().intercept(target).is_none()
}

/// The matcher ends the credentials at the first `@`, and leaves the rest of them in the address.
fn is_usable(proxy: &Uri) -> bool {
    proxy.scheme_str() == Some("http") && proxy.authority().is_some_and(|authority| !authority.as_str().contains('@'))
}

fn is_loopback(uri: &Uri) -> bool {
    url::Host::parse(uri.host().unwrap_or_default()).is_ok_and(|host| address::is_loopback(&host))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(url: &str, variables: &str) -> String {
        let variable = |name: &str| {
            variables.split(';').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
        };
        match Proxy::for_url(url, &variable) {
            Ok(proxy) => proxy.map(|proxy| proxy.uri.to_string()).unwrap_or_default(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn scheme_and_host_select_the_proxy() {
        for (url, variables, expected) in [
            ("https://s3.example", "HTTPS_PROXY=p:1;HTTP_PROXY=p:2", "http://p:1/"),
            ("http://s3.example", "HTTPS_PROXY=p:1;http_proxy= http://u:w@p:2/\r\n", "http://p:2/"),
            ("http://s3.example", "HTTPS_PROXY=p:1;HTTP_PROXY=", ""),
            ("https://s3.example", "HTTPS_PROXY=socks5://p:1;no_proxy=other, .example", ""),
            ("https://10.1.2.3:9000", "HTTPS_PROXY=p:1;NO_PROXY=10.0.0.0/8", ""),
            ("https://b.localhost", "HTTPS_PROXY=p:1", ""),
            ("https://[::1]", "HTTPS_PROXY=127.0.0.1:1", "http://127.0.0.1:1/"),
        ] {
            assert_eq!(choose(url, variables), expected, "{url} {variables}");
        }
    }

    #[test]
    fn no_proxy_exempts_only_the_hosts_and_ports_that_it_lists() {
        for (rules, url, is_direct) in [
            ("*", "https://s3.example", true),
            ("other, * ", "http://10.1.2.3", true),
            ("*", "https://[fd00::1]", true),
            (" , ", "https://s3.example", false),
            ("EXAMPLE", "https://s3.example", true),
            ("ample", "https://s3.example", false),
            ("other , *.Example", "https://a.S3.example", true),
            ("*.s3.example", "https://s3.example", false),
            ("*.example", "https://s3.counterexample", false),
            ("s3.example", "https://s3.example:9000", true),
            ("S3.example:9000 ,other", "https://s3.example:9000", true),
            ("s3.example:9000", "https://s3.example:900", false),
            ("s3.example:443", "https://s3.example", true),
            ("s3.example:443", "http://s3.example", false),
            ("*.example:80", "http://s3.example", true),
            ("*.example:80", "http://s3.example:8080", false),
            ("10.1.2.3:9000", "http://10.1.2.3:9000", true),
            ("10.1.2.3:9000", "http://10.1.2.3", false),
            ("10.0.0.0/8", "http://11.1.2.3", false),
            ("FD00::1", "https://[fd00::1]:9000", true),
            ("[fd00::1]", "https://[fd00::1]", true),
            ("[fd00::1]:9000", "https://[fd00::1]:9000", true),
            ("[fd00::1]:9000", "https://[fd00::1]", false),
            ("fd00::1:443", "https://[fd00::1]", false),
            ("fd00::1:443", "https://[fd00::1:443]", true),
            ("fd00::/8", "https://[fd00::1]", true),
        ] {
            for name in ["NO_PROXY", "no_proxy"] {
                let proxy = choose(url, &format!("HTTP_PROXY=p:1;HTTPS_PROXY=p:1;{name}={rules}"));
                assert_eq!(proxy, if is_direct { "" } else { "http://p:1/" }, "{url} with {name}={rules}");
            }
        }
    }

    #[test]
    fn unusable_proxy_is_refused_without_showing_its_password() {
        for value in ["socks5://u:hidden@p:1", "https://u:hidden@p:1", "http://u:hidden word@p", "http://u:a@hidden@p"]
        {
            let message = choose("https://s3.example", &format!("HTTPS_PROXY={value}"));
            assert!(message.contains("HTTPS_PROXY must") && !message.contains("hidden"), "{message}");
        }
    }
}
