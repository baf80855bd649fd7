//! Starts the supernodes, and connects clients to them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use common::net::Network;
use common::random::Random;
use common::time::Clock;
use common::tls::{Authority, Role};
use common::units::{ByteCount, Span};
use parking_lot::Mutex;
use supernode::{Config, Seams};

use crate::disk::Disk;
use crate::executor::Executor;
use crate::faults::Environment;
use crate::host::HostId;
use crate::network;
use crate::socket::{Interface, address_of};

pub const SUPERNODES: [HostId; 3] = [1, 2, 3];
/// The administrator, who also owns the bucket of this name.
pub const USER: &str = "admin";
const PASSWORD: &str = "correct horse";

/// Shorter than the defaults, so that a run has more expiries.
pub const LEASE: Duration = Duration::from_secs(6);
const TRUST: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// What all processes of a run share. Cloning it is cheap.
#[derive(Clone)]
pub struct Site {
    pub environment: Environment,
    pub network: Arc<Mutex<network::Network>>,
    pub directory: PathBuf,
    pub token: Option<String>,
    authority: Arc<Authority>,
}

impl Site {
    pub fn new(seed: u64, directory: &Path) -> Self {
        let environment = Environment::new(seed);
        std::fs::write(directory.join("password"), PASSWORD).unwrap();
        Self {
            network: Arc::new(Mutex::new(network::Network::new(environment.clone()))),
            environment,
            directory: directory.to_owned(),
            token: None,
            authority: Arc::new(Authority::open_or_create(directory).unwrap()),
        }
    }

    pub fn new_process(&self, host: HostId) -> Executor {
        Executor::new(Arc::new(Disk { host, bug: None, environment: self.environment.clone() }))
    }

    pub fn new_random(&self) -> Random {
        Random::seeded(self.environment.random.number())
    }

    fn interface(&self, host: HostId) -> Network {
        Network::from_transport(Arc::new(Interface { host, network: Arc::clone(&self.network) }))
    }

    pub fn start_supernode(&self, host: HostId) -> Executor {
        let name = format!("h{host}");
        let is_first = host == SUPERNODES[0];
        let mut config = Config {
            data_dir: self.directory.join(&name),
            identity_dir: self.directory.join(format!("{name}-identity")),
            listen: address_of(host),
            found: is_first,
            join: if is_first { Vec::new() } else { vec![address_of(SUPERNODES[0])] },
            host: name.clone(),
            name,
            ..Config::default()
        };
        config.admin.user = USER.to_owned();
        config.admin.password_file = self.directory.join("password");
        // Without a reserve, the free space of the real disk has no influence.
        config.limits.disk_reserve_bytes = ByteCount::new(0);
        config.timings.mount_lease = Span::seconds(LEASE.as_secs());
        config.timings.delegation_trust = Span::seconds(TRUST.as_secs());
        self.authority.issue(&Role::Supernode, &[], &config.identity_dir).unwrap();
        let site = self.clone();
        let process = self.new_process(host);
        drop(process.spawn(async move {
            let seams = Seams {
                clock: Clock::real(),
                random: site.new_random(),
                network: site.interface(host),
                shutdown: Default::default(),
                metrics: Default::default(),
                readiness: Default::default(),
                reload: Default::default(),
                keys: None,
            };
            panic!("supernode {host} ended with {:?}", supernode::run(config, seams).await);
        }));
        process
    }

    /// Waits until a supernode answers.
    pub async fn connect(&self, host: HostId) -> Client {
        let mut settings = client::Settings::new(SUPERNODES.map(address_of).into(), self.authority.certificate_pem());
        settings.token.clone_from(&self.token);
        settings.seams =
            client::Seams { clock: Clock::real(), random: self.new_random(), network: self.interface(host) };
        retry(async || Box::pin(Client::connect(settings.clone())).await.ok()).await
    }

    /// Waits until the supernodes store files, and returns the token of a login.
    pub async fn log_in(self, host: HostId) -> String {
        let is_ready = |client: &Client| client.mounts().continues_versions() && client.mounts().inline_bytes_max() > 0;
        let client = retry(async || Some(self.connect(host).await).filter(is_ready)).await;
        let login = retry(async || Box::pin(client.login(USER, PASSWORD)).await.ok()).await;
        // Without a quota, the free space would be that of the clusters.
        Box::pin(client.users().set_quota(USER, Some(ByteCount::mib(1024)))).await.unwrap();
        login.token
    }
}

pub async fn retry<T>(attempt: impl AsyncFn() -> Option<T>) -> T {
    loop {
        if let Some(value) = Box::pin(attempt()).await {
            return value;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
