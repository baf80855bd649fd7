//! This node's in-memory views of its cluster ([`NodeContext`], as of the last heartbeat) and of the names group
//! ([`NamesView`]). The control loops update them. The file layer and the data plane read them.

mod context;
mod continuity;
mod names_view;
pub(crate) mod stored_bytes;

pub use context::{HeartbeatUpdate, NodeContext, Unresponsive};
pub use names_view::NamesView;
