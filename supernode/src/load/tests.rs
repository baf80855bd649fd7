//! The rows that each caller gets from a survey.

use common::time::Instant;
use proto::load::v1::{GetLoadReply, GetLoadRequest, Grouping, LoadRow, Measure};
use proto::load::{Amounts, LoadKey};
use proto::rights::Rights;
use server::load::table::LoadTable;

use super::rows;
use crate::context::memory::load_surveys::Survey;
use crate::core::key_id::AccessKeyId;
use crate::core::permission::ANONYMOUS;
use crate::machine::fixture::{TestGroup, ok};
use crate::model::names::inode;
use crate::model::snapshots::snapshot::View;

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
