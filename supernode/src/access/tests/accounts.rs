//! Users, passwords, keys, and retried requests.

use common::ids::UploadId;
use common::lifecycle::Session;
use common::time::ClusterTime;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;

use crate::machine::fixture::{ALPHA, TestGroup, WINDOW_MILLIS, user_command};
use crate::model::access::{key, revocation, user};
use crate::model::buckets::bucket;
use crate::model::uploads::session;
use crate::uploads;
use crate::uploads::apply::open_upload::precheck as precheck_upload;

fn set_password(bench: &mut TestGroup, caller: &str, user_id: u64) -> String {
    let caller = Some(bench.caller(caller));
    bench.code(Command::SetPassword(log::SetPassword { caller, user_id, password_hash: "another".to_owned() }))
}

#[test]
fn a_user_owns_the_bucket_of_their_name() {
    let bench = TestGroup::new();
    assert_eq!(bench.bucket("ada").owner, bench.user("ada").id);
    assert_eq!(user::after(&bench.tables, "", 10).unwrap().len(), 3);
}

#[test]
fn users_are_made_by_administrators_once() {
    let mut bench = TestGroup::new();
    let root = bench.caller("root");
    let ada = bench.caller("ada");
    let by = |name: &str, caller| Command::CreateUser(user_command(name, false, false, Some(caller)));
    assert_eq!(bench.code(by("eve", ada)), "E_DENIED");
    assert_eq!(bench.code(by("ada", root)), "E_USER_EXISTS");
    assert_eq!(bench.code(by("a/b", root)), "E_USER_NAME");
    assert_eq!(bench.code(by("eve", root)), "ok");
    let nobody = log::Caller::default();
    assert_eq!(bench.code(by("mal", nobody)), "E_TOKEN_REVOKED");
}

#[test]
fn only_administrators_set_the_replication_factor() {
    let mut bench = TestGroup::new();
    let set = |bench: &TestGroup, caller: &str, name: &str, copies| {
        let (caller, name) = (Some(bench.caller(caller)), name.to_owned());
        Command::SetBucket(log::SetBucket { caller, name, copies })
    };
    let opened = |bench: &mut TestGroup, path: &str| {
        let opening = bench.open_command("ada", path);
        let foreseen = precheck_upload(bench.context(), &opening).unwrap().unwrap();
        let Ok(Reply::Upload(upload)) = bench.run(Command::OpenUpload(opening)) else { panic!("{path}") };
        assert_eq!(upload.copies, foreseen.copies);
        upload.copies
    };
    assert_eq!(opened(&mut bench, "/ada/a"), 2);
    for (caller, name, copies, code) in [
        ("ada", "ada", 3, "E_DENIED"),
        ("root", "nobody", 3, "E_BUCKET_NOT_FOUND"),
        ("root", "ada", 0, "E_COPIES"),
        ("root", "ada", 6, "E_COPIES"),
        ("root", "ada", 3, "ok"),
    ] {
        assert_eq!(bench.code(set(&bench, caller, name, copies)), code);
    }
    assert_eq!(opened(&mut bench, "/ada/b/c"), 3);
    assert_eq!(bucket::count_with_one_copy(&bench.tables).unwrap(), 0);
    assert_eq!(bench.code(set(&bench, "root", "ada", 1)), "ok");
    assert_eq!(bucket::count_with_one_copy(&bench.tables).unwrap(), 1);
}

#[test]
fn only_administrators_set_user_quotas() {
    let mut bench = TestGroup::new();
    let set = |bench: &TestGroup, caller: &str, user_id, quota_bytes| {
        Command::SetQuota(log::SetQuota { caller: Some(bench.caller(caller)), user_id, quota_bytes })
    };
    let ada = bench.user("ada").id.get();
    for (caller, user_id, quota, code) in [
        ("ada", ada, None, "E_DENIED"),
        ("root", 999, None, "E_USER_NOT_FOUND"),
        ("root", ada, Some(10), "ok"),
        ("root", ada, Some(0), "ok"),
        ("root", ada, None, "ok"),
    ] {
        let before = bench.user("ada").quota_bytes;
        assert_eq!(bench.code(set(&bench, caller, user_id, quota)), code);
        assert_eq!(bench.user("ada").quota_bytes, if code == "ok" { quota } else { before });
    }
    assert_eq!(bench.user("bob").quota_bytes, None);
}

#[test]
fn the_first_administrator_is_made_once() {
    let mut bench = TestGroup::new();
    let again = bench.run(Command::CreateUser(user_command("other", true, true, None)));
    assert_eq!(again, Ok(Reply::UserMade(log::UserMade { user_id: None })));
    assert!(user::by_name(&bench.tables, "other").unwrap().is_none());
}

