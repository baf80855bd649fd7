//! Tests the waits of requests in a running supernode. The tests take permits in place of slow requests, and hold
//! commands back in place of a slow disk.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use common::ids::UserId;
use common::net::Network;
use common::random::Random;
use common::time::Clock;
use common::tls::Authority;
use dbfs_tests::eventually;
use futures::{FutureExt, TryFutureExt};
use proto::mounts::v1::change::Action;
use proto::mounts::v1::mounts_server::Mounts;
use proto::mounts::{CHOSEN_NUMBER_MIN, ROOT_NUMBER, v1 as mount};
use proto::names::v1 as wire;
use proto::names::v1::names_server::Names;
use proto::names_log::v1 as log;
use proto::objects::v1::ListObjectsRequest;
use proto::objects::v1::objects_server::Objects;
use server::admission::RequestPermit;
use server::slots::Holder;
use tokio::sync::oneshot;
use tonic::{Request, Status};

use super::*;
use crate::api::Service;

const PASSWORD: &str = "correct horse";

/// A directory of the administrator's bucket.
#[derive(Clone, Copy)]
struct Directory {
    name: &'static str,
    number: u64,
    files: usize,
}

const SMALL: Directory = Directory { name: "small", number: CHOSEN_NUMBER_MIN, files: 30 };
const LARGE: Directory = Directory { name: "large", number: CHOSEN_NUMBER_MIN + 1, files: 500 };

#[derive(Clone, Copy, Debug)]
enum Listing {
    Flat,
    Recursive,
    Search,
    S3,
    Mount,
}

/// A supernode without a listener, and its administrator's token.
struct Supernode {
    context: Arc<Context>,
    token: String,
}

impl Supernode {
    async fn open(root: &std::path::Path) -> Arc<Context> {
        let mut config = Config {
            data_dir: root.join("data"),
            identity_dir: root.join("tls"),
            found: true,
            voters: 1,
            ..Config::default()
        };
        config.admin.user = "root".to_owned();
        config.admin.password_file = root.join("password");
        std::fs::write(&config.admin.password_file, PASSWORD).unwrap();
        Authority::open_or_create(root).unwrap().issue(&Role::Supernode, &[], &config.identity_dir).unwrap();
        let seams = Seams {
            clock: Clock::real(),
            random: Random::system(),
            network: Network::tcp(None),
            shutdown: Shutdown::new(),
            metrics: Default::default(),
            readiness: Default::default(),
            reload: Default::default(),
            keys: None,
        };
        let identity = Identity::load(&config.identity_dir).unwrap();
        let settings = settings(&config, &seams, identity, "127.0.0.1:1").unwrap();
        let group = Group::open(settings, NamesMachine).await.unwrap();
        Arc::new(context(config, &seams, group, Metrics::create(&[]).unwrap()))
    }

    async fn log_in(context: Arc<Context>) -> Self {
        let names = Service(Arc::clone(&context));
        let login = || wire::LoginRequest { user: "root".to_owned(), password: PASSWORD.to_owned() };
        let reply = eventually("login", async || names.login(Request::new(login())).await).await;
        eventually("the latest level", async || context.is_upgraded()).await;
        Self { context, token: reply.into_inner().token }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(proto::AUTHORIZATION_HEADER, format!("Bearer {}", self.token).parse().unwrap());
        request
    }

