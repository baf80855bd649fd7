//! The rows that each caller gets from a survey, and the reports of mounts about their Unix users.

use std::sync::Arc;

use common::time::{ClusterTime, Instant};
use proto::load::v1::{GetLoadReply, GetLoadRequest, Grouping, LoadRow, Measure};
use proto::load::v1::{ReportUnixUsersRequest, UnixNames, UnixUserLoad};
use proto::load::{Amounts, LoadKey, UNIX_LOADS_MAX, UNIX_NAMES_MAX, UnixUser};
use proto::mounts::v1::{MountDescription, RegisterRequest, Step};
use proto::names_log::v1::ChangeMounts;
use proto::names_log::v1::change_mounts::Change;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;
use server::load::table::LoadTable;

use super::{rows, unix_users};
use crate::context::memory::load_surveys::Survey;
use crate::core::key_id::AccessKeyId;
use crate::core::permission::ANONYMOUS;
use crate::machine::fixture::{TestGroup, ok};
use crate::model::names::inode;
use crate::model::snapshots::snapshot::View;

const MOUNT_ID: u64 = 7;
const LEASE_MILLIS: u64 = 30_000;

fn key(group: &TestGroup, user: &str, bucket: &str) -> LoadKey {
    LoadKey::of_user(group.user(user).id).with_bucket(bucket).with_address("192.0.2.1".parse().ok())
}

const fn reads(read_bytes: u64) -> Amounts {
    Amounts { read_bytes, ..Amounts::REQUEST }
}

fn request(by: Grouping) -> GetLoadRequest {
    GetLoadRequest { by: by.into(), sort: Measure::Bytes.into(), limit: 10 }
}

fn ask(group: &TestGroup, caller: &str, loads: &[(LoadKey, Amounts)], request: GetLoadRequest) -> GetLoadReply {
    let mut table = LoadTable::new(64);
    loads.iter().for_each(|(key, amounts)| table.add(*key, *amounts));
    ask_about(group, caller, &table, request)
}

fn ask_about(group: &TestGroup, caller: &str, table: &LoadTable, request: GetLoadRequest) -> GetLoadReply {
    let survey = Survey { begun: Instant::default(), load: table.to_reading(), uncounted_servers: Vec::new() };
    rows::read(&group.tables, group.as_caller(caller), &survey, request).unwrap()
}

fn column(reply: &GetLoadReply, cell: fn(&LoadRow) -> &String) -> Vec<&str> {
    reply.rows.iter().map(|row| cell(row).as_str()).collect()
}

#[test]
fn administrator_gets_all_load_in_rows_others_and_unattributed() {
    let group = TestGroup::new();
    let loads = [
        (key(&group, "ada", "ada"), reads(900)),
        (key(&group, "bob", "bob"), reads(10).times(5)),
        (LoadKey::of_user(ANONYMOUS), reads(20)),
        (LoadKey::default(), reads(3)),
    ];
    let all = ask(&group, "root", &loads, request(Grouping::User));
    assert_eq!(column(&all, |row| &row.user), ["ada", "bob", "(anonymous)"]);
    assert_eq!([all.others, all.unattributed], [Some(Amounts::default()), Some(reads(3))]);

    let busiest = GetLoadRequest { sort: Measure::Requests.into(), limit: 1, ..request(Grouping::User) };
    let first = ask(&group, "root", &loads, busiest);
    assert_eq!(column(&first, |row| &row.user), ["bob"]);
    assert_eq!(first.others, Some(Amounts { requests: 2, ..reads(920) }));
}

