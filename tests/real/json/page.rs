//! `docs/reference/json.md` as a schema: the fields of each command, their types, and which of them are required.
//!
//! Real output is compared with the page. With `DBFS_WRITE_PAGES` set, each difference is written into the page
//! instead, so its sections, fields and types come from the output. The meanings of the library's fields come from
//! their doc comments. Other meanings, and links, are written by hand, and a rewrite keeps them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use serde_json::Value;

use super::meanings;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/json.md");
const REGENERATE: &str = "DBFS_WRITE_PAGES=1 cargo test -p dbfs --test real json::";
const OPTIONAL: &str = "*(optional)*";
const ANY_KEYS: &str = "*(any keys)*";

/// Guards the file [`PAGE`], which several tests read and write.
static FILE: Mutex<()> = Mutex::new(());

pub(super) struct Page {
    lines: Vec<String>,
    /// By title.
    sections: BTreeMap<String, Section>,
}

struct Section {
    object: Object,
    /// Other sections whose fields this section includes.
    includes: Vec<String>,
}

#[derive(Clone)]
struct Object {
    fields: BTreeMap<String, Field>,
    /// The line before which a new field is inserted, and the depth of its indentation.
    end: usize,
    depth: usize,
}

#[derive(Clone)]
struct Field {
    line: usize,
    /// Empty until the field has been seen with a value other than null or an empty array.
    types: BTreeSet<String>,
    /// The rest of the line: the markers and the meaning.
    text: String,
    /// The fields of the nested object or objects, unless `text` links to a section that lists them.
    below: Object,
}

/// A change that the page needs to describe some output.
#[derive(Debug)]
enum Edit {
    AddSection(String),
    AddField { before: usize, depth: usize, name: String },
    MarkOptional { name: String, line: usize },
    AddType { name: String, line: usize, kind: String, is_first: bool },
}

impl Page {
    pub(super) fn read() -> Self {
        let _file = FILE.lock().unwrap_or_else(PoisonError::into_inner);
        Self::parse(&std::fs::read_to_string(PAGE).unwrap())
    }

    fn write(change: impl FnOnce(&str) -> String) {
        let _file = FILE.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = Self::parse(&change(&std::fs::read_to_string(PAGE).unwrap()));
        std::fs::write(PAGE, changed.with_doc_comments().join("\n") + "\n").unwrap();
    }

    /// Fails unless `value` is an object with the fields of the section `name`.
    #[track_caller]
    pub(super) fn check(&self, name: &str, value: &Value) {
        // Rejects `u64::MAX` as a marker for "unknown"; the contract uses null.
        assert!(!value.to_string().contains("18446744073709551"), "{name}: {value}");
        if std::env::var_os("DBFS_WRITE_PAGES").is_some() {
            return Self::write(|text| updated(text, name, value));
        }
        // Some fields are null in most runs, so a field without a type accepts any value.
        let mut edits = self.edits(name, value);
        edits.retain(|edit| !matches!(edit, Edit::AddType { is_first: true, .. }));
        assert!(edits.is_empty(), "docs/reference/json.md needs {edits:?} for {name}: {value}\nrun: {REGENERATE}");
    }

    fn parse(text: &str) -> Self {
        let lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let mut sections = BTreeMap::new();
        for (at, heading) in lines.iter().enumerate() {
            let Some(titles) = heading.strip_prefix("## ") else { continue };
            let body = lines[at + 1..].iter().take_while(|line| !line.is_empty() && !line.starts_with('#'));
            let prose = body.clone().filter(|line| !line.trim_start().starts_with("- `"));
            let includes: Vec<String> = prose.filter_map(|line| link(line)).collect();
            let object = Object::parse(&lines, at + 1, at + 1 + body.count(), 0);
            for title in titles.split(", ") {
                sections.insert(title.to_owned(), Section { object: object.clone(), includes: includes.clone() });
            }
        }
        Self { lines, sections }
    }

    /// The object that the section `name` describes, with the fields that it includes.
    fn object_of(&self, name: &str) -> Option<Object> {
        // A link has hyphens in place of the heading's spaces.
        let section = self.sections.get(name).or_else(|| self.sections.get(&name.replace('-', " ")))?;
        let mut object = section.object.clone();
        for included in &section.includes {
            object.fields.extend(self.object_of(included).expect("a link leads to a section").fields);
        }
        Some(object)
    }

