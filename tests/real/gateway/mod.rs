//! The web gateway, with real processes.

mod access_log;
mod api;
mod audited;
mod browser;
mod copies;
mod dav;
mod document;
mod files;
mod home;
mod limits;
mod links;
mod local;
mod near;
mod outage;
mod patched;
mod publishing;
mod quotas;
mod resumable;
mod role;
mod routes;
mod schema;
mod security;
mod shares;
mod shutdown;
mod snapshots;
mod team;
mod times;
mod versions;
pub(crate) mod web;

use common::random::Random;
use dbfs_tests::{Caller, Installation, Ran, Role, Shape};
use serde_json::Value;

use crate::settings::{Overrides, SMALL_SEGMENTS};
use crate::tenant::Tenant;
use web::Web;

const MIB: usize = 1 << 20;
/// One opaque pixel.
const GIF: &[u8] = b"GIF89a\x01\0\x01\0\x80\0\0\xff\xff\xff\0\0\0,\0\0\0\0\x01\0\x01\0\0\x02\x02D\x01\0;";

/// Gateways and one user: the administrator of the smallest installation, or a [`Tenant`] of the shared one.
struct Site<I = Installation> {
    installation: I,
    caller: Caller,
    urls: Vec<String>,
    /// The user's access key.
    key: Value,
    /// The first gateway, with that key.
    web: Web,
}

impl Site {
    fn start(gateways: u32, overrides: Overrides) -> Self {
        let shape = Shape::SMALLEST;
        let installation = Installation::start_with_gateways(shape, gateways, &[SMALL_SEGMENTS, overrides].concat());
        Self::new(installation.caller(), gateway_urls(&installation), installation)
    }
}

impl Site<Tenant> {
    fn shared(user: &str) -> Self {
        let tenant = Tenant::new(user);
        Self::new(tenant.caller(), gateway_urls(tenant.installation()), tenant)
    }
}

fn gateway_urls(installation: &Installation) -> Vec<String> {
    let gateways = installation.processes.iter().filter(|process| process.role == Role::Gateway);
    gateways.map(|gateway| gateway.web.clone()).collect()
}

impl<I> Site<I> {
    fn new(caller: Caller, urls: Vec<String>, installation: I) -> Self {
        let key = caller.run(["key", "create", "--json"]).ok().json();
        Self { web: Web::new(&urls[0]).with_key(&key), installation, caller, urls, key }
    }

    fn anonymous(&self, gateway: usize) -> Web {
        Web::new(&self.urls[gateway])
    }

    fn run(&self, line: &str) -> Ran {
        self.caller.run(line.split(' '))
    }

    /// Reads a file with the CLI.
    fn read_with_cli(&self, path: &str) -> Vec<u8> {
        let output = self.caller.command().args(["cat", path]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }
}

fn content(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    Random::seeded(length as u64).fill(&mut bytes);
    bytes
}