#[test]
fn password_change_revokes_old_tokens() {
    let mut bench = TestGroup::new();
    let old = bench.caller("ada");
    let ada = old.user_id;
    assert_eq!(set_password(&mut bench, "bob", ada), "E_DENIED");
    assert_eq!(set_password(&mut bench, "ada", ada), "ok");
    assert_eq!(bench.user("ada").password_hash, "another");
    let mut opening = bench.open_command("ada", "/ada/x");
    opening.caller = Some(old);
    assert_eq!(bench.code(Command::OpenUpload(opening)), "E_TOKEN_REVOKED");
    assert_eq!(bench.make_directory("ada", "/ada/d"), "ok");
    assert_eq!(set_password(&mut bench, "root", ada), "ok");
    assert_eq!(set_password(&mut bench, "root", 999), "E_USER_NOT_FOUND");
}

#[test]
fn role_change_needs_an_administrator_and_keeps_the_last_one() {
    let mut bench = TestGroup::new();
    assert_eq!(bench.set_role("ada", "ada", true), "E_DENIED");
    assert_eq!(bench.set_role("root", "root", false), "E_LAST_ADMIN");
    let (ada, root) = (bench.caller("ada"), bench.caller("root"));
    assert_eq!(bench.set_role("root", "ada", true), "ok");
    assert_eq!(bench.caller("ada"), ada, "existing logins remain valid after a promotion");
    assert_eq!(bench.set_role("ada", "root", false), "ok");
    assert_ne!(bench.caller("root"), root, "a demotion revokes existing logins");
    assert_eq!(bench.set_role("root", "bob", true), "E_DENIED");
    assert_eq!(bench.set_enabled("ada", "ada", false), "E_LAST_ADMIN");
}

#[test]
fn disabled_user_is_refused_and_the_last_administrator_stays_enabled() {
    let mut bench = TestGroup::new();
    assert_eq!(bench.set_enabled("root", "root", false), "E_LAST_ADMIN");
    assert_eq!(bench.set_enabled("bob", "ada", false), "E_DENIED");
    assert_eq!(bench.set_enabled("root", "ada", false), "ok");
    assert_eq!(bench.set_enabled("root", "ada", false), "ok");
    assert_eq!(bench.make_directory("ada", "/ada/d"), "E_TOKEN_REVOKED");
    assert_eq!(bench.set_enabled("root", "ada", true), "ok");
    assert_eq!(bench.make_directory("ada", "/ada/d"), "ok");
}

fn logout(caller: log::Caller, login_id: Option<u64>) -> Command {
    let user_id = caller.user_id;
    Command::Logout(log::Logout { caller: Some(caller), user_id, login_id, expires_millis: 5_000 })
}

fn code_for(bench: &mut TestGroup, caller: log::Caller) -> String {
    let command = log::MakeDirectory { caller: Some(caller), ..bench.directory_command("ada", "/ada/d") };
    bench.code(Command::MakeDirectory(command))
}

#[test]
fn a_logout_ends_one_login_or_all() {
    let mut bench = TestGroup::new();
    let [lost, kept] = [7, 8].map(|login_id| log::Caller { login_id, ..bench.caller("ada") });
    let of_bob = log::Caller { login_id: 7, ..bench.caller("bob") };
    assert_eq!(bench.code(logout(lost, Some(7))), "ok");
    assert_eq!(code_for(&mut bench, lost), "E_TOKEN_REVOKED");
    assert_eq!(code_for(&mut bench, kept), "ok");
    assert_eq!(bench.code(logout(of_bob, Some(9))), "ok", "a login of another user with the same number");
    let by_bob = Command::Logout(log::Logout { caller: Some(of_bob), user_id: lost.user_id, ..log::Logout::default() });
    assert_eq!(bench.code(by_bob), "E_DENIED");
    assert_eq!(bench.code(logout(kept, None)), "ok");
    assert_eq!(code_for(&mut bench, kept), "E_TOKEN_REVOKED");
    let fresh = log::Caller { login_id: 7, ..bench.caller("ada") };
    assert_eq!(code_for(&mut bench, fresh), "ok");
}

