//! The fuzz target of the proxy variables.

use dbfs_tests::fuzz::{Target, run};

use crate::proxy::Proxy;

/// An input has the values of `HTTPS_PROXY` and `NO_PROXY`, each on a line.
#[test]
fn proxies_are_refused_or_have_no_credentials_in_their_address() {
    let examples = ["http://user:pass%20word@proxy:3128/\n.other.example, 10.0.0.0/8", "[::1]:8080\nfd00::/8,*.a:443"];
    run(&[Target::parser("proxy variables", examples, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let variable = |name: &str| {
            let line = ["HTTPS_PROXY", "NO_PROXY"].iter().position(|known| *known == name)?;
            text.lines().nth(line).map(str::to_owned)
        };
        let Ok(Some(proxy)) = Proxy::for_url("https://s3.example", &variable) else { return false };
        assert!(proxy.uri.authority().is_some_and(|it| !it.as_str().contains('@')), "{}", proxy.uri);
        true
    })]);
}
