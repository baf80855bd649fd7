//! Runs instances of `appender.py`, and checks the file that they share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;

use dbfs_tests::{Foreground, Installation, until};

use super::shell;

pub(super) const LOG: &str = "/admin/log";

struct Appender {
    name: String,
    mount: String,
    acknowledgements: PathBuf,
    /// `None` after it has ended.
    process: Option<Foreground>,
}

impl Appender {
    fn acknowledged(&self) -> u64 {
        self.acknowledgements.metadata().unwrap().len()
    }

    fn rest_file(&self) -> PathBuf {
        self.acknowledgements.with_extension("rest")
    }

    fn has_ended(&mut self) -> bool {
        let Some(process) = &mut self.process else { return true };
        assert_eq!(process.0.try_wait().unwrap(), None, "{} has failed", self.name);
        false
    }
}

#[derive(Default)]
pub(super) struct Appenders {
    all: Vec<Appender>,
    /// An appender rests once it has added this many records while the test waits for another one.
    lead_max: Option<u64>,
}

impl Appenders {
    pub(super) const fn with_lead_max(records: u64) -> Self {
        Self { all: Vec::new(), lead_max: Some(records) }
    }

    pub(super) fn start(&mut self, installation: &Installation, mount: &str) {
        let name = format!("{mount}-{}", self.all.len());
        let acknowledgements = installation.scratch().join(format!("{name}.acknowledged"));
        std::fs::write(&acknowledgements, "").unwrap();
        let script = format!("set +x; exec python3 -c \"$CODE\" {mount} {name} {}", dbfs_tests::seed(1));
        let mut program = shell(installation, &script);
        program.env("CODE", include_str!("appender.py")).stderr(Stdio::inherit());
        let process = Some(Foreground(program.spawn().unwrap()));
        self.all.push(Appender { name, mount: mount.to_owned(), acknowledgements, process });
    }

    /// Waits until each running appender has further records acknowledged.
    pub(super) fn wait_for_progress(&mut self) {
        let before: Vec<_> = self.all.iter().map(Appender::acknowledged).collect();
        for index in 0..self.all.len() {
            until(&format!("further records of {}", self.all[index].name), || {
                for (appender, before) in self.all.iter().zip(&before) {
                    if self.lead_max.is_some_and(|lead| appender.acknowledged() > before + lead) {
                        std::fs::write(appender.rest_file(), "").unwrap();
                    }
                }
                self.all[index].has_ended() || self.all[index].acknowledged() > before[index] + 1
            });
        }
        for file in self.all.iter().map(Appender::rest_file).filter(|file| file.exists()) {
            std::fs::remove_file(file).unwrap();
        }
    }

    /// Waits until the appenders in a killed mount have failed.
    pub(super) fn wait_for_failure(&mut self, mount: &str) {
        for mut process in self.all.iter_mut().filter(|it| it.mount == mount).filter_map(|it| it.process.take()) {
            assert!(!process.0.wait().unwrap().success());
        }
    }

    /// Stops the appenders and returns the file. It must consist of whole records, which each appender has numbered
    /// without a gap or a repetition, and must have all acknowledged ones.
    pub(super) fn stop_and_verify(mut self, installation: &Installation) -> String {
        std::fs::write(installation.scratch().join("stop"), "").unwrap();
        for mut process in self.all.iter_mut().filter_map(|it| it.process.take()) {
            assert!(process.0.wait().unwrap().success());
        }
        let log = installation.run(["cat", LOG]).ok().out;
        let mut counts: BTreeMap<_, _> = self.all.iter().map(|it| (it.name.as_str(), 0)).collect();
        for record in log.split_inclusive('\n') {
            let name = record.split(' ').next().unwrap();
            let count = counts.get_mut(name).unwrap_or_else(|| panic!("a record is torn: {record:.80}"));
            let header = format!("{name} {count} {} ", record.len());
            let expected = &header.repeat(record.len().div_ceil(header.len()))[..record.len() - 1];
            assert!(record.strip_suffix('\n') == Some(expected), "expected {header:?}, found {record:.80}");
            *count += 1;
        }
        println!("{} bytes: {counts:?}", log.len());
        for appender in &self.all {
            assert!(counts[appender.name.as_str()] >= appender.acknowledged(), "{} has lost records", appender.name);
        }
        log
    }
}