    /// All fields, by paths such as `status: gateways.url`.
    fn fields(&self) -> BTreeMap<String, Field> {
        let mut fields = BTreeMap::new();
        for section in self.sections.keys() {
            self.object_of(section).unwrap().list(&format!("{section}: "), &mut fields);
        }
        fields
    }

    /// Returns the lines, with the doc comments as meanings. A field keeps its markers and a closing `; see [link]`.
    fn with_doc_comments(mut self) -> Vec<String> {
        let fields = self.fields();
        for mut meanings in meanings::of_all_types() {
            let example = meanings.keys().next().cloned();
            meanings.retain(|path, _| fields.contains_key(path));
            assert!(!meanings.is_empty(), "the page has no field of the type of {example:?}");
            for (path, meaning) in meanings {
                self.rewrite(fields[&path].line, path.rsplit([' ', '.']).next().unwrap(), |_, text| {
                    let mut words = Vec::from_iter([OPTIONAL, ANY_KEYS].into_iter().filter(|it| text.contains(it)));
                    words.push(&meaning);
                    *text = words.join(" ") + text.find("; see [").map_or("", |at| &text[at..]);
                });
            }
        }
        self.lines
    }

    fn edits(&self, name: &str, value: &Value) -> Vec<Edit> {
        let Some(object) = self.object_of(name) else { return vec![Edit::AddSection(name.to_owned())] };
        let mut edits = Vec::new();
        self.compare_object(&object, value, &mut edits);
        edits
    }

    fn compare_object(&self, object: &Object, value: &Value, edits: &mut Vec<Edit>) {
        let values = value.as_object().unwrap_or_else(|| panic!("not an object: {value}"));
        let absent = object.fields.iter().filter(|(name, field)| field.is_always() && !values.contains_key(*name));
        edits.extend(absent.map(|(name, field)| Edit::MarkOptional { name: name.clone(), line: field.line }));
        for (name, value) in values {
            let Some(field) = object.fields.get(name) else {
                edits.push(Edit::AddField { before: object.end, depth: object.depth, name: name.clone() });
                continue;
            };
            let (items, is_array) = value.as_array().map_or((std::slice::from_ref(value), false), |all| (all, true));
            for item in items {
                let Some(kind) = type_of(item) else { continue };
                let kind = if is_array { format!("array of {kind}s") } else { kind.to_owned() };
                if !field.types.contains(&kind) {
                    let is_first = field.types.is_empty();
                    edits.push(Edit::AddType { name: name.clone(), line: field.line, kind, is_first });
                }
                if let Some(section) = link(&field.text) {
                    edits.extend(self.edits(&section, item));
                } else if !field.below.fields.is_empty() || (item.is_object() && !field.text.contains(ANY_KEYS)) {
                    self.compare_object(&field.below, item, edits);
                }
            }
        }
    }

    /// Returns the text of the page after `edit`.
    fn apply(mut self, edit: Edit) -> String {
        match edit {
            Edit::AddSection(title) => self.lines.extend([String::new(), format!("## {title}")]),
            Edit::AddField { before, depth, name } => self.lines.insert(before, format!("{}{name}`:", bullet(depth))),
            Edit::MarkOptional { name, line } => {
                self.rewrite(line, &name, |_, text| *text = format!("{OPTIONAL} {text}"));
            }
            Edit::AddType { name, line, kind, .. } => self.rewrite(line, &name, |types, _| types.extend([kind])),
        }
        self.lines.join("\n") + "\n"
    }

    fn rewrite(&mut self, line: usize, name: &str, change: impl FnOnce(&mut BTreeSet<String>, &mut String)) {
        let (start, rest) = self.lines[line].split_once(&format!("`{name}`")).unwrap();
        let (mut types, mut text) = parse_types(rest);
        change(&mut types, &mut text);
        let types = if types.is_empty() { String::new() } else { format!(" ({})", Vec::from_iter(types).join(" or ")) };
        self.lines[line] = format!("{start}`{name}`{types}: {text}").trim_end().to_owned();
    }
}

