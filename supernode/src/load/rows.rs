//! Turns the keys of a survey into named rows for one caller.
//!
//! Invariant (P9): a caller who is not an administrator gets only the load of their own user, and an access key only
//! its own load. That includes the total. A bucket is named only if the caller has a right in it, so that a request
//! for a guessed name does not reveal whether the bucket exists. The creator of a share link does not learn the
//! addresses of its visitors.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use common::error::Kind;
use common::ids::UserId;
use common::path::RemotePath;
use proto::account::REMOVED_NAME;
use proto::error::ErrorCode;
use proto::load::v1::{GetLoadReply, GetLoadRequest, Grouping, KeyLoad, LoadRow, Measure, MountUserLoad, UnixUserRow};
use proto::load::{Amounts, LoadKey, ROWS_MAX, UnixUser, bucket_tag};
use proto::mounts::v1::MountDescription;
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::context::memory::load_surveys::Survey;
use crate::core::key_id::AccessKeyId;
use crate::core::permission::{ANONYMOUS, ANONYMOUS_NAME, Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::{access_key, rules, share, user};
use crate::model::buckets::bucket;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::mounts::place::Directory;
use crate::model::mounts::registration;

const BUCKETS_PER_PAGE: u32 = 1000;

/// The keys that the caller may see, with their load.
type Loads = Vec<(LoadKey, Amounts)>;

/// Errors: `Denied`: the caller is a share link.
pub(super) fn check_caller(tables: &Connection, caller: Caller) -> Result<(), ApplyError> {
    if registration::is_share_link(tables, caller)? {
        return Err(Refusal::new(Kind::Denied, ErrorCode::Denied, "a share link cannot see the load").into());
    }
    Ok(())
}

pub(super) fn read(
    tables: &Connection,
    caller: Caller,
    survey: &Survey,
    request: GetLoadRequest,
) -> rusqlite::Result<GetLoadReply> {
    let viewer = Viewer { tables, caller, sees_all: check(caller, Action::Administer("see all load")).is_ok() };
    let users = viewer.filter(&survey.load.users);
    let mut total = Amounts::default();
    match viewer.sees_all {
        true => total = survey.load.total.unwrap_or_default(),
        false => users.iter().for_each(|(_, amounts)| total += *amounts),
    }
    let mut groups = match request.by() {
        Grouping::User => viewer.by_user(users)?,
        Grouping::Client | Grouping::Mount => viewer.by_client(viewer.filter(&survey.load.clients), request.by())?,
        Grouping::Bucket => viewer.by_bucket(viewer.filter(&survey.load.buckets))?,
    };
    let unattributed = groups.0.remove(&None).unwrap_or_default();
    let mut rows = Vec::from_iter(groups.0.into_iter().filter_map(|(row, amounts)| Some((row?, amounts))));
    rows.sort_by_key(|(_, amounts)| Reverse(rank(*amounts, request.sort())));
    rows.truncate(request.limit.min(ROWS_MAX) as usize);
    let others = rows.iter().fold(total.without(unattributed), |left, (_, amounts)| left.without(*amounts));
    let positions: HashMap<&LoadRow, u32> = rows.iter().map(|(row, _)| row).zip(0..).collect();
    let unix_users = viewer.unix_users(&survey.load.unix_users, &positions, request)?;
    Ok(GetLoadReply {
        total: Some(total),
        rows: rows.into_iter().map(|(row, amounts)| LoadRow { amounts: Some(amounts), ..row }).collect(),
        others: Some(others),
        unattributed: Some(unattributed),
        uncounted_servers: survey.uncounted_servers.clone(),
        is_own: !viewer.sees_all,
        unix_users,
    })
}

const fn rank(amounts: Amounts, measure: Measure) -> [u64; 3] {
    let first = match measure {
        Measure::Bytes => amounts.bytes(),
        Measure::Requests => amounts.requests,
        Measure::Read => amounts.read_bytes,
        Measure::Written => amounts.written_bytes,
    };
    [first, amounts.requests, amounts.bytes()]
}

/// Adds the `loads` of one mount. Its first reports of a user lack the name if the lookup is slow.
fn add_unix_users(sums: &mut HashMap<UnixUser, Amounts>, loads: &[&MountUserLoad]) {
    let named = loads.iter().filter_map(|load| load.user.as_ref()).filter(|user| !user.name.is_empty());
    let named: HashMap<u32, &UnixUser> = named.map(|user| (user.uid, user)).collect();
    for load in loads {
        let Some(user) = &load.user else { continue };
        let user = named.get(&user.uid).copied().unwrap_or(user);
        *sums.entry(user.clone()).or_default() += load.amounts.unwrap_or_default();
    }
}

/// The load by row. The rows have no amounts yet, and `None` stands for the unattributed load.
#[derive(Default)]
struct Groups(HashMap<Option<LoadRow>, Amounts>);

impl Groups {
    fn add(&mut self, row: Option<LoadRow>, amounts: Amounts) {
        *self.0.entry(row).or_default() += amounts;
    }
}

struct Viewer<'a> {
    tables: &'a Connection,
    caller: Caller,
    sees_all: bool,
}

