//! The trash service of a fake supernode.

use std::sync::Arc;

use common::error::Kind;
use proto::error::RpcError;
use proto::names::v1::{Entry, EntryKind};
use proto::trash::v1::trash_server::Trash as Service;
use proto::trash::v1::{
    EmptyReply, EmptyRequest, ForecastReply, ForecastRequest, Item, ListReply, ListRequest, RestoreRequest,
};
use tonic::{Request, Status};

use super::world::{Answer, State, World, idempotency_key, not_found};

/// The number of items scanned for one page.
const ITEMS_PER_PAGE: usize = 2;

pub(crate) struct Trash(pub(crate) Arc<World>);

fn is_below(path: &str, above: &str) -> bool {
    path == above || path.starts_with(&format!("{}/", above.trim_end_matches('/')))
}

#[tonic::async_trait]
impl Service for Trash {
    async fn list(&self, request: Request<ListRequest>) -> Answer<ListReply> {
        let asked = request.into_inner();
        // Like the real servers, scans a limited number of items per page, so a page may be empty without being the
        // last.
        let list = |state: &mut State| {
            let before: u64 = asked.page_token.parse().unwrap_or(u64::MAX);
            let mut left = state.trash.iter().rev().filter(|(id, ..)| *id < before);
            let seen: Vec<_> = left.by_ref().take(ITEMS_PER_PAGE).collect();
            let next = seen.last().filter(|_| left.next().is_some());
            let found = seen.iter().filter(|(_, path, _)| is_below(path, &asked.path));
            let items = found.map(|(id, path, version)| Item {
                trash_id: *id,
                path: path.clone(),
                kind: EntryKind::File.into(),
                version: Some(version.version),
                size: Some(version.size),
                trashed_ago_millis: 2_000,
                due_in_millis: 60_000,
                held: state.trash_hold.clone(),
                ..Item::default()
            });
            let next_page_token = next.map(|(id, ..)| id.to_string()).unwrap_or_default();
            Ok(ListReply { items: items.collect(), next_page_token })
        };
        self.0.answer("list trash", list).await
    }

    async fn restore(&self, request: Request<RestoreRequest>) -> Answer<Entry> {
        let key = idempotency_key("restore", request.metadata());
        let asked = request.into_inner();
        let restore = |state: &mut State| {
            let at = state.trash.iter().position(|(id, ..)| *id == asked.trash_id);
            let at = at.ok_or_else(|| not_found("the item"))?;
            let to = if asked.to.is_empty() { state.trash[at].1.clone() } else { asked.to.clone() };
            if state.files.contains_key(&to) {
                return Err(RpcError::new(Kind::Conflict, "E_EXISTS", format!("{to} exists already")));
            }
            let (_, _, version) = state.trash.remove(at);
            state.files.insert(to.clone(), version);
            state.entry(&to)
        };
        self.0.answer("restore", |state| state.deduplicate(Some(key), restore)).await
    }

    async fn empty(&self, request: Request<EmptyRequest>) -> Answer<EmptyReply> {
        let asked = request.into_inner();
        let empty = |state: &mut State| {
            let before = state.trash.len();
            let newest = asked.trash_id_max.expect("a retry would release later deletions");
            state.trash.retain(|(id, path, _)| *id > newest || !is_below(path, &asked.path));
            let items = (before - state.trash.len()) as u64;
            Ok(EmptyReply { items })
        };
        self.0.answer("empty trash", empty).await
    }

    /// As a supernode of release 0.4.0 answers.
    async fn forecast(&self, _: Request<ForecastRequest>) -> Answer<ForecastReply> {
        Err(Status::unimplemented(""))
    }
}
