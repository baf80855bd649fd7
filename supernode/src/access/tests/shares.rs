//! Tests the limits of share links, and that a link never gives more rights than its creator has (P9).

use common::time::ClusterTime;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::rights::{Rights, SHARES_PER_USER_MAX};

use crate::core::key_id::AccessKeyId;
use crate::machine::fixture::{TestGroup, WINDOW_MILLIS};
use crate::model::access::{access_key, revocation, rules, share};
use crate::model::totals::access_totals;

pub(crate) fn id(number: u64) -> u64 {
    AccessKeyId::from_random(1 << 20 | number).login()
}

pub(crate) fn link(number: u64, path: &str) -> log::CreateShare {
    log::CreateShare {
        path: path.to_owned(),
        lifetime_millis: 2 * WINDOW_MILLIS,
        secret_digest: blake3::hash(b"secret").as_bytes().to_vec().into(),
        key_id: id(number),
        key_secret: vec![7; 32].into(),
        ..Default::default()
    }
}

fn with_file() -> TestGroup {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/d/f");
    group
}

pub(super) fn create(group: &mut TestGroup, user: &str, link: log::CreateShare) -> String {
    group.change(user, Change::CreateShare(link))
}

fn download(group: &mut TestGroup, user: &str, number: u64) -> String {
    group.change(&format!("{user}:{}", id(number)), Change::CountDownload(id(number)))
}

fn count_listed(group: &TestGroup, user: &str) -> usize {
    share::visible(&group.tables, group.as_caller(user), "", group.time()).unwrap().1.len()
}

#[test]
fn link_ends_at_its_download_limit_or_expiry() {
    let mut group = with_file();
    create(&mut group, "ada", log::CreateShare { max_downloads: Some(2), ..link(1, "/ada/d/f") });
    create(&mut group, "ada", link(2, "/ada/d"));
    assert_eq!(["secret", "wrong"].map(|text| share::by_secret(&group.tables, id(1), text).is_ok()), [true, false]);
    assert_eq!([1, 1, 1, 2].map(|number| download(&mut group, "ada", number)), ["ok", "ok", "E_SHARE_ENDED", "ok"]);
    group.now += 2 * WINDOW_MILLIS;
    assert_eq!(download(&mut group, "ada", 2), "E_SHARE_ENDED");
    assert_eq!(count_listed(&group, "ada"), 0);
}

#[test]
fn upload_link_succeeds_whether_or_not_the_name_is_taken() {
    let mut group = with_file();
    let long = "é".repeat(127);
    group.put("ada", &format!("/ada/d/sub/{long}"));
    create(&mut group, "ada", log::CreateShare { upload: true, ..link(1, "/ada/d") });
    let sender = format!("ada:{}", id(1));
    let condition = Some(log::Condition { if_absent: true, ..Default::default() });
    let names = ["f", "f/below", "sub", &format!("sub/{long}"), "new", "new"].map(|name| format!("/ada/d/{name}"));
    let openings = names.map(|path| log::OpenUpload { condition, ..group.open_command(&sender, &path) });
    let uploads = openings.clone().map(|opening| group.open_with(opening).unwrap());
    for (upload, opening) in uploads.into_iter().zip(openings) {
        assert_eq!(group.publish(upload, 100), "ok", "{}", opening.path);
        assert_eq!(group.open_with(opening).unwrap(), upload, "a retry");
    }
    let mut small = group.put_command(&sender, "/ada/d/f", b"small");
    small.upload.as_mut().unwrap().condition = condition;
    assert_eq!(group.code(Command::PutFile(small)), "ok");
    assert_eq!([group.count("files"), group.count("trash"), group.count("files WHERE name = 'new'")], [9, 0, 1]);

    let key = group.create_key("ada", "/ada/d", Rights::WRITE).unwrap();
    let opening = log::OpenUpload { condition, ..group.open_command(&key, "/ada/d/f") };
    assert_eq!(group.open_with(opening).unwrap_err().code(), "E_EXISTS");
}

#[test]
fn link_has_only_the_needed_rights_and_loses_them_with_its_creator() {
    let mut group = with_file();
    group.grant("ada", "/ada", "bob", Rights::ALL);
    create(&mut group, "bob", link(1, "/ada/d/f"));
    create(&mut group, "bob", link(2, "/ada/d"));
    create(&mut group, "bob", log::CreateShare { upload: true, ..link(3, "/ada/d") });
    let callers = [1, 2, 3].map(|number| group.as_caller(&format!("bob:{}", id(number))));
    let rights = |path: &str| callers.map(|it| rules::rights(&group.tables, it, &path.parse().unwrap()).unwrap());
    assert_eq!(rights("/ada/d/f"), [Rights::READ, Rights::READ.union(Rights::LIST), Rights::WRITE]);
    assert_eq!(rights("/ada/d2"), [Rights::NONE; 3]);
    assert_eq!(create(&mut group, &format!("bob:{}", id(2)), link(4, "/ada/d/f")), "E_DENIED");
    group.grant("ada", "/ada", "bob", Rights::READ);
    assert_eq!([1, 2].map(|number| download(&mut group, "bob", number)), ["ok", "E_TOKEN_REVOKED"]);
    group.change("root", Change::DeleteBucket("bob".into()));
    assert_eq!(group.change("root", Change::RemoveUser("bob".into())), "ok");
    assert_eq!(group.count("shares"), 0);
}

