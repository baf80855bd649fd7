//! Pins the control calls and the commits of operations that a client makes one at a time. They decide its latency.
//!
//! A count is the rounded mean of a series, so periodic work drops out. A series that meets an election or a retry is
//! repeated. An operation that needs a further step has it in every series.

use std::cell::Cell;
use std::collections::BTreeMap;

use dbfs_tests::{Installation, Role, Shape, until};
use mount::{Errno, LockKind};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{HttpRequest, HttpRequestBody};

use crate::gateway::web::{Reply, Web};
use crate::kv::setup::{committed_writes, create_store, open_store};
use crate::mount::Mode;
use crate::mount::driver::{Driver, OpenFile, UPDATE, block_on};
use crate::settings::Overrides;

const SERIES: usize = 12;
/// However slow the machine is, a mount keeps its delegation, and stores no new file before it is closed.
const LONG_TRUST: Overrides = &[("DBFS__SUPERNODE__TIMINGS__DELEGATION_TRUST", "1h")];

const NAMES_COMMIT: &str = "commit of the supernodes";
const CLUSTER_COMMIT: &str = "commit of the cluster";
const SHARD_COMMIT: &str = "commit of a shard";

/// On a slow machine, the servers make these calls as often as the test makes its own.
const PERIODIC_CALLS: &[&str] = &[
    "Heartbeat",
    "GatewayHeartbeat",
    "Hello",
    "GetTicketRules",
    "LeaseCopies",
    "PollCopies",
    "PollFolds",
    "ReadMeter",
];

const CHANGE: &[&str] = &["ChangeFiles", NAMES_COMMIT];
const UPLOAD: &[&str] = &["OpenUpload", "PlanChunks", "Seal", CLUSTER_COMMIT, "Publish", NAMES_COMMIT];
/// After it has replied, the cluster records the outcomes of all recent uploads in one commit. On a slow machine, that
/// is one per upload.
const AFTER_UPLOAD: &[&str] = &[CLUSTER_COMMIT];

struct Meter<'a> {
    installation: &'a Installation,
    names_used: Cell<usize>,
}

impl Meter<'_> {
    /// The number of calls by name, and of commits by group.
    fn totals(&self) -> BTreeMap<String, f64> {
        let installation = self.installation;
        let mut totals = BTreeMap::from([(SHARD_COMMIT.to_owned(), committed_writes(installation))]);
        for process in installation.processes.iter().filter(|process| process.role != Role::Gateway) {
            let metrics = installation.metrics(&process.name);
            let leads = metrics.lines().any(|line| line.starts_with("dbfs_raft_leads{") && line.ends_with(" 1"));
            for (series, value) in metrics.lines().filter_map(|line| line.rsplit_once(' ')) {
                let step = match series.split('{').next().unwrap() {
                    "dbfs_requests_total" => series.split_once("call=\"").unwrap().1.split('"').next().unwrap(),
                    "dbfs_raft_fsyncs_total" if leads && process.role == Role::Supernode => NAMES_COMMIT,
                    "dbfs_raft_fsyncs_total" if leads => CLUSTER_COMMIT,
                    _ => continue,
                };
                *totals.entry(step.to_owned()).or_default() += value.parse::<f64>().unwrap();
            }
        }
        totals.retain(|step, _| !PERIODIC_CALLS.contains(&step.as_str()));
        totals
    }

    /// The steps of one operation, in alphabetical order. `operation` receives an unused name.
    fn measure(&self, operation: impl Fn(&str)) -> Vec<String> {
        let before = self.totals();
        let first = self.names_used.replace(self.names_used.get() + SERIES);
        (first..first + SERIES).for_each(|number| operation(&number.to_string()));
        let steps = self.totals().into_iter().flat_map(|(step, total)| {
            let mean = (total - before.get(&step).unwrap_or(&0.0)) / SERIES as f64;
            std::iter::repeat_n(step, mean.round() as usize)
        });
        steps.collect()
    }

    /// The operation must take exactly `steps`, and may also cause `later_steps`.
    #[track_caller]
    fn expect(&self, title: &str, steps: &[&str], later_steps: &[&str], operation: impl Fn(&str)) {
        let mut expected = [steps.to_vec(), [steps, later_steps].concat()];
        expected.iter_mut().for_each(|steps| steps.sort_unstable());
        until(&format!("{title} to take {steps:?}"), || {
            let found = self.measure(&operation);
            println!("{title}: {found:?}");
            if expected.iter().any(|steps| found == *steps) { Ok(()) } else { Err(found) }
        });
    }
}

/// The kernel looks a name up before it creates a directory.
fn make_directory(mount: &Driver, name: &str) {
    assert_eq!(mount.stat(name), Err(Errno::NOENT));
    mount.make_directory(name).unwrap();
}

