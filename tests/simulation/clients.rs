//! The workload: concurrent clients write, delete and read the same file, and record the history.
//!
//! A client calls the members' `Group` directly. It repeats a request at one member after another, under the same
//! idempotency key, until an attempt succeeds. Earlier attempts continue meanwhile, so duplicates race and arrive late.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::Error;
use dbfs_tests::history::{Call, CallId, History, Reply};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::commands::Request;
use crate::faults::{Environment, Fault};
use crate::host::{HostId, Hosts};
use crate::system::now;

const CLIENTS: usize = 3;
const RETRY_AFTER: Duration = Duration::from_millis(100);
const LOST_REPLY_PERCENT: u64 = 30;
/// The share of requests that follow the previous reply at once, when a stale read is most likely.
const IMMEDIATE_PERCENT: u64 = 40;

pub struct Clients {
    pub history: History,
    pub requests_served: u64,
    /// The longest pause between two requests of a client. With `None`, no request starts.
    think_time: Option<Duration>,
    environment: Environment,
    clients: [Client; CLIENTS],
    requests_started: u64,
    /// The host that served the latest write.
    leader: HostId,
}

#[derive(Default)]
struct Client {
    /// The time of the next request or attempt.
    acts_at: Duration,
    pending: Option<PendingRequest>,
}

struct PendingRequest {
    request: Request,
    call: CallId,
    started: Duration,
    next_host: HostId,
    attempts: BTreeMap<HostId, oneshot::Receiver<Result<Reply, Error>>>,
}

impl Clients {
    pub fn new(environment: Environment) -> Self {
        Self {
            history: History::default(),
            requests_served: 0,
            think_time: None,
            environment,
            clients: Default::default(),
            requests_started: 0,
            leader: 0,
        }
    }

    /// Also ends the current pauses.
    pub fn set_think_time(&mut self, think_time: Option<Duration>) {
        self.think_time = think_time;
        self.wake();
    }

    pub fn wake(&mut self) {
        self.clients.iter_mut().for_each(|client| client.acts_at = now());
    }

    /// The start of the oldest request without a reply.
    pub fn waiting_since(&self) -> Option<Duration> {
        self.clients.iter().filter_map(|client| Some(client.pending.as_ref()?.started)).min()
    }

    /// Collects replies and starts attempts. Returns whether it started any.
    pub fn step(&mut self, hosts: &Hosts) -> bool {
        let mut is_active = false;
        for index in 0..CLIENTS {
            self.collect_reply(index);
            if now() < self.clients[index].acts_at {
                continue;
            }
            if self.clients[index].pending.is_none() && self.think_time.is_some() {
                self.clients[index].pending = Some(self.start_request(hosts));
            }
            if let Client { acts_at, pending: Some(pending) } = &mut self.clients[index] {
                pending.start_attempt(hosts, &self.environment);
                *acts_at = now() + RETRY_AFTER;
                is_active = true;
            }
        }
        is_active
    }

    fn start_request(&mut self, hosts: &Hosts) -> PendingRequest {
        self.requests_started += 1;
        let id = self.requests_started;
        let key = self.history.current_key();
        let call = self.environment.one_of(&[Call::Get, Call::Get, Call::Put(id), Call::Put(id), Call::Delete]);
        let next_host =
            if call == Call::Get { *self.environment.one_of(&Vec::from_iter(hosts.keys())) } else { self.leader };
        let request = Request { id, key, call };
        PendingRequest {
            request,
            call: self.history.call(key, call),
            started: now(),
            next_host,
            attempts: BTreeMap::new(),
        }
    }

    fn collect_reply(&mut self, index: usize) {
        let environment = &self.environment;
        let Some(pending) = &mut self.clients[index].pending else { return };
        let Some((host, reply)) = pending.take_reply(environment) else { return };
        tracing::debug!(request = ?pending.request, host, ?reply, took = ?now() - pending.started, "served");
        self.history.reply(pending.call, reply);
        self.requests_served += 1;
        environment.report.lock().add_to_digest(format!("{:?} {reply:?}", pending.request));
        let is_healthy = environment.faults.borrow().is_empty();
        environment.count(if is_healthy {
            "requests served without a fault"
        } else {
            "requests served during a fault"
        });
        if pending.request.call != Call::Get {
            self.leader = host;
        }
        let think_time = self.think_time.filter(|_| !environment.chance(IMMEDIATE_PERCENT)).unwrap_or_default();
        self.clients[index] = Client { acts_at: now() + environment.up_to(think_time), pending: None };
    }
}

impl PendingRequest {
    fn start_attempt(&mut self, hosts: &Hosts, environment: &Environment) {
        let (&id, host) = hosts.range(self.next_host..).chain(hosts).next().unwrap();
        self.next_host = id + 1;
        if self.attempts.contains_key(&id) || environment.has(id, Fault::Firewall) {
            return;
        }
        let request = self.request;
        let environment = environment.clone();
        let work = async move |group| request.execute(group, environment).await;
        if let Some(attempt) = host.process.as_ref().and_then(|process| process.submit(work)) {
            self.attempts.insert(id, attempt);
        }
    }

    fn take_reply(&mut self, environment: &Environment) -> Option<(HostId, Reply)> {
        let mut served = None;
        self.attempts.retain(|&host, attempt| {
            match attempt.try_recv() {
                Err(TryRecvError::Empty) => return true,
                Ok(Ok(_)) if environment.has(host, Fault::LostReplies) && environment.chance(LOST_REPLY_PERCENT) => {
                    environment.count("replies lost");
                }
                Ok(Ok(reply)) => served = Some((host, reply)),
                Ok(Err(error)) => tracing::trace!(request = ?self.request, host, %error, "an attempt failed"),
                Err(TryRecvError::Closed) => {}
            }
            false
        });
        served
    }
}
