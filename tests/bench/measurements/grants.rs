//! Measures the cost of many grants and groups. It measures two installations alternately and prints their ratio.

use std::cell::Cell;
use std::time::Duration;

use client::access::{Grantee, Rights};
use client::names::{NewUser, Role};
use client::{Client, Settings};
use common::path::RemotePath;
use dbfs_tests::{Installation, Shape};

use crate::clients::connect;
use crate::run::Run;
use crate::timing::{fill, rate, store};

const PASSWORD: &str = "an example password";
const USERS: [&str; 2] = ["owner", "grantee"];
const GROUPS_OF_GRANTEE: usize = 20;
const GRANTS_PER_DIRECTORY: usize = 10;
const STAT_FILES: usize = 100;
const AT_ONCE: usize = 16;
const ROUNDS: usize = 21;
const TURN: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug)]
enum Operation {
    Stat,
    Upload,
}

struct Setup {
    /// One client for each of [`USERS`].
    clients: Vec<Client>,
    next_file: Cell<usize>,
    _installation: Installation,
}

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
pub(crate) async fn compare_many_grants_with_one(run: &Run) {
    let rounds = run.rounds_or(ROUNDS);
    let sides = [Setup::start(1, 1).await, Setup::start(10_000, 1000).await];
    println!("10,000 grants and 1,000 groups against one of each; {AT_ONCE} at once; medians of {rounds} rounds");
    for operation in [Operation::Stat, Operation::Upload] {
        for (user, name) in USERS.into_iter().enumerate() {
            let mut rates = vec![[0.0; 2]; rounds];
            for (round, pair) in rates.iter_mut().enumerate() {
                for side in [round % 2, 1 - round % 2] {
                    pair[side] = sides[side].measure_rate(user, operation).await;
                }
            }
            let [one, many] = [0, 1].map(|side| quartiles(rates.iter().map(|pair| pair[side]))[1]);
            let [low, median, high] = quartiles(rates.iter().map(|[one, many]| 100.0 * many / one));
            println!(
                "{operation:?} as {name}: {many:.0}/s against {one:.0}/s, {median:.0} % (quartiles {low:.0}-{high:.0} %)"
            );
        }
    }
}

fn quartiles(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| values[quarter * values.len() / 4])
}

fn file(number: usize) -> RemotePath {
    format!("/owner/projects/0/data/{number}").parse().unwrap()
}

impl Setup {
    /// All grants are in the measured bucket. Exactly one of them gives the grantee access to the measured files.
    async fn start(grants: usize, groups: usize) -> Self {
        let installation = Installation::start(Shape::ONE_CLUSTER);
        let admin = &connect(&installation).await;
        let ca = std::fs::read_to_string(installation.data().join("ca/ca.pem")).unwrap();
        let mut clients = Vec::new();
        for name in USERS {
            let user = NewUser { name: name.to_owned(), password: PASSWORD.to_owned(), role: Role::User, quota: None };
            admin.users().add(user).await.unwrap();
            let settings = Settings::new(vec![installation.processes[0].control.clone()], &ca);
            let client = Client::connect(settings).await.unwrap();
            client.login(name, PASSWORD).await.unwrap();
            clients.push(client);
        }
        let group = |number: usize| format!("group-{}", number % groups);
        fill(groups, async |number| admin.groups().create(&group(number)).await.unwrap()).await;
        for number in (0..groups).step_by(groups.div_ceil(GROUPS_OF_GRANTEE)) {
            admin.groups().change_members(&group(number), &["grantee".to_owned()], &[]).await.unwrap();
        }
        fill(grants, async |number| {
            let path = format!("/owner/projects/{}", number / GRANTS_PER_DIRECTORY).parse().unwrap();
            admin.grants().change(&path, &Grantee::Group(group(number)), Rights::ALL, Rights::NONE).await.unwrap();
        })
        .await;
        assert_eq!(admin.grants().list(&RemotePath::root()).all().await.unwrap().len(), grants);
        fill(STAT_FILES, async |number| store(admin, &file(number), 1024).await).await;
        Self { clients, next_file: Cell::new(STAT_FILES), _installation: installation }
    }

    /// Returns operations per second.
    async fn measure_rate(&self, user: usize, operation: Operation) -> f64 {
        let client = &self.clients[user];
        rate(AT_ONCE, TURN, async |_| {
            let number = self.next_file.replace(self.next_file.get() + 1);
            match operation {
                Operation::Stat => drop(client.stat(&file(number % STAT_FILES)).await.unwrap()),
                Operation::Upload => store(client, &file(number), 1024).await,
            }
        })
        .await
    }
}
