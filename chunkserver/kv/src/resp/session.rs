//! The state of one connection, the dispatch of its commands, and the commands that concern only the connection.
//!
//! Invariant (P9): before authentication, only `AUTH`, `HELLO` and `QUIT` work.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use proto::kv::v1::Target;
use proto::load::LoadKey;
use server::admission::{Admission, busy};
use server::slots::{ConnectionSlot, HeldBytes};

use super::job::Job;
use super::login::Login;
use super::pipeline::{Pending, Pipeline};
use super::reply::{Outcome, Reply, keyword, quote};
use super::table::{self, COMMANDS, Command};
use super::transaction::{self, Transaction, Watches};
use super::{cluster, operations, scan};
use crate::merging::Caller;
use crate::node::Node;

/// The Redis version that this server reports. Clients use it to decide which features are available.
const REDIS_VERSION: &str = "7.2.0";
const NAME_BYTES_MAX: usize = 1024;

pub(super) struct Session {
    pub(super) node: Arc<Node>,
    pub(super) slot: Arc<ConnectionSlot>,
    logins: Admission,
    id: u64,
    name: Option<Bytes>,
    login: Option<Login>,
    /// The account of the connection's load.
    pub(super) load_key: LoadKey,
    transaction: Option<Transaction>,
    watches: Watches,
    pub(super) is_resp3: bool,
    pub(super) has_quit: bool,
}

impl Session {
    pub(super) fn new(node: Arc<Node>, slot: Arc<ConnectionSlot>, logins: Admission, id: u64) -> Self {
        let (name, login, transaction, watches) = (None, None, None, Watches::default());
        let address = slot.address().parse::<SocketAddr>().ok().map(|address| address.ip());
        let load_key = LoadKey::default().with_address(address);
        Self { node, slot, logins, id, name, login, load_key, transaction, watches, is_resp3: false, has_quit: false }
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.login.is_some()
    }