/// The holder of a revoked token cannot see or abort uploads that the user began later.
#[test]
fn revoked_login_can_see_and_abort_only_its_own_uploads() {
    let mut bench = TestGroup::new();
    let lost = bench.caller("ada");
    let own = bench.open("ada", "/ada/x");
    let continued = bench.open_command("ada", "/ada/y");
    let taken_over = bench.open_with(continued.clone()).unwrap();
    assert_eq!(set_password(&mut bench, "root", lost.user_id), "ok");
    let next = log::Caller { login_id: 2, ..bench.caller("ada") };
    let opening = log::OpenUpload { caller: Some(next), ..bench.open_command("ada", "/ada/z") };
    let later = bench.open_with(opening).unwrap();
    let again = log::OpenUpload { caller: Some(next), ..continued };
    assert_eq!(bench.open_with(again).unwrap(), taken_over);
    for (id, may) in [(own, true), (later, false), (taken_over, false), (UploadId::new(999), false)] {
        let holder = user::holder(&bench.tables, lost).unwrap();
        assert_eq!(uploads::read::get(&bench.tables, holder, id).is_ok(), may, "{id}");
        let abort = log::AbortUpload { caller: Some(lost), upload_id: id.get(), ..log::AbortUpload::default() };
        let code = bench.code(Command::AbortUpload(abort));
        assert_eq!(code, if may { "ok" } else { "E_TOKEN_REVOKED" }, "{id}");
    }
    assert_eq!(bench.state(later), Session::Open);
}

/// The revocations that chunkservers receive: (user, login, generation).
fn revocations(bench: &TestGroup, known: u64) -> Vec<(u64, Option<u64>, u64)> {
    let rows = revocation::after(&bench.tables, known, 10_000).unwrap();
    assert!(rows.is_sorted_by_key(|row| row.sequence));
    rows.iter().map(|row| (row.user.get(), row.login, row.generation)).collect()
}

#[test]
fn every_revocation_is_listed_for_chunkservers() {
    let mut bench = TestGroup::new();
    let (ada, bob) = (bench.caller("ada").user_id, bench.caller("bob").user_id);
    assert_eq!(bench.code(logout(bench.caller("ada"), Some(1))), "ok");
    assert_eq!(bench.set_enabled("root", "bob", false), "ok");
    assert_eq!(revocations(&bench, 0), [(ada, Some(1), 0), (bob, None, 2)]);
    assert_eq!(set_password(&mut bench, "root", ada), "ok");
    assert_eq!(revocations(&bench, 0), [(bob, None, 2), (ada, None, 2)], "one row covers all logins");
    assert_eq!(revocations(&bench, 2), [(ada, None, 2)]);
    // A revocation of all logins is kept forever. A revocation of one login is deleted once its tickets have expired.
    let later = log::Caller { login_id: 2, ..bench.caller("ada") };
    assert_eq!(bench.code(logout(later, Some(2))), "ok");
    bench.now = 5_001;
    let latest = log::Caller { login_id: 3, ..later };
    assert_eq!(bench.code(logout(latest, Some(3))), "ok");
    assert_eq!(revocations(&bench, 3), [(ada, Some(3), 0)]);
    assert_eq!(revocations(&bench, 0).len(), 3);
}

#[test]
fn too_many_single_logouts_end_all_logins_of_the_user() {
    let mut bench = TestGroup::new();
    let ada = bench.caller("ada");
    for login_id in 10..1_010 {
        assert_eq!(bench.code(logout(log::Caller { login_id, ..ada }, Some(login_id))), "ok");
    }
    assert_eq!(code_for(&mut bench, ada), "ok");
    assert_eq!(bench.code(logout(ada, Some(ada.login_id))), "ok");
    assert_eq!(revocations(&bench, 0), [(ada.user_id, None, 2)]);
    assert_eq!(code_for(&mut bench, log::Caller { login_id: 5, ..ada }), "E_TOKEN_REVOKED");
}

/// Builds a command that deletes `path`, with a fixed idempotency key.
fn keyed_delete(bench: &TestGroup, path: &str) -> log::Command {
    let deletion = log::Delete { trash_keep_millis: 1, ..bench.delete_command("ada", path) };
    bench.keyed("ada", [5; 16], Command::Delete(deletion))
}