#[test]
fn link_of_an_access_key_stays_within_the_key() {
    let mut group = with_file();
    let key = group.create_key("ada", "/ada/d", Rights::READ).unwrap();
    create(&mut group, "ada", link(1, "/ada/d/f"));
    let codes = ["/ada", "/ada/d", "/ada/d/f"].map(|path| create(&mut group, &key, link(2, path)));
    assert_eq!(codes, ["E_NOT_FOUND", "E_DENIED", "ok"]);
    let expires = share::by_login(&group.tables, id(2)).unwrap().unwrap().key.expires;
    assert_eq!(expires, Some(ClusterTime::from_millis(group.now + WINDOW_MILLIS)));
    assert_eq!((count_listed(&group, &key), count_listed(&group, "ada")), (1, 2));
    assert_eq!(group.change(&key, Change::RevokeShare(id(1))), "E_SHARE_NOT_FOUND");
    assert_eq!(group.change("ada", Change::RevokeKey(group.caller(&key).login_id)), "ok");
    assert_eq!([1, 2].map(|number| download(&mut group, "ada", number)), ["ok", "E_TOKEN_REVOKED"]);
    assert!(revocation::has_ended(&group.tables, group.user("ada").id, id(2)).unwrap());
}

#[test]
fn invalid_link_stores_nothing() {
    let (mut group, valid) = (with_file(), || link(1, "/ada/d"));
    for (link, code) in [
        (link(1, "/"), "E_PATH"),
        (link(1, "/ada/missing"), "E_NOT_FOUND"),
        (log::CreateShare { upload: true, ..link(1, "/ada/d/f") }, "E_NOT_A_DIRECTORY"),
        (log::CreateShare { upload: true, max_downloads: Some(1), ..valid() }, "E_INVALID"),
        (log::CreateShare { max_downloads: Some(0), ..valid() }, "E_INVALID"),
        (log::CreateShare { max_downloads: Some(u64::MAX), ..valid() }, "E_NUMBER"),
        (log::CreateShare { lifetime_millis: 0, ..valid() }, "E_INVALID"),
        (log::CreateShare { secret_digest: vec![1].into(), ..valid() }, "E_DIGEST"),
    ] {
        assert_eq!(create(&mut group, "ada", link), code);
    }
    assert_eq!(group.count("access_keys"), 0);
    assert_eq!(group.change("ada", Change::RevokeShare(u64::MAX)), "E_SHARE_NOT_FOUND");
    assert_eq!(create(&mut group, "ada", log::CreateShare { lifetime_millis: u64::MAX, ..valid() }), "ok");
}

#[test]
fn links_have_their_own_limit_and_revoking_all_ends_no_login() {
    let mut group = with_file();
    let key = group.create_key("ada", "/", Rights::ALL).unwrap();
    create(&mut group, &key, link(1, "/ada"));
    for copy in (2..SHARES_PER_USER_MAX).map(id) {
        let statements = format!(
            "INSERT INTO access_keys SELECT {copy}, user_id, secret, path, rights, 7, expires_millis FROM access_keys LIMIT 1;
             INSERT INTO shares SELECT {copy}, secret_digest, parent_id, NULL, 0 FROM shares LIMIT 1"
        );
        group.tables.execute_batch(&statements).unwrap();
    }
    assert_eq!(create(&mut group, "ada", log::CreateShare { lifetime_millis: 1, ..link(0, "/ada") }), "ok");
    assert_eq!(create(&mut group, &key, link(5000, "/ada")), "E_ACCESS_LIMIT");
    group.now += 1;
    assert_eq!(create(&mut group, &key, link(5000, "/ada")), "ok");
    assert_eq!(group.count("shares") as u64, SHARES_PER_USER_MAX);
    assert_eq!(access_key::of_user(&group.tables, group.user("ada").id).unwrap().len(), 1);
    assert_eq!(access_totals(&group.tables).unwrap().access_keys, 1);
    let login = group.caller("ada");
    group.change("ada", Change::RevokeKey(group.caller(&key).login_id));
    assert_eq!((group.count("shares"), group.caller("ada")), (0, login));
}

#[test]
fn password_is_deleted_with_the_link() {
    let protected = |hash: &str| log::CreateShare { password_hash: hash.into(), ..link(1, "/ada") };
    let mut group = TestGroup::new();
    assert_eq!(create(&mut group, "ada", protected("$a")), "ok");
    assert_eq!(share::by_login(&group.tables, id(1)).unwrap().unwrap().password_hash.unwrap(), "$a");
    group.change("ada", Change::RevokeShare(id(1)));
    assert_eq!(group.count("share_passwords"), 0);

    let [first, retry, without] = ["$a", "$b", ""].map(|hash| {
        let change = log::ChangeAccess { change: Some(Change::CreateShare(protected(hash))), ..Default::default() };
        crate::core::fingerprint::of_request(&log::command::Body::ChangeAccess(change))
    });
    assert!(first == retry && first != without);
}
