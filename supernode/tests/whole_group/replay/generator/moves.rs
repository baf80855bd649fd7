//! A fixed log in which files move for a place, for rebalancing, to another site and in a drain. Random logs rarely
//! have the sites, the copies and the verdicts that a whole move needs.

use proto::buckets::v1::{BucketConfig, Place};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_replication::Change;
use proto::names_log::v1::command::Body;
use proto::tier::v1 as tier;

use super::clusters::{id_of, register};
use super::{ADMIN, Generator, Plan};
use crate::replay::recording::{Event, Log};

const SIZE_BYTES: u64 = 100;

/// `alpha` and `beta` are in `paris`. `gamma` is in `lyon`, and has only one host at first.
pub fn move_files(level: u32) -> Log {
    let mut generator = Generator::new(Plan { seed: 0, first_level: level, last_level: level, commands: 0 });
    generator.run();
    generator.accept(register("gamma"));
    for (cluster, site, hosts) in [("alpha", "paris", 3), ("beta", "paris", 3), ("gamma", "lyon", 1)] {
        let change = Change::Site(log::SetClusterSite { cluster: cluster.into(), site: site.into() });
        generator.accept(replication(change));
        generator.report_hosts(cluster, hosts);
    }
    let version = generator.upload_to_alpha();

    let order = log::Rebalance { version, source_id: id_of("alpha"), target_id: id_of("beta") };
    generator.plan_copies(log::PlanCopies { rebalances: vec![order], ..Default::default() });
    generator.copy_to("beta");
    generator.verify(version, &["beta"]);

    // The copy in the small cluster is too weak, so the move continues once the place has a larger one.
    generator.configure(place(&["lyon"]));
    generator.copy_to("gamma");
    let weaker = log::CopyVerdict { version, lowers_tolerance: true, ..Default::default() };
    generator.plan_copies(log::PlanCopies { verdicts: vec![weaker], ..Default::default() });
    generator.configure(place(&["alpha", "lyon"]));
    generator.copy_to("alpha");
    generator.verify(version, &["alpha"]);

    // The second copy stays in the same site until the other one returns.
    let silent = log::ClusterCondition { cluster_id: id_of("gamma"), ..Default::default() };
    generator.plan_copies(log::PlanCopies { conditions: vec![silent], ..Default::default() });
    generator.configure(BucketConfig { clusters: Some(2), ..place(&[]) });
    generator.copy_to("beta");
    generator.report_hosts("gamma", 3);
    generator.copy_to("gamma");
    generator.verify(version, &["alpha", "gamma"]);

    let refused = log::Command { body: Some(replication(Change::Drain("gamma".into()))), ..Default::default() };
    assert!(generator.propose(&refused).refusal.is_some());
    generator.accept(replication(Change::Drain("alpha".into())));
    generator.copy_to("beta");
    generator.verify(version, &["beta", "gamma"]);

    // A file in a tier stays outside the place, and moves once a later survey finds it on disks.
    generator.add_tier();
    let moving = BucketConfig { tier: Some("cold".into()), tier_moves: Some(true), ..place(&["paris"]) };
    generator.configure(BucketConfig { clusters: Some(1), ..moving });
    generator.verify(version, &["beta"]);
    generator.configure(place(&["lyon"]));
    generator.plan_copies(log::PlanCopies { tiered_versions: vec![version], ..Default::default() });
    generator.configure(BucketConfig { tier_after_millis: Some(1000), ..Default::default() });
    generator.plan_copies(log::PlanCopies { untiered_versions: vec![version], ..Default::default() });
    generator.copy_to("gamma");
    generator.verify(version, &["gamma"]);
    Log { name: "moves".to_owned(), ..generator.into_log() }
}

fn place(names: &[&str]) -> BucketConfig {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    BucketConfig { place: Some(Place { names }), ..Default::default() }
}

fn replication(change: Change) -> Body {
    Body::ChangeReplication(log::ChangeReplication { caller: ADMIN, change: Some(change) })
}

impl Generator {
    /// Also finishes the scans.
    fn plan_copies(&mut self, command: log::PlanCopies) {
        self.accept(Body::PlanCopies(log::PlanCopies { scan_limit: 100, ..command }));
        self.record(&Event::Checkpoint(()));
    }

    fn report_hosts(&mut self, cluster: &str, hosts: u32) {
        let layout = Some(log::ClusterLayout { nodes: hosts, hosts, zones: 1 });
        let seen = log::ClusterCondition {
            cluster_id: id_of(cluster),
            reports: true,
            weight: 1,
            layout,
            ..Default::default()
        };
        self.plan_copies(log::PlanCopies { conditions: vec![seen], ..Default::default() });
    }

    fn configure(&mut self, config: BucketConfig) {
        let name = "root".to_owned();
        self.accept(Body::ConfigureBucket(log::ConfigureBucket {
            caller: ADMIN,
            name,
            config: Some(config),
            ..Default::default()
        }));
        self.plan_copies(log::PlanCopies::default());
    }

    fn add_tier(&mut self) {
        let location = Some(tier::Location { prefix: "a".to_owned(), ..Default::default() });
        let add = tier::change::Change::Add(tier::AddTier { name: "cold".to_owned(), location, replace: false });
        self.accept(Body::ChangeTiers(log::ChangeTiers {
            caller: ADMIN,
            change: Some(tier::Change { change: Some(add) }),
            tier_id: 1,
            secret: vec![1; 32].into(),
            is_empty: true,
        }));
    }

    /// Returns the version.
    fn upload_to_alpha(&mut self) -> u64 {
        self.accept(Body::OpenUpload(log::OpenUpload {
            caller: ADMIN,
            idempotency_key: vec![1; 16].into(),
            key_born_millis: self.draw.now,
            path: "/root/file".to_owned(),
            cluster_id: id_of("alpha"),
            open_per_user_max: 100,
            command_digest: vec![1; 32].into(),
            ..Default::default()
        }));
        self.publish_open_upload("alpha")
    }

    fn copy_to(&mut self, cluster: &str) {
        self.plan_copies(log::PlanCopies::default());
        self.accept(Body::LeaseCopies(log::LeaseCopies {
            cluster_id: id_of(cluster),
            running: Vec::new(),
            slots: 256,
        }));
        self.publish_open_upload(cluster);
    }

    fn publish_open_upload(&mut self, cluster: &str) -> u64 {
        let upload_id = self.draw.row("SELECT upload_id FROM uploads WHERE state = 1", []).expect(cluster);
        let item = log::PublishItem { upload_id, size: SIZE_BYTES, digest: vec![1; 32].into(), ..Default::default() };
        let cluster_id = id_of(cluster);
        self.accept(Body::Publish(log::Publish { cluster_id, generation: 1, items: vec![item], ..Default::default() }));
        upload_id
    }

    /// Finds all copies intact and as tolerant as those that they replace. Only the `kept` clusters must remain.
    fn verify(&mut self, version: u64, kept: &[&str]) {
        let copies: Vec<u64> = self.draw.rows("SELECT stored_as FROM locations", []);
        let verdict = log::CopyVerdict { version, intact: copies.clone(), replaced: copies, ..Default::default() };
        self.plan_copies(log::PlanCopies { verdicts: vec![verdict], ..Default::default() });
        let query = "SELECT name FROM locations JOIN clusters USING (cluster) ORDER BY name";
        assert_eq!(self.draw.rows::<String>(query, []), kept);
    }
}
