//! The file system that `dav-server` sees during one request: the target, and the entries in it.
//!
//! The library asks for the properties of each entry by path, right after it has read the entry. Those calls are
//! answered from that entry, so a listing costs one RPC per page.
//!
//! The library has few error statuses, and skips a page of a listing that fails. Every failure is therefore also
//! recorded here, and [`Backend::check`] reports it: a client must never take a part of a listing for the whole.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, Response, StatusCode};
use client::names::{Entry, ListOptions, Pages};
use common::error::Kind;
use dav_server::DavHandler;
use dav_server::davpath::DavPath;
use dav_server::fs::{
    DavDirEntry, DavFile, DavFileSystem, DavMetaData, DavProp, FsError, FsFuture, FsStream, OpenOptions, ReadDirMeta,
};
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use proto::error::ErrorCode;

use super::dead_properties::{self, Edit, WINDOWS};
use super::locks::Lock;
use super::metadata::Metadata;
use super::quota::{Figures, FolderSpace};
use super::target::Target;
use super::{url, xml};
use crate::problem::Problem;

const PAGE_ENTRIES_MAX: Option<NonZeroU32> = NonZeroU32::new(500);

#[derive(Clone)]
pub(super) struct Backend(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub(super) target: Target,
    pub(super) known: Known,
    pub(super) state: Mutex<State>,
}

/// The facts that are gathered before the library runs.
#[derive(Default)]
pub(super) struct Known {
    pub(super) locks: Vec<Lock>,
    pub(super) space: Option<FolderSpace>,
    /// The properties that the request names; `None` if it wants all.
    pub(super) selection: Option<Vec<DavProp>>,
    /// The request wants no values.
    pub(super) wants_names: bool,
}

#[derive(Default)]
pub(super) struct State {
    /// The dead properties of the entry that the library has read last.
    properties: BTreeMap<String, String>,
    /// Whether that entry is a file.
    is_file: bool,
    /// The dates of that entry that the library cannot format.
    early_dates: Vec<DavProp>,
    /// The space of that entry, if it is a folder and the request names a quota property.
    figures: Option<Figures>,
    /// The changes of a PROPPATCH, which are not stored yet.
    pub(super) edit: Edit,
    /// The lock that a LOCK has taken.
    pub(super) taken: Option<Lock>,
    failure: Option<Problem>,
}

impl Backend {
    pub(super) fn new(target: Target, known: Known) -> Self {
        Self(Arc::new(Shared { target, known, state: Mutex::default() }))
    }

    /// Passes the request to the library, with `headers` and a few of its own. The conditional headers stay behind:
    /// they have been checked, and the library's parsers panic on malformed ones.
    pub(super) async fn run(
        &self,
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<Response<dav_server::body::Body>, Problem> {
        let Target { request: original, path, .. } = &self.0.target;
        let mut request = Request::builder().method(&original.method).uri(url::format(path));
        for name in ["user-agent", "lock-token"] {
            request = original.headers.get(name).into_iter().fold(request, |it, value| it.header(name, value));
        }
        request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
        let config = DavHandler::builder().strip_prefix(url::PREFIX).filesystem(Box::new(self.clone()));
        let handler: DavHandler = config.locksystem(Box::new(self.clone())).build_handler();
        let response = handler.handle(request.body(Body::from(body)).map_err(Problem::invalid)?).boxed().await;
        self.check()?;
        if response.status().is_success() {
            return Ok(response);
        }
        let detail = format!("the headers or the body of the {} request are invalid", original.method);
        Err(Problem::new(response.status(), ErrorCode::Invalid, detail))
    }

    pub(super) fn fail(&self, problem: Problem) {
        self.0.state.lock().failure.get_or_insert(problem);
    }

    pub(super) fn check(&self) -> Result<(), Problem> {
        self.0.state.lock().failure.take().map_or(Ok(()), Err)
    }

    /// A missing target appears as an empty file, which LOCK creates afterwards.
    fn describe(&self, entry: Option<&Entry>, figures: Option<Figures>) -> FsFuture<'static, Box<dyn DavMetaData>> {
        let mut state = self.0.state.lock();
        state.properties = entry.map(dead_properties::stored).unwrap_or_default();
        state.is_file = entry.is_some_and(Entry::is_file);
        state.figures = figures;
        let metadata = entry.map(Metadata::new);
        state.early_dates = metadata.as_ref().map(Metadata::early_dates).unwrap_or_default();
        ready(Ok(Box::new(metadata.unwrap_or_default()) as Box<dyn DavMetaData>)).boxed()
    }

