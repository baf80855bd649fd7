//! Webhooks, the notification rules that name them, and their positions in the change feeds.

pub(crate) mod rules;
pub(crate) mod subscription;
pub(crate) mod webhook;
