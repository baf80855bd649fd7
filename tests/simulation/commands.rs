//! Maps the checker's registers to files. Each key is a path, and its value is the file's modification time.

use bytes::Bytes;
use consensus::Error;
use dbfs_tests::history::{Call, Reply};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;
use rusqlite::{Connection, OptionalExtension};

use crate::faults::Environment;
use crate::process::Group;

const USER: &str = "root";
const CALLER: log::Caller = log::Caller { user_id: 1, token_generation: 1, login_id: 1 };

/// Creates the user and their bucket. Idempotent.
pub fn create_user() -> log::Command {
    let user = log::CreateUser { name: USER.to_owned(), admin: true, bootstrap: true, ..Default::default() };
    log::Command { body: Some(Body::CreateUser(user)), ..Default::default() }
}

pub fn read_value(tables: &Connection, key: usize) -> rusqlite::Result<Reply> {
    let query = "SELECT modified_wall_millis FROM files JOIN versions USING (version_id)
                 WHERE directory_id = (SELECT max(directory_id) FROM directories) AND files.name = ?1";
    let value = tables.prepare_cached(query)?.query_row([key.to_string()], |row| row.get(0)).optional()?;
    Ok(Reply::Value(value.map(i64::cast_unsigned)))
}

#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// The idempotency key, which all attempts share.
    pub id: u64,
    pub key: usize,
    pub call: Call,
}

impl Request {
    pub async fn execute(self, group: Group, environment: Environment) -> Result<Reply, Error> {
        let command = match self.call {
            Call::Get => return group.read(move |tables| read_value(tables, self.key)).await,
            Call::Put(value) => self.put(value),
            Call::Delete => self.delete(),
            Call::CompareAndSet(..) => unreachable!("the clients do not make this call"),
        };
        let reply = group.propose(command).await?;
        if matches!(reply.body, Some(log::reply::Body::Upload(upload)) if !upload.made) {
            environment.count("uploads deduplicated");
        }
        assert!(reply.refusal.as_ref().is_none_or(|it| it.code == "E_NOT_FOUND"), "{self:?}: {:?}", reply.refusal);
        Ok(Reply::Changed(reply.refusal.is_none()))
    }

    fn put(self, value: u64) -> log::Command {
        let upload = log::OpenUpload {
            caller: Some(CALLER),
            idempotency_key: self.idempotency_key(),
            path: self.path(),
            open_per_user_max: 1,
            ..Default::default()
        };
        let content = value.to_string();
        let file = log::PutFile {
            upload: Some(upload),
            digest: blake3::hash(content.as_bytes()).as_bytes().to_vec().into(),
            content: content.into(),
            modified_wall_millis: value,
            copies: 3,
            inline_bytes_max: 1 << 30,
            ..Default::default()
        };
        log::Command { body: Some(Body::PutFile(file)), ..Default::default() }
    }

    fn delete(self) -> log::Command {
        let dedupe = log::Dedupe { user_id: CALLER.user_id, key: self.idempotency_key(), ..Default::default() };
        let delete = log::Delete { caller: Some(CALLER), path: self.path(), ..Default::default() };
        log::Command { dedupe: Some(dedupe), body: Some(Body::Delete(delete)), ..Default::default() }
    }

    fn path(self) -> String {
        format!("/{USER}/{}", self.key)
    }

    fn idempotency_key(self) -> Bytes {
        u128::from(self.id).to_be_bytes().to_vec().into()
    }
}
