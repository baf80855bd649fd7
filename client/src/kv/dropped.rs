//! Drops stores, and lists, restores and purges the dropped ones.

use std::time::Duration;

use proto::kv::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use super::admin::READY_POLL;
use super::{StoreInfo, StoreState};
use crate::error::Error;
use crate::handles::Stores;
use crate::json;

/// How long a restore waits for the report of the store's cluster.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(15);

/// A dropped store that can be restored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct DroppedStore {
    /// The id (`--id`) that distinguishes the dropped stores that had the same name.
    #[serde(serialize_with = "json::hexadecimal")]
    #[schema(value_type = String)]
    pub id: u64,
    /// Its owner is empty if that user was removed.
    #[serde(flatten)]
    pub store: StoreInfo,
    /// The time since the drop.
    #[serde(rename = "dropped_ago_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub dropped_ago: Duration,
    /// The time until the store is deleted permanently. Null while a recovery is unconfirmed.
    #[serde(rename = "due_in_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>)]
    pub due_in: Option<Duration>,
}

impl TryFrom<wire::DroppedStore> for DroppedStore {
    type Error = Error;
    fn try_from(wire: wire::DroppedStore) -> Result<Self, Error> {
        let store = wire.store.unwrap_or_default();
        Ok(Self {
            id: store.definition.as_ref().map_or(0, |definition| definition.id),
            store: store.try_into()?,
            dropped_ago: Duration::from_millis(wire.dropped_ago_millis),
            due_in: wire.due_in_millis.map(Duration::from_millis),
        })
    }
}

impl Stores<'_> {
    /// Closes a store and frees its name. Its keys and grants are deleted after its [`StoreInfo::undo_window`], or at
    /// once with `permanent`. The caller must be its owner or an admin.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn drop(self, name: &str, permanent: bool) -> Result<(), Error> {
        let request = wire::DropStoreRequest { name: name.to_owned(), permanent };
        self.0.change("drop store", request).await.map(drop)
    }

    /// Lists the caller's dropped stores, or all of them for an admin, latest first.
    ///
    /// # Errors
    /// `Denied` without a valid token.
    pub async fn list_dropped(self) -> Result<Vec<DroppedStore>, Error> {
        self.ask_for_stores("").await?.dropped.into_iter().map(DroppedStore::try_from).collect()
    }

    /// Restores a dropped store with its keys and grants as `name`, and waits briefly until its cluster serves it. If
    /// its owner was removed, the caller becomes the owner.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, or `Conflict` if a store or a bucket has `name`.
    pub async fn restore(self, dropped: &DroppedStore, name: &str) -> Result<StoreInfo, Error> {
        let request = wire::RestoreStoreRequest {
            name: dropped.store.name.clone(),
            store_id: dropped.id,
            new_name: name.to_owned(),
        };
        let mut info = StoreInfo::try_from(self.0.change("restore store", request).await?)?;
        let clock = &self.0.0.settings.seams.clock;
        let begun = clock.now();
        while info.state == StoreState::Unknown && clock.now().since(begun) < REPORT_WAIT_MAX {
            clock.sleep(READY_POLL).await;
            // The restore is committed, so a failed query must not report it as failed.
            info = self.info(name).await.unwrap_or(info);
        }
        Ok(info)
    }

    /// Deletes a dropped store permanently.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn purge(self, dropped: &DroppedStore) -> Result<(), Error> {
        let request = wire::PurgeStoreRequest { name: dropped.store.name.clone(), store_id: dropped.id };
        self.0.change("purge store", request).await.map(drop)
    }
}
