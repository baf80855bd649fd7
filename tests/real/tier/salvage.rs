//! `dbfs salvage` reads the chunks that only a tier has.

use dbfs_tests::{Installation, S3Server, reserve};

use super::objects::Objects;
use super::{LENGTH, ONE_NODE, TierFixture};

#[test]
fn moved_files_are_salvaged_with_the_tables_of_either_group() {
    let _admitted = reserve(2 * ONE_NODE.processes() + 1);
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[]) else { return };
    let key = tiered.encrypt();
    tiered.upload("/admin/large", LENGTH);
    tiered.upload("/admin/short", 70_000);
    tiered.set_mode("move");
    tiered.add_tier("--replace --replica-bucket second").ok();
    tiered.installation.kill_all();
    let [names, cluster] =
        ["supernode-1", "alpha-1/data/group"].map(|name| tiered.installation.data().join(name).display().to_string());
    let salvage = |arguments: &str, top: &str| {
        let target = tempfile::tempdir_in(tiered.installation.scratch()).unwrap();
        let ran = tiered.run(&format!("salvage {arguments} --key-file {key} --to {}", target.path().display()));
        let read = |path| std::fs::read(format!("{}{top}{path}", target.path().display())).ok();
        (tiered.files.iter().filter(|(path, content)| read(*path).as_ref() == Some(content)).count(), ran)
    };
    let both = format!("{names} {cluster}");
    for (sources, top, code) in [(&both, "", 0), (&names, "", 0), (&cluster, "/lost+found", 9)] {
        let (saved, ran) = salvage(sources, top);
        assert_eq!((saved, ran.code), (2, code), "{ran:?}");
    }
    let (saved, ran) = salvage(&format!("{both} --no-tiers"), "");
    assert_eq!((saved, ran.code), (0, 9), "{ran:?}");

    let (name, content) = tiered.objects.read_all("chunks").into_iter().max_by_key(|(_, it)| it.len()).unwrap();
    tiered.objects.put_damaged(&name, &content);
    let (saved, ran) = salvage(&both, "");
    assert!(saved == 1 && ran.out.contains("not salvaged: /admin/large: tier cold"), "{ran:?}");

    Objects::open(&tiered.server, S3Server::SECOND_BUCKET).put(&name, &content);
    let target = Installation::start_with(ONE_NODE, &[]);
    target.run(["salvage", &names, &cluster, "--key-file", &key, "--to", "/"]).ok();
    tiered.installation = target;
    tiered.assert_readable();
}
