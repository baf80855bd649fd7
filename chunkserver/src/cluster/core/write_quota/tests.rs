//! Tests of the bound on a user's disk space.

use super::*;

const MIB: u64 = 1 << 20;
const ROOM: u64 = 4 * MIB;
const SPARE: u64 = 2 * MIB;
const NOW: Instant = Instant::new(Duration::ZERO);

/// A client that keeps requesting plans, and two nodes.
struct World {
    quota: WriteQuota,
    attempts: u64,
    has_quota: bool,
    /// The available quota, or the limit on repeated attempts if there is no quota.
    room: u64,
}

impl World {
    fn new() -> Self {
        let terms = QuotaLimits {
            spare_bytes: SPARE,
            drop_delay: Duration::from_secs(10),
            held_drop_delay: Duration::from_secs(50),
            settled_after: Duration::from_secs(100),
        };
        Self { quota: WriteQuota::new(terms), attempts: 0, has_quota: true, room: ROOM }
    }

    /// Plans `length` bytes for a chunk of an upload of user 1.
    fn plan(&mut self, upload: u64, index: u32, length: u64, now: Instant) -> Result<PlannedAttempt, QuotaExhausted> {
        let (user, upload) = (UserId::new(1), UploadId::new(upload));
        let chunk = Chunk { user, upload, index, length, room: self.room, has_quota: self.has_quota };
        let earlier = self.quota.admit(&chunk, |place| place.primary == node(1), now)?;
        Ok(earlier.unwrap_or_else(|| {
            self.attempts += 1;
            let attempt = AttemptId::new(Epoch::new(1), self.attempts);
            let (primary, other) = if self.attempts.is_multiple_of(2) { (2, 1) } else { (1, 2) };
            let place = Placement { primary: node(primary), delegate: Some(node(other)) };
            let planned = PlannedAttempt { attempt, place, length };
            self.quota.charge(&chunk, &planned);
            planned
        }))
    }

    fn due(&mut self, now: Instant) -> usize {
        self.quota.due_drops(node(2), now, 1000).len()
    }

    fn charged(&self) -> u64 {
        self.quota.accounts[&AccountId { user: UserId::new(1), has_quota: self.has_quota }].charged_bytes()
    }
}

const fn node(number: u64) -> NodeId {
    NodeId::new(number)
}

fn after(seconds: u64) -> Instant {
    NOW + Duration::from_secs(seconds)
}

#[test]
fn a_chunk_that_is_planned_again_and_again_gets_its_earlier_attempts() {
    let mut world = World::new();
    let mut attempts = BTreeSet::new();
    for _ in 0..50 {
        attempts.insert(world.plan(1, 0, MIB, NOW).unwrap().attempt);
    }
    // The first attempt, plus as many repeated ones as fit into the quota and the spare bytes.
    assert_eq!(attempts.len(), 7);
    let next = [(); 4].map(|()| world.plan(1, 0, MIB, NOW).unwrap());
    assert!(next.iter().all(|planned| planned.place.primary == node(1)), "suitable nodes are preferred");
    assert_ne!(next[0].attempt, next[1].attempt, "earlier attempts are reused in turn");
    // The rest of the upload still has room.
    for index in 1..4 {
        world.plan(1, index, MIB, NOW).unwrap();
    }
    assert_eq!(world.charged(), 2 * ROOM + SPARE);
    assert_eq!(world.plan(2, 0, MIB, NOW), Err(QuotaExhausted));
    assert!(world.plan(1, 0, 2 * MIB, NOW).is_err(), "an earlier attempt is not long enough");
}

#[test]
fn without_a_quota_only_repeated_attempts_are_limited() {
    let mut world = World { has_quota: false, ..World::new() };
    for index in 0..50 {
        world.plan(1, index, MIB, NOW).unwrap();
    }
    assert_eq!(world.charged(), 50 * MIB);
    for _ in 0..50 {
        world.plan(1, 0, MIB, NOW).unwrap();
    }
    assert_eq!(world.charged(), 50 * MIB + ROOM + SPARE);
    world.plan(2, 0, ROOM, NOW).unwrap();
}

