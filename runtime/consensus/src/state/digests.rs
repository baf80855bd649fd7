//! Computes the digest that a `CompareTables` entry asks for. Applying pauses only until a reader has pinned the tables
//! at that entry.

use std::sync::Arc;

use crate::blocking::{blocking, spawn_blocking};
use crate::history::digest;
use crate::schema::CompareTables;
use crate::state::shared::Shared;
use crate::state::snapshot;

/// Begins the digest for the entry at `index`, which must be the last one applied. A member that is still busy with
/// the previous digest, or cannot read its tables, abstains.
pub(super) async fn begin(shared: &Arc<Shared>, index: u64, slice: CompareTables) {
    let Ok(running) = Arc::clone(&shared.digesting).try_lock_owned() else { return };
    if shared.flush_applied().await.ok().flatten() != Some(index) {
        return;
    }
    let pinning = Arc::clone(shared);
    let pinned = match blocking(move || snapshot::pin(&pinning.files, 0)).await {
        Ok(Some((_, pinned))) => pinned,
        Ok(None) => return,
        Err(error) => return tracing::warn!(%error, "cannot open the tables for a comparison"),
    };
    let shared = Arc::clone(shared);
    spawn_blocking(move || {
        match digest::compute(&pinned.connection, &slice) {
            Ok(computed) => *shared.digest.lock() = Some((index, computed)),
            Err(error) => tracing::warn!(%error, "cannot read the tables for a comparison"),
        }
        drop(pinned);
        drop(running);
    });
}
