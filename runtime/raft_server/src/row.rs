//! Types whose fields are the columns of a table ([`row!`](crate::row!)), and the statements that read and write them.
//!
//! Invariant: a value that does not fit its column, or does not decode, is an error. It means that the state is damaged
//! or is about to be damaged. The member must then stop rather than continue with a substitute value (P5, P12).

use common::ids::{
    AttemptId, BucketId, ClusterGeneration, ClusterId, ClusterUploadSeq, Digest, DirectoryId, DiskId, Generation,
    IdempotencyKey, KeyId, NodeId, UploadId, UserId, VersionId,
};
use common::lifecycle::{Chunk, Node, Replica, Session, Upload, Version};
use common::time::{ClusterTime, WallTime};
use prost::Message;
use proto::rights::Rights;
use rusqlite::types::{Null, ToSql, ToSqlOutput, ValueRef};
use rusqlite::{CachedStatement, Connection, OptionalExtension, Params, Row, params_from_iter};

/// The error for state or a command that this build cannot read: the member must stop rather than guess (P12).
pub fn unreadable(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> rusqlite::Error {
    rusqlite::Error::ToSqlConversionFailure(reason.into())
}

/// The largest number that the tables can hold.
pub const NUMBER_MAX: u64 = i64::MAX as u64;

/// `number` as a signed amount, to add or subtract.
pub fn amount(number: u64) -> rusqlite::Result<i64> {
    i64::try_from(number).map_err(|_| unreadable(format!("{number} is too large for an integer column")))
}

/// A value that one column holds.
pub trait Column: Sized {
    fn read(row: &Row<'_>, at: usize) -> rusqlite::Result<Self>;

    /// The value as a parameter of a statement.
    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>>;
}

/// Implements [`Column`] for types that are stored in the same way.
macro_rules! columns {
    ($($type:ty),+; |$row:ident, $at:ident| $read:expr; |$value:ident| $parameter:expr;) => { $(
        impl Column for $type {
            fn read($row: &Row<'_>, $at: usize) -> rusqlite::Result<Self> {
                $read
            }

            fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
                let $value = self;
                $parameter
            }
        }
    )+ };
}

columns! { i64, u32, String, Vec<u8>, [u8; 32];
    |row, at| row.get(at);
    |value| value.to_sql();
}
columns! { u64;
    |row, at| {
        let value: i64 = row.get(at)?;
        Self::try_from(value).map_err(|_| rusqlite::Error::IntegralValueOutOfRange(at, value))
    };
    |number| amount(*number).map(ToSqlOutput::from);
}
columns! { bool;
    |row, at| match row.get(at)? {
        0_i64 => Ok(false),
        1 => Ok(true),
        other => Err(rusqlite::Error::IntegralValueOutOfRange(at, other)),
    };
    |flag| Ok(ToSqlOutput::from(*flag));
}
columns! { BucketId, ClusterGeneration, DirectoryId, Generation, KeyId, NodeId, UploadId, ClusterUploadSeq, UserId, VersionId;
    |row, at| u64::read(row, at).map(Self::new);
    |id| amount(id.get()).map(ToSqlOutput::from);
}
columns! { ClusterTime, WallTime;
    |row, at| u64::read(row, at).map(Self::from_millis);
    |time| amount(time.as_millis()).map(ToSqlOutput::from);
}
columns! { ClusterId, Digest, DiskId, IdempotencyKey;
    |row, at| row.get(at).map(Self::new);
    |id| Ok(ToSqlOutput::from(id.bytes().as_slice()));
}
columns! { AttemptId;
    |row, at| row.get(at).map(Self::from_bytes);
    |attempt| Ok(ToSqlOutput::from(attempt.to_bytes().to_vec()));
}
columns! { Chunk, Node, Replica, Session, Upload, Version;
    |row, at| Self::from_code(row.get(at)?).map_err(unreadable);
    |state| Ok(ToSqlOutput::from(state.code()));
}

columns! {
    Rights;
    |row, at| Self::from_bits(row.get(at)?).ok_or_else(|| unreadable("a row has an unknown right"));
    |rights| Ok(ToSqlOutput::from(rights.bits()));
}

impl<T: Column> Column for Option<T> {
    fn read(row: &Row<'_>, at: usize) -> rusqlite::Result<Self> {
        match row.get_ref(at)? {
            ValueRef::Null => Ok(None),
            _ => T::read(row, at).map(Some),
        }
    }

    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        self.as_ref().map_or_else(|| Ok(ToSqlOutput::from(Null)), T::parameter)
    }
}

