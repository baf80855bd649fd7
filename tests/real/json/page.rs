//! Reads `docs/reference/json.md` as a schema: the fields of each command, and which of them are required.

use std::collections::BTreeMap;

use serde_json::Value;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/json.md");

/// The sections of the page, by title.
pub(super) struct Page(BTreeMap<String, Section>);

struct Section {
    fields: Fields,
    /// Other sections whose fields this section includes.
    includes: Vec<String>,
}

type Fields = BTreeMap<String, Field>;

#[derive(Clone)]
struct Field {
    is_always: bool,
    /// The keys of the object are data, not field names.
    is_open: bool,
    /// The fields of the nested object or objects, or the section that lists them.
    below: Fields,
    link: Option<String>,
}

impl Page {
    pub(super) fn read() -> Self {
        let page = std::fs::read_to_string(PAGE).unwrap();
        let mut sections = BTreeMap::new();
        for section in page.split("\n## ").skip(1) {
            let (titles, body) = section.split_once('\n').unwrap();
            let lines: Vec<&str> = body.lines().take_while(|line| !line.starts_with("# ")).collect();
            let (bullets, prose): (Vec<&str>, Vec<&str>) =
                lines.into_iter().partition(|line| line.trim_start().starts_with("- `"));
            for title in titles.split(", ") {
                let section = Section {
                    fields: fields(&bullets, 0),
                    includes: prose.iter().filter_map(|line| link(line)).collect(),
                };
                sections.insert(title.to_owned(), section);
            }
        }
        Self(sections)
    }

    /// Fails unless `value` is an object with the fields of the section `name`.
    #[track_caller]
    pub(super) fn check(&self, name: &str, value: &Value) {
        self.check_object(name, &self.fields_of(name), value);
        // Rejects `u64::MAX` as a marker for "unknown"; the contract uses null.
        assert!(!value.to_string().contains("18446744073709551"), "{name}: {value}");
    }

    #[track_caller]
    fn fields_of(&self, name: &str) -> Fields {
        // A link has hyphens in place of the heading's spaces.
        let section = self.0.get(name).or_else(|| self.0.get(&name.replace('-', " ")));
        let section = section.unwrap_or_else(|| panic!("docs/reference/json.md has no section {name}"));
        let mut fields = section.fields.clone();
        for included in &section.includes {
            fields.extend(self.fields_of(included));
        }
        fields
    }

    #[track_caller]
    fn check_object(&self, at: &str, fields: &Fields, value: &Value) {
        let object = value.as_object().unwrap_or_else(|| panic!("{at} is not an object: {value}"));
        for (name, field) in fields {
            let is_there = object.contains_key(name);
            assert!(is_there || !field.is_always, "{at} without {name}: {value}");
        }
        for (name, value) in object {
            let at = format!("{at}.{name}");
            let field = fields.get(name).unwrap_or_else(|| panic!("{at} is not documented: {value}"));
            self.check_value(&at, field, value);
        }
    }

    #[track_caller]
    fn check_value(&self, at: &str, field: &Field, value: &Value) {
        match value {
            Value::Array(values) => values.iter().for_each(|value| self.check_value(at, field, value)),
            Value::Object(_) if field.is_open => {}
            Value::Object(_) => match &field.link {
                Some(section) => self.check_object(at, &self.fields_of(section), value),
                None => self.check_object(at, &field.below, value),
            },
            Value::Null => {}
            plain => assert!(field.below.is_empty() && field.link.is_none(), "{at} is {plain}"),
        }
    }
}

/// Checks the page against the released fields. The test in `mod.rs` checks the page against real output.
#[test]
fn released_json_fields_are_still_documented() {
    fn list(fields: &Fields, prefix: &str, items: &mut Vec<String>) {
        for (name, field) in fields {
            items.push(format!("{prefix}{name}"));
            items.extend(field.is_always.then(|| format!("{prefix}{name} is always present")));
            items.extend(field.link.as_ref().map(|section| format!("{prefix}{name} holds {section}")));
            list(&field.below, &format!("{prefix}{name}."), items);
        }
    }
    let (page, mut items) = (Page::read(), Vec::new());
    for section in page.0.keys() {
        list(&page.fields_of(section), &format!("{section}: "), &mut items);
    }
    dbfs_tests::check_released("json-fields", items);
}

/// Parses the fields in `lines` at the indentation `depth`. Lines with a deeper indentation belong to the field
/// before them.
fn fields(lines: &[&str], depth: usize) -> Fields {
    let bullet = format!("{}- `", "  ".repeat(depth));
    let starts: Vec<usize> = (0..lines.len()).filter(|at| lines[*at].starts_with(&bullet)).collect();
    let ends = starts.iter().skip(1).copied().chain([lines.len()]);
    let one = |(start, end): (&usize, usize)| {
        let (name, text) = lines[*start][bullet.len()..].split_once('`').unwrap();
        let field = Field {
            is_always: !text.contains("*(optional)*"),
            is_open: text.contains("*(any keys)*"),
            below: fields(&lines[start + 1..end], depth + 1),
            link: link(text),
        };
        (name.to_owned(), field)
    };
    starts.iter().zip(ends).map(one).collect()
}

/// The section that `text` links to.
fn link(text: &str) -> Option<String> {
    let (_, rest) = text.split_once("](#")?;
    rest.split_once(')').map(|(section, _)| section.to_owned())
}