impl Viewer<'_> {
    fn sees(&self, key: LoadKey) -> bool {
        let is_own_key = self.caller.key.is_none_or(|own| own.login() == key.access_key);
        self.sees_all || (key.user_id == self.caller.id.get() && is_own_key)
    }

    fn filter(&self, loads: &[KeyLoad]) -> Loads {
        let all = loads.iter().map(|load| (load.key.unwrap_or_default(), load.amounts.unwrap_or_default()));
        all.filter(|(key, _)| self.sees(*key)).collect()
    }

    /// The Unix users of the mounts of the rows that have `positions`.
    fn unix_users(
        &self,
        loads: &[MountUserLoad],
        positions: &HashMap<&LoadRow, u32>,
        request: GetLoadRequest,
    ) -> rusqlite::Result<Vec<UnixUserRow>> {
        let mut by_mount = HashMap::<LoadKey, Vec<&MountUserLoad>>::new();
        for load in loads {
            by_mount.entry(load.mount.unwrap_or_default()).or_default().push(load);
        }
        let mut by_row = BTreeMap::<u32, HashMap<UnixUser, Amounts>>::new();
        for (mount, loads) in by_mount.into_iter().filter(|(mount, _)| self.sees(*mount)) {
            let row = match request.by() {
                Grouping::User => self.user_row(mount)?,
                Grouping::Client | Grouping::Mount => Some(self.client_row(mount)?),
                Grouping::Bucket => None,
            };
            if let Some(position) = row.and_then(|row| positions.get(&row).copied()) {
                add_unix_users(by_row.entry(position).or_default(), &loads);
            }
        }
        let mut rows = Vec::new();
        for (row, users) in by_row {
            let mut users = Vec::from_iter(users);
            users.sort_by_key(|(user, amounts)| (Reverse(rank(*amounts, request.sort())), user.uid));
            users.truncate(request.limit as usize);
            for (user, amounts) in users {
                rows.push(UnixUserRow { row, user: Some(user), amounts: Some(amounts) });
            }
        }
        Ok(rows)
    }

    fn user_row(&self, key: LoadKey) -> rusqlite::Result<Option<LoadRow>> {
        Ok(self.user_name(key)?.map(|user| LoadRow { user, ..LoadRow::default() }))
    }

    fn by_user(&self, loads: Loads) -> rusqlite::Result<Groups> {
        let mut groups = Groups::default();
        for (key, amounts) in loads {
            groups.add(self.user_row(key)?, amounts);
        }
        Ok(groups)
    }

    fn by_client(&self, loads: Loads, by: Grouping) -> rusqlite::Result<Groups> {
        let mut groups = Groups::default();
        for (key, amounts) in loads {
            let has_row = key.mount_id != 0 || (by == Grouping::Client && key.address().is_some());
            groups.add(has_row.then(|| self.client_row(key)).transpose()?, amounts);
        }
        Ok(groups)
    }

    fn client_row(&self, key: LoadKey) -> rusqlite::Result<LoadRow> {
        let mut row = LoadRow { user: self.user_name(key)?.unwrap_or_default(), ..LoadRow::default() };
        if let Some(id) = AccessKeyId::of_login(key.access_key) {
            let is_link = share::by_login(self.tables, id.login())?.is_some();
            let field = if is_link { &mut row.share_id } else { &mut row.access_key_id };
            *field = id.to_string();
            // A key that is gone may have been a link.
            if !self.sees_all && (is_link || access_key::by_id(self.tables, id)?.is_none()) {
                return Ok(row);
            }
        }
        let mount_point = self.mount(key)?.map(|mount| format!("{}:{}", mount.host, mount.directory));
        Ok(LoadRow {
            address: key.address().map(|address| address.to_string()).unwrap_or_default(),
            mount_id: key.mount_id,
            mount_point: mount_point.unwrap_or_default(),
            ..row
        })
    }

    fn by_bucket(&self, loads: Loads) -> rusqlite::Result<Groups> {
        let mut by_tag = BTreeMap::<u64, Amounts>::new();
        for (key, amounts) in loads {
            *by_tag.entry(self.bucket_tag_of(key)?).or_default() += amounts;
        }
        let mut names = self.bucket_names(by_tag.keys().copied().filter(|tag| *tag != 0).collect())?;
        let mut groups = Groups::default();
        for (tag, amounts) in by_tag {
            groups.add(names.remove(&tag).map(|bucket| LoadRow { bucket, ..LoadRow::default() }), amounts);
        }
        Ok(groups)
    }

    /// A request of a mount that names no existing directory counts for the bucket that is mounted.
    fn bucket_tag_of(&self, key: LoadKey) -> rusqlite::Result<u64> {
        if key.bucket != 0 {
            return Ok(key.bucket);
        }
        if (1..=NUMBER_MAX).contains(&key.directory)
            && let Ok(directory) = split_refusal(Directory::find(self.tables, self.caller, key.directory))?
        {
            return Ok(bucket_tag(directory.path.as_str()));
        }
        Ok(self.mount(key)?.map_or(0, |mount| bucket_tag(&mount.path)))
    }

    /// The names of those of the buckets `wanted` that exist, and in which the caller has a right.
    fn bucket_names(&self, mut wanted: BTreeSet<u64>) -> rusqlite::Result<BTreeMap<u64, String>> {
        let mut names = BTreeMap::new();
        let mut after = String::new();
        while !wanted.is_empty() {
            let page = bucket::after(self.tables, &after, BUCKETS_PER_PAGE)?;
            let Some(last) = page.last() else { break };
            after.clone_from(&last.name);
            for bucket in page {
                let tag = bucket_tag(&bucket.name);
                if wanted.remove(&tag)
                    && let Ok(path) = RemotePath::root().join(&bucket.name)
                    && (self.sees_all || rules::has_any_below(self.tables, self.caller, &path, Rights::ALL)?)
                {
                    names.insert(tag, bucket.name);
                }
            }
        }
        Ok(names)
    }

    /// `None` for requests without a valid token or ticket.
    fn user_name(&self, key: LoadKey) -> rusqlite::Result<Option<String>> {
        let id = UserId::new(key.user_id);
        if key.user_id == 0 {
            return Ok(None);
        }
        if id == ANONYMOUS {
            return Ok(Some(ANONYMOUS_NAME.to_owned()));
        }
        Ok(Some(user::by_id(self.tables, id)?.map_or_else(|| REMOVED_NAME.to_owned(), |user| user.name)))
    }

    /// The mount that `key` claims to come from, if it is registered for the key's user.
    fn mount(&self, key: LoadKey) -> rusqlite::Result<Option<MountDescription>> {
        let mount = registration::by_id(self.tables, key.mount_id)?.filter(|mount| mount.user.get() == key.user_id);
        match mount {
            Some(mount) if self.sees_all || mount.belongs_to(self.tables, self.caller)? => {
                Ok(Some(mount.description.0))
            }
            _ => Ok(None),
        }
    }
}
