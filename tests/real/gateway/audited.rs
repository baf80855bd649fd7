//! No interface serves an audited read without its record, and no user evicts the records of an administrator.

use dbfs_tests::{Installation, Role, Shape, until};

use super::{Site, content, gateway_urls};
use crate::clients::connect_with_profile;
use crate::fail_points::restart_all;
use crate::interfaces::s3::S3;
use crate::mount::Mode;
use crate::mount::driver::{Driver, block_on};
use crate::settings::{Overrides, SMALL_SEGMENTS};
use crate::sharing::actor::Actor;

const FULL_DISK: Overrides = &[("DBFS__SUPERNODE__LIMITS__DISK_RESERVE_BYTES", "1000TiB")];
const SMALL_LOG: Overrides =
    &[("DBFS__SUPERNODE__LIMITS__AUDIT_BYTES_MAX", "64KiB"), ("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "200ms")];

#[test]
fn full_metadata_disk_refuses_only_audited_reads() {
    let shape = Shape { supernodes: 3, clusters: 1, nodes: 1 };
    let installation = Installation::start_with_gateways(shape, 1, SMALL_SEGMENTS);
    let mut site = Site::new(installation.caller(), gateway_urls(&installation), installation);
    let admin = Actor::admin(&site.installation);
    admin.ok("bucket create secret");
    admin.ok("bucket set secret --audit-reads true");
    for (path, length) in [("secret/small", 10), ("secret/large", 100_000), ("secret/old", 10), ("admin/open", 10)] {
        site.web.send("PUT", &format!("/api/v1/files/{path}"), content(length)).expect(201);
    }
    admin.ok("snapshot create secret one");
    let link = admin.rows("share /secret/small").remove(0)["url"].as_str().unwrap().to_owned();
    admin.add_user(&site.installation, "ann");

    restart_all(&mut site.installation, Role::Supernode, FULL_DISK);
    until("the disk to count as full", || site.run("cat /secret/small").code == 7);
    for path in ["/secret/large", "/secret@one/small"] {
        assert!(admin.exits(7, &format!("cat {path}")).err.contains("this read is audited"));
    }
    for target in ["/api/v1/files/secret/small", "/dav/secret/large"] {
        site.web.get(target).expect(507);
    }
    site.anonymous(0).get(&link[link.find("/s/").unwrap()..]).expect(507);
    let s3 = S3::new(&site.installation.s3_url(0), "secret", &site.key);
    s3.send("GET", "small", &[], b"").expect(507);
    s3.send("HEAD", "small", &[], b"").expect(200);
    let client = block_on(connect_with_profile(site.installation.scratch()));
    let mount = Driver::attach(&client, "/secret".parse().unwrap(), Mode::Shared, |_| {}).unwrap();
    assert!(mount.read("small").is_err());
    mount.remove("old").unwrap();
    mount.unmount();
    // One batch asks for both files.
    assert_ne!(
        site.run(&format!("download /secret/small /admin/open {}/", site.installation.scratch().display())).code,
        0
    );
    assert_eq!(std::fs::read(site.installation.scratch().join("open")).unwrap(), content(10));
    assert!(!site.installation.scratch().join("small").exists());
    admin.log_in(&site.installation, "ann", crate::rights::calls::PASSWORD).ok("list /ann");
    admin.ok("delete /secret/large");

    restart_all(&mut site.installation, Role::Supernode, &[]);
    until("audited reads to work again", || site.run("cat /secret/small").code == 0);
    let served = admin.column("path", "audit --action download");
    assert!(!served.is_empty() && served.iter().all(|path| path == "/secret/small"), "{served:?}");
}

#[test]
fn copies_and_grants_of_a_user_evict_no_grant_of_an_administrator() {
    let site = Site::start(1, SMALL_LOG);
    let admin = Actor::admin(&site.installation);
    let ann = admin.add_user(&site.installation, "ann");
    admin.ok("grant add /admin --user ann --rights read");
    let directory = format!("/ann/{}", vec!["d".repeat(200); 4].join("/"));
    ann.ok(&format!("mkdir {directory}"));
    std::fs::write(site.installation.scratch().join("file"), "x").unwrap();
    ann.ok("upload file /ann/file");
    ann.ok("grant add /ann/file --user admin --rights read");
    for number in 0..16 {
        ann.ok(&format!("cp /ann/file {directory}/{number}"));
        ann.ok(&format!("grant add {directory}/{number} --user admin --rights read"));
    }
    let granted = |user: &str| admin.column("path", &format!("audit --action grant.add --user {user}"));
    until("the log to be trimmed", || !granted("ann").contains(&"/ann/file".to_owned()));
    assert_eq!(granted("admin"), ["/admin"]);
}
