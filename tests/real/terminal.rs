//! Runs `dbfs top` on a pseudo-terminal from util-linux's `script`.

use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use dbfs_tests::{Installation, skip, until};

/// The escape sequence that leaves the alternate screen.
const LEAVES_SCREEN: &str = "\x1b[?1049l";

/// `dbfs top` shows the installation until `q` is pressed, and then restores the terminal.
pub(crate) fn check_top_restores_terminal(installation: &Installation) {
    let top = installation.command();
    let program = top.get_program().to_str().unwrap();
    let shell = format!(
        "stty rows 40 cols 160; before=$(stty -g); '{program}' top; echo \"ended with $?\"; \
         [ \"$before\" = \"$(stty -g)\" ] && echo 'as it was'"
    );
    let mut command = Command::new("script");
    command.args(["--quiet", "--command", &shell, "/dev/null"]).env("TERM", "xterm-256color");
    command.envs(top.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let Ok(mut terminal) = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn() else {
        return skip("`script` of util-linux is not installed, which `dbfs top` needs for a terminal");
    };
    let (mut keyboard, mut screen) = (terminal.stdin.take().unwrap(), terminal.stdout.take().unwrap());
    let shown = Arc::new(Mutex::new(Vec::new()));
    let reading = std::thread::spawn({
        let shown = Arc::clone(&shown);
        move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = screen.read(&mut buffer) {
                shown.lock().unwrap().extend_from_slice(&buffer[..length]);
            }
        }
    });
    let text = || String::from_utf8_lossy(&shown.lock().unwrap()).into_owned();
    until("top to show the node", || text().contains("alpha-1"));
    keyboard.write_all(b"q").unwrap();
    until("top to exit", || terminal.try_wait().unwrap());
    reading.join().unwrap();
    let text = text();
    let (_, after) = text.split_once(LEAVES_SCREEN).unwrap_or_else(|| panic!("screen not restored: {text:?}"));
    assert!(after.contains("ended with 0") && after.contains("as it was"), "{after:?}");
}
