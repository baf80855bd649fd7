//! The requests of the `Mounts` service, in the bucket `owner`.

use dbfs_tests::Installation;
use proto::error::RpcError;
use proto::mounts::ROOT_NUMBER;
use proto::mounts::v1 as mounts;
use proto::mounts::v1::change::Action;
use proto::mounts::v1::mounts_client::MountsClient;
use proto::mounts::v1::{DelegationKind, Place, Step};
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use proto::objects::Purpose;
use tonic::Status;
use tonic::transport::Channel;

use super::callers::Caller;
use super::calls::{add_user, hello, open};

/// The ids of a mount of the caller, and of a mount of a user who is not among the callers.
const OWN: u64 = 7;
const FOREIGN: u64 = 8;

pub(super) struct Mounts {
    supernode: Channel,
    mounter: Caller,
    /// The inode numbers of `/owner` and `/owner/file`.
    directory: u64,
    file: u64,
    /// The owner's open upload through a mount.
    upload: u64,
}

impl Mounts {
    pub(super) async fn prepare(
        installation: &Installation,
        supernode: Channel,
        admin: &Caller,
        owner: &Caller,
    ) -> Self {
        let number = async |directory, name: &str| {
            let request = lookup(Some(Place { directory, name: name.into() }), false);
            let reply = MountsClient::new(supernode.clone()).lookup(owner.request(request)).await.unwrap();
            reply.into_inner().node.unwrap().inode.unwrap().number
        };
        let directory = number(ROOT_NUMBER, "owner").await;
        let file = number(directory, "file").await;
        let mut to_names = NamesClient::new(supernode.clone());
        let time = to_names.hello(hello()).await.unwrap().into_inner().names_time_millis;
        let purpose = Some(Purpose::Mount(Default::default()).into());
        let opening = names::OpenUploadRequest { purpose, ..open(time, "/owner/mounted", [0x51; 16]) };
        let upload = to_names.open_upload(owner.request(opening)).await.unwrap().into_inner().upload_id;
        let mut mounter = Caller::client(installation, "mounter", &[]);
        add_user(&mut to_names, admin, &mut mounter, "mounter").await;
        Self { supernode, mounter, directory, file, upload }
    }

    fn place(&self, name: &str) -> Option<Place> {
        Some(Place { directory: self.directory, name: name.into() })
    }

    pub(super) async fn call(&self, caller: &Caller, to: Channel, method: &str) -> Result<(), Status> {
        let (mut client, directory) = (MountsClient::new(to), self.directory);
        let break_lease = |mount_id| caller.request(mounts::BreakLeaseRequest { mount_id });
        match method {
            "Lookup" | "Lookup with the content" => {
                let reply = client.lookup(caller.request(lookup(self.place("file"), method != "Lookup"))).await?;
                reply.into_inner().node.map(drop).ok_or_else(hidden)
            }
            "ReadDirectory" => {
                let request = mounts::ReadDirectoryRequest { directory, after: String::new(), ..Default::default() };
                client.read_directory(caller.request(request)).await.map(drop)
            }
            "GetSpace" => client
                .get_space(caller.request(mounts::GetSpaceRequest { directory, ..Default::default() }))
                .await
                .map(drop),
            "ListMounts" => {
                client.list_mounts(caller.request(mounts::ListMountsRequest { ..Default::default() })).await.map(drop)
            }
            // A file is refused after the permission check.
            "Register" => client.register(caller.request(register(OWN, Step::Begin, "/owner/file"))).await.map(drop),
            "Register for a lease" | "Register for a WebDAV lock" => {
                let exclusive = method.ends_with("lease");
                let mut request = register(OWN, Step::Begin, if exclusive { "/owner/full" } else { "/owner/file" });
                let mount = request.mount.as_mut().unwrap();
                mount.exclusive = exclusive;
                mount.lock = (!exclusive).then(mounts::PathLock::default);
                client.register(caller.request(request)).await?;
                client.register(caller.request(register(OWN, Step::End, "/"))).await.unwrap();
                Ok(())
            }
            "Delegate" => self.delegate(caller, client).await,
            "PollDelegations" => {
                // The reply comes at once, because the delegation does not exist.
                let known = vec![mounts::Delegation { id: 1, kind: DelegationKind::Read.into() }];
                let request = mounts::PollDelegationsRequest { mount_id: OWN, known };
                client.poll_delegations(caller.request(request)).await.map(drop)
            }
            "ReturnDelegations" => {
                client.return_delegations(caller.request(mounts::ReturnDelegationsRequest::default())).await.map(drop)
            }
            "BreakLease" => {
                client.register(caller.request(register(OWN, Step::Begin, "/"))).await?;
                client.break_lease(break_lease(OWN)).await.map(drop)
            }
            "BreakLease for another user" => {
                let request = self.mounter.request(register(FOREIGN, Step::Begin, "/"));
                MountsClient::new(self.supernode.clone()).register(request).await.unwrap();
                client.break_lease(break_lease(FOREIGN)).await.map(drop)
            }
            _ => {
                let changes = vec![mounts::Change { time_nanos: 1, action: Some(self.action(method)), lock_epoch: 0 }];
                let request = mounts::ChangeFilesRequest { changes, in_place: true, ..Default::default() };
                let outcome = client.change_files(caller.request(request)).await?.into_inner().outcomes.remove(0);
                outcome.refusal.map_or(Ok(()), |refusal| Err(RpcError::from(refusal).into()))
            }
        }
    }

