//! A connection that sends any bytes and returns replies exactly as the server encoded them.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

pub(super) struct RawConnection(BufReader<TcpStream>);

impl RawConnection {
    pub(super) fn connect(address: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Self(BufReader::new(stream))
    }

    /// Connects and authenticates with the id and the secret of an access key.
    #[track_caller]
    pub(super) fn log_in(address: &str, (id, secret): &(String, String)) -> Self {
        let mut raw = Self::connect(address);
        raw.check(&[(&format!("AUTH {id} {secret}"), "+OK")]);
        raw
    }

    /// Like [`RawConnection::log_in`], for a node that may still be starting.
    pub(super) fn try_log_in(address: &str, (id, secret): &(String, String)) -> Option<Self> {
        TcpStream::connect(address).ok()?;
        let mut raw = Self::connect(address);
        (raw.call(&format!("AUTH {id} {secret}")) == "+OK").then_some(raw)
    }

    pub(super) fn send_all(&mut self, commands: &[Vec<String>]) {
        self.send(String::from_iter(commands.iter().map(|words| encode_words(words.iter().map(String::as_str)))));
    }

    pub(super) fn send(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        self.0.get_mut().write_all(bytes.as_ref()).unwrap();
        self
    }

    /// Reads one reply, with its lines joined by spaces. Returns an empty string if the connection has ended.
    pub(super) fn reply(&mut self) -> String {
        self.read_reply(str::trim_end)
    }

    /// Like [`RawConnection::reply`], with only the first word of each error.
    pub(super) fn reply_with_error_classes(&mut self) -> String {
        self.read_reply(|line| {
            line.split_once(' ').filter(|_| line.starts_with('-')).map_or(line, |it| it.0).trim_end()
        })
    }

    fn read_reply(&mut self, shorten: fn(&str) -> &str) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let mut parts = vec![shorten(&line).to_owned()];
        match (line.bytes().next(), line.get(1..).and_then(|count| count.trim().parse::<usize>().ok())) {
            (Some(b'$'), Some(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes).unwrap();
                parts.push(String::from_utf8_lossy(&bytes[..length]).into_owned());
            }
            (Some(b'*'), Some(count)) => parts.extend((0..count).map(|_| self.read_reply(shorten))),
            (Some(b'%'), Some(count)) => parts.extend((0..2 * count).map(|_| self.read_reply(shorten))),
            _ => {}
        }
        parts.join(" ")
    }

    /// Sends a command whose arguments are separated by spaces, and returns its reply.
    pub(super) fn call(&mut self, command: &str) -> String {
        self.send(encode(command)).reply()
    }

    /// Sends the commands as one pipeline and compares the replies. If an expected reply ends in `…`, only the text
    /// before the `…` is compared.
    #[track_caller]
    pub(super) fn check(&mut self, dialogue: &[(&str, &str)]) {
        self.send(dialogue.iter().map(|(command, _)| encode(command)).collect::<String>());
        for (command, expected) in dialogue {
            let reply = self.reply();
            let fits = expected.strip_suffix('…').map_or(reply == *expected, |prefix| reply.starts_with(prefix));
            assert!(fits, "{command:.100}: expected {expected:.100}, got {reply:.200}");
        }
    }
}

fn encode(command: &str) -> String {
    encode_words(command.split(' '))
}

fn encode_words<'a>(words: impl Iterator<Item = &'a str>) -> String {
    let arguments: Vec<String> = words.map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{}", arguments.len(), arguments.concat())
}