    /// The requested properties that the entry which the library has read last lacks. The library omits them.
    pub(super) fn missing(&self) -> Vec<&DavProp> {
        let state = self.0.state.lock();
        let exists = |property: &DavProp| match (property.namespace.as_deref().unwrap_or_default(), &*property.name) {
            ("DAV:", "creationdate" | "getlastmodified" | "getcontenttype" | "resourcetype") => true,
            ("DAV:", "lockdiscovery" | "supportedlock") => true,
            ("DAV:", "getcontentlength" | "getetag") => state.is_file,
            ("DAV:", "quota-used-bytes" | "quota-available-bytes") => state.figures.is_some(),
            (WINDOWS, "Win32CreationTime" | "Win32LastModifiedTime" | "Win32FileAttributes") => true,
            _ => state.properties.contains_key(&dead_properties::key(property)),
        };
        self.0.known.selection.iter().flatten().filter(|property| !exists(property)).collect()
    }

    async fn next_page(self, mut pages: Pages) -> Option<(Vec<Entry>, (Self, Pages))> {
        match pages.next_page().await {
            Ok(page) => return Some((page?, (self, pages))),
            Err(error) if error.kind() == Kind::NotFound => {
                let detail = format!("you may not list {}", self.0.target.path);
                self.fail(Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, detail));
            }
            Err(error) => self.fail(error.into()),
        }
        None
    }
}

struct Member(Backend, Entry);

impl DavDirEntry for Member {
    fn name(&self) -> Vec<u8> {
        self.1.path.name().unwrap_or_default().into()
    }

    fn metadata(&self) -> FsFuture<'_, Box<dyn DavMetaData>> {
        let Self(backend, entry) = self;
        let Shared { target, known, .. } = &*backend.0;
        let Some(space) = &known.space else { return backend.describe(Some(entry), None) };
        Box::pin(async move {
            let figures = space.of_member(target, entry).await.unwrap_or_else(|problem| {
                backend.fail(problem);
                None
            });
            backend.describe(Some(entry), figures).await
        })
    }
}

impl DavFileSystem for Backend {
    /// Content never passes through the library.
    fn open<'a>(&'a self, _: &'a DavPath, _: OpenOptions) -> FsFuture<'a, Box<dyn DavFile>> {
        ready(Err(FsError::NotImplemented)).boxed()
    }

    fn metadata<'a>(&'a self, _: &'a DavPath) -> FsFuture<'a, Box<dyn DavMetaData>> {
        self.describe(self.0.target.entry.as_ref(), self.0.known.space.as_ref().map(|space| space.figures))
    }

    fn read_dir<'a>(&'a self, _: &'a DavPath, _: ReadDirMeta) -> FsFuture<'a, FsStream<Box<dyn DavDirEntry>>> {
        let (Target { caller, path, .. }, backend) = (&self.0.target, self.clone());
        let pages = caller.list(path, ListOptions { page_entries_max: PAGE_ENTRIES_MAX, ..ListOptions::default() });
        let pages = stream::unfold((self.clone(), pages), |(backend, pages)| backend.next_page(pages));
        let member = move |entry| Ok(Box::new(Member(backend.clone(), entry)) as Box<dyn DavDirEntry>);
        ready(Ok(pages.flat_map(stream::iter).map(member).boxed())).boxed()
    }

    fn have_props<'a>(&'a self, _: &'a DavPath) -> BoxFuture<'a, bool> {
        ready(true).boxed()
    }

    fn get_props<'a>(&'a self, _: &'a DavPath, _: bool) -> FsFuture<'a, Vec<DavProp>> {
        let state = self.0.state.lock();
        let Known { selection, wants_names, .. } = &self.0.known;
        let all = state.properties.values().filter(|_| selection.is_none()).filter_map(|it| dead_properties::parse(it));
        let is_selected = |live: &DavProp| {
            selection
                .as_ref()
                .is_none_or(|all| all.iter().any(|it| it.name == live.name && it.namespace == live.namespace))
        };
        let quota = state.figures.into_iter().flat_map(|figures| figures.properties(&self.0.target));
        let all = all.chain(state.early_dates.iter().cloned().chain(quota).filter(is_selected));
        ready(Ok(all.map(|it| if *wants_names { DavProp { xml: None, ..it } } else { it }).collect())).boxed()
    }

    fn get_prop<'a>(&'a self, _: &'a DavPath, property: DavProp) -> FsFuture<'a, Vec<u8>> {
        let state = self.0.state.lock();
        let stored = state.properties.get(&dead_properties::key(&property));
        let found = stored.and_then(|value| dead_properties::parse(value)?.xml);
        ready(found.ok_or(FsError::NotFound)).boxed()
    }

    fn patch_props<'a>(
        &'a self,
        _: &'a DavPath,
        patch: Vec<(bool, DavProp)>,
    ) -> FsFuture<'a, Vec<(StatusCode, DavProp)>> {
        let mut statuses = Vec::new();
        for (_, mut property) in patch {
            // Only a property that is set has a value.
            match property.xml.take().map(|element| xml::format(&xml::parse(&element)?)).transpose() {
                Ok(value) => drop(self.0.state.lock().edit.insert(dead_properties::key(&property), value)),
                Err(problem) => self.fail(problem),
            }
            statuses.push((StatusCode::OK, property));
        }
        ready(Ok(statuses)).boxed()
    }
}
