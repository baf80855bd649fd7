//! The key-value steps of the demonstration: write keys before a node is killed, and use them afterwards.

use cli::output::failure::{Exit, Failure};
use client::Client;

use super::environment::{DemoEnvironment, expect};

const STORE: &str = "sessions";
const GREETING: &str = "hello";

pub(super) async fn write(demo: &DemoEnvironment, cluster: &str) -> Result<(), Failure> {
    demo.dbfs(&["kv", "create", STORE, "--cluster", cluster], Exit::Ok).await?;
    demo.dbfs(&["kv", "put", STORE, "greeting", GREETING], Exit::Ok).await?;
    demo.dbfs(&["kv", "increment", STORE, "visits"], Exit::Ok).await?;
    demo.print_result(&format!("every node of cluster {cluster} holds a replica of the store"))
}

pub(super) async fn read_back(demo: &DemoEnvironment, client: &Client) -> Result<(), Failure> {
    demo.dbfs(&["kv", "increment", STORE, "visits"], Exit::Ok).await?;
    demo.dbfs(&["kv", "scan", STORE], Exit::Ok).await?;
    let store = client.open_store(STORE).await?;
    for (key, expected) in [("greeting", GREETING), ("visits", "2")] {
        let value = store.get(key).await?;
        let is_intact = value.as_deref() == Some(expected.as_bytes());
        expect(is_intact, || format!("key {key} has the value {value:?}, not {expected}"))?;
    }
    demo.print_result("no write was lost, and each increment counted once")
}
