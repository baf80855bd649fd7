//! Redis commands in `dbfs top`.

use dbfs_tests::until;

use super::raw::RawConnection;
use crate::kv::setup::{create_key, resp_addresses, rows, start_with_store};

#[test]
fn command_without_a_key_counts_for_the_login_of_its_connection() {
    let installation = start_with_store(1, &[("DBFS__CHUNKSERVER__KV__TLS", "false")]);
    let addresses = resp_addresses(&installation, "data", 3);
    let key = create_key(&installation, "data");
    let mut raw = RawConnection::log_in(&addresses[0], &key);
    let client = until("the pings to count for the access key", || {
        raw.check(&[("PING", "+PONG"); 100]);
        let top = installation.run(["top", "--by", "client", "--sort", "requests", "--once", "--json"]).ok().json();
        let of_key = rows(&top["rows"]).iter().find(|row| row["access_key_id"] == key.0.as_str());
        of_key.filter(|row| row["requests_per_second"].as_f64() >= Some(20.0)).cloned()
    });
    assert!(client["user"] == "admin" && client["address"].is_string(), "{client}");
}
