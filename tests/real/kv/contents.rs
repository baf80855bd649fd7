//! A set of keys that a test rewrites between faults, and then reads back through every node.

use bytes::Bytes;
use client::kv::Store;
use dbfs_tests::{eventually, transient};
use futures::future::join_all;

use super::direct::{DirectClient, Mode};

const KEYS: usize = 24;

/// The acknowledged value of each key.
#[derive(Default)]
pub(super) struct Contents {
    values: [Option<Bytes>; KEYS],
    rounds: usize,
}

impl Contents {
    /// Writes half of the keys and deletes 25 %. The others keep their state from earlier rounds.
    pub(super) async fn change(&mut self, store: &Store) {
        self.rounds += 1;
        let round = self.rounds;
        let changes = self.values.iter_mut().enumerate().map(async |(number, value)| match (number + round) % 4 {
            0 => {}
            1 => assert_eq!(store.delete(key(number)).await.unwrap(), value.take().is_some(), "{}", key(number)),
            _ => store.put(key(number), value.insert(format!("{number} in round {round}").into())).await.unwrap(),
        });
        join_all(changes).await;
    }

    /// One of the keys that exist, and its value.
    pub(super) fn example(&self) -> (String, &str) {
        let number = self.values.iter().position(Option::is_some).unwrap();
        (key(number), str::from_utf8(self.values[number].as_ref().unwrap()).unwrap())
    }

    pub(super) async fn check(&self, store: &Store) {
        for (number, value) in self.values.iter().enumerate() {
            assert_eq!(store.get(key(number)).await.unwrap(), *value, "{}", key(number));
        }
    }

    /// Reads every key through each of `nodes`. A node may fail for a while, but its first answer must be right.
    pub(super) async fn check_through(&self, direct: &DirectClient, nodes: &[&str]) {
        for node in nodes {
            for (number, value) in self.values.iter().enumerate() {
                let read = async || direct.get(node, Mode::Forward, &key(number)).await;
                assert_eq!(eventually("the node to answer", read).await, *value, "{} through {node}", key(number));
            }
        }
    }

    /// Waits until each of `nodes` has every key in its own replicas.
    pub(super) async fn wait_for_replicas(&self, direct: &DirectClient, nodes: &[&str]) {
        for node in nodes {
            for (number, value) in self.values.iter().enumerate() {
                eventually(&format!("{node} to have {}", key(number)), async || {
                    transient(direct.get(node, Mode::Stale, &key(number)).await).as_ref() == Some(value)
                })
                .await;
            }
        }
    }
}

fn key(number: usize) -> String {
    format!("key-{number}")
}
