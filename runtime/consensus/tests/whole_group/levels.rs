//! Tests members of several builds in one group: no new command is proposed before all members know it, every member
//! migrates its tables at the same log index, and a member that reads an unknown command fails. Tables below the floor
//! serve nothing, and are raised even past a silent voter.

use std::sync::Arc;
use std::time::Duration;

use crate::support::{
    Done, Installation, Node, RunningMember, Set, join_envelope, new_nodes, propose_somewhere, retry_read, run_for,
    set, voters,
};
use dbfs_consensus::{CommandContext, Error, FeatureLevel, Group, GroupStatus, Machine, MemberOrder, level_of_tables};
use dbfs_tests::eventually;
use proto::error::RpcError;
use proto::raft::v1 as pb;
use rusqlite::{Connection, Transaction, params};

const LABELS: FeatureLevel = FeatureLevel::new(2);
const ABOVE_FLOOR: FeatureLevel = FeatureLevel::new(3);

/// The old build. It supports only the first feature level, and its only command sets a key.
struct OldBuild;

impl Machine for OldBuild {
    type Command = Set;
    type Reply = Done;

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        tx.execute_batch("CREATE TABLE keys (key TEXT PRIMARY KEY, at INTEGER NOT NULL) STRICT")
    }

    fn apply(&mut self, tx: &Transaction<'_>, at: &CommandContext, command: Set) -> rusqlite::Result<Done> {
        put(tx, at, &command.key)
    }
}

fn put(tx: &Transaction<'_>, at: &CommandContext, key: &str) -> rusqlite::Result<Done> {
    tx.execute("INSERT OR REPLACE INTO keys (key, at) VALUES (?1, ?2)", params![key, at.sequence.cast_signed()])?;
    Ok(Done { sequence: at.sequence, ..Done::default() })
}

/// The next build's command, which also carries a label.
#[derive(Clone, PartialEq, prost::Message)]
struct Labelled {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "3")]
    label: String,
}

/// The next build. Its second level gives every key a label. With `HASTY` it wrongly treats labels as a part of the
/// first level.
struct NewBuild<const HASTY: bool>;

impl<const HASTY: bool> Machine for NewBuild<HASTY> {
    type Command = Labelled;
    type Reply = Done;

    fn level(&self) -> FeatureLevel {
        if HASTY { FeatureLevel::FIRST } else { LABELS }
    }

    fn level_of(command: &Labelled) -> FeatureLevel {
        if command.label.is_empty() || HASTY { FeatureLevel::FIRST } else { LABELS }
    }

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        OldBuild.create(tx)
    }

    fn migrate(&self, tx: &Transaction<'_>, to: FeatureLevel) -> rusqlite::Result<()> {
        assert_eq!(to, LABELS);
        // The label contains the number of rows, which shows at which log index the migration ran.
        tx.execute_batch(
            "ALTER TABLE keys ADD COLUMN label TEXT NOT NULL DEFAULT '';
             UPDATE keys SET label = 'migrated among ' || (SELECT count(*) FROM keys)",
        )
    }

    fn apply(&mut self, tx: &Transaction<'_>, at: &CommandContext, command: Labelled) -> rusqlite::Result<Done> {
        let done = put(tx, at, &command.key)?;
        if level_of_tables(tx)? >= LABELS {
            tx.execute("UPDATE keys SET label = ?2 WHERE key = ?1", params![command.key, command.label])?;
        }
        Ok(done)
    }
}

/// The build after [`NewBuild`]. It serves only tables with labels.
struct FloorBuild;

impl Machine for FloorBuild {
    type Command = Labelled;
    type Reply = Done;

    const FLOOR: FeatureLevel = LABELS;

    fn level(&self) -> FeatureLevel {
        ABOVE_FLOOR
    }

    fn create(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        OldBuild.create(tx)
    }

    fn migrate(&self, tx: &Transaction<'_>, to: FeatureLevel) -> rusqlite::Result<()> {
        if to == LABELS { NewBuild::<false>.migrate(tx, to) } else { Ok(()) }
    }

    fn apply(&mut self, tx: &Transaction<'_>, at: &CommandContext, command: Labelled) -> rusqlite::Result<Done> {
        NewBuild::<false>.apply(tx, at, command)
    }
}

