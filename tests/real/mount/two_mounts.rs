//! Two mounts change different bytes of one file at random, while it is renamed, linked and folded. All changes must
//! merge, so the file has exactly the content of a model.
//!
//! In some rounds, the first mount has a delegation, and may be paused, cut off or killed when the second one writes.
//! If the first mount is exclusive, it has both writers, and the second one only reads.

use std::time::Duration;

use common::random::Random;

use super::driver::{APPEND, OpenFile, UPDATE};
use super::holder::{Condition, Holder};
use super::{Mode, SIZES, User, assert_same, random_bytes};
use crate::old_reader::OldReader;

const STEPS_PER_ROUND: usize = 12;

struct Run<'a> {
    user: &'a User,
    mounts: &'a mut [Holder; 2],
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

    /// The mount of a writer.
    fn mount(&self, side: usize) -> &Holder {
        &self.mounts[if self.mounts[0].mode() == Mode::Exclusive { 0 } else { side }]
    }

    fn close(&self, side: usize, file: OpenFile) {
        self.mount(side).change(|_| file.close(), || self.user.stat(&self.names[0]).version()).unwrap();
    }

    /// The holder changes the first half of the file, and may still have that change in its queue when the second
    /// writer changes the other half.
    fn meet_holder(&mut self) {
        let half = self.content.len() / 2;
        self.mounts[0].wait_for_delegation();
        let file = self.mounts[0].open(self.any_name(), UPDATE).unwrap();
        self.write(&file, 0, half);
        file.close().unwrap();
        if self.mounts[0].next_condition() == Condition::Killed {
            self.mounts[0].sync().unwrap();
        }
        self.mounts[0].enter_next_condition();
        let file = self.mount(1).open(self.any_name(), UPDATE).unwrap();
        self.write(&file, half, half);
        self.close(1, file);
        if self.mounts[0].mode() == Mode::WriteBack {
            self.mounts[0].sync().unwrap();
        }
        self.check();
    }

    /// Divides the file into stripes of a random width. One mount writes to the even stripes, and the other to the odd.
    fn round(&mut self) {
        let stripe_pairs = [1, 3, 40][self.below(3)];
        let width = self.content.len() / (2 * stripe_pairs);
        let writers = [0, 1].map(|side| {
            let mount = self.mount(side);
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
                _ => self.change_names(side),
            }
        }
        writers.into_iter().enumerate().for_each(|(side, writer)| self.close(side, writer.file));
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

    fn change_names(&mut self, side: usize) {
        let old = self.names.remove(self.below(self.names.len()));
        let new = format!("{:x}", self.random.number());
        match self.below(3) {
            0 => {
                println!("link {old} to {new}");
                self.mount(side).change(|mount| mount.link(&old, &new), || self.user.paths()).unwrap();
                self.names.extend([old, new]);
            }
            1 if !self.names.is_empty() => {
                println!("remove {old}");
                self.mount(side).change(|mount| mount.remove(&old), || self.user.paths()).unwrap();
            }
            _ => {
                println!("rename {old} to {new}");
                self.mount(side).change(|mount| mount.rename(&old, &new), || self.user.paths()).unwrap();
                self.names.push(new);
            }
        }
    }

    fn check(&mut self) {
        self.names.sort();
        assert_eq!(self.user.paths(), self.names);
        self.user.assert_stored(self.any_name(), &self.content);
        for mount in self.mounts.iter() {
            let name = self.any_name();
            assert_same(&mount.read(name).unwrap(), &self.content, name);
            assert_eq!(mount.stat(name).unwrap().links as usize, self.names.len());
        }
    }
}

fn run(user: &User, modes: [Mode; 2], rounds: usize) {
    // Only `open` refreshes the caches.
    let mut mounts = modes.map(|mode| user.holder(mode, |options| options.cache_ttl = Duration::from_secs(3600)));
    let old_reader = &OldReader::new(user.tenant.installation());
    let random = &Random::seeded(dbfs_tests::seed(1));
    for (number, size) in SIZES.into_iter().cycle().enumerate() {
        if number >= SIZES.len() && mounts[0].has_met_everything() {
            break;
        }
        let name = number.to_string();
        let content = random_bytes(size, 1);
        if modes[0] == Mode::Exclusive {
            mounts[0].write(&name, &content).unwrap();
        } else {
            user.upload(&name, &content);
        }
        let mut run = Run { user, mounts: &mut mounts, old_reader, random, names: vec![name], content };
        for round in 0..rounds {
            if round % 2 == 0 {
                run.meet_holder();
            }
            run.round();
        }
        run.names.iter().for_each(|name| run.mounts[0].remove(name).unwrap());
        mounts[0].sync().unwrap();
    }
    mounts.iter_mut().for_each(|mount| assert_eq!(mount.close(), mount::Report::default()));
}

#[test]
fn random_disjoint_changes_merge() {
    run(&User::with_short_trust("random-merges"), [Mode::Shared; 2], 4);
}

#[test]
fn random_disjoint_changes_merge_with_versioning() {
    let user = User::with_short_trust("random-merges-versioned");
    user.set_bucket("--versioning on");
    run(&user, [Mode::Shared, Mode::NoDelegations], 3);
}

#[test]
fn random_disjoint_changes_merge_with_write_back() {
    run(&User::with_short_trust("random-merges-queued"), [Mode::WriteBack; 2], 3);
}

#[test]
fn random_changes_of_an_exclusive_mount_reach_a_reader() {
    run(&User::with_short_trust("random-merges-leased"), [Mode::Exclusive, Mode::Shared], 3);
}

#[test]
#[ignore = "soak"]
fn random_disjoint_changes_merge_between_different_modes() {
    let pairs = [
        [Mode::WriteBack, Mode::Shared],
        [Mode::Shared, Mode::WriteBack],
        [Mode::WriteBack, Mode::NoDelegations],
        [Mode::NoDelegations; 2],
    ];
    for (number, modes) in pairs.into_iter().enumerate() {
        run(&User::with_short_trust(&format!("random-merges-{number}")), modes, 12);
    }
}
