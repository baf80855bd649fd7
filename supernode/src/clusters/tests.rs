//! The registry of clusters and its outbox.

use common::ids::ClusterId;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use crate::machine::fixture::{ALPHA, TestGroup};
use crate::model::clusters::cluster;

fn register(name: &str, id: [u8; 16], generation: u64, control: &str) -> Command {
    Command::RegisterCluster(log::RegisterCluster {
        cluster_id: id.to_vec().into(),
        name: name.to_owned(),
        generation,
        site: "here".to_owned(),
        members: vec![log::Member { node_id: 1, control: control.to_owned(), ..log::Member::default() }],
    })
}

fn releases_recorded_command(sequence: u64) -> Command {
    Command::ReleasesRecorded(log::ReleasesRecorded { cluster_id: ALPHA.to_vec().into(), sequence })
}

#[test]
fn a_name_belongs_to_one_cluster() {
    let mut bench = TestGroup::new();
    assert_eq!(bench.code(register("alpha", [9; 16], 1, "a:1")), "E_CLUSTER_EXISTS");
    assert_eq!(bench.code(register("omega", ALPHA, 1, "a:1")), "E_CLUSTER_NAME");
    assert_eq!(bench.code(register("alpha", ALPHA, 1, "a:1")), "ok");
    assert_eq!(bench.code(register("beta", [9; 16], 1, "b:1")), "ok");
    let alpha = cluster::by_id(&bench.tables, ClusterId::new(ALPHA)).unwrap().unwrap();
    assert_eq!((alpha.members.0.members[0].control.as_str(), alpha.site.as_str()), ("a:1", "here"));
    assert_eq!(cluster::all(&bench.tables).unwrap().len(), 2);
}

#[test]
fn generations_only_grow_and_fence_earlier_sessions() {
    let mut bench = TestGroup::new();
    let id = bench.open("ada", "/ada/x");
    assert_eq!(bench.code(register("alpha", ALPHA, 2, "a:1")), "ok");
    assert_eq!(bench.code(register("alpha", ALPHA, 1, "a:1")), "E_GENERATION");
    let mut command = bench.publish_command(id, 1);
    command.generation = 2;
    let reply = bench.run(Command::Publish(command)).unwrap();
    assert!(format!("{reply:?}").contains("E_GENERATION"), "{reply:?}");
    bench.check_accounts();
}

#[test]
fn releases_are_gapless_and_sent_until_recorded() {
    let mut bench = TestGroup::new();
    let versions: Vec<_> = (0..5).map(|n| bench.put("ada", &format!("/ada/{n}"))).collect();
    for number in 0..5 {
        assert_eq!(bench.delete("ada", &format!("/ada/{number}"), false), "ok");
    }
    bench.now += 10_000;
    assert_eq!(bench.expire(2), (5, 3));
    let alpha = cluster::by_id(&bench.tables, ClusterId::new(ALPHA)).unwrap().unwrap();
    let waiting =
        |bench: &TestGroup, after| cluster::pending_releases(&bench.tables, alpha.number, after, 100).unwrap();
    let expected: Vec<_> = (1..=5).zip(versions).collect();
    assert_eq!(waiting(&bench, 0), expected);
    assert_eq!(bench.code(releases_recorded_command(3)), "ok");
    assert_eq!(bench.code(releases_recorded_command(2)), "ok");
    assert_eq!(waiting(&bench, 0), expected[3..]);
    assert_eq!(bench.code(releases_recorded_command(6)), "E_STATE_LOST");
    assert_eq!(bench.code(releases_recorded_command(5)), "ok");
    assert!(waiting(&bench, 0).is_empty());
    bench.put("ada", "/ada/again");
    assert_eq!(bench.delete("ada", "/ada/again", false), "ok");
    bench.empty_trash_fully();
    assert_eq!(waiting(&bench, 5)[0].0, 6);
}

#[test]
fn retired_cluster_leaves_no_pending_work() {
    let mut bench = TestGroup::new();
    for name in 0..5 {
        bench.put("ada", &format!("/ada/{name}"));
    }
    let left = bench.open("ada", "/ada/left");
    bench.abort("ada", left).unwrap();
    bench.delete_keeping("/ada/0", 0);
    bench.expire(10);
    assert_eq!(bench.count("outbox"), 1);
    let refused = bench.open("ada", "/ada/directory");
    assert_eq!(bench.make_directory("ada", "/ada/directory"), "ok");
    assert_eq!(bench.publish(refused, 1), "E_IS_A_DIRECTORY");
    assert_eq!(bench.retire("ada", "alpha"), "E_DENIED");
    assert_eq!(bench.retire("root", "beta"), "E_CLUSTER_NOT_FOUND");
    assert_eq!(bench.retire("root", "alpha"), "ok");
    assert_eq!(bench.retire("root", "alpha"), "ok");
    // Each command settles one row. There are eight rows: one release, five published uploads, one refused upload and
    // one aborted upload.
    for more in [true, true, true, true, true, true, true, true, false] {
        assert_eq!(bench.work(Command::SettleRetired(log::SettleRetired { limit: 1 })).more, more);
    }
    assert_eq!(bench.count("outbox"), 0);
    assert_eq!(bench.count("uploads WHERE recorded = 0"), 0, "a retired cluster's outcomes count as recorded");
    // A retired cluster is fenced and gets no files, and its versions can be deleted without leaving any rows behind.
    assert_eq!(bench.register("alpha", ALPHA).unwrap_err().code(), "E_CLUSTER_RETIRED");
    assert_eq!(bench.code(Command::Publish(bench.publish_command(left, 1))), "E_CLUSTER_RETIRED");
    assert_eq!(bench.try_open("ada", "/ada/new"), "E_NO_CLUSTER");
    bench.delete_keeping("/ada/1", 0);
    bench.expire(10);
    assert_eq!(bench.count("outbox"), 0);
    bench.check_accounts();
}

#[test]
fn key_omitted_from_a_report_stays_valid_for_ten_minutes() {
    let mut bench = TestGroup::new();
    let member = |node_id: u64, key: u8| log::Member {
        node_id,
        public_keys: vec![vec![key; 32].into()],
        ..log::Member::default()
    };
    let mut report = |now: u64, members: Vec<log::Member>| {
        bench.now = now;
        let cluster_id = ALPHA.to_vec().into();
        let command =
            log::RegisterCluster { cluster_id, name: "alpha".into(), generation: 1, site: now.to_string(), members };
        bench.run(Command::RegisterCluster(command)).unwrap();
        let alpha = cluster::by_id(&bench.tables, ClusterId::new(ALPHA)).unwrap().unwrap();
        let keys = alpha.members.0.keys.iter();
        keys.map(|key| (key.public_key[0], key.valid_until_millis)).collect::<Vec<_>>()
    };
    assert_eq!(report(1_000, vec![member(1, 1), member(2, 2)]), [(1, None), (2, None)]);
    // Reporting many fake members does not displace any key.
    let invented = (0..250).map(|at| member(at, 3 + at as u8)).collect();
    assert_eq!(report(2_000, invented)[..2], [(1, Some(602_000)), (2, Some(602_000))]);
    assert_eq!(report(3_000, Vec::new())[..2], [(1, Some(602_000)), (2, Some(602_000))], "without members");
    assert_eq!(report(4_000, vec![member(1, 1), member(2, 2)])[..3], [(1, None), (2, None), (3, Some(604_000))]);
    assert_eq!(report(604_000, vec![member(1, 1)]), [(1, None), (2, Some(1_204_000))]);
    assert_eq!(report(1_204_000, vec![member(1, 1)]), [(1, None)]);
}
