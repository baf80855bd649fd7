//! The requests of `kv.proto`. Every caller has the same rights in the store [`STORE`] as in the bucket `owner`.

use common::error::Kind;
use common::random::Random;
use dbfs_tests::eventually;
use proto::backup::v1::ReadSnapshotRequest;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1 as kv;
use proto::kv::v1::kv_client::KvClient;
use proto::kv::v1::operation::{Change, Condition};
use proto::kv::v1::shards_client::ShardsClient;
use proto::kv::v1::stores_client::StoresClient;
use tonic::Status;
use tonic::transport::Channel;

use super::callers::Caller;

pub(super) const STORE: &str = "store";
/// A second store, which is created again whenever a request has dropped it.
const DOOMED: &str = "doomed";

pub(super) struct Stores {
    supernode: Channel,
    admin: Caller,
    id: u64,
}

impl Stores {
    /// Creates the stores, and waits until `node` serves [`STORE`].
    pub(super) async fn prepare(supernode: Channel, node: Channel, admin: &Caller) -> Self {
        let mut stores = Self { supernode, admin: admin.clone(), id: 0 };
        stores.id = stores.create(STORE).await;
        stores.create(DOOMED).await;
        eventually("the store", async || stores.call(admin, node.clone(), "Kv/Count").await).await;
        stores
    }

    /// Calls `method`, whose name has the form `Service/Method`.
    pub(super) async fn call(&self, caller: &Caller, to: Channel, method: &str) -> Result<(), Status> {
        let token = caller.store_token.as_ref().unwrap_or(&caller.token).clone();
        let caller = &Caller { token, ..caller.clone() };
        macro_rules! ask {
            ($client:ident.$call:ident($message:expr)) => {
                $client::new(to).$call(caller.request($message)).await.map(drop)
            };
        }
        let name = STORE.to_owned();
        match method {
            // Without a name, the request fails after the permission check.
            "Stores/CreateStore" => ask!(StoresClient.create_store(kv::CreateStoreRequest::default())),
            "Stores/UpdateStore" => ask!(StoresClient.update_store(kv::UpdateStoreRequest { name, quota_bytes: None })),
            "Stores/RecoverStore" => {
                ask!(StoresClient.recover_store(kv::RecoverStoreRequest { name, ..Default::default() }))
            }
            "Stores/DropStore" => {
                ask!(StoresClient.drop_store(kv::DropStoreRequest { name: DOOMED.to_owned(), permanent: true }))?;
                self.create(DOOMED).await;
                Ok(())
            }
            "Stores/RestoreStore" | "Stores/PurgeStore" => self.end_undo_window(caller, to, method).await,
            "Stores/ListStores" => ask!(StoresClient.list_stores(kv::ListStoresRequest::default())),
            "Stores/ListStores for one store" => ask!(StoresClient.list_stores(kv::ListStoresRequest { name })),
            "Stores/OpenStore" => ask!(StoresClient.open_store(kv::OpenStoreRequest { name })),
            "Shards/ReadShard" => {
                let group = format!("kv.{STORE}.0");
                let snapshot = Some(ReadSnapshotRequest { group, snapshot_id: 1, ..Default::default() });
                ask!(ShardsClient.read_shard(kv::ReadShardRequest { store_id: self.id, shard: 0, snapshot }))
            }
            "Kv/Count" => ask!(KvClient.count(kv::CountRequest { target: self.open(caller).await?.0, shard: 0 })),
            "Kv/Scan" | "Kv/Scan with values" => {
                let (target, with_values) = (self.open(caller).await?.0, method.ends_with("values"));
                ask!(KvClient.scan(kv::ScanRequest { target, with_values, ..Default::default() }))
            }
            _ => {
                let (target, born_millis) = self.open(caller).await?;
                let session = Random::system().bytes::<16>().to_vec().into();
                let write_id = Some(kv::WriteId { session, sequence: 1, born_millis });
                match method.split_once(' ').unwrap() {
                    ("Kv/RunScripts", purpose) => {
                        let commands = vec![script(purpose)];
                        let request = kv::RunScriptsRequest { target, write_id, commands, ..Default::default() };
                        let reply = KvClient::new(to).run_scripts(caller.request(request)).await?.into_inner();
                        let denied = RpcError::new(Kind::Denied, ErrorCode::Denied, "the script was refused");
                        if reply.replies[0].starts_with(b"-NOPERM") { Err(denied.into()) } else { Ok(()) }
                    }
                    ("Kv/ExecuteBatches", purpose) => {
                        let watches = Vec::from_iter(purpose.ends_with("watch").then(kv::Watch::default));
                        let operations = vec![operation(purpose.trim_end_matches(" with a watch"))];
                        let batches = vec![kv::Batch { watches, ..kv::Batch::of(operations) }];
                        ask!(KvClient.execute_batches(kv::ExecuteBatchesRequest {
                            target,
                            shard: 0,
                            write_id,
                            batches
                        }))
                    }
                    (_, purpose) => {
                        let operations = vec![operation(purpose)];
                        ask!(KvClient.execute(kv::ExecuteRequest { target, operations, write_id, by_shard: false }))
                    }
                }
            }
        }
    }