/// A protobuf message that is stored in a column in its wire format.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Encoded<M>(pub M);

impl<M: Message + Default> Column for Encoded<M> {
    fn read(row: &Row<'_>, at: usize) -> rusqlite::Result<Self> {
        let message = M::decode(row.get_ref(at)?.as_blob()?);
        message.map(Self).map_err(|error| unreadable(format!("a row's column {at} cannot be decoded: {error}")))
    }

    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::from(self.0.encode_to_vec()))
    }
}

/// A statement parameter. Binding it fails if the tables cannot hold the value unchanged.
#[derive(Clone, Copy, Debug)]
pub struct Parameter<T>(T);

/// `value` as a parameter of a statement.
pub const fn sql<T: Column>(value: T) -> Parameter<T> {
    Parameter(value)
}

impl<T: Column> ToSql for Parameter<T> {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        self.0.parameter()
    }
}

/// The type of a query's result rows: one column, a pair of columns, or a type made by [`row!`](crate::row!).
pub trait FromRow: Sized {
    /// The column list that replaces the first `*` of a query; if empty, the query is not rewritten.
    const COLUMNS: &'static str = "";

    /// Reads the columns of `row`, starting with the first.
    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self>;
}

impl<T: Column> FromRow for T {
    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self> {
        T::read(row, 0)
    }
}

impl<A: Column, B: Column> FromRow for (A, B) {
    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok((A::read(row, 0)?, B::read(row, 1)?))
    }
}

impl<A: Column, B: Column, C: Column> FromRow for (A, B, C) {
    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok((A::read(row, 0)?, B::read(row, 1)?, C::read(row, 2)?))
    }
}

/// Inserts a type made by [`row!`](crate::row!). Columns that the type leaves out must have defaults.
pub trait TableRow: FromRow {
    const TABLE: &'static str;
    /// The names of the parameters, in the order of the columns.
    const PARAMETERS: &'static str;

    /// The values of the columns.
    fn parameters(&self) -> rusqlite::Result<Vec<ToSqlOutput<'_>>>;

    fn insert(&self, connection: &Connection) -> rusqlite::Result<()> {
        let (table, columns, parameters) = (Self::TABLE, Self::COLUMNS, Self::PARAMETERS);
        let statement = format!("INSERT INTO {table} ({columns}) VALUES ({parameters})");
        execute(connection, &statement, params_from_iter(self.parameters()?))
    }
}