/// Proposes to all members in turn until one accepts the command.
async fn propose<M: Machine>(members: &[&RunningMember<M>], command: &M::Command) {
    let groups: Vec<_> = members.iter().map(|member| &member.group).collect();
    propose_somewhere(&groups, command.clone()).await;
}

async fn nodes(installation: &Arc<Installation>) -> Vec<Node> {
    let mut nodes = new_nodes(installation, 3).await;
    nodes.iter_mut().for_each(Node::vacate);
    nodes
}

async fn wait_until_all_vote<M: Machine>(group: &Group<M>) {
    eventually("all members vote", async || voters(&group.status()).len() == 3).await;
}

fn labels(tables: &Connection) -> rusqlite::Result<Vec<(String, String)>> {
    tables
        .prepare("SELECT key, label FROM keys ORDER BY key")?
        .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?
        .collect()
}

fn labelled(key: &str, label: &str) -> Labelled {
    Labelled { key: key.to_owned(), label: label.to_owned() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_upgraded_one_by_one() {
    let installation = Installation::new();
    let mut nodes = nodes(&installation).await;
    let [one, two, three] = nodes.as_mut_slice() else {
        panic!("three nodes");
    };
    let founder = one.serve(OldBuild).await.unwrap();
    let second = two.serve(OldBuild).await.unwrap();
    let third = three.serve(OldBuild).await.unwrap();
    wait_until_all_vote(&founder.group).await;
    propose(&[&founder, &second, &third], &set("a")).await;
    third.stop().await;
    second.stop().await;
    founder.stop().await;

    // Two of three members are upgraded, and one of them leads. The level must not rise: the third could not apply
    // new commands.
    let founder = one.serve(NewBuild::<false>).await.unwrap();
    let second = two.serve(NewBuild::<false>).await.unwrap();
    propose(&[&founder, &second], &labelled("b", "")).await;
    eventually("an upgraded member leads the group of 3", async || {
        let leads = [&founder, &second].into_iter().any(|one| one.status().epoch.is_some());
        leads && founder.status().members.len() == 3
    })
    .await;
    // `background/levels.rs` runs every second.
    run_for(&founder.group, Duration::from_millis(2500)).await;
    let leader = [&founder, &second].into_iter().find(|one| one.status().epoch.is_some());
    let refused = leader.unwrap().group.propose(labelled("c", "new")).await;
    assert!(matches!(refused, Err(Error::Level { .. })), "{refused:?}");
    let third = three.serve(OldBuild).await.unwrap();
    let applied = founder.status().applied;
    eventually("the old build follows", async || third.status().applied >= applied).await;
    assert_eq!((third.status().fatal, third.status().level), (None, FeatureLevel::FIRST));
    assert_eq!(third.group.read_local(level_of_tables).await.unwrap(), FeatureLevel::FIRST);
    third.stop().await;

    // Once the third member is upgraded, the level rises without an operator, and every member migrates at the same
    // log index.
    let third = three.serve(NewBuild::<false>).await.unwrap();
    let all = [&founder, &second, &third];
    eventually("all work at the second level", async || all.iter().all(|member| member.status().level == LABELS)).await;
    propose(&all, &labelled("c", "new")).await;
    let expected = [("a", "migrated among 2"), ("b", "migrated among 2"), ("c", "new")];
    let expected = expected.map(|(key, label)| (key.to_owned(), label.to_owned()));
    for member in all {
        assert_eq!(retry_read(async || member.group.read(labels).await).await, expected);
        assert_eq!(member.group.read_local(level_of_tables).await.unwrap(), LABELS);
    }
    third.stop().await;

    // A member cannot be downgraded, and an old build cannot join.
    let refused = three.serve(OldBuild).await.map(drop).unwrap_err();
    assert!(refused.to_string().contains("upgrade this member"), "{refused}");
    let mut late = Node::new(&installation, "n4").await;
    late.settings.join = vec![founder_address(&founder)];
    let refused = late.serve(OldBuild).await.map(drop).unwrap_err();
    assert!(refused.to_string().contains("upgrade it first"), "{refused}");
    founder.stop().await;
    second.stop().await;
}

fn founder_address<M: Machine>(founder: &RunningMember<M>) -> String {
    founder.status().members[0].control.clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_member_stops_on_an_unknown_command() {
    let installation = Installation::new();
    let mut nodes = nodes(&installation).await;
    let [one, two, three] = nodes.as_mut_slice() else {
        panic!("three nodes");
    };
    one.settings.timings.propose_timeout = Duration::from_secs(3);
    let founder = one.serve(NewBuild::<true>).await.unwrap();
    let second = two.serve(OldBuild).await.unwrap();
    let third = three.serve(OldBuild).await.unwrap();
    wait_until_all_vote(&founder.group).await;
    eventually("the founder leads", async || founder.status().epoch.is_some()).await;
    let proposed = founder.group.propose(labelled("x", "new")).await;
    assert!(matches!(proposed, Err(Error::OutcomeUnknown)), "no majority stores the command: {proposed:?}");
    for member in [&second, &third] {
        eventually("the old build fails", async || member.status().fatal.is_some()).await;
        let reason = member.status().fatal.unwrap();
        assert!(reason.contains("does not know: upgrade this member"), "{reason}");
    }
    second.stop().await;
    third.stop().await;
    founder.stop().await;
}

/// Three stopped voters of the build `machine`, at its highest level, whose tables have the key of `command`.
async fn stopped_group<M: Machine>(machine: fn() -> M, command: M::Command) -> [Node; 3] {
    let mut nodes = nodes(&Installation::new()).await;
    let mut members = Vec::new();
    for node in &mut nodes {
        members.push(node.serve(machine()).await.unwrap());
    }
    for member in &members {
        wait_until_all_vote(&member.group).await;
        eventually("the highest level", async || member.status().level == machine().level()).await;
    }
    propose(&Vec::from_iter(&members), &command).await;
    for member in members.into_iter().rev() {
        member.stop().await;
    }
    nodes.try_into().ok().unwrap()
}

fn is_below_floor<T>(outcome: &Result<T, Error>) -> bool {
    matches!(outcome, Err(Error::BelowFloor { .. }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_query_sees_the_first_tables_of_a_founder_or_a_joiner() {
    let installation = Installation::new();
    let mut members = Vec::new();
    for node in &mut nodes(&installation).await {
        let member = node.serve(FloorBuild).await.unwrap();
        eventually("the floor", async || {
            let outcome = member.group.read_lagging(labels).await;
            assert!(outcome.is_ok() || is_below_floor(&outcome), "{outcome:?}");
            outcome
        })
        .await;
        members.push(member);
    }
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_tables_serve_nothing_until_they_are_raised_past_a_silent_voter() {
    let [mut one, mut two, mut three] = stopped_group(|| OldBuild, set("a")).await;
    let first = one.serve(FloorBuild).await.unwrap();
    for query in [first.group.read_local(labels), first.group.scan_local(labels), first.group.read_lagging(labels)] {
        assert!(is_below_floor(&query.await));
    }

    let second = two.serve(FloorBuild).await.unwrap();
    let running = [&first, &second];
    let leading = eventually("an epoch", async || running.iter().position(|it| it.group.epoch().is_some())).await;
    let leader = running[leading];
    assert_eq!(leader.status().level, LABELS, "the silent voter keeps the group at the floor");
    propose(&running, &labelled("b", "new")).await;
    let expected = [("a", "migrated among 1"), ("b", "new")].map(|(key, label)| (key.to_owned(), label.to_owned()));
    assert_eq!(retry_read(async || leader.group.read(labels).await).await, expected);

    // The level has risen, so only the old program is refused.
    let refused = announce_old_build(&three, [&one, &two][leading], &leader.status()).await;
    assert_eq!(refused.code, "E_MEMBER_KEY", "the code at which old members stop");
    assert!(refused.message.contains("runs a release before 0.4.0 and must be upgraded"), "{refused}");
    let third = three.serve(OldBuild).await.unwrap();
    eventually("the old program to stop", async || third.status().fatal.is_some_and(|it| it.contains("upgrade"))).await;
    third.stop().await;
    std::fs::remove_file(three.directory().join("log.db")).unwrap();
    let refused = three.serve(OldBuild).await.map(drop).unwrap_err();
    assert!(refused.to_string().contains("must be upgraded: its group needs release 0.4.0"), "{refused}");

    let third = three.serve(FloorBuild).await.unwrap();
    eventually("the highest level", async || third.status().level == ABOVE_FLOOR).await;
    assert_eq!(retry_read(async || third.group.read(labels).await).await, expected);
    for member in [third, second, first] {
        member.stop().await;
    }
}

/// Sends the announcement of the stopped member `old` to `leader`, whose status is `status`. Returns the refusal.
async fn announce_old_build(old: &Node, leader: &Node, status: &GroupStatus) -> RpcError {
    let node = status.members.iter().find(|member| member.control == old.address).unwrap().node_id.get();
    let envelope =
        pb::Envelope { cluster_id: status.cluster_id.bytes().to_vec().into(), from_node: node, ..join_envelope() };
    let member = pb::Member {
        control_address: old.address.clone(),
        level: FeatureLevel::FIRST.get(),
        public_keys: vec![old.settings.identity.public_key().bytes().to_vec().into()],
        ..pb::Member::default()
    };
    let request = pb::AnnounceRequest { envelope: Some(envelope), member: Some(member), ..Default::default() };
    leader.caller(&old.settings.identity).announce(request).await.unwrap_err().into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_below_the_floor_hands_over_to_the_previous_release() {
    let [mut one, mut two, _silent] = stopped_group(|| OldBuild, set("a")).await;
    let previous = one.serve(NewBuild::<false>).await.unwrap();
    let next = two.serve(FloorBuild).await.unwrap();
    let next_id = next.status().node_id;
    eventually("a transfer", async || previous.group.order_member(next_id, MemberOrder::Lead, false).await).await;
    eventually("the previous release to lead", async || previous.group.epoch().is_some()).await;
    propose(&[&previous], &labelled("b", "")).await;
    assert_eq!(previous.status().level, FeatureLevel::FIRST);
    eventually("a linearizable read to be refused", async || is_below_floor(&next.group.read(labels).await)).await;
    assert!(!next.group.sees_quorum());

    previous.stop().await;
    let upgraded = one.serve(FloorBuild).await.unwrap();
    assert_eq!(eventually("the floor", async || next.group.read(labels).await).await.len(), 2);
    upgraded.stop().await;
    next.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_program_below_the_floor_leaves_the_group_to_an_old_voter() {
    let [mut one, mut two, mut three] = stopped_group(|| OldBuild, set("a")).await;
    one.release = "0.3.0";
    two.release = "0.3.0";
    let early = three.serve(FloorBuild).await.unwrap();
    let first = one.serve(OldBuild).await.unwrap();
    let reason = eventually("the new program to stop", async || early.status().fatal).await;
    assert!(reason.starts_with(&format!("the voter at {} runs release 0.3.0", one.address)), "{reason}");
    early.stop().await;

    let second = two.serve(OldBuild).await.unwrap();
    let refused = three.serve(FloorBuild).await.map(drop).unwrap_err();
    assert!(matches!(refused, Error::OldVoter { .. }), "{refused}");
    let third = three.serve(OldBuild).await.unwrap();
    propose(&[&first, &second, &third], &set("b")).await;
    third.stop().await;

    // A member without data joins, and so asks the leader.
    std::fs::remove_file(three.directory().join("log.db")).unwrap();
    let refused = three.serve(FloorBuild).await.map(drop).unwrap_err();
    assert!(matches!(refused, Error::OldVoter { .. }), "{refused}");
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_voter_at_the_floor_is_recognized_by_its_release() {
    let [mut one, mut two, _stopped] = stopped_group(|| NewBuild::<false>, labelled("a", "")).await;
    for (release, is_refused) in [("0.3.0", true), ("0.4.0", false)] {
        one.release = release;
        let voter = one.serve(NewBuild::<false>).await.unwrap();
        match two.serve(FloorBuild).await {
            Ok(member) => {
                assert!(!is_refused, "{release}");
                member.stop().await;
            }
            Err(error) => assert!(is_refused && matches!(error, Error::OldVoter { .. }), "{release}: {error}"),
        }
        voter.stop().await;
    }
}
