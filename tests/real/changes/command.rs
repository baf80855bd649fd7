//! `dbfs watch` in scripts.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use dbfs_tests::{Foreground, signal, until};

use super::readers::Follower;
use super::{read_changes, summary, take_cursor, text};
use crate::tenant::Tenant;

#[test]
fn command_resumes_at_every_cursor_until_it_expires() {
    let tenant = Tenant::new("resumed");
    let caller = tenant.caller();
    let run = |line: &str| caller.run(line.split(' '));
    let after = |cursor: &str| Vec::from_iter(read_changes(&caller, "/resumed/in", cursor).iter().map(summary));
    assert!(run("watch /resumed").err.contains("--changes on"));
    run("bucket set resumed --changes on").ok();

    let follower = Follower::start(caller.command(), "/resumed/in/");
    for path in ["in", "inbox", "in/a"] {
        run(&format!("mkdir /resumed/{path}")).ok();
    }
    let seen = follower.changes_until("/resumed/in/a");
    assert_eq!(Vec::from_iter(seen.iter().map(summary)), ["created /resumed/in", "created /resumed/in/a"]);
    let last = follower.interrupt();
    run("mkdir /resumed/in/b").ok();
    assert_eq!(after(text(&seen[0], "cursor")), ["created /resumed/in/a", "created /resumed/in/b"]);
    assert_eq!(after(&format!("\u{feff}{last}\r\n")), ["created /resumed/in/b"]);
    let quiet = run(&format!("watch /resumed/quiet --once --checkpoints --json --cursor {last}")).ok().json();
    assert!(after(text(&quiet, "cursor")).is_empty());

    for arguments in ["/resumed --cursor=", "/resumed --cursor nonsense", "/resumed --once", "/", "resumed"] {
        assert_eq!(run(&format!("watch {arguments}")).code, 2, "{arguments}");
    }
    run("bucket set resumed --changes off").ok();
    run("bucket set resumed --changes on").ok();
    let expired = run(&format!("watch /resumed --once --cursor {last}"));
    assert!(
        expired.code == 6 && expired.err.contains("E_CURSOR_EXPIRED") && expired.err.contains("list"),
        "{expired:?}"
    );
}

#[test]
fn idle_command_exits_when_its_reader_does() {
    let tenant = Tenant::new("piped-feed");
    tenant.run(["bucket", "set", "piped-feed", "--changes", "on"]).ok();
    let cursor = take_cursor(&tenant.caller(), "/piped-feed");
    tenant.run(["mkdir", "/piped-feed/a"]).ok();
    let mut command = tenant.command();
    command.args(["watch", "/piped-feed", "--cursor", &cursor]).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = Foreground(command.spawn().unwrap());
    let line = BufReader::new(child.0.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    assert_eq!(Vec::from_iter(line.split_whitespace().skip(2)), ["piped-feed", "created", "/piped-feed/a/"]);
    assert!(until("the command to exit", || child.0.try_wait().unwrap()).success());
}

#[test]
fn signal_stops_a_command_whose_reader_is_stuck() {
    let tenant = Tenant::new("stuck-feed");
    tenant.run(["bucket", "set", "stuck-feed", "--changes", "on"]).ok();
    let cursor = take_cursor(&tenant.caller(), "/stuck-feed");
    // The changes of these directories do not fit into a pipe.
    let deep = (0..8).map(|top| format!("/stuck-feed/{top}{}", "/a-directory-with-a-long-name".repeat(30)));
    tenant.run(["mkdir".to_owned()].into_iter().chain(deep)).ok();
    let mut command = tenant.command();
    command.args(["watch", "/stuck-feed", "--json", "--cursor", &cursor]).env("TOKIO_WORKER_THREADS", "1");
    let mut child = Foreground(command.spawn().unwrap());
    child.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    signal(child.0.id(), "TERM");
    assert_eq!(until("the command to exit", || child.0.try_wait().unwrap()).code(), Some(130));
}
