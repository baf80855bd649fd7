//! The names of this machine's Unix users. The functions block, and find nothing if their source is unavailable.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

const LOCAL_ACCOUNTS: &str = "/etc/passwd";

/// The names of the users `keys`, by id. A key is an id or a name. A directory server can delay this indefinitely.
pub fn look_up(keys: impl IntoIterator<Item = String>) -> BTreeMap<u32, String> {
    let keys = Vec::from_iter(keys);
    // Without a key, `getent` would list all users.
    if keys.is_empty() {
        return BTreeMap::new();
    }
    // Unlike a call from a static binary, `getent` also finds the users of LDAP.
    let output = Command::new("getent").arg("passwd").args(keys).stdin(Stdio::null()).output();
    output.map(|output| parse(&output.stdout)).unwrap_or_default()
}

/// The names of all users of `/etc/passwd`, by id.
pub fn list_local() -> BTreeMap<u32, String> {
    parse(&std::fs::read(LOCAL_ACCOUNTS).unwrap_or_default())
}

/// Reads lines in the format of passwd(5). As for `ls -l`, the first name of an id counts.
fn parse(text: &[u8]) -> BTreeMap<u32, String> {
    let parse_line = |line: &str| {
        let mut fields = line.split(':');
        let name = fields.next()?.to_owned();
        let uid: u32 = fields.nth(1)?.parse().ok()?;
        Some((uid, name))
    };
    let mut names = BTreeMap::new();
    for (uid, name) in String::from_utf8_lossy(text).lines().filter_map(parse_line) {
        names.entry(uid).or_insert(name);
    }
    names
}

#[cfg(test)]
mod tests {
    use dbfs_tests::fuzz::{Target, run};

    use super::*;

    const ACCOUNTS: &str = "ann:x:1001:100:Ann:/home/ann:/bin/sh\nbroken\nalias:x:1001:100::/:/bin/sh\n";

    #[test]
    fn accounts_are_found_by_id() {
        assert_eq!(parse(ACCOUNTS.as_bytes()), BTreeMap::from([(1001, "ann".to_owned())]));
    }

    #[test]
    fn fuzzed_name_is_one_field() {
        run(&[Target::parser("accounts", [ACCOUNTS], |bytes| {
            let names = parse(bytes);
            assert!(names.values().all(|name| !name.contains([':', '\n'])));
            !names.is_empty()
        })]);
    }
}
