//! Shares with people, while their entries change through a mount.

use client::access::{GrantKind, Grantee, Rights};

use super::User;
use super::delegations::DELEGATING;
use super::driver::{Driver, block_on};

fn share(owner: &User, path: &str, holder: &User) {
    let grantee = Grantee::User(holder.name.clone());
    let path = owner.path(path);
    let rights = Rights::ALL.without(Rights::MANAGE);
    block_on(owner.client.grants().change_of_kind(GrantKind::Share, &path, &grantee, rights, Rights::NONE)).unwrap();
}

fn read(owner: &User, path: &str, holder: &User) -> Option<String> {
    let ran = holder.tenant.run(["cat", owner.path(path).as_str()]);
    (ran.code != 3).then(|| ran.ok().out)
}

#[test]
fn share_follows_moves_and_saves_but_not_a_new_entry() {
    let bob = User::new("share-holder");
    User::in_each_mode("share-owner", |ann, mode| {
        for path in ["a/hr/pay", "a/doc", "a/note"] {
            ann.upload(path, b"old");
        }
        for path in ["a/hr", "a/doc", "a/note"] {
            share(ann, path, &bob);
        }
        let mount = ann.mount(mode);
        mount.rename("a", "b").unwrap();
        mount.write("b/.doc.swp", b"replaced").unwrap();
        mount.rename("b/.doc.swp", "b/doc").unwrap();
        mount.rename("b/doc", "b/doc~").unwrap();
        mount.write("b/doc", b"saved").unwrap();
        mount.remove("b/doc~").unwrap();
        mount.sync().unwrap();
        assert_eq!(["b/hr/pay", "b/doc"].map(|path| read(ann, path, &bob).unwrap()), ["old", "saved"]);

        for path in ["b/hr/pay", "b/hr", "b/note"] {
            mount.remove(path).unwrap();
        }
        mount.make_directory("b/hr").unwrap();
        for path in ["b/hr/pay", "b/note"] {
            mount.write(path, b"secret").unwrap();
        }
        mount.unmount();
        assert_eq!(["b/hr/pay", "b/note"].map(|path| read(ann, path, &bob)), [None, None]);
    });
}

#[test]
fn holders_mount_does_not_reach_the_next_directory() {
    let bob = User::new("delegated-holder");
    User::in_modes(&DELEGATING, "delegated-owner", |ann, mode| {
        ann.upload("hr/pay", b"old");
        share(ann, "hr", &bob);
        let mount = Driver::attach(&bob.client, ann.path(""), mode, |_| {}).unwrap();
        mount.write("hr/own", b"kept").unwrap();
        assert_eq!(mount.read("hr/pay").unwrap(), b"old");
        ann.tenant.run(["delete", "-r", "--yes", ann.path("hr").as_str()]).ok();
        ann.upload("hr/pay", b"secret");
        assert!(mount.read("hr/pay").is_err() && mount.write("hr/planted", b"").and_then(|()| mount.sync()).is_err());
        assert_eq!(ann.paths(), ["hr", "hr/pay"]);
    });
}
