//! The owners, modes and ACLs of the local entries that a download or a sync creates or replaces (P9).

use proto::acl::{ACCESS_XATTR, Acl, DEFAULT_XATTR, NT_XATTR};
use rustix::fs::XattrFlags;

use super::Scenario;

/// The group has no rights, but the mode shows the mask.
const SHARED: &str = "u::rw-,u:7:rw-,g::---,m::rw-,o::---";

impl Scenario<'_> {
    fn modes(&self, tree: &str) -> String {
        self.shell(&format!("find {tree} -mindepth 1 -printf '%P %m\\n' | sort")).replace('\n', ",")
    }

    fn set_xattr(&self, path: &str, name: &str, value: &[u8]) {
        rustix::fs::setxattr(self.directory.join(path), name, value, XattrFlags::empty()).unwrap();
    }

    fn xattr(&self, path: &str, name: &str) -> Option<Vec<u8>> {
        client::download::local_access::read_xattr(&self.directory.join(path), name).unwrap()
    }

    fn set_acl(&self, path: &str, name: &str, text: &str) {
        self.set_xattr(path, name, &text.parse::<Acl>().unwrap().to_xattr());
    }

    /// The owner, the group, the mode and the ACL.
    fn access(&self, path: &str) -> String {
        let acl = self.xattr(path, ACCESS_XATTR).map(|value| Acl::from_xattr(&value).unwrap().to_string());
        format!("{} {}", self.shell(&format!("stat -c '%u:%g %a' {path}")).trim(), acl.unwrap_or_default())
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

pub(super) fn new_entries_get_at_most_their_stored_modes(case: &Scenario<'_>) {
    case.shell("mkdir -p s/home s/ro; cd s; echo 1 | tee key run acl home/f ro/f");
    case.shell("cd s; chmod 600 key home/f; chmod 700 run home; chmod 400 ro/f; chmod 500 ro; chmod 755 .");
    case.set_acl("s/acl", ACCESS_XATTR, SHARED);
    case.ok("upload -r --preserve s @/t");
    case.shell("mkdir inherits");
    case.set_acl("inherits", DEFAULT_XATTR, "u::rwx,u:7:rwx,g::rwx,m::rwx,o::rwx");
    let all = "acl 600,home 700,home/f 600,key 600,ro 500,ro/f 400,run 700,";
    let included = "home 700,home/f 600,ro 500,ro/f 400,";
    for (line, tree, expected) in [
        ("download -r @/t a", "a", all),
        ("download -r @/t a", "a", all),
        ("sync @/t b --down", "b", all),
        ("download -r @/t inherits", "inherits", all),
        ("download -r @/t c --include f", "c", included),
        ("sync @/t d --down --include f", "d", included),
        ("download @/t/key e/key", "e", "key 600,"),
        ("download @/t/[ak]* f/", "f", "acl 600,key 600,"),
    ] {
        case.ok(line);
        assert_eq!(case.modes(tree), expected, "{line}");
    }
    case.ok("upload --meta posix.mode=6700 s/key @/t/ro/new");
    assert_eq!(case.sync("@/t b --down"), ["download missing b/ro/new"]);
    assert_eq!(case.shell("stat -c %a b/ro b/ro/new"), "500\n700\n");
    case.ok("upload s/key @/plain");
    case.ok("download @/plain plain");
    assert_eq!(case.shell("stat -c %a plain"), case.shell("touch usual; stat -c %a usual"));
    case.shell("chmod -R u+w .");
}

pub(super) fn open_local_directory_does_not_expose_a_private_one(case: &Scenario<'_>) {
    case.shell("mkdir -p s/home/sub a/home b/home; echo 1 > s/home/sub/f; chmod 700 s/home; chmod 755 a/home b/home");
    case.ok("upload -r --preserve s @/t");
    for (line, tree) in [("download -r @/t a", "a"), ("sync @/t b --down", "b")] {
        case.ok(line);
        assert_eq!(case.modes(tree), "home 755,home/sub 700,home/sub/f 600,", "{line}");
    }
}

pub(super) fn replaced_file_keeps_its_owner_mode_and_acl(case: &Scenario<'_>) {
    case.shell("mkdir s; echo new | tee s/acl s/private; chmod 755 s/*");
    case.ok("upload -r --preserve s @/t");
    for (number, line) in ["download @/t/* #/", "download -r @/t #", "sync @/t # --down"].iter().enumerate() {
        let tree = format!("d{number}");
        case.shell(&format!("mkdir {tree}; cd {tree}; echo older | tee acl private; chmod 640 private"));
        if is_root() {
            case.shell(&format!("chown 5:6 {tree}/*"));
        }
        case.set_acl(&format!("{tree}/acl"), ACCESS_XATTR, SHARED);
        case.set_acl(&tree, DEFAULT_XATTR, "u::rwx,u:9:rwx,g::rwx,m::rwx,o::---");
        let access = || ["", "acl", "private"].map(|name| case.access(&format!("{tree}/{name}")));
        let before = access();
        for _ in 0..2 {
            case.ok(&line.replace('#', &tree));
            assert_eq!(access(), before, "{line}");
        }
        assert_eq!(case.shell(&format!("cat {tree}/*")), "new\nnew\n");
    }
    let owner = case.shell("stat -c %u:%g d0/acl");
    case.ok("download -r --preserve @/t d0");
    assert_eq!(case.access("d0/acl"), format!("{} 755 ", owner.trim()));
}

pub(super) fn owner_that_cannot_be_kept_keeps_its_rights(case: &Scenario<'_>) {
    if is_root() {
        case.shell("echo new > f; echo old > theirs; chown 5:6 theirs; chmod 640 theirs");
        case.ok("upload f @/");
        Scenario { dropped_capabilities: "-chown", ..case.clone() }.ok("download @/f theirs");
        assert_eq!(case.access("theirs"), "0:0 660 u::rw-,u:5:rw-,g::---,g:6:r--,m::rw-,o::---");
    }
}

pub(super) fn changed_executable_bit_reaches_a_replaced_file(case: &Scenario<'_>) {
    case.shell("mkdir s; echo 1 > s/f");
    for change in ["true", "echo 22 > s/f; chmod +x s/f", "chmod -x s/f"] {
        case.shell(change);
        case.sync("s @/t --up");
        case.sync("@/t d --down");
        assert_eq!(case.modes("d"), case.modes("s"), "{change}");
    }
}

pub(super) fn new_content_keeps_the_windows_acl(case: &Scenario<'_>) {
    case.shell("echo 1 > f");
    case.ok("upload --meta posix.nt-acl=AAE= f @/f");
    for line in ["upload f @/f", "upload --preserve f @/f", "sync f @/f --up", "sync f @/f --up --preserve"] {
        case.shell("echo 1 >> f");
        case.ok(line);
        assert!(case.ok("stat --json @/f").contains("AAE="), "{line}");
    }
}

pub(super) fn preserve_carries_the_windows_acl(case: &Scenario<'_>) {
    if !is_root() {
        return;
    }
    let acls = |tree: &str| ["", "f"].map(|name| case.xattr(&format!("{tree}/{name}"), NT_XATTR));
    let set = |value: &[u8]| ["s", "s/f"].into_iter().for_each(|path| case.set_xattr(path, NT_XATTR, value));
    case.shell("mkdir s; echo 1 > s/f");
    set(b"\0first");
    case.ok("upload -r --preserve s @/t");
    for line in ["download -r --preserve @/t d", "download -r @/t d"] {
        case.ok(line);
        assert_eq!(acls("d"), acls("s"), "{line}");
    }
    set(b"\0second");
    case.sync("s @/t --up --preserve");
    case.sync("@/t d --down --preserve");
    assert_eq!(acls("d"), [0, 1].map(|_| Some(b"\0second".to_vec())));
}

pub(super) fn refused_mode_is_a_failure(case: &Scenario<'_>) {
    if is_root() {
        case.shell("mkdir s d; echo 1 > s/f; chmod 700 s; chown 5 d");
        case.ok("upload -r --preserve s @/t");
        Scenario { dropped_capabilities: "-fowner", ..case.clone() }.exits(9, "download -r --preserve @/t d");
    }
}