    /// Restores or purges a dropped store, after dropping one if there is none.
    async fn end_undo_window(&self, caller: &Caller, to: Channel, method: &str) -> Result<(), Status> {
        let mut admin = StoresClient::new(self.supernode.clone());
        let name = "dropped".to_owned();
        let dropping = || self.admin.request(kv::DropStoreRequest { name: "dropped".to_owned(), permanent: false });
        let mut listed = admin.list_stores(self.admin.request(kv::ListStoresRequest::default())).await?.into_inner();
        let store_id = match listed.dropped.pop() {
            Some(dropped) => dropped.store.unwrap().definition.unwrap().id,
            None => {
                let id = self.create(&name).await;
                admin.drop_store(dropping()).await?;
                id
            }
        };
        let mut client = StoresClient::new(to);
        if method == "Stores/PurgeStore" {
            return client.purge_store(caller.request(kv::PurgeStoreRequest { name, store_id })).await.map(drop);
        }
        client
            .restore_store(caller.request(kv::RestoreStoreRequest { new_name: name.clone(), name, store_id }))
            .await?;
        admin.drop_store(dropping()).await.map(drop)
    }

    /// Returns a new store ticket for `caller`, and the time at which it was issued. If the supernode refuses to issue
    /// a store ticket, returns the caller's ticket for reading a file instead.
    async fn open(&self, caller: &Caller) -> Result<(Option<kv::Target>, u64), Status> {
        let request = caller.request(kv::OpenStoreRequest { name: STORE.to_owned() });
        let (ticket, issued_millis) = match StoresClient::new(self.supernode.clone()).open_store(request).await {
            Ok(reply) => (reply.get_ref().ticket.clone(), reply.get_ref().issued_millis),
            Err(status) if RpcError::from(status.clone()).kind.is_passing() => return Err(status),
            Err(_) => (caller.read_ticket.clone().into(), 0),
        };
        Ok((Some(kv::Target { ticket, ..Default::default() }), issued_millis))
    }

    async fn create(&self, name: &str) -> u64 {
        let (name, owner) = (name.to_owned(), "owner".to_owned());
        let request = kv::CreateStoreRequest { name, owner, shards: 1, replicas: 1, ..Default::default() };
        let create =
            async || StoresClient::new(self.supernode.clone()).create_store(self.admin.request(request.clone())).await;
        eventually("a new store", create).await.into_inner().definition.unwrap().id
    }
}

fn script(purpose: &str) -> kv::RedisCommand {
    let call = match purpose {
        "to read" => "'get', KEYS[1]",
        "to put" => "'set', KEYS[1], 1",
        "to delete" => "'del', KEYS[1]",
        _ => panic!("write a script {purpose} here, so that its callers are checked"),
    };
    kv::RedisCommand {
        words: vec!["EVAL".into(), format!("return redis.call({call})").into(), "1".into(), "key".into()],
    }
}

fn operation(purpose: &str) -> kv::Operation {
    let get = kv::Operation { key: "key".into(), ..Default::default() };
    let changing = |change| kv::Operation { change: Some(change), ..get.clone() };
    let put = changing(Change::Put(kv::Put { value: "1".into(), ..Default::default() }));
    let delete = changing(Change::Delete(kv::Delete {}));
    match purpose {
        "to read" => get,
        "to put" => put,
        "to set an expiry" => changing(Change::Expire(kv::Expire::default())),
        "to delete" => delete,
        "to increment" => changing(Change::Increment(1)),
        "to append" => changing(Change::Append("1".into())),
        "to compare and set" => kv::Operation { condition: Some(Condition::IfValue("1".into())), ..put },
        "to delete and return the value" => kv::Operation { return_value: true, ..delete },
        _ => panic!("write an operation {purpose} here, so that its callers are checked"),
    }
}
