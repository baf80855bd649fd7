//! The fuzz target of the configuration file.

use common::config::{parse, to_yaml};
use dbfs_tests::fuzz::{Target, run};

use crate::config::Config;

const EXAMPLE: &str = r#"
log: {filter: warn}
supernode:
  data_dir: /dbfs/names
  identity_dir: /dbfs/identity
  join: ["host:7001"]
  timings:
    token_lifetime: 36h
chunkserver:
  cluster: alpha
  store:
    directories: [{path: /disks/1, capacity_bytes: 1900GB}]
    segment_bytes: 64 MiB
gateway:
  identity_dir: /dbfs/identity
  public_url: https://files.example.org
  trusted_proxies: [10.0.0.0/8]
"#;

fn read(bytes: &[u8]) -> Option<Config> {
    let config: Config = parse(std::str::from_utf8(bytes).ok()?).ok()?;
    let mut alone = config.clone();
    // Remove the peers, so that validation does no DNS lookups.
    for peers in [&mut alone.supernode.join, &mut alone.chunkserver.join, &mut alone.chunkserver.supernodes] {
        peers.clear();
    }
    alone.gateway.supernodes = vec!["127.0.0.1:1".to_owned()];
    alone.gateway.listen = "127.0.0.1:2".to_owned();
    let _ = (alone.supernode.validate(), alone.chunkserver.validate(), alone.gateway.validate());
    Some(config)
}

#[test]
fn mutated_configurations_are_refused_or_round_trip() {
    assert!(read(EXAMPLE.as_bytes()).is_some());
    let target = Target::new("configuration", [], |config| to_yaml(config).unwrap().into_bytes(), read);
    run(&[target.with(EXAMPLE.as_bytes())]);
}
