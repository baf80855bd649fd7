//! The paginated JSON response that all list routes share.

use std::num::NonZeroU32;

use client::names::{Pages, ScanProgress};
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::Problem;

const ITEMS_MAX: u32 = 1000;

#[derive(Serialize, ToSchema)]
pub(crate) struct Page<T> {
    /// May be empty even if more pages follow.
    pub(super) items: Vec<T>,
    /// The `page_token` of the next request, whose other parameters must be the same. Null on the last page.
    #[schema(required)]
    pub(super) next_page_token: Option<String>,
    /// The number of items on all pages. Only a sorted listing has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    total: Option<u64>,
    /// The share of this page in a search. Other lists lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = ScanProgress)]
    progress: Option<ScanProgress>,
}

impl<T> Page<T> {
    pub(super) fn new(items: Vec<impl Into<T>>, next_page_token: Option<String>) -> Self {
        Self { items: items.into_iter().map(Into::into).collect(), next_page_token, total: None, progress: None }
    }

    pub(crate) async fn fetch(pages: Pages<impl Into<T>>, token: Option<String>) -> Result<Self, Problem> {
        let mut pages = pages.starting_at(token.unwrap_or_default());
        let items = pages.next_page().await?.unwrap_or_default();
        Ok(Self {
            total: pages.total(),
            progress: pages.progress(),
            ..Self::new(items, pages.next_page_token().map(str::to_owned))
        })
    }
}

pub(crate) fn parse_limit(limit: Option<u32>) -> Result<NonZeroU32, Problem> {
    NonZeroU32::new(limit.unwrap_or(ITEMS_MAX).min(ITEMS_MAX))
        .ok_or_else(|| Problem::invalid("the limit must be at least 1"))
}