impl Object {
    /// Parses the fields in the lines `start..end` at the indentation `depth`. Lines with a deeper indentation belong
    /// to the field before them.
    fn parse(lines: &[String], start: usize, end: usize, depth: usize) -> Self {
        let bullet = bullet(depth);
        let starts: Vec<usize> = (start..end).filter(|at| lines[*at].starts_with(&bullet)).collect();
        let ends = starts.iter().skip(1).copied().chain([end]);
        let field = |(&line, end): (&usize, usize)| {
            let (name, rest) = lines[line][bullet.len()..].split_once('`').unwrap();
            let (types, text) = parse_types(rest);
            (name.to_owned(), Field { line, types, text, below: Self::parse(lines, line + 1, end, depth + 1) })
        };
        Self { fields: starts.iter().zip(ends).map(field).collect(), end, depth }
    }

    fn list(&self, prefix: &str, all: &mut BTreeMap<String, Field>) {
        for (name, field) in &self.fields {
            all.insert(format!("{prefix}{name}"), field.clone());
            field.below.list(&format!("{prefix}{name}."), all);
        }
    }
}

impl Field {
    fn is_always(&self) -> bool {
        !self.text.contains(OPTIONAL)
    }
}

/// Returns the text of a page, changed so that its section `name` describes `value`.
fn updated(text: &str, name: &str, value: &Value) -> String {
    let mut text = text.to_owned();
    loop {
        // An edit moves the lines that later edits refer to, so compare again after each.
        let page = Page::parse(&text);
        let Some(edit) = page.edits(name, value).into_iter().next() else { return text };
        text = page.apply(edit);
    }
}

fn bullet(depth: usize) -> String {
    format!("{}- `", "  ".repeat(depth))
}

/// Splits what follows a field's name into its types and its text: ` (number or string): text`, or `: text`.
fn parse_types(rest: &str) -> (BTreeSet<String>, String) {
    let (types, text) = rest.split_once(':').unwrap();
    let types = types.trim().trim_matches(['(', ')']).split(" or ").filter(|kind| !kind.is_empty());
    (types.map(str::to_owned).collect(), text.trim().to_owned())
}

const fn type_of(value: &Value) -> Option<&'static str> {
    match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(_) => Some("array"),
        Value::Object(_) => Some("object"),
    }
}

/// The section that `text` links to.
fn link(text: &str) -> Option<String> {
    let (_, rest) = text.split_once("](#")?;
    rest.split_once(')').map(|(section, _)| section.to_owned())
}

/// Checks the page against the released fields, so that regenerating it cannot hide the removal of a field.
#[test]
fn released_json_fields_are_still_documented() {
    let mut items = Vec::new();
    for (path, field) in Page::read().fields() {
        let meaning = field.text.replace(OPTIONAL, "");
        assert!(!meaning.trim().is_empty(), "write the meaning of {path} into docs/reference/json.md");
        items.extend(field.is_always().then(|| format!("{path} is always present")));
        items.extend(link(&field.text).map(|section| format!("{path} holds {section}")));
        items.push(path);
    }
    dbfs_tests::check_released("json-fields", items);
}

#[test]
fn meanings_are_the_doc_comments_of_the_library() {
    if std::env::var_os("DBFS_WRITE_PAGES").is_some() {
        Page::write(str::to_owned);
    }
    let page = Page::read();
    for (line, expected) in page.lines.clone().into_iter().zip(page.with_doc_comments()) {
        assert_eq!(line, expected, "change the doc comment instead of docs/reference/json.md, and run: {REGENERATE}");
    }
}

#[test]
fn output_adds_fields_and_types_and_keeps_the_meanings() {
    let before =
        "## a, b\nOne [c](#c), and:\n- `gone`: x\n- `list`: items\n  - `id`: its id\n\n## c\n- `size`: bytes\n";
    let output = serde_json::json!({"list": [{"id": 1, "new": true}, {"id": "2", "new": null}], "size": 3});
    let after = "## a, b\nOne [c](#c), and:\n- `gone`: *(optional)* x\n- `list` (array of objects): items\n  \
                 - `id` (number or string): its id\n  - `new` (boolean):\n\n## c\n- `size` (number): bytes\n";
    assert_eq!(updated(before, "b", &output), after);
    assert!(Page::parse(after).edits("a", &output).is_empty());
    let changed = Page::parse(after).edits("c", &serde_json::json!({"size": "3"}));
    assert!(matches!(changed[..], [Edit::AddType { is_first: false, .. }]), "{changed:?}");
    let added = updated(after, "d", &serde_json::json!({"names": ["x"]}));
    assert_eq!(added, format!("{after}\n## d\n- `names` (array of strings):\n"));
}
