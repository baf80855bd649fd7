//! The command cache changes no reply and no row: each test also applies its commands to a group without the cache.

use common::ids::UploadId;
use common::random::Random;
use proto::mounts::v1::DelegationKind;

use super::*;
use crate::model::apply_context::ApplyContext;
use crate::mounts::apply::change_files;
use crate::uploads::apply::publish;

const DIRECTORIES: u64 = 6;

/// The context in which [`TestGroup::run`] applies a command.
fn context(group: &TestGroup) -> ApplyContext<'_> {
    ApplyContext { proposed_nanos: Some(proto::mounts::nanos(group.now)), ..group.context() }
}

/// Few names in few directories, so that the changes of a batch meet.
fn random_action(random: &Random, top: u64) -> Action {
    let place = || {
        let directory = if random.below(3) == 0 { top } else { CHOSEN + random.below(DIRECTORIES) };
        Some(Place { directory, name: "n".repeat(1 + 7 * random.below(4) as usize) })
    };
    match random.below(10) {
        0..3 => put(Target { place: place(), ..Target::default() }, &vec![7; random.below(200) as usize]),
        3..5 => {
            let number = CHOSEN + random.below(DIRECTORIES);
            Action::MakeDirectory(wire::MakeDirectory { place: place(), number, metadata: Vec::new() })
        }
        5..7 => Action::Rename(wire::Rename { from: place(), to: place(), ..Default::default() }),
        _ => Action::Remove(wire::Remove { place: place(), is_directory: random.below(2) == 0, ..Default::default() }),
    }
}

fn compare_random_batches(prepare: fn(&mut TestGroup), before_batch: fn(&mut TestGroup, usize)) {
    let random = Random::seeded(dbfs_tests::seed(1));
    let [mut cached, mut plain] = [(); 2].map(|()| TestGroup::new());
    for group in [&mut cached, &mut plain] {
        prepare(group);
    }
    let top = cached.inode("/ada").number;
    for batch in 0..12 {
        for group in [&mut cached, &mut plain] {
            before_batch(group, batch);
        }
        let command = cached.command_in_place(SHARED, (0..60).map(|_| random_action(&random, top)).collect());
        let expected = change_files::apply(context(&plain), &command).unwrap();
        assert_eq!(cached.run(Command::ChangeFiles(command)).unwrap(), Reply::FilesChanged(expected));
        assert_eq!(cached.dump(), plain.dump(), "batch {batch}");
    }
    cached.check_accounts();
}

#[test]
fn batch_of_changes_leaves_the_same_rows() {
    compare_random_batches(|_| {}, |_, _| {});
}

#[test]
fn quota_sees_the_earlier_changes_of_its_batch() {
    compare_random_batches(
        |group| group.tables.execute_batch("UPDATE users SET quota_bytes = 600").unwrap(),
        |_, _| {},
    );
}

#[test]
fn snapshots_and_histories_see_the_earlier_changes_of_their_batch() {
    compare_random_batches(TestGroup::enable_versioning, |group, batch| group.snapshot(&format!("s{batch}")));
}

#[test]
fn publication_that_a_recall_undoes_leaves_no_totals_or_directories() {
    let [(mut cached, command), (plain, _)] = [(); 2].map(|()| {
        let mut group = TestGroup::new();
        group.make_directory("ada", "/ada/delegated");
        let paths = ["/ada/new/a", "/ada/delegated/new/b", "/ada/delegated/new/c", "/ada/new/d"];
        let uploads: [UploadId; 4] = paths.map(|path| group.open("ada", path));
        assert_eq!(group.mount(SHARED, Step::Begin, "/ada"), "ok");
        assert!(group.delegate(SHARED, "/ada/delegated", DelegationKind::WriteBack).is_some());
        let items = uploads.iter().flat_map(|id| group.publish_command(*id, 100).items).collect();
        let command = log::Publish { items, ..group.publish_command(uploads[0], 100) };
        (group, command)
    });
    let expected = publish::apply(context(&plain), &command).unwrap();
    assert_eq!(Vec::from_iter(expected.outcomes.iter().map(|it| it.published)), [true, false, false, true]);
    assert_eq!(cached.run(Command::Publish(command)).unwrap(), Reply::Outcomes(expected));
    assert_eq!(cached.dump(), plain.dump());
}