/// Declares a struct whose fields are columns of a table. A field has the name of its column, unless the column name is
/// given after `=`.
///
/// In a query for the struct, `SELECT *` is expanded to the struct's columns in field order.
///
/// ```
/// use common::ids::UserId;
/// use dbfs_raft_server::row::{self, TableRow, sql};
///
/// dbfs_raft_server::row! {
///     /// An account.
///     struct Account in accounts {
///         id: UserId = user_id,
///         /// `None`: no limit.
///         quota_bytes: Option<u64>,
///     }
/// }
///
/// # fn main() -> rusqlite::Result<()> {
/// let tables = rusqlite::Connection::open_in_memory()?;
/// tables.execute_batch("CREATE TABLE accounts (quota_bytes INTEGER, user_id INTEGER PRIMARY KEY) STRICT")?;
/// let ada = UserId::new(7);
/// Account { id: ada, quota_bytes: None }.insert(&tables)?;
/// let found: Option<Account> = row::first(&tables, "SELECT * FROM accounts WHERE user_id = ?1", [sql(ada)])?;
/// assert!(found.is_some_and(|account| account.id == ada && account.quota_bytes.is_none()));
/// # Ok(())
/// # }
/// ```
#[macro_export]
macro_rules! row {
    (@column $field:ident) => { stringify!($field) };
    (@column $field:ident $column:ident) => { stringify!($column) };
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident in $table:ident {
            $(
                $(#[$field_attribute:meta])*
                $field_visibility:vis $field:ident: $type:ty $(= $column:ident)?,
            )+
        }
    ) => {
        $(#[$attribute])*
        $visibility struct $name {
            $($(#[$field_attribute])* $field_visibility $field: $type,)+
        }

        impl $crate::row::FromRow for $name {
            // Strip the separator before the first column.
            const COLUMNS: &'static str =
                concat!($(", ", $crate::row!(@column $field $($column)?)),+).split_at(2).1;

            fn from_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
                let mut at = 0;
                Ok(Self { $($field: $crate::row::next(row, &mut at)?),+ })
            }
        }

        impl $crate::row::TableRow for $name {
            const TABLE: &'static str = stringify!($table);
            const PARAMETERS: &'static str =
                concat!($(", :", $crate::row!(@column $field $($column)?)),+).split_at(2).1;

            fn parameters(&self) -> rusqlite::Result<Vec<rusqlite::types::ToSqlOutput<'_>>> {
                Ok(vec![$($crate::row::Column::parameter(&self.$field)?),+])
            }
        }
    };
}

/// Implements [`Column`] for an enum without fields. Each variant is stored as its numeric code.
#[macro_export]
macro_rules! coded_column {
    ($name:ident { $($variant:ident = $code:literal),+ }) => {
        impl $crate::row::Column for $name {
            fn read(row: &rusqlite::Row<'_>, at: usize) -> rusqlite::Result<Self> {
                match row.get(at)? {
                    $($code => Ok(Self::$variant),)+
                    other => Err(rusqlite::Error::IntegralValueOutOfRange(at, other)),
                }
            }

            fn parameter(&self) -> rusqlite::Result<rusqlite::types::ToSqlOutput<'_>> {
                let code: i64 = match self { $(Self::$variant => $code),+ };
                Ok(code.into())
            }
        }
    };
}

/// Reads column `at`, and moves `at` to the next column.
pub fn next<T: Column>(row: &Row<'_>, at: &mut usize) -> rusqlite::Result<T> {
    let value = T::read(row, *at)?;
    *at += 1;
    Ok(value)
}

/// The first row that `query` finds.
pub fn first<R: FromRow>(connection: &Connection, query: &str, parameters: impl Params) -> rusqlite::Result<Option<R>> {
    one(connection, query, parameters).optional()
}

/// The first row that `query` finds; an error if there is none.
pub fn one<R: FromRow>(connection: &Connection, query: &str, parameters: impl Params) -> rusqlite::Result<R> {
    prepare::<R>(connection, query)?.query_row(parameters, R::from_row)
}

/// All rows that `query` finds.
pub fn all<R: FromRow>(connection: &Connection, query: &str, parameters: impl Params) -> rusqlite::Result<Vec<R>> {
    prepare::<R>(connection, query)?.query_map(parameters, R::from_row)?.collect()
}

fn prepare<'a, R: FromRow>(connection: &'a Connection, query: &str) -> rusqlite::Result<CachedStatement<'a>> {
    match R::COLUMNS {
        "" => connection.prepare_cached(query),
        columns => connection.prepare_cached(&query.replacen('*', columns, 1)),
    }
}

/// Runs a statement that returns nothing.
pub fn execute(connection: &Connection, statement: &str, parameters: impl Params) -> rusqlite::Result<()> {
    connection.prepare_cached(statement)?.execute(parameters).map(drop)
}

