//! [`Uploader`] carries one [`job::Job`] to the servers. It uses the tree only to spill a file whose job waits.
//!
//! `steps.rs` runs the job: `plan.rs` chooses each request, `patch.rs`, `whole.rs` and `chunks.rs` send it, and
//! `merge.rs` compares the job with the changes of other clients.

pub(crate) mod job;
mod steps;

pub(crate) mod chunks;
mod merge;
mod patch;
mod plan;
mod unreachable_base;
mod whole;

use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::context::Context;
use crate::recovery::Recovery;
use crate::servers::Servers;

/// The limit on the chunks that all files send at the same time, in MiB.
const CHUNK_MIB_MAX: u32 = 128;

pub(crate) struct Uploader {
    context: Arc<Context>,
    servers: Arc<Servers>,
    recovery: Arc<Recovery>,
    /// One permit per MiB of the chunks that are being sent.
    chunk_memory: Arc<Semaphore>,
}

impl Uploader {
    pub(crate) fn new(context: &Arc<Context>, servers: &Arc<Servers>, recovery: &Arc<Recovery>) -> Self {
        Self {
            context: Arc::clone(context),
            servers: Arc::clone(servers),
            recovery: Arc::clone(recovery),
            chunk_memory: Arc::new(Semaphore::new(CHUNK_MIB_MAX as usize)),
        }
    }
}