#[test]
fn a_request_with_a_key_is_applied_once() {
    let mut bench = TestGroup::new();
    bench.put("ada", "/ada/x");
    bench.put("ada", "/ada/y");
    let asked = keyed_delete(&bench, "/ada/x");
    let first = bench.apply(asked.clone());
    assert!(first.refusal.is_none());
    // A new file appears at the path. The late duplicate must not delete it.
    bench.put("ada", "/ada/x");
    assert_eq!(bench.apply(asked.clone()), first);
    assert_eq!(bench.count("files"), 2);
    // Another command under the same key does not get the stored reply.
    let other = keyed_delete(&bench, "/ada/y");
    assert_eq!(bench.apply(other).refusal.unwrap().code, "E_KEY_REUSED");
    assert_eq!(bench.count("files"), 2);
    // Once the reply is deleted, its key is refused, and the command is not applied.
    bench.now += WINDOW_MILLIS + 60_001;
    bench.run(bench.forget_command(&[], 0, 10)).unwrap();
    assert_eq!(bench.count("requests"), 0);
    assert_eq!(bench.apply(asked).refusal.unwrap().code, "E_KEY_EXPIRED");
    assert_eq!(bench.count("files"), 2);
}

#[test]
fn leaders_with_different_windows_apply_a_key_once() {
    let mut bench = TestGroup::new();
    bench.put("ada", "/ada/x");
    bench.now = 500_000;
    let asked = keyed_delete(&bench, "/ada/x");
    assert!(bench.apply(asked.clone()).refusal.is_none());
    bench.put("ada", "/ada/x");
    let opening = bench.open_command("ada", "/ada/z");
    let upload = bench.open_with(opening.clone()).unwrap();
    bench.abort("ada", upload).unwrap();
    session::set_recorded(&bench.tables, upload).unwrap();
    // A leader with a short dedupe window deletes the session and the reply.
    bench.now += 2_000;
    let forget = |refused_before: u64| {
        Command::Forget(log::Forget {
            keys_refused_before_millis: refused_before,
            upload_ids: vec![upload.get()],
            keys_limit: 10,
            closed_up_to: upload.get(),
        })
    };
    bench.run(forget(bench.now - 1_000)).unwrap();
    assert_eq!(bench.count("requests"), 0);
    assert!(session::by_id(&bench.tables, upload).unwrap().is_none());
    // The next leader has a long window, but cannot lower the committed cutoff for old keys.
    bench.run(forget(bench.now - WINDOW_MILLIS)).unwrap();
    assert_eq!(bench.apply(asked).refusal.unwrap().code, "E_KEY_EXPIRED");
    assert_eq!(bench.code(Command::OpenUpload(opening)), "E_KEY_EXPIRED");
    assert_eq!(bench.count("files"), 1);
    // No leader can raise the cutoff so far that it refuses keys created after the command.
    bench.run(forget(u64::MAX)).unwrap();
    bench.now += 1;
    let fresh = keyed_delete(&bench, "/ada/x");
    assert!(bench.apply(fresh).refusal.is_none());
}

#[test]
fn retry_with_a_request_digest_finds_a_reply_from_before_the_upgrade() {
    let mut bench = TestGroup::new();
    bench.put("ada", "/ada/x");
    let mut command = keyed_delete(&bench, "/ada/x");
    let first = bench.apply(command.clone());
    assert_eq!((&first.refusal, &first.rpc_reply), (&None, &None));
    command.dedupe.as_mut().unwrap().request_digest = vec![1; 32].into();
    assert_eq!(bench.apply(command), first);
}

/// Fills the reply store with refused deletions of long paths, each under its own key.
#[test]
fn the_replies_to_one_user_take_a_bounded_space() {
    let mut bench = TestGroup::new();
    let long = format!("/ada/{}", vec!["x".repeat(250); 10].join("/"));
    let ask = |bench: &mut TestGroup, key: u64, born: u64| {
        let mut command = keyed_delete(bench, &long);
        let dedupe = command.dedupe.as_mut().unwrap();
        dedupe.key = u128::from(key).to_be_bytes().to_vec().into();
        dedupe.key_born_millis = born;
        bench.apply(command).refusal.unwrap().code
    };
    let begun = bench.now;
    for key in 0..200 {
        bench.now += 1;
        let born = bench.now;
        assert_eq!(ask(&mut bench, key, born), "E_NOT_FOUND");
    }
    let kept = bench.count("requests");
    assert!((60..90).contains(&kept), "{kept} replies are kept");
    bench.check_accounts();
    // A stored reply is returned. A request whose reply may have been deleted is not applied again.
    assert_eq!(ask(&mut bench, 199, begun + 200), "E_NOT_FOUND");
    assert_eq!(ask(&mut bench, 5, begun + 6), "E_KEY_EXPIRED");
    assert_eq!(ask(&mut bench, 999, begun + 6), "E_KEY_EXPIRED");
    // The keys of other users are not affected.
    let mut command = bench.keyed("bob", [5; 16], Command::MakeDirectory(bench.directory_command("bob", "/bob/d")));
    command.dedupe.as_mut().unwrap().key_born_millis = begun;
    assert_eq!(bench.apply(command).refusal, None);
    bench.now += WINDOW_MILLIS + 60_001;
    bench.run(bench.forget_command(&[], 0, 1000)).unwrap();
    assert_eq!(bench.count("requests"), 0);
    bench.check_accounts();
}

