//! Builds one page of an S3 listing. The caller supplies keys in byte order, and the pager applies the prefix,
//! delimiter, start position and page size.
//!
//! Invariant (P9): a key that is not visible appears neither in a result nor in a position.

use crate::core::visible::Visible;

/// A page ends early once its keys are this long in total, so that the reply stays small.
const KEY_BYTES_PER_PAGE_MAX: usize = 512 << 10;

/// The keys that a listing may show.
#[derive(Clone, Debug)]
pub(crate) enum KeyRanges {
    All,
    /// Disjoint half-open ranges, in order.
    Some(Vec<(String, String)>),
}

impl KeyRanges {
    /// `visible` must be relative to the bucket.
    pub(crate) fn from_visible(visible: &Visible) -> Self {
        if visible.covers("") {
            return Self::All;
        }
        let names = visible.subtrees().filter_map(|subtree| subtree.strip_suffix('/'));
        // `0` is the character after `/`.
        let of_name = |name: &str| [(name.to_owned(), successor(name)), (format!("{name}/"), format!("{name}0"))];
        let mut ranges: Vec<_> = names.flat_map(of_name).collect();
        ranges.sort_unstable();
        // If two ranges overlap, the earlier one contains the later one.
        ranges.dedup_by(|later, earlier| later.0 < earlier.1);
        Self::Some(ranges)
    }

    pub(crate) fn only(key: &str) -> Self {
        Self::Some(vec![(key.to_owned(), successor(key))])
    }

    /// The first visible position at or after `from`.
    fn seek<'a>(&'a self, from: &'a str) -> Option<&'a str> {
        let Self::Some(ranges) = self else { return Some(from) };
        let (start, _) = ranges.get(ranges.partition_point(|(_, end)| end.as_str() <= from))?;
        Some(from.max(start))
    }
}

#[derive(Debug)]
pub(crate) struct KeyPager {
    ranges: KeyRanges,
    prefix: String,
    delimiter: String,
    /// `None` once the page is complete.
    from: Option<String>,
    items_left: u32,
    key_bytes: usize,
    pub(crate) common_prefixes: Vec<String>,
    pub(crate) truncated: bool,
    /// The last key or common prefix of the page, and the id of the key's last item.
    pub(crate) last: (String, Option<u64>),
}

impl KeyPager {
    /// Begins after `key`. If `within_key` is set, begins at `key` instead, so that its remaining items are listed.
    pub(crate) fn new(
        ranges: KeyRanges,
        prefix: &str,
        delimiter: &str,
        limit: u32,
        key: &str,
        within_key: bool,
    ) -> Self {
        let mut pager = Self {
            ranges,
            prefix: prefix.to_owned(),
            delimiter: delimiter.to_owned(),
            from: None,
            items_left: limit,
            key_bytes: 0,
            common_prefixes: Vec::new(),
            truncated: false,
            last: (key.to_owned(), None),
        };
        let from = match pager.common_prefix(key) {
            Some(common) => prefix_end(common),
            None if within_key || key.is_empty() => Some(key.to_owned()),
            None => Some(successor(key)),
        };
        pager.from = from.filter(|_| limit > 0).map(|from| from.max(pager.prefix.clone()));
        pager
    }

    /// Where to look for the next key; `None` if the page is complete.
    pub(crate) fn position(&self) -> Option<String> {
        self.ranges.seek(self.from.as_ref()?).map(str::to_owned)
    }

    /// Processes `key`, the first key at or after [`KeyPager::position`]. Returns whether the caller should list the
    /// key's items.
    pub(crate) fn visit(&mut self, key: &str) -> bool {
        if !key.starts_with(&self.prefix) {
            self.from = None;
            return false;
        }
        self.from = Some(successor(key));
        if self.ranges.seek(key) != Some(key) {
            return false;
        }
        let Some(common) = self.common_prefix(key) else { return true };
        if self.admit(common, None) {
            self.common_prefixes.push(common.to_owned());
            self.from = prefix_end(common);
        }
        false
    }

    /// Like [`KeyPager::visit`], for a key that has no visible item.
    pub(crate) fn skip(&mut self, key: &str) {
        self.from = key.starts_with(&self.prefix).then(|| successor(key));
    }

    /// Counts one more item of `key`. Returns false, and completes the page, if there is no room for it.
    pub(crate) fn admit(&mut self, key: &str, id: Option<u64>) -> bool {
        if self.items_left == 0 || self.key_bytes > KEY_BYTES_PER_PAGE_MAX {
            (self.truncated, self.from) = (true, None);
            return false;
        }
        self.items_left -= 1;
        self.key_bytes += key.len();
        self.last = (key.to_owned(), id);
        true
    }

    fn common_prefix<'a>(&self, key: &'a str) -> Option<&'a str> {
        let rest = key.strip_prefix(&self.prefix).filter(|_| !self.delimiter.is_empty())?;
        key.get(..self.prefix.len() + rest.find(&self.delimiter)? + self.delimiter.len())
    }
}

/// The smallest string that sorts after `key`.
fn successor(key: &str) -> String {
    format!("{key}\0")
}

/// The smallest string that sorts after all strings that begin with `prefix`, if there is one.
fn prefix_end(prefix: &str) -> Option<String> {
    let mut text = prefix.trim_end_matches(char::MAX).to_owned();
    let next = (text.pop()?..=char::MAX).nth(1)?;
    text.push(next);
    Some(text)
}
