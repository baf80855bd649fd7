//! The web gateway, with real processes.

mod api;
mod browser;
mod document;
mod files;
mod home;
mod limits;
mod links;
mod local;
mod resumable;
mod role;
mod routes;
mod schema;
mod security;
mod team;
mod versions;
pub(crate) mod web;

use common::random::Random;
use dbfs_tests::{Installation, Ran, Shape};
use serde_json::Value;

use crate::settings::{Overrides, SMALL_SEGMENTS};
use web::Web;

const MIB: usize = 1 << 20;

/// The smallest installation with gateways.
struct Site {
    installation: Installation,
    /// The administrator's access key.
    key: Value,
    /// The first gateway, with that key.
    admin: Web,
}

impl Site {
    fn start(gateways: u32, overrides: Overrides) -> Self {
        let shape = Shape { supernodes: 1, clusters: 1, nodes: 1 };
        let installation = Installation::start_with_gateways(shape, gateways, &[SMALL_SEGMENTS, overrides].concat());
        let key = installation.run(["key", "create", "--json"]).ok().json();
        Self { admin: Web::new(&installation.gateway_url(0)).with_key(&key), installation, key }
    }

    fn anonymous(&self, gateway: usize) -> Web {
        Web::new(&self.installation.gateway_url(gateway))
    }

    fn run(&self, line: &str) -> Ran {
        self.installation.run(line.split(' '))
    }

    /// Reads a file with the CLI.
    fn read_with_cli(&self, path: &str) -> Vec<u8> {
        let output = self.installation.command().args(["cat", path]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }
}

fn content(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    Random::seeded(length as u64).fill(&mut bytes);
    bytes
}