#[test]
fn writes_before_a_quota_is_set_are_not_charged() {
    let mut world = World { has_quota: false, ..World::new() };
    world.room = 1000 * ROOM;
    world.plan(1, 0, MIB, NOW).unwrap();
    world.quota.record_seal(UploadId::new(1), &BTreeSet::new(), 100 * ROOM, NOW);
    (world.has_quota, world.room) = (true, ROOM);
    let planned = (0..50).filter(|index| world.plan(2, *index, MIB, NOW).is_ok()).count() as u64;
    assert_eq!(planned * MIB, 2 * ROOM + SPARE, "the limit is twice the quota plus the spare bytes");
}

#[test]
fn leftovers_of_an_upload_are_charged_until_all_nodes_drop_them() {
    let mut world = World::new();
    let planned = [(); 3].map(|()| world.plan(1, 0, ROOM, NOW)).map(Result::unwrap);
    let replicas = vec![ReplicaId::first(planned[0].attempt), ReplicaId::first(planned[1].attempt)];
    assert_eq!(world.charged(), 2 * ROOM);
    assert_eq!(world.due(after(99)), 0, "no replica of an open upload is due to be dropped");
    world.quota.record_upload_end(UploadId::new(1), NOW);
    assert_eq!((world.due(after(9)), world.due(after(10))), (0, 2));
    let unknown = ReplicaId::first(AttemptId::new(Epoch::new(1), 99));
    let later = ReplicaId::new(planned[0].attempt, Generation::new(2));
    let reported = [vec![later], replicas.clone(), vec![unknown]].concat();
    assert_eq!(world.quota.record_drops(node(2), reported), [later, unknown]);
    assert_eq!((world.due(after(10)), world.charged()), (0, 2 * ROOM), "node 1 still has its replicas");
    assert_eq!(
        world.quota.record_drops(node(2), replicas.clone()),
        replicas,
        "the log may have ordered these drops too"
    );
    assert!(world.quota.record_drops(node(1), replicas).is_empty());
    assert_eq!(world.charged(), 0);
    assert!(world.quota.leftovers.is_empty() && world.quota.drops.is_empty() && world.quota.by_due.is_empty());
}

#[test]
fn leftovers_on_an_absent_node_stop_being_charged_after_a_timeout() {
    let mut world = World::new();
    world.plan(1, 0, ROOM, NOW).unwrap();
    world.quota.record_upload_end(UploadId::new(1), NOW);
    assert_eq!((world.due(after(109)), world.charged()), (1, ROOM));
    assert_eq!((world.due(after(110)), world.charged()), (0, 0));
}

#[test]
fn sealed_bytes_stay_charged_until_they_could_be_reclaimed() {
    let mut world = World::new();
    for upload in 1..=2 {
        let named = world.plan(upload, 0, ROOM, NOW).unwrap().attempt;
        world.plan(upload, 0, MIB, NOW).unwrap();
        world.quota.record_seal(UploadId::new(upload), &[named].into(), ROOM, NOW);
        let left = world.quota.due_drops(node(1), NOW, 9);
        assert!(left.len() == 1 && !left.contains(&named), "only attempts unused by the version are dropped");
        for of in [1, 2] {
            world.quota.record_drops(node(of), left.iter().copied().map(ReplicaId::first).collect());
        }
    }
    assert_eq!(world.charged(), 2 * ROOM);
    assert!(world.plan(3, 0, ROOM, after(99)).is_err());
    world.plan(3, 0, ROOM, after(104)).unwrap();
}

#[test]
fn unused_attempts_of_a_held_upload_outlast_its_end() {
    for is_sealed in [true, false] {
        let mut world = World::new();
        world.plan(1, 0, MIB, NOW).unwrap();
        let upload = UploadId::new(1);
        world.quota.record_hold(upload);
        if is_sealed {
            world.quota.record_seal(upload, &BTreeSet::new(), 0, NOW);
        }
        world.quota.record_upload_end(upload, NOW);
        assert_eq!(world.due(after(49)), 0);
        assert_eq!(world.due(after(50)), 1);
    }
}
