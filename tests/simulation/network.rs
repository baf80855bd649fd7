//! A model of TCP: ordered packets, a handshake, and retransmission with exponential backoff.
//!
//! A cut is silent, and the data that it holds back arrives after it heals, even if the sender has exited. There is no
//! flow control, because HTTP/2 has its own. `socket.rs` is the interface for processes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use crate::faults::{Environment, Fault};
use crate::host::HostId;
use crate::system::now;

const LATENCY_MAX: Duration = Duration::from_millis(3);
const RETRANSMIT_FIRST: Duration = Duration::from_millis(200);
const RETRANSMIT_LONGEST: Duration = Duration::from_secs(120);
/// A sender whose acknowledgements are dropped stalls after this many packets.
const CONGESTION_WINDOW_PACKETS: u32 = 10;
const RESET_PERCENT: u64 = 5;

#[derive(PartialEq, Eq)]
pub enum Packet {
    Syn,
    SynAck,
    /// Completes the handshake.
    Ack,
    Data(Bytes),
    Fin,
    Reset,
}

/// One end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct End {
    connection: u64,
    is_client: bool,
    local: HostId,
    pub remote: HostId,
}

impl End {
    fn peer(self) -> Self {
        Self { is_client: !self.is_client, local: self.remote, remote: self.local, ..self }
    }
}

/// An end, with the packets that arrive at it.
pub struct Endpoint {
    pub end: End,
    pub arrived: UnboundedReceiver<Packet>,
}

#[derive(Default)]
struct SendQueue {
    /// Each packet has the earliest time of its arrival.
    packets: VecDeque<(Duration, Packet)>,
    backoff: Duration,
    unacknowledged: u32,
}

pub struct Network {
    environment: Environment,
    pub connections_opened: u64,
    listeners: BTreeMap<HostId, UnboundedSender<Endpoint>>,
    receivers: BTreeMap<End, UnboundedSender<Packet>>,
    queues: BTreeMap<End, SendQueue>,
    /// The time of the next transmission from each queue that is not empty.
    schedule: BTreeSet<(Duration, End)>,
}

impl Network {
    pub fn new(environment: Environment) -> Self {
        Self {
            environment,
            connections_opened: 0,
            listeners: BTreeMap::new(),
            receivers: BTreeMap::new(),
            queues: BTreeMap::new(),
            schedule: BTreeSet::new(),
        }
    }

    pub fn listen(&mut self, host: HostId) -> UnboundedReceiver<Endpoint> {
        let (listener, backlog) = mpsc::unbounded_channel();
        self.listeners.insert(host, listener);
        backlog
    }

    pub fn connect(&mut self, local: HostId, remote: HostId) -> Endpoint {
        self.connections_opened += 1;
        let end = End { connection: self.connections_opened, is_client: true, local, remote };
        self.send(end, Packet::Syn);
        self.open(end)
    }

    fn open(&mut self, end: End) -> Endpoint {
        let (receiver, arrived) = mpsc::unbounded_channel();
        self.receivers.insert(end, receiver);
        Endpoint { end, arrived }
    }

    pub fn close(&mut self, end: End) {
        self.receivers.remove(&end);
        self.send(end, Packet::Fin);
    }

    pub fn send(&mut self, from: End, packet: Packet) {
        let mut arrival = now() + self.environment.up_to(LATENCY_MAX);
        if matches!(packet, Packet::Data(_))
            && let Some(delay) = self.environment.draw_slowdown(from.local, Fault::SlowNetwork)
        {
            self.environment.count("packets delayed");
            arrival += delay;
        }
        let queue = self.queues.entry(from).or_default();
        if queue.packets.is_empty() {
            self.schedule.insert((arrival, from));
        }
        queue.packets.push_back((arrival, packet));
    }

    pub fn next_transmission(&self) -> Option<Duration> {
        self.schedule.first().map(|(time, _)| *time)
    }

    /// Transmits the packets that are due. Returns whether there were any.
    pub fn step(&mut self) -> bool {
        let mut is_active = false;
        while self.next_transmission().is_some_and(|time| time <= now()) {
            let (_, from) = self.schedule.pop_first().unwrap();
            self.transmit(from);
            is_active = true;
        }
        is_active
    }

    fn transmit(&mut self, from: End) {
        let queue = self.queues.get_mut(&from).unwrap();
        let is_acknowledged = drop_reason(&self.environment, from.peer(), &Packet::Ack).is_none();
        queue.unacknowledged = if is_acknowledged { 0 } else { queue.unacknowledged + 1 };
        let dropped =
            drop_reason(&self.environment, from, &queue.packets[0].1).inspect(|it| self.environment.count(it));
        if dropped.is_some() || queue.unacknowledged > CONGESTION_WINDOW_PACKETS {
            queue.backoff = (queue.backoff * 2).clamp(RETRANSMIT_FIRST, RETRANSMIT_LONGEST);
            self.schedule.insert((now() + queue.backoff, from));
            return;
        }
        queue.backoff = Duration::ZERO;
        let (_, packet) = queue.packets.pop_front().unwrap();
        self.schedule.extend(queue.packets.front().map(|(arrival, _)| (*arrival, from)));
        self.environment.report.lock().add_to_digest(from);
        self.receive(from.peer(), packet);
    }

    fn receive(&mut self, at: End, packet: Packet) {
        let listener = self.listeners.get(&at.local).filter(|listener| !listener.is_closed());
        let receiver = self.receivers.get(&at).filter(|receiver| !receiver.is_closed());
        let is_lossy = at.is_client && self.environment.has(at.remote, Fault::LostReplies);
        match (packet, listener, receiver) {
            (Packet::Syn, Some(_), _) => self.send(at, Packet::SynAck),
            (Packet::Ack, Some(listener), _) => listener.clone().send(self.open(at)).unwrap(),
            (Packet::Data(_), _, Some(_)) if is_lossy && self.environment.chance(RESET_PERCENT) => {
                self.environment.count("connections reset");
                self.receivers.remove(&at);
                self.send(at, Packet::Reset);
            }
            (Packet::Reset, _, _) => drop(self.receivers.remove(&at)),
            (packet, _, Some(receiver)) => receiver.send(packet).unwrap(),
            (_, _, None) => self.send(at, Packet::Reset),
        }
    }
}

/// If a fault drops `packet`, returns the event to count.
fn drop_reason(environment: &Environment, from: End, packet: &Packet) -> Option<&'static str> {
    environment.faults.borrow().iter().find_map(|&(host, fault)| match fault {
        Fault::CutTo(to) if host == from.local && to == from.remote => Some("packets cut"),
        Fault::Isolated if host == from.local || host == from.remote => Some("packets cut"),
        Fault::Firewall if host == from.remote && from.is_client => Some("packets firewalled"),
        Fault::FirewallForNewConnections if host == from.remote && *packet == Packet::Syn => Some("handshakes blocked"),
        _ => None,
    })
}
