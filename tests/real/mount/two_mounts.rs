//! Two mounts change different bytes of one file at random, while it is renamed, linked and folded. All changes must
//! merge, so the file has exactly the content of a model.

use common::random::Random;

use super::driver::{APPEND, Driver, OpenFile, UPDATE};
use super::sharing::two_mounts;
use super::{SIZES, User, assert_same, random_bytes};
use crate::old_reader::OldReader;

const STEPS_PER_ROUND: usize = 12;

struct Run<'a> {
    user: &'a User,
    mounts: &'a [Driver; 2],
    old_reader: &'a OldReader,
    random: &'a Random,
    /// The hard links of the file.
    names: Vec<String>,
    content: Vec<u8>,
}

/// The open file of one mount.
struct Writer {
    file: OpenFile,
    appends: bool,
}

impl Run<'_> {
    fn below(&self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn any_name(&self) -> &str {
        &self.names[self.below(self.names.len())]
    }

    /// Divides the file into stripes of a random width. One mount writes to the even stripes, and the other to the odd.
    fn round(&mut self) {
        let stripe_pairs = [1, 3, 40][self.below(3)];
        let width = self.content.len() / (2 * stripe_pairs);
        let writers = self.mounts.each_ref().map(|mount| {
            let appends = self.below(3) == 0;
            Writer { file: mount.open(self.any_name(), if appends { APPEND } else { UPDATE }).unwrap(), appends }
        });
        for _ in 0..STEPS_PER_ROUND {
            let side = self.below(2);
            let action = self.below(12);
            println!("action {action} in mount {side}");
            let Writer { file, appends } = &writers[side];
            match action {
                0..7 if *appends => self.append(file),
                0..7 => self.write(file, (2 * self.below(stripe_pairs) + side) * width, width),
                7..9 => file.fsync().unwrap(),
                9 => drop(self.old_reader.fold(self.user.path(self.any_name()).as_str())),
                _ => self.change_names(&self.mounts[side]),
            }
        }
        writers.into_iter().for_each(|writer| writer.file.close().unwrap());
        self.check();
    }

    fn append(&mut self, file: &OpenFile) {
        let bytes = random_bytes(1 + self.below(3000), self.random.number());
        println!("append {}", bytes.len());
        file.append(&bytes).unwrap();
        // This decides the order of the appends of both mounts.
        file.fsync().unwrap();
        self.content.extend(bytes);
    }

    /// Changes a stripe, or a part of it. The widest stripes are too large for a patch.
    fn write(&mut self, file: &OpenFile, stripe_start: usize, width: usize) {
        let length = if self.below(3) == 0 { width } else { 1 + self.below(width.min(5000)) };
        let offset = stripe_start + self.below(width - length + 1);
        if self.below(4) == 0 {
            println!("punch {length} at {offset}");
            file.punch_hole(offset, length).unwrap();
            self.content[offset..][..length].fill(0);
        } else {
            println!("write {length} at {offset}");
            let bytes = random_bytes(length, self.random.number());
            file.write_at(offset, &bytes).unwrap();
            self.content[offset..][..length].copy_from_slice(&bytes);
        }
    }

    fn change_names(&mut self, mount: &Driver) {
        let old = self.names.remove(self.below(self.names.len()));
        let new = format!("{:x}", self.random.number());
        match self.below(3) {
            0 => {
                println!("link {old} to {new}");
                mount.link(&old, &new).unwrap();
                self.names.extend([old, new]);
            }
            1 if !self.names.is_empty() => {
                println!("remove {old}");
                mount.remove(&old).unwrap();
            }
            _ => {
                println!("rename {old} to {new}");
                mount.rename(&old, &new).unwrap();
                self.names.push(new);
            }
        }
    }

    fn check(&mut self) {
        self.names.sort();
        assert_eq!(self.user.paths(), self.names);
        self.user.assert_stored(self.any_name(), &self.content);
        for mount in self.mounts {
            let name = self.any_name();
            assert_same(&mount.read(name).unwrap(), &self.content, name);
            assert_eq!(mount.stat(name).unwrap().links as usize, self.names.len());
        }
    }
}

fn run(user: &User, rounds: usize) {
    let mounts = two_mounts(user);
    let old_reader = &OldReader::new(user.tenant.installation());
    let random = &Random::seeded(dbfs_tests::seed(1));
    for size in SIZES {
        let content = random_bytes(size, 1);
        user.upload(&size.to_string(), &content);
        let mut run = Run { user, mounts: &mounts, old_reader, random, names: vec![size.to_string()], content };
        (0..rounds).for_each(|_| run.round());
        run.names.iter().for_each(|name| mounts[0].remove(name).unwrap());
    }
    mounts.into_iter().for_each(Driver::unmount);
}

#[test]
fn random_disjoint_changes_merge() {
    run(&User::new("random-merges"), 6);
}

#[test]
fn random_disjoint_changes_merge_with_versioning() {
    let user = User::new("random-merges-versioned");
    user.set_bucket("--versioning on");
    run(&user, 4);
}