#[test]
fn user_and_key_get_only_their_own_load() {
    let mut group = TestGroup::new();
    let access_key = group.create_key("root", "/ada", Rights::READ).unwrap();
    let of_key = LoadKey { access_key: group.caller(&access_key).login_id, ..key(&group, "root", "ada") };
    let loads = [(key(&group, "ada", "ada"), reads(900)), (key(&group, "root", "bob"), reads(50)), (of_key, reads(7))];
    for by in [Grouping::User, Grouping::Client, Grouping::Bucket] {
        for (caller, own) in [("ada", reads(900)), (access_key.as_str(), reads(7))] {
            let reply = ask(&group, caller, &loads, request(by));
            assert_eq!(Vec::from_iter(reply.rows.iter().map(|row| row.amounts)), [Some(own)], "{caller} {by:?}");
            assert!(reply.is_own && reply.total == Some(own));
        }
        let idle = ask(&group, "bob", &loads, request(by));
        assert!(idle.rows.is_empty() && idle.total == Some(Amounts::default()));
    }
}

#[test]
fn request_for_a_hidden_bucket_looks_like_one_for_a_missing_bucket() {
    let mut group = TestGroup::new();
    let by_bucket = |group: &TestGroup, bucket: &str| {
        ask(group, "ada", &[(key(group, "ada", bucket), reads(1))], request(Grouping::Bucket))
    };
    assert_eq!(by_bucket(&group, "bob"), by_bucket(&group, "missing"));
    assert_eq!(by_bucket(&group, "bob").unattributed, Some(reads(1)));
    ok(group.grant("bob", "/bob", "ada", Rights::READ));
    assert_eq!(column(&by_bucket(&group, "bob"), |row| &row.bucket), ["bob"]);
}

#[test]
fn directory_number_counts_for_its_bucket() {
    let group = TestGroup::new();
    let number = inode::of_directory_in(&group.tables, View::LIVE, group.bucket("ada").directory).unwrap().number;
    let in_directory = |directory| (LoadKey { directory, ..key(&group, "ada", "") }, reads(1));
    let loads = [(key(&group, "ada", "ada"), reads(1)), in_directory(number), in_directory(u64::MAX)];
    let reply = ask(&group, "root", &loads, request(Grouping::Bucket));
    assert_eq!(column(&reply, |row| &row.bucket), ["ada"]);
    assert_eq!([reply.rows[0].amounts, reply.unattributed], [Some(reads(1).times(2)), Some(reads(1))]);
}

#[test]
fn only_administrators_see_the_address_behind_a_revoked_link() {
    let group = TestGroup::new();
    let loads = [(LoadKey { access_key: AccessKeyId::from_random(7).login(), ..key(&group, "ada", "ada") }, reads(1))];
    for (caller, address) in [("root", "192.0.2.1"), ("ada", "")] {
        assert_eq!(column(&ask(&group, caller, &loads, request(Grouping::Client)), |row| &row.address), [address]);
    }
}

fn unix_user(uid: u32, name: &str) -> UnixUser {
    UnixUser { uid, name: name.to_owned() }
}

/// `ada` has the mount [`MOUNT_ID`].
fn with_mount() -> TestGroup {
    let mut group = TestGroup::new();
    let path = "/ada".to_owned();
    let mount = MountDescription { path, host: "nas".into(), directory: "/mnt".into(), ..Default::default() };
    let begin =
        RegisterRequest { mount_id: MOUNT_ID, step: Step::Begin.into(), mount: Some(mount), ..Default::default() };
    let caller = Some(group.caller("ada"));
    let command = ChangeMounts { caller, lease_millis: LEASE_MILLIS, change: Some(Change::Register(begin)) };
    ok(group.code(Command::ChangeMounts(command)));
    group
}