#[test]
fn keys_rotate_one_at_a_time() {
    let mut bench = TestGroup::new();
    let mut rotate = |seed: u8, replaces| {
        let command = log::RotateSigningKey { seed: vec![seed; 32].into(), replaces };
        match bench.run(Command::RotateSigningKey(command)).unwrap() {
            Reply::KeyMade(made) => made.key_id,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(rotate(1, None), Some(1));
    assert_eq!(rotate(2, None), None, "two leaders in a row: the second finds the key of the first");
    assert_eq!(rotate(2, Some(1)), Some(2));
    assert_eq!(rotate(3, Some(2)), Some(3));
    let kept: Vec<u64> = key::all(&bench.tables).unwrap().iter().map(|key| key.id.get()).collect();
    assert_eq!(kept, [3, 2]);
}

#[test]
fn disabled_user_can_still_learn_upload_outcomes() {
    let mut bench = TestGroup::new();
    let (sealed, open) = (bench.open("ada", "/ada/a"), bench.open("ada", "/ada/b"));
    let of_bob = bench.open("bob", "/bob/x");
    let ada = bench.caller("ada");
    assert_eq!(bench.set_enabled("root", "ada", false), "ok");
    assert_eq!(bench.publish(sealed, 1), "E_DENIED");
    let mut abort = |id: UploadId| {
        let command = log::AbortUpload { caller: Some(ada), upload_id: id.get(), opening: None };
        match bench.run(Command::AbortUpload(command)) {
            Ok(Reply::Upload(upload)) => (upload.state, upload.refused_code),
            Ok(other) => panic!("{other:?}"),
            Err(refusal) => (0, refusal.code().to_owned()),
        }
    };
    let code = |state: Session| u32::from(state.code());
    assert_eq!(abort(sealed), (code(Session::Refused), "E_DENIED".to_owned()));
    assert_eq!(abort(open), (code(Session::Aborted), String::new()));
    assert_eq!(abort(of_bob), (0, "E_UPLOAD_NOT_FOUND".to_owned()));
    assert_eq!(bench.make_directory("ada", "/ada/d"), "E_TOKEN_REVOKED");
    bench.check_accounts();
}

#[test]
fn uploads_that_fail_are_bounded_and_forgotten_in_any_order() {
    let mut bench = TestGroup::new();
    let open = |bench: &mut TestGroup| {
        let mut opening = bench.open_command("ada", "/ada/x");
        opening.failed_per_user_max = Some(3);
        opening.metadata = vec![log::Metadata { key: "k".to_owned(), value: "v".repeat(8000) }];
        bench.open_with(opening).map_err(|refusal| refusal.code().to_owned())
    };
    // The first session stays open, and the outcome of the second is not recorded. Neither prevents the other sessions
    // from being deleted.
    let lasting = open(&mut bench).unwrap();
    let unheard = open(&mut bench).unwrap();
    bench.abort("ada", unheard).unwrap();
    let mut ended = Vec::new();
    for _ in 0..2 {
        let id = open(&mut bench).unwrap();
        bench.abort("ada", id).unwrap();
        ended.push(id);
    }
    assert_eq!(open(&mut bench), Err("E_TOO_MANY_UPLOADS".to_owned()));
    assert_eq!(bench.count("uploads WHERE state != 1 AND length(metadata) > 0"), 0, "ended sessions keep no metadata");
    let recorded = log::AbandonedUploads {
        cluster_id: ALPHA.to_vec().into(),
        upload_ids: ended.iter().map(|id| id.get()).collect(),
    };
    bench.run(Command::AbandonedUploads(recorded)).unwrap();
    let forgettable = |bench: &TestGroup| {
        let before = ClusterTime::from_millis(bench.now.saturating_sub(WINDOW_MILLIS));
        uploads::read::prunable(&bench.tables, before, 10).unwrap()
    };
    assert!(forgettable(&bench).is_empty());
    bench.now += WINDOW_MILLIS + 60_001;
    assert_eq!(forgettable(&bench), ended);
    let ids: Vec<u64> = ended.iter().map(|id| id.get()).collect();
    bench.run(bench.forget_command(&ids, ended[1].get(), 0)).unwrap();
    bench.check_accounts();
    assert!(open(&mut bench).is_ok());
    assert_eq!(bench.state(lasting), Session::Open);
}