/// The size of the database, with its free pages.
pub fn database_bytes(connection: &Connection) -> rusqlite::Result<u64> {
    let pragma = |name| one::<u64>(connection, name, []);
    Ok(pragma("PRAGMA page_count")? * pragma("PRAGMA page_size")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip_and_out_of_range_values_are_refused() {
        let tables = Connection::open_in_memory().unwrap();
        let kept = |given: u64| one::<u64>(&tables, "SELECT ?1", [sql(given)]);
        for given in [0, 1, NUMBER_MAX] {
            assert_eq!(kept(given).unwrap(), given);
        }
        for given in [NUMBER_MAX + 1, u64::MAX] {
            assert!(kept(given).is_err() && amount(given).is_err());
        }
        for damaged in [-1_i64, i64::MIN] {
            assert!(one::<u64>(&tables, "SELECT ?1", [damaged]).is_err());
            assert!(one::<Option<u64>>(&tables, "SELECT ?1", [damaged]).is_err());
            assert!(one::<UserId>(&tables, "SELECT ?1", [damaged]).is_err());
            assert!(one::<bool>(&tables, "SELECT ?1", [damaged]).is_err());
        }
        assert!(one::<bool>(&tables, "SELECT 2", []).is_err());
        assert_eq!(one::<Option<u64>>(&tables, "SELECT NULL", []).unwrap(), None);
    }

    crate::row! {
        /// One column of each kind.
        #[derive(Clone, Debug, PartialEq)]
        struct Sample in samples {
            version: VersionId = version_id,
            state: Version,
            due: Option<ClusterTime> = due_millis,
            digest: Digest,
            attempt: AttemptId,
            is_held: bool,
            note: Encoded<String>,
        }
    }

    fn samples() -> Connection {
        let tables = Connection::open_in_memory().unwrap();
        // The columns are deliberately in a different order than the fields.
        let create = "CREATE TABLE samples (note BLOB, is_held INTEGER, attempt BLOB, digest BLOB, due_millis INTEGER,
                      state INTEGER, version_id INTEGER PRIMARY KEY) STRICT";
        tables.execute_batch(create).unwrap();
        tables
    }

    fn sample(version: u64, due: Option<ClusterTime>) -> Sample {
        Sample {
            version: VersionId::new(version),
            state: Version::Trashed,
            due,
            digest: Digest::new([7; 32]),
            attempt: AttemptId::from_bytes([9; 16]),
            is_held: true,
            note: Encoded("why".to_owned()),
        }
    }

    #[test]
    fn rows_are_read_as_they_were_inserted() {
        let tables = samples();
        let rows = [sample(1, None), sample(2, Some(ClusterTime::from_millis(5)))];
        rows.iter().for_each(|row| row.insert(&tables).unwrap());
        assert_eq!(all::<Sample>(&tables, "SELECT * FROM samples ORDER BY version_id", []).unwrap(), rows);
        let count = "SELECT count(*) FROM samples WHERE version_id > ?1";
        assert_eq!(one::<u64>(&tables, count, [sql(VersionId::new(1))]).unwrap(), 1);
        let none = first::<Sample>(&tables, "SELECT * FROM samples WHERE version_id = 3", []).unwrap();
        assert_eq!(none, None);
    }

    #[test]
    fn a_damaged_column_is_an_error() {
        let tables = samples();
        sample(1, None).insert(&tables).unwrap();
        for damage in
            ["state = 99", "due_millis = -1", "digest = x'00'", "attempt = NULL", "is_held = 2", "note = x'ff'"]
        {
            tables.execute_batch(&format!("SAVEPOINT whole; UPDATE samples SET {damage}")).unwrap();
            assert!(first::<Sample>(&tables, "SELECT * FROM samples", []).is_err(), "{damage}");
            tables.execute_batch("ROLLBACK TO whole").unwrap();
        }
        assert!(first::<Sample>(&tables, "SELECT * FROM samples", []).unwrap().is_some());
    }
}
