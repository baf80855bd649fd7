//! Records the calls and replies of concurrent clients, and checks each key's history with stateright.
//!
//! The check takes exponential time, so all clients move to a new key after a few replies.

use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};

const REPLIES_PER_KEY: usize = 12;

/// An operation on one key. No two writes use the same value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Call {
    Get,
    Put(u64),
    Delete,
    CompareAndSet(Option<u64>, u64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reply {
    Value(Option<u64>),
    Changed(bool),
}

/// The model of one key.
#[derive(Clone, Default)]
struct Register(Option<u64>);

impl SequentialSpec for Register {
    type Op = Call;
    type Ret = Reply;

    fn invoke(&mut self, call: &Call) -> Reply {
        match *call {
            Call::Get => Reply::Value(self.0),
            Call::Delete => Reply::Changed(self.0.take().is_some()),
            Call::CompareAndSet(expected, _) if expected != self.0 => Reply::Changed(false),
            Call::Put(value) | Call::CompareAndSet(_, value) => {
                self.0 = Some(value);
                Reply::Changed(true)
            }
        }
    }
}

/// Identifies a call by its key and its position among the key's events.
#[derive(Clone, Copy, Debug)]
pub struct CallId {
    key: usize,
    position: usize,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Called(Call),
    /// A reply, with the position of the call that it answers.
    Replied(usize, Reply),
}

/// The events of each key, in real-time order.
#[derive(Default)]
pub struct History {
    keys: Vec<Vec<Event>>,
    replies: usize,
}

impl History {
    /// The key that clients should use now. All earlier keys have a lower number.
    pub fn current_key(&self) -> usize {
        self.replies / REPLIES_PER_KEY
    }

    /// Guesses the current value of `key` from the latest call that may have set it. Clients use the guess as the
    /// expected value, so that many compare-and-set calls succeed.
    pub fn likely_value(&self, key: usize) -> Option<u64> {
        self.keys.get(key)?.iter().rev().find_map(|event| match event {
            Event::Called(Call::Put(value) | Call::CompareAndSet(_, value)) => Some(*value),
            _ => None,
        })
    }

    pub fn call(&mut self, key: usize, call: Call) -> CallId {
        self.keys.resize(self.keys.len().max(key + 1), Vec::new());
        self.keys[key].push(Event::Called(call));
        CallId { key, position: self.keys[key].len() - 1 }
    }

    pub fn reply(&mut self, id: CallId, reply: Reply) {
        self.keys[id.key].push(Event::Replied(id.position, reply));
        self.replies += 1;
    }

    /// Describes the first key whose history is not linearizable.
    pub fn violation(&self) -> Option<String> {
        let key = self.keys.iter().position(|events| !is_linearizable(events))?;
        Some(format!("key {key}: {:?}", self.keys[key].iter().enumerate().collect::<Vec<_>>()))
    }
}

fn is_linearizable(events: &[Event]) -> bool {
    let has_reply = |call| events.iter().any(|event| matches!(event, Event::Replied(position, _) if *position == call));
    let mut tester = LinearizabilityTester::new(Register::default());
    for (position, event) in events.iter().enumerate() {
        match *event {
            // A failed read has no effect, and would only slow down the search.
            Event::Called(Call::Get) if !has_reply(position) => continue,
            Event::Called(call) => tester.on_invoke(position, call).expect("each call has its own position"),
            Event::Replied(call, reply) => tester.on_return(call, reply).expect("a call has one reply"),
        };
    }
    tester.is_consistent()
}

#[test]
fn stale_reads_and_repeated_writes_are_violations() {
    use Event::{Called, Replied};
    let (put, stored) = (Called(Call::Put(1)), Replied(0, Reply::Changed(true)));
    assert!(is_linearizable(&[put, Called(Call::Get), stored, Replied(1, Reply::Value(None))]));
    assert!(!is_linearizable(&[put, stored, Called(Call::Get), Replied(2, Reply::Value(None))]));
    assert!(!is_linearizable(&[put, stored, Called(Call::Delete), Replied(2, Reply::Changed(false))]));
    assert!(!is_linearizable(&[Called(Call::CompareAndSet(None, 1)), Replied(0, Reply::Changed(false))]));
}
