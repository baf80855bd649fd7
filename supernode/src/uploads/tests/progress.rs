//! The stored progress of resumable uploads.

use common::ids::UploadId;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;

use crate::machine::fixture::{TestGroup, WINDOW_MILLIS};
use crate::model::uploads::session;
use crate::uploads::progress;

/// Builds a command with parts at the indexes `from` and `to`. The header and each part contain the single byte `to`.
fn save_command(group: &TestGroup, user: &str, id: UploadId, from: u8, to: u8) -> log::SaveProgress {
    log::SaveProgress {
        caller: Some(group.caller(user)),
        upload_id: id.get(),
        from_offset: from.into(),
        to_offset: to.into(),
        header: vec![to].into(),
        parts: [from, to].map(|index| log::ProgressPart { index: index.into(), content: vec![to].into() }).into(),
    }
}

pub(crate) fn save(group: &mut TestGroup, user: &str, id: UploadId, from: u8, to: u8) -> String {
    group.code(Command::SaveProgress(save_command(group, user, id, from, to)))
}

#[test]
fn progress_advances_from_its_offset_and_is_deleted_with_the_session() {
    let mut group = TestGroup::new();
    let id = group.open("ada", "/ada/f");
    let codes = [(1, 2), (0, 1), (0, 3), (1, 2)].map(|(from, to)| save(&mut group, "ada", id, from, to));
    assert_eq!(codes, ["E_UPLOAD_OFFSET", "ok", "E_UPLOAD_OFFSET", "ok"]);
    assert_eq!(progress::parts(&group.tables, id, 0, 9).unwrap(), [(0, vec![1]), (1, vec![2]), (2, vec![2])]);
    assert_eq!(progress::used_bytes(&group.tables, group.user("ada").id).unwrap(), 4 * 33);
    group.publish(id, 2);
    assert_eq!(save(&mut group, "ada", id, 2, 3), "E_UPLOAD_ENDED");
    let kept = progress::of_upload(&group.tables, id).unwrap().unwrap();
    assert_eq!((kept.offset, kept.header, group.count("progress_parts")), (2, vec![1], 0));
    session::set_recorded(&group.tables, id).unwrap();
    group.now += 2 * WINDOW_MILLIS;
    group.run(group.forget_command(&[id.get()], id.get(), 0)).unwrap();
    assert_eq!(["upload_progress", "progress_totals"].map(|table| group.count(table)), [0; 2]);
}

#[test]
fn progress_needs_the_same_user_and_the_current_write_right() {
    let mut group = TestGroup::new();
    group.grant("ada", "/ada", "bob", Rights::WRITE);
    let id = group.open("bob", "/ada/f");
    let [here, elsewhere] = ["/ada", "/bob"].map(|path| group.create_key("bob", path, Rights::WRITE).unwrap());
    assert_eq!(["ada", "root", &elsewhere].map(|user| save(&mut group, user, id, 0, 0)), ["E_UPLOAD_NOT_FOUND"; 3]);
    assert_eq!(["bob:2", &here].map(|user| save(&mut group, user, id, 0, 0)), ["ok"; 2]);
    group.grant("ada", "/ada", "bob", Rights::READ);
    assert_eq!(save(&mut group, "bob", id, 0, 1), "E_UPLOAD_NOT_FOUND");
}

#[test]
fn progress_is_bounded() {
    let mut group = TestGroup::new();
    let id = group.open("ada", "/ada/f");
    let valid = save_command(&group, "ada", id, 0, 0);
    let parts = |count, index, bytes| {
        let parts = vec![log::ProgressPart { index, content: vec![0; bytes].into() }; count];
        log::SaveProgress { parts, ..valid.clone() }
    };
    for (command, code) in [
        (parts(64, 16_383, 1024), "ok"),
        (parts(1, 0, 0), "ok"),
        (parts(65, 0, 1), "E_INVALID"),
        (parts(1, 16_384, 1), "E_INVALID"),
        (parts(1, 0, 1025), "E_INVALID"),
        (log::SaveProgress { header: vec![0; 32_769].into(), ..valid.clone() }, "E_INVALID"),
        (log::SaveProgress { from_offset: 1, ..valid.clone() }, "E_INVALID"),
        (log::SaveProgress { to_offset: u64::MAX, ..valid.clone() }, "E_NUMBER"),
    ] {
        assert_eq!(group.code(Command::SaveProgress(command)), code);
    }
    group.tables.execute_batch("UPDATE progress_totals SET used_bytes = 256 << 20").unwrap();
    assert_eq!(save(&mut group, "ada", id, 0, 1), "E_TOO_MANY_UPLOADS");
}