#[test]
fn unix_users_follow_the_row_of_their_mount_and_change_no_total() {
    let mut group = with_mount();
    let access_key = group.create_key("ada", "/ada", Rights::READ).unwrap();
    let mount = LoadKey { mount_id: MOUNT_ID, ..key(&group, "ada", "") };
    let mut table = LoadTable::new(64);
    table.add(key(&group, "bob", "bob"), reads(900));
    table.add(mount, reads(100));
    table.add(LoadKey { access_key: group.caller(&access_key).login_id, ..key(&group, "ada", "") }, reads(1));
    table.add_unix_user(mount, unix_user(1001, ""), reads(30));
    table.add_unix_user(mount, unix_user(1001, "ann"), reads(30));
    table.add_unix_user(mount, unix_user(1002, ""), reads(40));
    let lines = |caller: &str, request: GetLoadRequest| -> Vec<String> {
        let reply = ask_about(&group, caller, &table, request);
        let lines = reply.unix_users.iter().map(|line| {
            let UnixUser { uid, name } = line.user.as_ref().unwrap();
            format!("{}/{uid} {name}={}", reply.rows[line.row as usize].user, line.amounts.unwrap().read_bytes)
        });
        lines.collect()
    };
    for by in [Grouping::User, Grouping::Client, Grouping::Mount] {
        for caller in ["root", "ada"] {
            assert_eq!(lines(caller, request(by)), ["ada/1001 ann=60", "ada/1002 =40"], "{caller} {by:?}");
        }
        assert!(lines("bob", request(by)).is_empty() && lines(&access_key, request(by)).is_empty(), "{by:?}");
    }
    assert!(lines("root", request(Grouping::Bucket)).is_empty());
    assert_eq!(lines("ada", GetLoadRequest { limit: 1, ..request(Grouping::User) }), ["ada/1001 ann=60"]);
    assert_eq!(ask_about(&group, "root", &table, request(Grouping::User)).total.unwrap().read_bytes, 1001);
}

#[test]
fn only_its_own_user_reports_for_a_mount() {
    let group = with_mount();
    let may_report = |user: &str, id| unix_users::check_mount(&group.tables, group.as_caller(user), id).is_ok();
    assert_eq!(["ada", "bob", "root"].map(|user| may_report(user, MOUNT_ID)), [true, false, false]);
    assert!(!may_report("ada", MOUNT_ID + 1) && !may_report("ada", u64::MAX));
}

#[test]
fn report_has_a_bounded_number_of_valid_names() {
    let is_valid = |busy: Vec<UnixUser>, users: Vec<UnixUser>| {
        let loads = busy.into_iter().map(|user| UnixUserLoad { user: Some(user), amounts: None }).collect();
        let names = Some(UnixNames { revision: 1, users });
        unix_users::check_report(&ReportUnixUsersRequest { mount_id: MOUNT_ID, loads, names }).is_ok()
    };
    let ann = unix_user(1001, "ann");
    assert!(is_valid(vec![unix_user(1002, ""); UNIX_LOADS_MAX], vec![ann.clone(); UNIX_NAMES_MAX]));
    assert!(!is_valid(vec![ann.clone(); UNIX_LOADS_MAX + 1], Vec::new()));
    assert!(!is_valid(Vec::new(), vec![ann; UNIX_NAMES_MAX + 1]));
    assert!(!is_valid(vec![unix_user(1, "a\nb")], Vec::new()));
    assert!(!is_valid(Vec::new(), vec![unix_user(1, "")]));
}

#[test]
fn names_come_from_live_mounts_that_the_caller_may_see() {
    let group = with_mount();
    let count = |caller: &str, user: &str, now: ClusterTime| {
        unix_users::visible_mounts(&group.tables, group.as_caller(caller), user, now).unwrap().len()
    };
    assert_eq!(["root", "ada", "bob"].map(|caller| count(caller, "ada", group.time())), [1, 1, 0]);
    assert_eq!(count("root", "nobody", group.time()), 0);
    assert_eq!(count("root", "ada", ClusterTime::from_millis(group.time().as_millis() + LEASE_MILLIS)), 0);
}

#[test]
fn names_on_which_machines_disagree_are_omitted() {
    let one = vec![unix_user(1, "ann"), unix_user(2, "bob"), unix_user(3, "cho"), unix_user(5, "eve")];
    let other = vec![unix_user(1, "ann"), unix_user(2, "dan"), unix_user(4, "cho")];
    let reported = [one, other].map(|users| Arc::new(UnixNames { revision: 1, users }));
    assert_eq!(unix_users::merge_names(&reported), [unix_user(1, "ann"), unix_user(5, "eve")]);
}
