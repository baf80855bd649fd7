//! Turns changes into signed requests.

pub(super) mod event;
pub(super) mod message;
pub(super) mod target;
