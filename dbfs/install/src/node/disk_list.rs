//! Edits `store.directories` in a configuration file, preserving the rest of the text.
//!
//! Invariant: the edited text is used only if parsing it gives the old configuration with just the list replaced.

use chunkstore::config::DirectoryConfig;
use role::config::Config;
use serde_json::json;

const KEY: &str = "directories:";

/// Returns `text` with the list `old` replaced by `new`. Returns `None` if the file has a different list or the list
/// cannot be located.
pub(super) fn edit(text: &str, old: &[DirectoryConfig], new: &[DirectoryConfig]) -> Option<String> {
    let mut wanted: Config = common::config::parse(text).ok()?;
    if std::mem::replace(&mut wanted.chunkserver.store.directories, new.to_vec()) != old {
        return None;
    }
    let entries = new.iter().map(format_entry).collect::<Option<Vec<_>>>()?;
    let mut candidates = text.match_indices(KEY).flat_map(|(at, _)| {
        let (head, tail) = text.split_at(at + KEY.len());
        candidates(head, tail, &entries)
    });
    candidates.find(|text| common::config::parse::<Config>(text).is_ok_and(|found| found == wanted))
}

/// `tail` begins with the list. Returns one candidate text for each position at which the list may end, nearest first.
fn candidates(head: &str, tail: &str, entries: &[String]) -> Vec<String> {
    let (list, ends): (String, Vec<usize>) = if tail.trim_start().starts_with('[') {
        (format!(" [{}]", entries.join(", ")), tail.match_indices(']').map(|(at, _)| at + 1).collect())
    } else {
        let indent = head.lines().next_back().unwrap_or_default().trim_end_matches(KEY);
        let list = entries.iter().map(|entry| format!("\n{indent}  - {entry}")).collect();
        (list, tail.match_indices('\n').map(|(at, _)| at).chain([tail.len()]).collect())
    };
    ends.into_iter().map(|end| format!("{head}{list}{}", tail.split_at(end).1)).collect()
}

fn format_entry(directory: &DirectoryConfig) -> Option<String> {
    let capacity = directory.capacity_bytes.map(|bytes| format!(", capacity_bytes: {}", json!(bytes)));
    Some(format!("{{path: {}{}}}", json!(directory.path.to_str()?), capacity.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use common::units::ByteCount;

    use super::*;

    #[test]
    fn editing_the_disk_list_preserves_the_rest_of_the_config() {
        let old = [DirectoryConfig { path: "/a".into(), capacity_bytes: None }];
        let added = DirectoryConfig { path: "/b: [#]".into(), capacity_bytes: Some(ByteCount::new(1_234_567_891)) };
        let new = [old[0].clone(), added];
        for store in [
            " {directories: [{path: /a}], direct_io: false}",
            "\n    directories:\n    - path: /a\n    direct_io: false",
            "\n    directories:\n      - {path: /a}",
        ] {
            let (head, tail) = ("# directories: [x]\nchunkserver:\n  store:", "\n  # Its name.\n  node: a1\n");
            let text = format!("{head}{store}{tail}");
            let longer = edit(&text, &old, &new).unwrap();
            let shorter = edit(&longer, &new, &new[1..]).unwrap();
            assert!(shorter.starts_with(head) && shorter.ends_with(tail) && !shorter.contains("/a"), "{shorter}");
            assert_eq!(edit(&text, &new, &old), None, "the file's list differs from the expected old list");
        }
    }
}