    async fn create(&self, directory: Directory) {
        let mounts = Service(Arc::clone(&self.context));
        let place = |directory, name: &str| Some(mount::Place { directory, name: name.to_owned() });
        let lookup = mount::LookupRequest { place: place(ROOT_NUMBER, "root"), ..Default::default() };
        let bucket = mounts.lookup(self.request(lookup)).await.unwrap().into_inner().node.unwrap().inode.unwrap();
        let mut actions = vec![Action::MakeDirectory(mount::MakeDirectory {
            place: place(bucket.number, directory.name),
            number: directory.number,
            metadata: Vec::new(),
        })];
        actions.extend((0..directory.files).map(|index| {
            let target = mount::Target { place: place(directory.number, &format!("f{index}")), ..Default::default() };
            let digest = blake3::hash(b"").as_bytes().to_vec().into();
            Action::Put(mount::Put { target: Some(target), digest, ..Default::default() })
        }));
        for batch in actions.chunks(64) {
            let changes = batch
                .iter()
                .map(|it| mount::Change { time_nanos: 1, action: Some(it.clone()), lock_epoch: 0 })
                .collect();
            mounts
                .change_files(self.request(mount::ChangeFilesRequest { changes, ..Default::default() }))
                .await
                .unwrap();
        }
    }

    /// The command with which the administrator creates the directory `name` in [`SMALL`].
    fn directory_command(&self, name: &str) -> log::command::Body {
        let token = BASE64_URL_SAFE_NO_PAD.decode(&self.token).unwrap();
        let own = self.context.keyring.verify(self.context.now(), &token).unwrap().principal();
        log::command::Body::MakeDirectory(log::MakeDirectory {
            caller: Some(log::Caller {
                user_id: own.user.get(),
                token_generation: own.generation,
                login_id: own.login,
            }),
            path: format!("/root/{}/{name}", SMALL.name),
            wall_millis: self.context.clock.wall().as_millis(),
            ..Default::default()
        })
    }

    /// Whether a lookup finds `name` in [`SMALL`].
    async fn is_found(&self, mount_id: u64, name: &str) -> bool {
        let place = Some(mount::Place { directory: SMALL.number, name: name.to_owned() });
        let request = self.request(mount::LookupRequest { place, mount_id, ..Default::default() });
        let mounts = Service(Arc::clone(&self.context));
        mounts.lookup(request).await.unwrap().into_inner().node.is_some()
    }

    /// Whether a listing of [`SMALL`] has `name`.
    async fn is_listed(&self, mount_id: u64, name: &str) -> bool {
        let request = mount::ReadDirectoryRequest { directory: SMALL.number, mount_id, ..Default::default() };
        let mounts = Service(Arc::clone(&self.context));
        let nodes = mounts.read_directory(self.request(request)).await.unwrap().into_inner().nodes;
        nodes.into_iter().filter_map(|node| node.entry).any(|entry| entry.path.ends_with(name))
    }

    /// Keeps all proposed commands out of the log until the result is dropped.
    fn hold_commands(&self) -> oneshot::Sender<()> {
        let (release, released) = oneshot::channel();
        let (confirm, confirmed) = std::sync::mpsc::sync_channel(1);
        let group = self.context.group.clone();
        let hold = async move {
            confirm.send(()).unwrap();
            released.blocking_recv().ok()
        };
        drop(tokio::task::spawn_blocking(move || group.together(hold).now_or_never()));
        // Blocks the runtime's only thread, so that the group does not compete for its plug.
        confirmed.recv().unwrap();
        release
    }

    /// Returns the number of entries.
    async fn list(&self, listing: Listing, directory: Directory) -> Result<usize, Status> {
        let names = Service(Arc::clone(&self.context));
        let path = format!("/root/{}", directory.name);
        let flat = wire::ListRequest { path: path.clone(), ..Default::default() };
        let list = |request| names.list(self.request(request)).map_ok(|reply| reply.get_ref().entries.len());
        match listing {
            Listing::Flat => list(flat).await,
            Listing::Recursive => list(wire::ListRequest { recursive: true, ..flat }).await,
            Listing::Search => {
                let request = wire::SearchRequest { path, pattern: "f*".into(), ..Default::default() };
                Ok(names.search(self.request(request)).await?.get_ref().entries.len())
            }
            Listing::S3 => {
                let prefix = format!("{}/", directory.name);
                let request = ListObjectsRequest { bucket: "root".into(), prefix, limit: 1000, ..Default::default() };
                let objects = Service(Arc::clone(&self.context));
                Ok(objects.list_objects(self.request(request)).await?.get_ref().objects.len())
            }
            Listing::Mount => {
                let request = mount::ReadDirectoryRequest { directory: directory.number, ..Default::default() };
                let mounts = Service(Arc::clone(&self.context));
                Ok(mounts.read_directory(self.request(request)).await?.get_ref().nodes.len())
            }
        }
    }
}

