//! Tests moving inline files to a cluster, including when the files change during the move or the uploads fail.

use common::ids::{UploadId, VersionId};
use common::lifecycle::Session;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use crate::machine::fixture::{ALPHA, TestGroup};
use crate::model::clusters::cluster;
use crate::model::versions::locate::ContentLocation;
use crate::model::versions::version;

const LEASE_MILLIS: u64 = 500;

fn begin(bench: &mut TestGroup, kept_bytes_max: u64) -> Vec<log::Move> {
    let moves = bench.begin_moves(kept_bytes_max, LEASE_MILLIS);
    bench.check_accounts();
    moves
}

fn versions(moves: &[log::Move]) -> Vec<VersionId> {
    moves.iter().map(|one| VersionId::new(one.version)).collect()
}

/// Publishes a move for which the cluster has sealed `content`. Returns `ok`, or the code of the refusal.
fn finish(bench: &mut TestGroup, begun: &log::Move, content: &[u8]) -> String {
    let mut command = bench.publish_command(UploadId::new(begun.upload_id), content.len() as u64);
    command.items[0].digest = blake3::hash(content).as_bytes().to_vec().into();
    let outcome = bench.run_publish(command);
    bench.check_accounts();
    outcome
}

/// Returns the version at `path` and, if its content has moved to a cluster, the version id used there.
fn find(bench: &TestGroup, path: &str) -> (VersionId, Option<u64>) {
    let found = bench.resolve("ada", path, None).unwrap();
    match found.content.holder {
        ContentLocation::Clusters(sources) => (found.version, Some(sources[0].stored_as.get())),
        ContentLocation::Unfolded(_) => panic!("the file has patches"),
        ContentLocation::Names(_) => (found.version, None),
    }
}

fn release_trash(bench: &mut TestGroup) -> Vec<u64> {
    bench.empty_trash_fully();
    let alpha = cluster::by_name(&bench.tables, "alpha").unwrap().unwrap().number;
    cluster::pending_releases(&bench.tables, alpha, 0, 10).unwrap().iter().map(|(_, version)| version.get()).collect()
}

#[test]
fn oldest_inline_files_over_the_limit_move_and_keep_their_versions() {
    let mut bench = TestGroup::new();
    bench.put_small("ada", "/ada/empty", b"");
    let [a, b, c] = ["/ada/a", "/ada/b", "/ada/c"].map(|path| bench.put_small("ada", path, b"1234"));
    assert_eq!(begin(&mut bench, 12), []);
    let moves = begin(&mut bench, 7);
    assert_eq!((versions(&moves), moves[0].copies), (vec![a, b], 2));
    assert_eq!(begin(&mut bench, 7), [], "the moves in progress suffice");
    assert_eq!(find(&bench, "/ada/a"), (a, None));
    for _ in 0..2 {
        assert_eq!(finish(&mut bench, &moves[0], b"1234"), "ok");
        assert_eq!(find(&bench, "/ada/a"), (a, Some(moves[0].upload_id)));
    }
    assert_eq!(versions(&begin(&mut bench, 0)), [c]);
    assert_eq!(bench.delete("ada", "/ada/a", false), "ok");
    assert_eq!(release_trash(&mut bench), [moves[0].upload_id], "the release uses the move's upload id");
    assert_eq!(bench.count("moves"), 2);
}

#[test]
fn a_move_undoes_no_overwrite_and_no_deletion() {
    let mut bench = TestGroup::new();
    let old = bench.put_small("ada", "/ada/replaced", b"old");
    bench.put_small("ada", "/ada/deleted", b"gone");
    let moves = begin(&mut bench, 0);
    assert_eq!(bench.delete("ada", "/ada/deleted", false), "ok");
    assert_eq!(release_trash(&mut bench), [0; 0]);
    assert_eq!(finish(&mut bench, &moves[1], b"gone"), "E_ABSENT");
    let new = bench.put_small("ada", "/ada/replaced", b"new");
    assert_eq!(finish(&mut bench, &moves[0], b"old"), "ok", "in the trash");
    assert_eq!(find(&bench, "/ada/replaced"), (new, None));
    assert_ne!(version::by_id(&bench.tables, old).unwrap().unwrap().trash_id, 0);
    assert_eq!(release_trash(&mut bench), [moves[0].upload_id]);
    assert_eq!(bench.count("moves"), 0);
}

#[test]
fn failed_move_is_retried_and_its_late_completion_is_refused() {
    let mut bench = TestGroup::new();
    let file = bench.put_small("ada", "/ada/f", b"right");
    let wrong = begin(&mut bench, 0)[0];
    assert_eq!(finish(&mut bench, &wrong, b"wrong"), "E_DIGEST");
    let late = begin(&mut bench, 0)[0];
    bench.now += LEASE_MILLIS;
    let abandoned = begin(&mut bench, 0)[0];
    assert_eq!(bench.state(UploadId::new(late.upload_id)), Session::Aborted);
    assert_eq!(finish(&mut bench, &late, b"right"), "E_UPLOAD_ABORTED");
    let command = log::AbandonedUploads { cluster_id: ALPHA.to_vec().into(), upload_ids: vec![abandoned.upload_id] };
    bench.run(Command::AbandonedUploads(command)).unwrap();
    let last = begin(&mut bench, 0)[0];
    assert_eq!(find(&bench, "/ada/f"), (file, None));
    assert_eq!(finish(&mut bench, &last, b"right"), "ok");
    assert_eq!(find(&bench, "/ada/f"), (file, Some(last.upload_id)));
}

#[test]
fn clusters_that_finish_nothing_get_a_bounded_number_of_files() {
    let mut bench = TestGroup::new();
    for number in 0..1100 {
        bench.put_small("ada", &format!("/ada/{number}"), b"x");
    }
    let batches: Vec<usize> = (0..17).map(|_| begin(&mut bench, 0).len()).collect();
    assert_eq!((batches[0], batches[16], bench.count("moves")), (64, 0, 1024));
}