    async fn delegate(&self, caller: &Caller, mut client: MountsClient) -> Result<(), Status> {
        let is_registered = client.register(caller.request(register(OWN, Step::Begin, "/"))).await.is_ok();
        let request = mounts::DelegateRequest {
            mount_id: OWN,
            directory: self.directory,
            kind: DelegationKind::Read.into(),
            accepts_read: false,
        };
        let reply = client.delegate(caller.request(request)).await;
        if is_registered {
            client.register(caller.request(register(OWN, Step::End, "/"))).await.unwrap();
        }
        reply?.into_inner().delegation.map(drop).ok_or_else(hidden)
    }

    /// A change that has no effect, or fails after the permission check.
    fn action(&self, method: &str) -> Action {
        let (place, number) = (self.place("file"), self.file);
        match method.strip_prefix("ChangeFiles to ").unwrap() {
            "store a file" => Action::Put(mounts::Put {
                target: Some(mounts::Target { place, if_absent: true, ..Default::default() }),
                digest: blake3::hash(b"").as_bytes().to_vec().into(),
                ..Default::default()
            }),
            "create a directory" => Action::MakeDirectory(mounts::MakeDirectory { place, ..Default::default() }),
            "rename" => Action::Rename(mounts::Rename { from: place, to: self.place("full"), ..Default::default() }),
            "link" => Action::Link(mounts::Link { from: place, number, to: self.place("full") }),
            "remove" => Action::Remove(mounts::Remove { place, is_directory: true, disposal: None, expected: None }),
            "set attributes" => Action::SetAttributes(mounts::SetAttributes { place, number, ..Default::default() }),
            "set an upload's target" => {
                Action::SetTarget(mounts::SetTarget { upload_id: self.upload, ..Default::default() })
            }
            "lock" => {
                Action::SetLock(mounts::SetLock { place, number, mode: mounts::LockMode::Shared.into(), new_epoch: 0 })
            }
            other => panic!("no request to {other}"),
        }
    }
}

/// Stands for a reply that omits the requested item.
fn hidden() -> Status {
    RpcError::new(common::error::Kind::NotFound, proto::error::ErrorCode::NotFound, "hidden").into()
}

fn lookup(place: Option<Place>, with_content: bool) -> mounts::LookupRequest {
    mounts::LookupRequest { place, with_content, locks_except_mount: 0, write: None, ..Default::default() }
}

fn register(mount_id: u64, step: Step, path: &str) -> mounts::RegisterRequest {
    let mount = Some(mounts::MountDescription { path: path.into(), ..Default::default() });
    mounts::RegisterRequest { mount_id, step: step.into(), mount, ..Default::default() }
}
