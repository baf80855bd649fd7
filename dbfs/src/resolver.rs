//! Keeps the host's NSS modules out of the static program, and resolves the names that they would have supplied.
//!
//! A static glibc still loads the modules that `/etc/nsswitch.conf` lists. They bring the host's C library into the
//! process, and crash it. Only `files` and `dns` are part of glibc itself, since version 2.34.
//!
//! Several libraries resolve names, so `build.rs` makes the linker route all their calls of `getaddrinfo` through here.
#![allow(unsafe_code, reason = "the resolver has only a C interface")]

use std::ffi::{CStr, CString, c_char, c_int};
use std::net::{IpAddr, Ipv4Addr};

use libc::addrinfo;

const NSS_CONFIG: &str = "/etc/nsswitch.conf";
/// The NSS modules that resolve the machine's own name.
const OWN_NAME_MODULES: [&str; 2] = ["myhostname", "resolve"];

unsafe extern "C" {
    /// The `getaddrinfo` of the C library.
    fn __real_getaddrinfo(
        name: *const c_char,
        service: *const c_char,
        hints: *const addrinfo,
        found: *mut *mut addrinfo,
    ) -> c_int;
}

/// Restricts a static glibc to its built-in sources. Call it before the first thread starts.
pub(crate) fn disable_modules() {
    #[cfg(target_env = "gnu")]
    if cfg!(target_feature = "crt-static") {
        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
        }
        let accounts = [c"passwd", c"group", c"initgroups", c"shadow", c"gshadow", c"aliases", c"publickey"];
        let network = [c"hosts", c"networks", c"services", c"protocols", c"ethers", c"rpc", c"netgroup"];
        for database in accounts.into_iter().chain(network) {
            let sources = if database == c"hosts" { c"files dns" } else { c"files" };
            // SAFETY: both strings end with NUL, and no other thread uses the resolver yet.
            unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        }
    }
}

/// `getaddrinfo`, with [`local_address`] for the names that it does not find.
///
/// # Safety
/// The same as for `getaddrinfo`.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_getaddrinfo(
    name: *const c_char,
    service: *const c_char,
    hints: *const addrinfo,
    found: *mut *mut addrinfo,
) -> c_int {
    // SAFETY: every name below ends with NUL, and the other arguments are the caller's.
    let look_up = |name: *const c_char| unsafe { __real_getaddrinfo(name, service, hints, found) };
    let code = look_up(name);
    if name.is_null() || !matches!(code, libc::EAI_NONAME | libc::EAI_NODATA | libc::EAI_AGAIN) {
        return code;
    }
    // SAFETY: the name is not null, and ends with NUL.
    let address = local_address(&unsafe { CStr::from_ptr(name) }.to_string_lossy());
    address.and_then(|address| CString::new(address.to_string()).ok()).map_or(code, |text| look_up(text.as_ptr()))
}

/// The address of `name`, if it is reserved for loopback (RFC 6761), or if it is the machine's own name and the host is
/// configured to resolve that.
fn local_address(name: &str) -> Option<IpAddr> {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
    if name.trim_end_matches(".localdomain").rsplit('.').next() == Some("localhost") {
        return Some(loopback);
    }
    let is_own = name.eq_ignore_ascii_case(&role::config::host())
        && resolves_own_name(&std::fs::read_to_string(NSS_CONFIG).unwrap_or_default());
    is_own.then(|| install::machine::address::primary().unwrap_or(loopback))
}

fn resolves_own_name(nss_config: &str) -> bool {
    let lines = nss_config.lines().filter_map(|line| line.split('#').next()?.split_once(':'));
    let mut sources = lines.filter(|(database, _)| database.trim() == "hosts").flat_map(|(_, sources)| {
        // A source may be followed by actions, as in `resolve[!UNAVAIL=return]`.
        sources.split([' ', '\t', '[', ']'])
    });
    sources.any(|source| OWN_NAME_MODULES.contains(&source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_below_localhost_are_loopback() {
        for name in ["localhost", "S3.Localhost.", "a.b.localhost", "localhost.localdomain"] {
            assert_eq!(local_address(name), Some(Ipv4Addr::LOCALHOST.into()), "{name}");
        }
        for name in ["", "not-localhost", "localhost.example.org"] {
            assert_eq!(local_address(name), None, "{name}");
        }
    }

    #[test]
    fn own_name_needs_a_module_for_hosts() {
        assert!(resolves_own_name("passwd: files\nhosts:\tfiles myhostname dns\n"));
        assert!(resolves_own_name(" hosts : resolve[!UNAVAIL=return] dns"));
        assert!(!resolves_own_name("hosts: files dns # myhostname\n#hosts: resolve\nnetworks: myhostname"));
    }
}