/// Takes every permit of `lane` that `holders` can get.
fn occupy(lane: &Admission, holders: &[Option<Holder>]) -> Vec<RequestPermit> {
    holders.iter().flat_map(|holder| std::iter::from_fn(|| lane.try_admit_for(holder.clone()))).collect()
}

#[tokio::test]
async fn small_listing_does_not_wait_for_large_ones_of_any_user() {
    let root = tempfile::tempdir().unwrap();
    let context = Supernode::open(root.path()).await;
    let _loops = background::start(&context);
    let supernode = Supernode::log_in(Arc::clone(&context)).await;
    supernode.create(SMALL).await;
    supernode.create(LARGE).await;
    // Calls without a connection have no holder.
    let same_user = [None];
    let other_users = [7, 8].map(|user| Some(Holder::Principal(UserId::new(user))));
    for holders in [&same_user[..], &other_users] {
        for listing in [Listing::Flat, Listing::Recursive, Listing::Search, Listing::S3, Listing::Mount] {
            let lane = if matches!(listing, Listing::Mount) { &context.directory_reads } else { &context.scans };
            let running = occupy(lane, holders);
            let mut large = supernode.list(listing, LARGE).boxed();
            tokio::select! {
                outcome = &mut large => panic!("{listing:?} has run without a turn: {outcome:?}"),
                () = eventually("the large listing to wait", async || lane.queued() == 1) => {}
            }
            assert_eq!(supernode.list(listing, SMALL).await.unwrap(), SMALL.files, "{listing:?}");
            Service(Arc::clone(&context)).status(supernode.request(wire::StatusRequest::default())).await.unwrap();
            assert_eq!(lane.queued(), 1, "{listing:?}");
            drop(running);
            assert_eq!(large.await.unwrap(), LARGE.files, "{listing:?}");
        }
    }
    context.group.shutdown().await;
}

#[tokio::test]
async fn mount_waits_for_a_change_that_was_dated_before_its_read_even_if_the_proposer_is_gone() {
    const MOUNT_ID: u64 = 7;
    let root = tempfile::tempdir().unwrap();
    let context = Supernode::open(root.path()).await;
    let _loops = background::start(&context);
    let supernode = Supernode::log_in(Arc::clone(&context)).await;
    supernode.create(SMALL).await;
    for name in ["awaited", "cancelled"] {
        let held = supernode.hold_commands();
        let mut proposal = context.propose(supernode.directory_command(name), None).boxed();
        assert!(futures::poll!(&mut proposal).is_pending());
        let proposal = (name == "awaited").then_some(proposal);

        let free_permits = context.lookups.free();
        let mut found = supernode.is_found(MOUNT_ID, name).boxed();
        let mut listed = supernode.is_listed(MOUNT_ID, name).boxed();
        let other_reads = async {
            assert!(!supernode.is_found(0, name).await, "{name}");
            assert!(!supernode.is_listed(0, name).await, "{name}");
        };
        tokio::select! {
            biased;
            _ = &mut found => panic!("the lookup has passed the {name} change"),
            _ = &mut listed => panic!("the listing has passed the {name} change"),
            () = other_reads => {}
        }
        assert_eq!(context.lookups.free(), free_permits, "a waiting lookup has a permit");

        drop(held);
        if let Some(proposal) = proposal {
            proposal.await.unwrap();
        }
        assert!(found.await, "{name}");
        assert!(listed.await, "{name}");
    }
    context.group.shutdown().await;
}