/// The calls of an SQLite transaction in the default journal mode.
fn run_transaction(mount: &Driver, database: &OpenFile, row: &[u8]) {
    database.lock(LockKind::Read).unwrap();
    assert_eq!(mount.stat("db-journal"), Err(Errno::NOENT));
    database.lock(LockKind::Write).unwrap();
    let journal = mount.create("db-journal", UPDATE).unwrap();
    for offset in [512, 0] {
        journal.write_at(offset, row).unwrap();
        journal.fsync().unwrap();
    }
    database.write_at(0, row).unwrap();
    database.fsync().unwrap();
    journal.close().unwrap();
    mount.remove("db-journal").unwrap();
    database.lock(LockKind::Read).unwrap();
    database.lock(LockKind::Unlock).unwrap();
}

fn check_mounts(meter: &Meter) {
    let client = block_on(crate::clients::connect(meter.installation));
    let attach = |mode| Driver::attach(&client, "/admin".parse().unwrap(), mode, |_| {}).unwrap();
    let small = vec![1; 1 << 10];
    let large = vec![1; 100 << 10];

    let mount = attach(Mode::Shared);
    meter.expect("mkdir", CHANGE, &[], |name| make_directory(&mount, name));
    meter.expect("creating 1 KiB", CHANGE, &[], |name| mount.write(name, &small).unwrap());
    meter.expect("creating 100 KiB", UPLOAD, AFTER_UPLOAD, |name| mount.write(name, &large).unwrap());
    let database = mount.create("db", UPDATE).unwrap();
    let transact = |row: &str| run_transaction(&mount, &database, row.as_bytes());
    meter.expect("an SQLite transaction", &CHANGE.repeat(4), &[], transact);
    database.close().unwrap();
    mount.unmount();

    let mount = attach(Mode::NoDelegations);
    let steps = [&["Lookup"], CHANGE].concat();
    meter.expect("mkdir without delegations", &steps, &[], |name| make_directory(&mount, name));
    let steps = [&["Lookup"], CHANGE, CHANGE].concat();
    meter.expect("creating 1 KiB without delegations", &steps, &[], |name| mount.write(name, &small).unwrap());
    mount.unmount();
}

/// Signs with Signature Version 4, as current clients do. Version 2 costs a login at the supernodes for each request.
fn send_to_s3(url: &str, key: &serde_json::Value, method: &str, name: &str, body: &[u8]) -> Reply {
    let [key_id, secret_key] =
        ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap().to_owned());
    let credential = AwsCredential { key_id, secret_key, token: None };
    let path = format!("/admin/{name}");
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    *request.method_mut() = method.parse().unwrap();
    *request.uri_mut() = format!("{url}{path}").parse().unwrap();
    let signer = AwsAuthorizer::new(&credential, "s3", "us-east-1").with_sign_payload(false);
    signer.try_authorize(&mut request, None).unwrap();
    let headers = request.headers().iter();
    let web = headers.fold(Web::new(url), |web, (name, value)| web.with(name.as_str(), value.to_str().unwrap()));
    web.send(method, &path, body).expect(200)
}

fn check_s3(meter: &Meter) {
    const GET: &[&str] = &["BatchGetObject"];
    let key = meter.installation.run(["--json", "key", "create"]).ok().json();
    let url = meter.installation.s3_url(0);
    let content = vec![1; 100 << 10];
    let put = |name: &str| drop(send_to_s3(&url, &key, "PUT", name, &content));
    let get = |name: &str| assert!(send_to_s3(&url, &key, "GET", name, b"").body == content);
    meter.expect("a PUT of 100 KiB", UPLOAD, AFTER_UPLOAD, put);
    // Each object is read only once, so that no cache can save a call.
    meter.expect("a PUT and a GET of 100 KiB", &[UPLOAD, GET].concat(), AFTER_UPLOAD, |name| {
        put(name);
        get(name);
    });
    put("read");
    meter.expect("a GET of 100 KiB", GET, &[], |_| get("read"));
}

#[test]
fn single_operations_take_a_fixed_number_of_calls_and_commits() {
    let installation = &Installation::start_with_gateways(Shape::ONE_CLUSTER, 1, LONG_TRUST);
    let meter = Meter { installation, names_used: Cell::new(0) };
    create_store(installation, "store", 1, 3);
    let store = block_on(open_store(installation, "store"));
    meter
        .expect("a key-value put", &["KvExecute", SHARD_COMMIT], &[], |key| block_on(store.put(key, "value")).unwrap());
    check_s3(&meter);
    check_mounts(&meter);
}
