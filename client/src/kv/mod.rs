//! Key-value stores: sharded, replicated maps from byte strings to byte strings.
//!
//! An administrator creates a store with [`crate::handles::Stores::create`]. [`crate::Client::open_store`] returns a
//! [`Store`], which sends each request directly to the leader of the key's shard.
//!
//! ```no_run
//! # async fn example(client: dbfs_client::Client) -> Result<(), dbfs_client::Error> {
//! let store = client.open_store("sessions").await?;
//! store.put("greeting", "hello").await?;
//! assert_eq!(store.get("greeting").await?.as_deref(), Some(&b"hello"[..]));
//! assert_eq!(store.increment("visits", 1).await?, 1);
//! # Ok(())
//! # }
//! ```

mod admin;
mod batch;
mod dropped;
mod execute;
mod info;
mod merging;
mod recover;
mod request;
mod scan;
mod store;
mod ticket;

pub use admin::StoreOptions;
pub use batch::{Batch, BatchOutcome, OperationOutcome};
pub use dropped::DroppedStore;
pub use info::{ReplicaInfo, ReplicaState, ShardInfo, StoreInfo, StoreState, StoreSummary};
pub use proto::kv::{BATCH_BYTES_MAX, KEY_BYTES_MAX, OPERATIONS_MAX, VALUE_BYTES_MAX};
pub use scan::Entry;
pub use store::Store;
