//! The users and groups that logins create and change.

use common::ids::UserId;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::GROUPS_PER_USER_MAX;

use crate::core::user_name;
use crate::machine::fixture::{TestGroup, user_command};
use crate::model::access::{group, user};

/// A login with a token that no earlier login has used. It is as release 0.2.0 proposes it, without transliteration.
fn login(bench: &mut TestGroup, subject: &str, name: &str, groups: &[&str]) -> log::SsoLogin {
    bench.now += 1;
    log::SsoLogin {
        issuer: "https://id.example".to_owned(),
        subject: subject.to_owned(),
        name: name.to_owned(),
        groups: groups.iter().map(|group| (*group).to_owned()).collect(),
        token_digest: bench.now.to_be_bytes().to_vec().into(),
        replay_millis: 1000,
        ..log::SsoLogin::default()
    }
}

/// The user's name, or the code of the refusal.
pub(super) fn run(bench: &mut TestGroup, login: log::SsoLogin) -> String {
    match bench.run(Command::SsoLogin(login)) {
        Ok(Reply::UserMade(made)) => user::by_id(&bench.tables, UserId::new(made.user_id())).unwrap().unwrap().name,
        other => other.unwrap_err().code().to_owned(),
    }
}

fn log_in(bench: &mut TestGroup, subject: &str, name: &str) -> String {
    let login = login(bench, subject, name, &[]);
    run(bench, login)
}

#[test]
fn new_user_gets_the_default_quota_unless_the_login_has_one() {
    let mut bench = TestGroup::new();
    assert_eq!(log_in(&mut bench, "1", "early"), "early");
    let defaults = || Change::UserDefaults(log::UserDefaults { quota_bytes: Some(5) });
    assert_eq!(bench.change("ada", defaults()), "E_DENIED");
    assert_eq!(bench.change("root", defaults()), "ok");
    assert_eq!(log_in(&mut bench, "1", "early"), "early");
    assert_eq!(log_in(&mut bench, "2", "late"), "late");
    let configured = log::SsoLogin { quota_bytes: Some(9), ..login(&mut bench, "3", "own", &[]) };
    assert_eq!(run(&mut bench, configured), "own");
    assert_eq!(["early", "late", "own"].map(|name| bench.user(name).quota_bytes), [None, Some(5), Some(9)]);
}

#[test]
fn login_without_the_claim_ends_access_to_the_bucket_of_the_group() {
    let mut bench = TestGroup::new();
    assert_eq!(groups_after_login(&mut bench, "zoe", &["lab"]), ["lab"]);
    let project = log::CreateBucket { name: "project".into(), owner: "group:lab".into(), quota_bytes: None };
    assert_eq!(bench.change("root", Change::CreateBucket(project)), "ok");
    bench.put("zoe", "/project/data");
    let upload = bench.open("zoe", "/project/late");

    assert!(groups_after_login(&mut bench, "zoe", &[]).is_empty());
    assert_eq!(bench.publish(upload, 100), "E_NOT_FOUND");
    assert_eq!(bench.try_put("zoe", "/project/more", 1), "E_NOT_FOUND");
    bench.check_accounts();
}

fn groups_after_login(bench: &mut TestGroup, name: &str, claimed: &[&str]) -> Vec<String> {
    let login = login(bench, name, name, claimed);
    assert_eq!(run(bench, login), name);
    groups_of(bench, name)
}

pub(super) fn groups_of(bench: &TestGroup, name: &str) -> Vec<String> {
    let ids = group::of_user(&bench.tables, bench.user(name).id).unwrap();
    ids.into_iter().map(|id| group::by_id(&bench.tables, id).unwrap().unwrap().name).collect()
}

#[test]
fn identity_selects_the_account_and_a_name_never_does() {
    let mut bench = TestGroup::new();
    let long = "x".repeat(200);
    for (subject, preferred, name) in [
        ("1", "root", "root-2"),
        ("2", "Root@example.org", "root-3"),
        ("1", "renamed", "root-2"),
        ("3", " Zoë Groß ", "zoe-gross"),
        ("4", "Zoe\u{308} Gross", "zoe-gross-2"),
        ("5", "", "user"),
        ("6", "李", "user-2"),
        ("7", "../CORP\\eve", "corp-eve"),
        ("8", &long, &long[..63]),
        ("9", &long, &format!("{}-2", &long[..54])),
    ] {
        assert_eq!(log_in(&mut bench, subject, preferred), name);
    }
    let elsewhere = log::SsoLogin { issuer: "https://other.example".to_owned(), ..login(&mut bench, "1", "root", &[]) };
    assert_eq!(run(&mut bench, elsewhere), "root-4");
    assert!((10..30).all(|subject| log_in(&mut bench, &subject.to_string(), "").starts_with("user-")));
    bench.check_accounts();
}

#[test]
fn token_is_accepted_once_and_forgotten_after_it_expires() {
    let mut bench = TestGroup::new();
    let first = login(&mut bench, "1", "eve", &[]);
    assert_eq!([run(&mut bench, first.clone()), run(&mut bench, first)], ["eve", "E_SSO"]);
    bench.now += 1000;
    log_in(&mut bench, "1", "eve");
    assert_eq!(bench.count("used_tokens"), 1);
}

