// Temporary placeholder: the "resp" developer overwrites this file.
pub(crate) async fn run(_: std::sync::Arc<crate::Node>, _: common::shutdown::Shutdown) {}
