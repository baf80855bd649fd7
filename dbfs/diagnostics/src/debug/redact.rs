//! Redacts secrets, user names and file names from text that leaves the machine. Does no I/O.
//!
//! Errs on the side of redacting too much: a missing detail can be requested later, but a leak cannot be undone.

/// The placeholder for a secret.
const SECRET: &str = "[redacted]";
/// The placeholder for a user name or file name.
const NAME: &str = "[name]";

/// Lower-case suffixes of keys whose values are secrets.
const SECRET_KEYS: [&str; 9] =
    ["password", "passwd", "secret", "token", "ticket", "grant", "key", "authorization", "credentials"];
/// Keys whose values contain names of users or buckets.
const NAME_KEYS: [&str; 5] = ["user", "owner", "bucket", "caller", "empty_command"];
/// A word of at least this length with upper case, lower case and digits is treated as a key or token.
const RANDOM_LENGTH_MIN: usize = 32;

/// The known secrets and names to redact.
#[derive(Debug, Default)]
pub(super) struct Redactor {
    /// Secrets found on this machine.
    pub(super) secrets: Vec<String>,
    /// Whether user names and file names are kept.
    pub(super) keeps_names: bool,
    /// The names of users and key-value stores that are visible to the current user.
    pub(super) users: Vec<String>,
    /// Local directories of the installation. Any other absolute path in a log may name a stored file.
    pub(super) directories: Vec<String>,
}

impl Redactor {
    /// Redacts secrets in `text`. Also redacts names, unless `keeps_names` is set.
    pub(super) fn redact(&self, text: &str) -> String {
        let mut text = redact_pem(text);
        for secret in self.secrets.iter().filter(|secret| !secret.is_empty()) {
            text = text.replace(secret, SECRET);
        }
        let line = |line: &str| self.redact_words(&self.redact_values(line)) + "\n";
        text.lines().map(line).collect()
    }

    /// Like [`Redactor::redact`], but also redacts paths of stored files.
    pub(super) fn redact_log(&self, text: &str) -> String {
        let text = self.redact(text);
        if self.keeps_names { text } else { text.lines().map(|line| self.redact_paths(line) + "\n").collect() }
    }

    /// Redacts the values of sensitive keys: `key=value`, `key: value`, `"key": "value"`.
    fn redact_values(&self, line: &str) -> String {
        let mut clean = String::new();
        let mut rest = line;
        while let Some(at) = rest.find(['=', ':']) {
            let (before, after) = rest.split_at(at + 1);
            clean.push_str(before);
            rest = after;
            let key = before.trim_end_matches(['=', ':', '"', '\\', ' ']);
            let begin = key.rfind(|c: char| !c.is_alphanumeric() && c != '_' && c != '-').map_or(0, |at| at + 1);
            let key = key.get(begin..).unwrap_or_default().to_ascii_lowercase();
            let is_secret = SECRET_KEYS.iter().any(|secret| key.ends_with(secret));
            // Only `store=` names a key-value store. `store:` is the configuration section of the chunk disks.
            let is_store = key == "store" && before.ends_with('=');
            let is_name = !self.keeps_names && (is_store || NAME_KEYS.contains(&key.as_str()));
            if is_secret || is_name {
                // Without quotes, a secret after a colon may have spaces.
                let ends_with_line = is_secret && before.ends_with(':');
                let (value, behind) = rest.split_at(value_length(rest, ends_with_line));
                if !value.trim().is_empty() {
                    clean.push_str(if value.starts_with(' ') { " " } else { "" });
                    clean.push_str(if is_secret { SECRET } else { NAME });
                    rest = behind;
                }
            }
        }
        clean + rest
    }

    /// Replaces known user names, and words that look like keys or tokens.
    fn redact_words(&self, line: &str) -> String {
        let is_inside = |c: char| c.is_ascii_alphanumeric() || "+/_=-.".contains(c);
        let mut clean = String::new();
        let mut rest = line;
        while let Some(begin) = rest.find(is_inside) {
            let (between, from) = rest.split_at(begin);
            let (word, behind) = from.split_at(from.find(|c| !is_inside(c)).unwrap_or(from.len()));
            clean.push_str(between);
            clean.push_str(self.redact_word(word));
            rest = behind;
        }
        clean + rest
    }

