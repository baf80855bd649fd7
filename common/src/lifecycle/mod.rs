//! The state machines of sessions, uploads, versions, chunks, replicas and nodes, and the log that drives each.
//!
//! Each kind of object has one file with one state enum. Every variant documents whether an object in that state may be
//! read, written, or chosen for new data, and which component changes the state. The transition functions are pure and
//! exhaustive. The Raft logs of the supernodes (*names log*) and of each cluster (*cluster log*) call them when they
//! apply a command; the model in `tests/model` calls the same functions, so that code and model cannot diverge.
//!
//! Invariant: a transition that the table does not list returns an [`IllegalMove`] and never overwrites a state. A
//! repeated transition is illegal too, but sets [`IllegalMove::repeated`]. The log then answers with the recorded
//! result and changes nothing. This module checks only states. The logs check all other conditions, such as the
//! preconditions of a publish or whether a manifest still references a chunk.
//!
//! | object | states | driven by |
//! |---|---|---|
//! | [`Session`] | open -> published, refused or aborted | names log |
//! | [`Upload`] | open -> sealed or abandoned | cluster log |
//! | [`Version`] | sealed -> published or refused; published <-> trashed -> released | names log |
//! | [`Version`] | refused or released -> gone | cluster log |
//! | [`Chunk`] | live <-> marked -> doomed -> dropped | cluster log |
//! | [`Replica`] | writing -> stored <-> suspect -> leaving -> tombstoned | cluster log; tombstoned: the node |
//! | [`Node`] | joining -> live <-> suspect -> dead -> joining; live <-> draining -> drained -> gone | cluster log |

/// Declares the states of an object: the enum, its persistent codes and its names.
macro_rules! states {
    ($(#[$doc:meta])* $name:ident is $thing:literal {
        $($(#[$state_doc:meta])* $state:ident = $code:literal $word:literal,)+
    }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $($(#[$state_doc])* $state,)+ }

        impl $name {
            /// The name of the kind of object that has these states.
            pub const THING: &'static str = $thing;

            /// Every state, in lifecycle order.
            pub const ALL: &'static [Self] = &[$(Self::$state,)+];

            /// The code of this state on disk. Its meaning never changes.
            pub const fn code(self) -> u8 {
                match self { $(Self::$state => $code,)+ }
            }

            /// The state with this `code` on disk.
            pub const fn from_code(code: u8) -> Result<Self, $crate::lifecycle::UnknownCode> {
                match code {
                    $($code => Ok(Self::$state),)+
                    _ => Err($crate::lifecycle::UnknownCode { thing: Self::THING, code }),
                }
            }

            /// The name of the state.
            pub const fn word(self) -> &'static str {
                match self { $(Self::$state => $word,)+ }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.word())
            }
        }
    };
}

/// Declares the events of an object. Each event has source states, a target state and a transition name.
macro_rules! events {
    ($(#[$doc:meta])* $name:ident moves $states:ident {
        $($(#[$event_doc:meta])* $event:ident: $($source:ident)|+ -> $target:ident $transition:literal,)+
    }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $($(#[$event_doc])* $event,)+ }

        impl $name {
            /// Every event.
            pub const ALL: &'static [Self] = &[$(Self::$event,)+];
            /// The transition names of all events.
            pub const TRANSITIONS: &'static [&'static str] = &[$($transition,)+];

            /// The state this event leads to.
            pub const fn target(self) -> $states {
                match self { $(Self::$event => $states::$target,)+ }
            }

            /// The name of this transition. The [fail points]($crate::fail) around the code that applies the event have
            /// the same name, with `:before` and `:after`. The kill tests abort the process at each of them and check
            /// that the guarantees still hold.
            pub const fn transition(self) -> &'static str {
                match self { $(Self::$event => $transition,)+ }
            }

            const fn illegal_from(self, from: $states) -> $crate::lifecycle::IllegalMove {
                $crate::lifecycle::IllegalMove {
                    thing: $states::THING,
                    from: from.word(),
                    transition: self.transition(),
                    repeated: from.code() == self.target().code(),
                }
            }
        }

        impl $states {
            /// The state after `event`.
            pub const fn next(self, event: $name) -> Result<Self, $crate::lifecycle::IllegalMove> {
                match (self, event) {
                    $(($(Self::$source)|+, $name::$event) => Ok(event.target()),)+
                    _ => Err(event.illegal_from(self)),
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.transition())
            }
        }
    };
}

mod chunk;
mod error;
mod node;
mod replica;
mod session;
#[cfg(test)]
mod tests;
mod upload;
mod version;

pub use chunk::{Chunk, ChunkEvent};
pub use error::{IllegalMove, UnknownCode};
pub use node::{Node, NodeEvent};
pub use replica::{Replica, ReplicaEvent};
pub use session::{Session, SessionEvent};
pub use upload::{Upload, UploadEvent};
pub use version::{ClusterMove, Version, VersionEvent};

/// The names of all transitions, grouped by object, in lifecycle order.
pub const TRANSITIONS: [&[&str]; 6] = [
    SessionEvent::TRANSITIONS,
    UploadEvent::TRANSITIONS,
    VersionEvent::TRANSITIONS,
    ChunkEvent::TRANSITIONS,
    ReplicaEvent::TRANSITIONS,
    NodeEvent::TRANSITIONS,
];