    pub(super) fn abort_transaction(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_aborted = true;
        }
    }

    /// Whether `words` may begin before the earlier commands have run.
    pub(super) fn can_pipeline(words: &[Bytes]) -> bool {
        let command = words.first().and_then(|name| table::find(name));
        command.is_some_and(|it| it.takes_keys() || matches!(it.name, "multi" | "exec" | "ping") || it.is_script())
    }

    /// Adds a command to `pipeline`. `memory` is the charge for its arguments.
    pub(super) async fn begin(&mut self, words: Vec<Bytes>, memory: HeldBytes, pipeline: &mut Pipeline) {
        let (known, begun) = (table::check(&words), self.node.seams.clock.now());
        let name = known.as_ref().ok().copied().or_else(|| table::find(words.first()?)).map_or("unknown", |it| it.name);
        let key = known
            .as_ref()
            .ok()
            .filter(|_| self.node.config.log_requests)
            .and_then(|it| it.keys_in(&words).next().cloned());
        let (mut memory, mut job, bytes) = (Some(memory), None, words.iter().map(Bytes::len).sum());
        let mut outcome = known.map(|known| (known, words));
        let needs_shard =
            outcome.as_ref().is_ok_and(|(it, _)| it.takes_keys() || it.is_script() || matches!(name, "exec" | "watch"));
        if self.is_authenticated() && pipeline.caller.is_none() && (needs_shard || self.node.config.log_requests) {
            match self.target().await {
                Ok(caller) => pipeline.caller = Some(caller),
                Err(error) if needs_shard => {
                    self.transaction.take_if(|_| name == "exec").inspect(|_| self.watches.clear());
                    outcome = Err(error);
                }
                Err(_) => {}
            }
        }
        let outcome = match outcome {
            Ok((known, words)) => self.dispatch(known, words, (&mut memory, &mut job), pipeline.caller.as_ref()).await,
            Err(error) => Err(error),
        };
        // As in Redis, these two errors leave the transaction open.
        if outcome.is_err() && !matches!(name, "multi" | "watch") {
            self.abort_transaction();
        }
        // The next command may use another access key.
        pipeline.caller.take_if(|_| matches!(name, "auth" | "hello"));
        pipeline.push(Pending { name, key, begun, _memory: memory }, bytes, job.unwrap_or(Job::Done(outcome)));
    }

    /// Answers a command, or sets `job` if its answer depends on a shard. A queued command takes `memory`.
    async fn dispatch(
        &mut self,
        command: &'static Command,
        mut words: Vec<Bytes>,
        (memory, job): (&mut Option<HeldBytes>, &mut Option<Job>),
        caller: Option<&Caller>,
    ) -> Outcome {
        if !self.is_authenticated() && !matches!(command.name, "auth" | "hello" | "quit") {
            return Err(no_auth());
        }
        let caller = || caller.ok_or_else(no_auth);
        if command.is_script() {
            transaction::resolve_script(&self.node, caller()?, command, &mut words)?;
        }
        let arguments = words.get(1..).unwrap_or_default();
        match (command.name, &mut self.transaction) {
            ("quit", _) => self.has_quit = true,
            ("multi", Some(_)) => return Err(Reply::error("MULTI calls can not be nested")),
            ("multi", None) => self.transaction = Some(Transaction::default()),
            ("discard", _) => {
                self.transaction.take().ok_or_else(|| Reply::error("DISCARD without MULTI"))?;
                self.watches.clear();
            }
            ("exec", _) => {
                let transaction = self.transaction.take().ok_or_else(|| Reply::error("EXEC without MULTI"))?;
                *job = Some(transaction.into_job(caller()?, std::mem::take(&mut self.watches), self.is_resp3)?);
            }
            ("watch", Some(_)) => return Err(Reply::error("WATCH inside MULTI is not allowed")),
            ("watch", None) => Box::pin(self.watches.add(&self.node, caller()?, arguments, memory.take())).await?,
            ("unwatch", None) => self.watches.clear(),
            (_, Some(transaction)) if command.takes_keys() || command.is_script() => {
                return transaction.queue(command, words, memory.take());
            }
            (name @ ("ping" | "echo" | "time" | "select" | "unwatch"), Some(_)) => {
                let (Ok(reply) | Err(reply)) = Box::pin(self.answer_keyless(name, arguments)).await;
                return self.transaction.get_or_insert_default().queue_reply(reply, memory.take());
            }
            (name, Some(_)) => return Err(Reply::error(format!("'{name}' is not supported inside MULTI"))),
            (name, None) if command.has_plan() => {
                *job = Some(Job::of_plan(caller()?, operations::plan(name, arguments)?)?)
            }
            (_, None) if command.takes_keys() || command.is_script() => {
                *job = Some(transaction::script_job(caller()?, words, self.is_resp3)?)
            }
            (name, None) => return Box::pin(self.answer_keyless(name, arguments)).await,
        }
        Ok(Reply::OK)
    }

    async fn answer_keyless(&mut self, name: &str, arguments: &[Bytes]) -> Outcome {
        match (name, arguments) {
            ("auth", [both]) => {
                let mut parts = both.splitn(2, |byte| *byte == b':');
                self.authenticate(parts.next().unwrap_or_default(), parts.next().unwrap_or_default()).await
            }
            ("auth", [user, secret]) => self.authenticate(user, secret).await,
            ("hello", _) => self.hello(arguments).await,
            ("scan", [cursor, options @ ..]) => {
                let Caller { target, access } = self.target().await?;
                scan::scan(&self.node, target, access.store.definition.shards, cursor, options).await
            }
            ("keys", [pattern]) => {
                let caller = self.target().await?;
                scan::keys(&self.node, &caller, pattern, self.slot.hold(0)).await
            }
            ("flushdb" | "flushall", _) => self.flush(arguments).await,
            ("dbsize", _) => {
                let Caller { target, access } = self.target().await?;
                scan::count(&self.node, target, access.store.definition.shards).await
            }
            ("cluster", [subcommand, rest @ ..]) => {
                let caller = self.target().await?;
                cluster::answer(&self.node, &caller, subcommand, rest).await
            }
            ("script", [subcommand, rest @ ..]) => {
                let caller = self.target().await?;
                transaction::manage_scripts(&self.node, &caller, subcommand, rest).await
            }
            ("time", _) => Ok(Reply::time(self.node.seams.clock.wall().as_millis())),
            ("ping", []) => Ok(Reply::Status("PONG")),
            ("ping" | "echo", [text]) => Ok(Reply::Bulk(text.clone())),
            ("select", [index]) if index.as_ref() == b"0" => Ok(Reply::OK),
            ("select", _) => Err(Reply::error("DB index is out of range; the access key selects the store")),
            // A client may take any node for a primary, so reads stay linearizable after `READONLY`.
            ("asking" | "readonly" | "readwrite" | "unwatch", _) => Ok(Reply::OK),
            ("info", _) => Ok(self.info().await),
            ("command", []) => Ok(Reply::Array(COMMANDS.iter().map(Command::describe).collect())),
            ("command" | "client" | "config", [subcommand, rest @ ..]) => {
                self.answer_subcommand(name, subcommand, rest)
            }
            _ => Err(Reply::error(format!("wrong number of arguments for '{name}' command"))),
        }
    }

    async fn info(&mut self) -> Reply {
        let state = match self.target().await {
            Ok(caller) if cluster::count_failed_slots(&self.node, &caller).await == 0 => "ok",
            _ => "fail",
        };
        Reply::text(format!(
            "# Server\r\nredis_version:{REDIS_VERSION}\r\nserver_name:dbfs\r\nredis_mode:cluster\r\n\r\n\
             # Persistence\r\nloading:0\r\n\r\n# Replication\r\nrole:master\r\n\r\n\
             # Cluster\r\ncluster_enabled:1\r\ncluster_state:{state}\r\n"
        ))
    }

    /// `ASYNC` waits too, because the keys must be gone when the reply arrives.
    async fn flush(&mut self, options: &[Bytes]) -> Outcome {
        if options.len() > 1 || options.iter().any(|mode| !matches!(keyword(mode).as_str(), "async" | "sync")) {
            return Err(Reply::syntax_error());
        }
        let (node, mut cursor) = (Arc::clone(&self.node), scan::Cursor::default());
        // A large store outlasts a ticket.
        while cursor.delete_page(&node, self.target().await?).await? {}
        Ok(Reply::OK)
    }

    fn answer_subcommand(&mut self, name: &str, subcommand: &[u8], arguments: &[Bytes]) -> Outcome {
        let describe = |name: &Bytes| table::find(name).map_or(Reply::Nil, Command::describe);
        Ok(match (name, keyword(subcommand).as_str(), arguments) {
            ("command", "count", []) => Reply::number(COMMANDS.len()),
            ("command", "getkeys", words) => {
                let keys: Vec<_> = table::check(words)?.keys_in(words).cloned().map(Reply::Bulk).collect();
                Some(keys)
                    .filter(|keys| !keys.is_empty())
                    .map(Reply::Array)
                    .ok_or_else(|| Reply::error("The command has no key arguments"))?
            }
            ("command", "info", names) => Reply::Array(names.iter().map(describe).collect()),
            // There are no Redis settings.
            ("config", "get", [_, ..]) => Reply::Map(Vec::new()),
            ("client", "id", []) => Reply::number(self.id),
            ("client", "getname", []) => self.name.clone().map_or(Reply::Nil, Reply::Bulk),
            ("client", "setname", [name]) => self.set_name(name)?,
            ("client", "setinfo", [_, _]) => Reply::OK,
            _ => return Err(Reply::error(format!("unknown subcommand '{}' of '{name}'", quote(subcommand)))),
        })
    }

    fn set_name(&mut self, name: &Bytes) -> Outcome {
        proto::kv::check_size("name", name.len(), NAME_BYTES_MAX)?;
        self.name = Some(name.clone());
        Ok(Reply::OK)
    }

    async fn hello(&mut self, arguments: &[Bytes]) -> Outcome {
        let (is_resp3, mut options) = match arguments {
            [] => (self.is_resp3, arguments),
            [version, options @ ..] if matches!(version.as_ref(), b"2" | b"3") => (version.as_ref() == b"3", options),
            _ => return Err(Reply::Error("NOPROTO unsupported protocol version".to_owned())),
        };
        while let [option, rest @ ..] = options {
            options = match (keyword(option).as_str(), rest) {
                ("auth", [user, secret, rest @ ..]) => self.authenticate(user, secret).await.map(|_| rest)?,
                ("setname", [name, rest @ ..]) => self.set_name(name).map(|_| rest)?,
                _ => return Err(Reply::syntax_error()),
            };
        }
        if !self.is_authenticated() {
            return Err(no_auth());
        }
        self.is_resp3 = is_resp3;
        Ok(Reply::Map(vec![
            ("server", Reply::text("redis")),
            ("version", Reply::text(REDIS_VERSION)),
            ("proto", Reply::Integer(if is_resp3 { 3 } else { 2 })),
            ("id", Reply::number(self.id)),
            ("mode", Reply::text("cluster")),
            ("role", Reply::text("master")),
            ("modules", Reply::Array(Vec::new())),
        ]))
    }

    async fn authenticate(&mut self, user: &[u8], secret: &[u8]) -> Outcome {
        proto::kv::check_size("access key", user.len() + secret.len(), NAME_BYTES_MAX)?;
        let (user, secret) = (String::from_utf8_lossy(user), String::from_utf8_lossy(secret));
        // A client that supports only a password sends the user name `default`. Its password then holds both the real
        // user name and the secret, separated by a colon.
        let (user, secret) = secret.split_once(':').filter(|_| user == "default").unwrap_or((&user, &secret));
        let _permit = self.logins.admit_for(Some(self.slot.holder())).await?;
        let mut login = Login::new(&self.node, user, secret).await?;
        let access = self.node.authorize(&login.ticket(&self.node).await?)?;
        if !self.slot.admit_principal(access.user) {
            return Err(busy("this user has too many connections").into());
        }
        self.login = Some(login);
        // The ticket has the address of this node, which has obtained it.
        self.load_key = access.load_key.with_address(self.load_key.address());
        self.watches.clear();
        Ok(Reply::OK)
    }

    async fn target(&mut self) -> Outcome<Caller> {
        let ticket = self.login.as_mut().ok_or_else(no_auth)?.ticket(&self.node).await?;
        let access = self.node.authorize(&ticket)?;
        // Marks the connection as recently used, so that idle ones are evicted first.
        self.slot.admit_principal(access.user);
        Ok(Caller { target: Target { ticket, stale: false, redirect: false }, access })
    }
}

fn no_auth() -> Reply {
    Reply::Error("NOAUTH Authentication required: send AUTH with the id and the secret of an access key.".to_owned())
}
