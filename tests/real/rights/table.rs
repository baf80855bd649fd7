//! Reads the tables of the permissions and limits references, and checks that they are complete.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use proto::bulk::frame::FrameType;
use proto::bulk::grant::Operation;

const PERMISSIONS: &str = "docs/reference/permissions.md";
const LIMITS: &str = "docs/reference/limits.md";

/// The right that a method needs at each port.
pub(crate) struct Rights {
    pub(crate) at_supernode: String,
    pub(crate) at_chunkserver: String,
}

fn read(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    std::fs::read_to_string(root.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns every table row whose first cell is in backticks, as (first cell without backticks, other cells).
fn rows() -> Vec<(String, Vec<String>)> {
    let text = read(PERMISSIONS);
    let cells =
        |line: &str| -> Vec<String> { line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect() };
    let rows = text.lines().filter(|line| line.starts_with("| `")).map(cells);
    rows.map(|mut cells| (cells.remove(0).replace('`', ""), cells)).collect()
}

/// Checks that each configuration limit has a row in `limits.md` with its default, and that every metric named there
/// exists.
pub(crate) fn check_limits() {
    let (text, config) = (read(LIMITS), read("config.yaml"));
    let rows: Vec<&str> = text.lines().filter(|line| line.starts_with("| ")).collect();
    let (mut section, mut checked) = (String::new(), 0);
    for line in config.lines().filter(|line| !line.trim_start().starts_with('#')) {
        let Some((key, value)) = line.split_once(':') else { continue };
        if !key.starts_with("    ") {
            key.trim().clone_into(&mut section);
        }
        let (key, ends) = (key.trim(), ["_max", "_min", "_percent", "_timeout"]);
        if !["limits", "data_plane"].contains(&section.as_str()) || !ends.iter().any(|end| key.ends_with(end)) {
            continue;
        }
        let number: String = value.trim().chars().take_while(char::is_ascii_digit).collect();
        let is_told = |row: &&str| row.contains(&format!("`{key}`")) && row.contains(&number);
        assert!(rows.iter().any(is_told), "{LIMITS} needs a row with `{key}` and {number}");
        checked += 1;
    }
    assert!(checked > 20, "{checked}");
    let metrics = read("docs/reference/metrics.md");
    for word in rows.iter().flat_map(|row| row.split(['`', '{'])).filter(|word| word.starts_with("dbfs_")) {
        assert!(metrics.contains(&format!("| `{word}` |")), "{LIMITS} names {word}, which is not a metric");
    }
}

/// The rights of all methods, by name (`package.Service/Method`). Words after the name select a variant of the request.
///
/// # Panics
/// The table's methods differ from those of the `.proto` files.
pub(crate) fn methods() -> BTreeMap<String, Rights> {
    let found: BTreeMap<String, Rights> = rows()
        .into_iter()
        .filter(|(name, _)| name.contains('/'))
        .map(|(name, cells)| (name, Rights { at_supernode: cells[0].clone(), at_chunkserver: cells[1].clone() }))
        .collect();
    let named: BTreeSet<String> = found.keys().map(|name| name.split(' ').next().unwrap().to_owned()).collect();
    assert_eq!(named, declared_methods(), "{PERMISSIONS} has a row for each method, and no other");
    found
}

/// The methods that the `.proto` files declare.
fn declared_methods() -> BTreeSet<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("proto/proto");
    let mut methods = BTreeSet::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        let code: String =
            text.lines().map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join(" ");
        let words: Vec<&str> = code
            .split(|letter: char| !(letter.is_alphanumeric() || "_.".contains(letter)))
            .filter(|word| !word.is_empty())
            .collect();
        let (mut package, mut service) = ("", "");
        for pair in words.windows(2) {
            match pair[0] {
                "package" => package = pair[1],
                "service" => service = pair[1],
                "rpc" => drop(methods.insert(format!("{package}.{service}/{}", pair[1]))),
                _ => {}
            }
        }
    }
    methods
}

/// The rights that the grants of the bulk protocol need, by the names of their operations.
pub(crate) fn grants() -> BTreeMap<String, String> {
    let text = read(PERMISSIONS);
    let rows = text.lines().skip_while(|line| !line.starts_with("| Grant to |")).skip(2);
    let cells =
        rows.take_while(|line| line.starts_with('|')).map(|line| line.trim_matches('|').split('|').map(str::trim));
    cells.map(|mut cells| (cells.next().unwrap().to_owned(), cells.next_back().unwrap().to_owned())).collect()
}

/// The name of `operation` in the grants table of `permissions.md`.
pub(crate) fn name(operation: Operation) -> &'static str {
    match operation {
        Operation::WritePrimary { .. } => "write as the primary",
        Operation::WriteDelegate { .. } => "write as the delegate",
        Operation::Read => "read",
        Operation::Copy { .. } => "copy",
    }
}

/// Checks that the table has every frame of the bulk protocol.
pub(crate) fn check_frames() {
    let named: BTreeSet<String> = rows()
        .into_iter()
        .filter(|(name, _)| !name.contains('/'))
        .flat_map(|(names, _)| names.split(", ").map(str::to_owned).collect::<Vec<_>>())
        .collect();
    // A new frame type must be named here to compile, and must then have a row in `permissions.md`.
    let name = |frame: FrameType| match frame {
        FrameType::Hello => "HELLO",
        FrameType::Goodbye => "GOODBYE",
        FrameType::PutBegin => "PUT_BEGIN",
        FrameType::Data => "DATA",
        FrameType::PutEnd => "PUT_END",
        FrameType::Cancel => "CANCEL",
        FrameType::Get => "GET",
        FrameType::Progress => "PROGRESS",
        FrameType::Stored => "STORED",
        FrameType::GetEnd => "GET_END",
        FrameType::Failed => "FAILED",
    };
    let all: BTreeSet<String> = FrameType::ALL.iter().map(|(frame, _)| name(*frame).to_owned()).collect();
    assert_eq!(named, all, "{PERMISSIONS} has each frame, and no other");
}
