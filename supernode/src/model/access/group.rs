//! Rows of user groups and their members. A group's id is a [`UserId`] that no user has, so that a group can
//! receive grants and own buckets.

use common::ids::UserId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Group in user_groups {
        pub(crate) id: UserId = group_id,
        pub(crate) name: String,
    }
}

pub(crate) fn by_name(tables: &Connection, name: &str) -> rusqlite::Result<Option<Group>> {
    row::first(tables, "SELECT * FROM user_groups WHERE name = ?1", [name])
}

pub(crate) fn by_id(tables: &Connection, id: UserId) -> rusqlite::Result<Option<Group>> {
    row::first(tables, "SELECT * FROM user_groups WHERE group_id = ?1", [sql(id)])
}

/// The groups whose names sort after `name`, in order.
pub(crate) fn after(tables: &Connection, name: &str) -> rusqlite::Result<Vec<Group>> {
    row::all(tables, "SELECT * FROM user_groups WHERE name > ?1 ORDER BY name", [name])
}

pub(crate) fn count(tables: &Connection) -> rusqlite::Result<u64> {
    row::one(tables, "SELECT count(*) FROM user_groups", [])
}

/// The groups that `user` belongs to.
pub(crate) fn of_user(tables: &Connection, user: UserId) -> rusqlite::Result<Vec<UserId>> {
    row::all(tables, "SELECT group_id FROM group_members WHERE user_id = ?1 ORDER BY group_id", [sql(user)])
}

pub(crate) fn has_member(tables: &Connection, group: UserId, user: UserId) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM group_members WHERE user_id = ?1 AND group_id = ?2)";
    row::one(tables, query, [sql(user), sql(group)])
}

/// The names of up to `limit` buckets that the groups of `user` own.
pub(super) fn bucket_names(tables: &Connection, user: UserId, limit: usize) -> rusqlite::Result<Vec<String>> {
    let query = "SELECT name FROM group_members CROSS JOIN buckets ON owner = group_id WHERE user_id = ?1
        ORDER BY group_id, name LIMIT +?2";
    row::all(tables, query, (sql(user), sql(limit as u64)))
}

pub(crate) fn member_names(tables: &Connection, group: UserId) -> rusqlite::Result<Vec<String>> {
    let query = "SELECT name FROM group_members CROSS JOIN users USING (user_id) WHERE group_id = ?1";
    let mut names: Vec<String> = row::all(tables, query, [sql(group)])?;
    names.sort();
    Ok(names)
}
