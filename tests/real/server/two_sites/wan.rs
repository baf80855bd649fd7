//! The network between the sites. Each site is a bridge, and `wan.py` forwards the frames between the bridges.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{ChildStdout, Command, Stdio};
use std::time::Duration;

use dbfs_tests::Foreground;

use crate::server::machine::{Machine, shell};

pub(super) struct Wan {
    switch: Foreground,
    replies: RefCell<Lines<BufReader<ChildStdout>>>,
    /// In one direction, between any two sites.
    delay: Duration,
}

impl Wan {
    pub(super) fn new(sites: &[&str], delay: Duration) -> Self {
        let mut python = Command::new("nice");
        // Busy servers must not lengthen the delay.
        python.args(["-n", "-10", "python3", "-c", include_str!("wan.py")]).args(sites);
        let mut switch = Foreground(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let replies = RefCell::new(BufReader::new(switch.0.stdout.take().unwrap()).lines());
        let wan = Self { switch, replies, delay };
        wan.reconnect();
        for site in sites {
            shell(&format!("ip link add name {site} up type bridge; ip link set dev wan-{site} master {site}"));
        }
        wan
    }

    /// Creates the machine `SITE<number>` at `10.0.0.<host>`.
    pub(super) fn create_machine(&self, site: &str, number: u8, host: u8, disks: u32) -> Machine {
        let mut machine = Machine::new(&format!("{site}{number}"), host, disks);
        machine.environment.clear();
        shell(&format!("ip link set dev {} master {site}", machine.name));
        machine
    }

    pub(super) fn set_delay(&mut self, delay: Duration) {
        self.delay = delay;
        self.reconnect();
    }

    /// Silently drops all packets from and to `site`, including those in flight.
    pub(super) fn cut_off(&self, site: &str) {
        self.configure(site);
    }

    pub(super) fn reconnect(&self) {
        self.configure("");
    }

    fn configure(&self, cut: &str) {
        let line = format!("{} {cut}\n", self.delay.as_millis());
        self.switch.0.stdin.as_ref().unwrap().write_all(line.as_bytes()).unwrap();
        let reply = self.replies.borrow_mut().next().expect("the switch runs; it needs python3 and /dev/net/tun");
        assert_eq!(reply.unwrap(), "ok");
    }
}