    fn redact_word<'a>(&self, word: &'a str) -> &'a str {
        let has = |kind: fn(&char) -> bool| word.chars().any(|c| kind(&c));
        let is_random = word.len() >= RANDOM_LENGTH_MIN
            && has(char::is_ascii_lowercase)
            && has(char::is_ascii_uppercase)
            && has(char::is_ascii_digit);
        match word {
            _ if is_random && !word.starts_with('/') => SECRET,
            _ if !self.keeps_names && self.users.iter().any(|user| user == word) => NAME,
            _ => word,
        }
    }

    /// Truncates `line` at the first path that may name a stored file. Such a path may contain spaces, so its end is
    /// unknown.
    fn redact_paths(&self, line: &str) -> String {
        let begins_path = |(at, _): &(usize, &str)| {
            let (before, path) = line.split_at(*at);
            let is_begin = before.chars().next_back().is_none_or(|c| !c.is_alphanumeric() && !"/.~_-]".contains(c));
            let has_name = path.chars().nth(1).is_some_and(|c| !c.is_whitespace() && c != '/');
            is_begin && has_name && !self.directories.iter().any(|directory| path.starts_with(directory))
        };
        match line.match_indices('/').find(begins_path) {
            Some((at, _)) => format!("{}/{NAME}", line.split_at(at).0),
            None => line.to_owned(),
        }
    }
}

/// The length of the value at the beginning of `text`, with the spaces before it.
fn value_length(text: &str, ends_with_line: bool) -> usize {
    let spaces = text.len() - text.trim_start_matches(' ').len();
    let value = text.get(spaces..).unwrap_or_default();
    let mut is_escaped = false;
    let end = match value.chars().next().filter(|c| *c == '"' || *c == '\'') {
        Some(quote) => value.char_indices().skip(1).find_map(|(at, c)| {
            let is_end = c == quote && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_end.then_some(at + 1)
        }),
        None if ends_with_line => None,
        None => value.find(|c: char| c.is_whitespace() || c == ',' || c == '}'),
    };
    spaces + end.unwrap_or(value.len())
}

/// Redacts PEM keys and certificates, including those with escaped line breaks. An unterminated block is redacted to
/// the end of the text.
fn redact_pem(text: &str) -> String {
    const BEGIN: &str = "-----BEGIN ";
    const END: &str = "-----END ";
    let mut clean = String::new();
    let mut rest = text;
    while let Some((before, pem)) = rest.split_once(BEGIN) {
        clean.push_str(before);
        clean.push_str(SECRET);
        let behind = pem.split_once(END).and_then(|(_, end)| end.split_once("-----"));
        rest = behind.map_or("", |(_, behind)| behind);
    }
    clean + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted_in_every_format() {
        let redactor = Redactor { secrets: vec!["hunter2 hunter2".to_owned()], ..Redactor::default() };
        for text in [
            "admin.password=SEEDED next=1",
            "password: SEEDED with SEEDED spaces",
            "{\"user\": 1, \"token\": \"a \\\" SEEDED\", \"n\": 2}",
            "{\\\"token\\\":\\\"SEEDED\\\"}",
            "  token: 'SEEDED SEEDED'",
            "Authorization: Bearer SEEDED",
            "DBFS_PASSWORD=SEEDED",
            "signing_key=SEEDED upload_ticket=SEEDED, grant=SEEDED",
            "it was hunter2 hunter2",
            "sent eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9SEEDED to it",
            "-----BEGIN PRIVATE KEY-----\nSEEDED\n-----END PRIVATE KEY-----\nafter",
            "pem \"-----BEGIN PRIVATE KEY-----\\nSEEDED\\n-----END PRIVATE KEY-----\\n\"",
            "-----BEGIN PRIVATE KEY-----\nSEEDED",
        ] {
            let clean = redactor.redact(text);
            assert!(!clean.contains("SEEDED") && !clean.contains("hunter2"), "{text}: {clean}");
            assert!(clean.contains(SECRET), "{text}: {clean}");
        }
    }

    #[test]
    fn lines_without_secrets_are_unchanged() {
        let redactor = Redactor { directories: vec!["/var/lib/dbfs".to_owned()], ..Redactor::default() };
        for line in [
            "  admin: {password_file: /var/lib/dbfs/admin.password}",
            "2026-12-24T10:00:00Z INFO dbfs_supernode: leader elected term=3 node=alpha-1",
            "  store: {directories: []}",
            "dbfs_requests_total{call=\"OpenUpload\"} 12",
            "digest 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
            "reads 3 MiB/s from https://10.0.0.1:7001 and /var/lib/dbfs/a1/disk",
        ] {
            assert_eq!(redactor.redact_log(line), format!("{line}\n"));
        }
    }

    #[test]
    fn user_names_and_paths_are_redacted_unless_requested() {
        let users = vec!["ada".to_owned()];
        let mut redactor = Redactor { users, ..Redactor::default() };
        let text = "created user=ada store=ada\nstored{user=\"ada\"} 5\nthere is no user 'ada'\nno file /ada/my file\npath=\"/x/ada\"\n";
        let clean = redactor.redact_log(text);
        assert!(!clean.contains("ada") && !clean.contains("file\n") && clean.lines().count() == 5, "{clean}");
        redactor.keeps_names = true;
        assert_eq!(redactor.redact_log(text), text);
    }
}
