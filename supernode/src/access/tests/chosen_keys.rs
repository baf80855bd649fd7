//! Access keys with a name, or with an id and a secret that an administrator chose.

use proto::audit::v1::{Record, Source};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::rights::Rights;

use crate::core::key_id::AccessKeyId;
use crate::machine::fixture::TestGroup;
use crate::model::access::{key_details, key_use};
use crate::model::upgrade::old_levels;

pub(crate) fn chosen(number: u64) -> log::CreateKey {
    log::CreateKey {
        user: "ada".into(),
        path: "/".into(),
        rights: Rights::ALL.bits(),
        lifetime_millis: None,
        key_id: AccessKeyId::from_random(1 << 30 | number).login(),
        secret: vec![7; 32].into(),
        name: "backup".into(),
        chosen_id: "minioadmin".into(),
        chosen_secret: "open sesame".into(),
    }
}

#[test]
fn only_the_identical_key_can_be_created_again() {
    let mut group = TestGroup::new();
    assert_eq!(group.change("ada", Change::CreateKey(chosen(1))), "E_DENIED");
    assert_eq!([1, 2].map(|number| group.change("root", Change::CreateKey(chosen(number)))), ["ok", "ok"]);
    for (key, code) in [
        (log::CreateKey { user: "bob".into(), chosen_id: "MinioAdmin".into(), ..chosen(3) }, "E_EXISTS"),
        (log::CreateKey { chosen_secret: "another secret".into(), ..chosen(3) }, "E_EXISTS"),
        (log::CreateKey { path: "/ada".into(), ..chosen(3) }, "E_EXISTS"),
        (log::CreateKey { rights: Rights::READ.bits(), ..chosen(3) }, "E_EXISTS"),
        (log::CreateKey { lifetime_millis: Some(5), ..chosen(3) }, "E_EXISTS"),
        (log::CreateKey { chosen_id: String::new(), ..chosen(3) }, "E_INVALID"),
        (log::CreateKey { chosen_id: "a/b".into(), ..chosen(3) }, "E_INVALID"),
        (log::CreateKey { chosen_id: "dbfs0123456789abcdef".into(), ..chosen(3) }, "E_INVALID"),
        (log::CreateKey { chosen_secret: "short".into(), ..chosen(3) }, "E_INVALID"),
        (log::CreateKey { chosen_secret: "open sesame\n".into(), ..chosen(3) }, "E_INVALID"),
        (log::CreateKey { name: "x".repeat(65), ..chosen(3) }, "E_INVALID"),
    ] {
        assert_eq!(group.change("root", Change::CreateKey(key.clone())), code, "{key:?}");
    }
    assert_eq!(group.count("access_keys"), 1);
}

#[test]
fn chosen_id_is_audited_and_is_free_after_its_revocation() {
    let (mut group, login) = (TestGroup::new(), chosen(1).key_id);
    group.change("root", Change::CreateKey(chosen(1)));
    let id = key_details::resolve_id(&group.tables, "MINIOADMIN").unwrap().unwrap();
    let details = format!("{:?}", key_details::of_key(&group.tables, id).unwrap());
    assert_eq!(group.make_directory(&format!("ada:{login}"), "/ada/d"), "ok");
    assert_eq!(group.change("ada", Change::RevokeKey(login)), "ok");
    let records: Vec<_> = group.audit().collect();
    let of_key = records.iter().filter(|it| it.access_key_id == "minioadmin" || it.target == "key:minioadmin");
    assert_eq!(of_key.map(|it| it.action.as_str()).collect::<Vec<_>>(), ["key.create", "mkdir", "key.revoke"]);
    assert!(!format!("{records:?} {details}").contains("sesame"));
    assert_eq!(group.change("root", Change::CreateKey(log::CreateKey { user: "bob".into(), ..chosen(2) })), "ok");
    assert_eq!(group.make_directory(&format!("ada:{login}"), "/ada/e"), "E_TOKEN_REVOKED");
}

/// The command that commits a login with the key `chosen(1)`.
pub(crate) fn login(wall_millis: u64, denied: bool) -> log::command::Body {
    let record = Record {
        source: Some(Source { wall_millis, ..Source::default() }),
        access_key_id: AccessKeyId::of_login(chosen(1).key_id).unwrap().to_string(),
        action: "login".into(),
        denied,
        ..Record::default()
    };
    log::command::Body::AppendAudit(log::AppendAudit { records: vec![record], batch: None })
}

#[test]
fn last_use_is_the_latest_successful_login() {
    let (mut group, id) =
        (TestGroup::at_level(old_levels::CHOSEN_KEYS), AccessKeyId::of_login(chosen(1).key_id).unwrap());
    group.change("root", Change::CreateKey(chosen(1)));
    group.run(login(50, false)).unwrap();
    group.migrate(old_levels::KEY_USE);
    let times = [(40, true), (20, false), (10, false), (30, false)].map(|(millis, denied)| {
        group.run(login(millis, denied)).unwrap();
        key_use::last_wall_millis(&group.tables, id).unwrap()
    });
    assert_eq!(times, [None, Some(20), Some(20), Some(30)]);
    group.change("root", Change::RevokeKey(id.login()));
    group.run(login(60, false)).unwrap();
    assert_eq!(group.count("key_uses"), 0);
}