#[test]
fn claim_replaces_only_the_memberships_that_it_has_added() {
    let mut bench = TestGroup::new();
    bench.change("root", Change::CreateGroup("manual".to_owned()));
    assert_eq!(groups_after_login(&mut bench, "eve", &["Eng/Web", "a", "b"]), ["eng.web", "a", "b"]);
    assert_eq!([bench.set_member("manual", "eve", true), bench.set_member("a", "eve", true)], ["ok", "ok"]);
    assert_eq!(groups_after_login(&mut bench, "eve", &["b", "manual"]), ["manual", "a", "b"]);
    bench.change("root", Change::DeleteGroup("b".to_owned()));
    assert_eq!(groups_after_login(&mut bench, "eve", &["b"]), ["manual", "a", "b"]);
    assert_eq!(groups_after_login(&mut bench, "eve", &[]), ["manual", "a"]);
}

#[test]
fn similar_groups_of_the_provider_stay_apart() {
    let mut bench = TestGroup::new();
    bench.change("root", Change::CreateGroup("finance".to_owned()));
    let lossy = groups_after_login(&mut bench, "eve", &["finance!", "fínance"]);
    assert_eq!(groups_after_login(&mut bench, "kim", &["Finance"]), ["finance"]);
    let similar = groups_after_login(&mut bench, "eve", &["FINANCE", "finance"]);
    let all = [lossy, similar].concat();
    assert!(all.len() == 4 && all.iter().all(|name| name.starts_with("finance-")), "{all:?}");
}

#[test]
fn groups_beyond_the_limit_are_audited_and_do_not_prevent_the_login() {
    let mut bench = TestGroup::new();
    groups_after_login(&mut bench, "kim", &["known"]);
    let many: Vec<String> = (0..300).map(|number| format!("g{number}")).chain(["known".to_owned()]).collect();
    let groups = groups_after_login(&mut bench, "eve", &Vec::from_iter(many.iter().map(String::as_str)));
    assert_eq!((groups.len() as u64, groups[0].as_str()), (GROUPS_PER_USER_MAX, "known"));
    let last = bench.audit().last().unwrap();
    assert_eq!([last.action, last.detail], ["group.limit", "ignored=45 first=\"g255\""]);
}

#[test]
fn local_administrator_remains_and_a_disabled_user_stays_disabled() {
    let mut bench = TestGroup::new();
    let promoted = log::SsoLogin { admin: Some(true), ..login(&mut bench, "1", "eve", &[]) };
    run(&mut bench, promoted);
    let (root, eve) = (bench.caller("root"), bench.caller("eve"));
    assert_eq!(bench.set_enabled("eve", "root", false), "E_LAST_ADMIN");
    assert_eq!(bench.set_role("eve", "root", false), "E_LAST_ADMIN");
    assert_eq!(bench.change("eve", Change::RemoveUser("root".to_owned())), "E_LAST_ADMIN");
    let password = log::SetPassword { caller: Some(root), user_id: eve.user_id, password_hash: "hash".to_owned() };
    assert_eq!(bench.code(Command::SetPassword(password)), "E_PASSWORD");

    let demoted = log::SsoLogin { admin: Some(false), ..login(&mut bench, "1", "eve", &[]) };
    run(&mut bench, demoted);
    assert!(!bench.user("eve").admin && bench.user("eve").token_generation > eve.token_generation);
    assert_eq!(bench.set_enabled("root", "eve", false), "ok");
    assert_eq!(log_in(&mut bench, "1", "eve"), "E_SSO");
}

#[test]
fn imported_identity_is_unique() {
    let mut bench = TestGroup::new();
    let import = |bench: &mut TestGroup, name| {
        let password_hash = user_name::identity("https://id.example", "1");
        let user = log::CreateUser { password_hash, ..user_command(name, false, false, Some(bench.caller("root"))) };
        bench.code(Command::CreateUser(user))
    };
    assert_eq!([import(&mut bench, "eve"), import(&mut bench, "kim")], ["ok", "E_USER_EXISTS"]);
    assert_eq!(log_in(&mut bench, "1", "other"), "eve");
}

fn relink(user: &str, subject: &str, replace: &str) -> Change {
    Change::RelinkUser(log::RelinkUser {
        user: user.to_owned(),
        issuer: "https://id.example".to_owned(),
        claim: "sub".to_owned(),
        subject: subject.to_owned(),
        replace: replace.to_owned(),
    })
}

#[test]
fn relink_needs_an_administrator_and_disables_only_the_named_account() {
    let mut bench = TestGroup::new();
    assert_eq!(["old", "new"].map(|subject| log_in(&mut bench, subject, "eve")), ["eve", "eve-2"]);
    for (caller, change, code) in [
        ("eve-2", relink("eve", "new", "eve-2"), "E_DENIED"),
        ("root", relink("eve", "new", ""), "E_USER_EXISTS"),
        ("root", relink("root", "new", "eve-2"), "E_INVALID"),
        ("root", relink("eve", "", ""), "E_INVALID"),
    ] {
        assert_eq!(bench.change(caller, change), code);
    }
    let before = ["eve", "eve-2"].map(|name| bench.user(name));
    for _ in 0..2 {
        assert_eq!(bench.change("root", relink("eve", "new", "eve-2")), "ok");
    }
    let last = bench.audit().last().unwrap();
    assert_eq!([last.action, last.detail], ["user.relink", "issuer=https://id.example subject=\"new\" replace=eve-2"]);
    assert!(before.iter().all(|old| bench.user(&old.name).token_generation == old.token_generation + 1));
    assert!(!bench.user("eve-2").enabled);
    assert_eq!(["new", "old"].map(|subject| log_in(&mut bench, subject, "eve")), ["eve", "eve-3"]);
    bench.check_accounts();
}
