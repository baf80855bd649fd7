//! The format of a recording: one protobuf message, compressed with gzip. Fields are only ever added.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use prost::{Message, Oneof};

#[derive(Message)]
pub struct Recording {
    #[prost(message, repeated, tag = "1")]
    pub logs: Vec<Log>,
    /// The latest level of the build that has recorded. 0 up to 0.4.0.
    #[prost(uint32, tag = "2")]
    pub level: u32,
    /// One for each command of the logs, in order. Empty up to 0.4.0.
    #[prost(message, repeated, tag = "3")]
    pub declarations: Vec<Declaration>,
}

/// The properties of a command that no reply or table shows. A level below the previous release's counts as that one.
#[derive(PartialEq, Message)]
pub struct Declaration {
    #[prost(string, tag = "1")]
    pub space_use: String,
    #[prost(uint32, tag = "2")]
    pub level: u32,
    /// The level without the fields that all commands share, which would hide it.
    #[prost(uint32, tag = "3")]
    pub level_of_body: u32,
}

/// The history of a group, which begins with empty tables at the first feature level.
#[derive(Message)]
pub struct Log {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub steps: Vec<Step>,
}

/// An event with its results.
#[derive(PartialEq, Message)]
pub struct Step {
    #[prost(uint64, tag = "1")]
    pub now_millis: u64,
    #[prost(oneof = "Event", tags = "2, 3, 4, 5")]
    pub event: Option<Event>,
    /// The encoded reply to [`Event::Command`].
    #[prost(bytes = "vec", tag = "6")]
    pub reply: Vec<u8>,
    /// For [`Event::Checkpoint`]: the digests of the tables that have changed since the previous checkpoint.
    #[prost(btree_map = "string, fixed32", tag = "7")]
    pub digests: BTreeMap<String, u32>,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Event {
    /// An encoded log command.
    #[prost(bytes = "vec", tag = "2")]
    Command(Vec<u8>),
    #[prost(uint32, tag = "3")]
    RaiseLevel(u32),
    /// Statements that simulate a rebuild. A real one is not part of the log, and may differ between releases.
    #[prost(string, tag = "4")]
    Rebuild(String),
    #[prost(message, tag = "5")]
    Checkpoint(()),
}

impl Log {
    /// Each encoded command, with its encoded reply.
    pub fn commands(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.steps.iter().filter_map(|step| match &step.event {
            Some(Event::Command(command)) => Some((command.as_slice(), step.reply.as_slice())),
            _ => None,
        })
    }
}

impl Recording {
    pub fn read(path: &Path) -> Self {
        let mut bytes = Vec::new();
        GzDecoder::new(File::open(path).unwrap()).read_to_end(&mut bytes).unwrap();
        Self::decode(bytes.as_slice()).unwrap()
    }

    pub fn write(&self, path: &Path) {
        let file = File::create_new(path).expect("a recording is never replaced");
        let mut encoder = GzEncoder::new(file, Compression::best());
        encoder.write_all(&self.encode_to_vec()).unwrap();
        encoder.finish().unwrap();
    }
}
