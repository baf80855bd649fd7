//! The meanings in `docs/reference/json.md` that come from the doc comments of the library's types.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use utoipa::ToSchema;

/// The meanings of the fields of one type, by paths such as `status: gateways.url`.
pub(super) type Meanings = BTreeMap<String, String>;

/// Each type, with the section or the nested object that lists its fields.
pub(super) fn of_all_types() -> Vec<Meanings> {
    vec![
        of::<client::names::Entry>("entry: "),
        of::<client::names::OwnerUsage>("du --by user: "),
        of::<client::names::AgeUsage>("du --by age: "),
        of::<client::upload::UploadDetails>("upload: "),
        of::<client::upload::Appended>("append: "),
        of::<client::names::Deleted>("delete: "),
        of::<client::names::TrashItem>("trash list: "),
        of::<client::versions::FileVersion>("versions list: "),
        of::<client::changes::Change>("watch: "),
        of::<client::quotas::PathQuota>("quota list: "),
        of::<client::snapshots::Snapshot>("snapshot list: "),
        of::<client::snapshots::Difference>("snapshot diff: "),
        of::<client::snapshots::SnapshotRestore>("snapshot restore: "),
        of::<client::download::Location>("locate: "),
        of::<client::download::Placement>("placement: "),
        of::<client::kv::DroppedStore>("kv list: "),
        of::<client::tier::TierStatus>("tier status: "),
        of::<client::tier::Takeover>("tier take-over: "),
        of::<client::tier::Verification>("tier verify: "),
        of::<client::webhooks::WebhookStatus>("webhook list: "),
        of::<client::erasure::ErasureStatus>("erasure state: "),
        of::<client::health::StatusDocument>("status: "),
        of::<client::activity::Activity>("activity: "),
        of::<client::names::GroupState>("group: "),
        of::<client::names::Member>("member: "),
        of::<client::names::ClusterState>("cluster: "),
        of::<client::names::NodeInfo>("node: "),
        of::<client::names::Load>("load: "),
        of::<client::names::Durability>("durability: "),
        of::<client::names::Repair>("repair: "),
        of::<client::losses::Reference>("heal status --files: "),
        of::<client::names::RepairStep>("heal plan: steps."),
        of::<client::names::DamagedCopy>("scrub status: scrub.damaged_copies."),
        of::<client::names::Evenness>("balance: "),
        of::<client::replication::ReplicationStatus>("replication: "),
        of::<client::replication::BacklogEntry>("replication status: files."),
        of::<client::overlay::ClusterLink>("cluster links: links."),
        of::<client::names::User>("whoami: "),
        of::<client::removal::UserRemoval>("user remove: "),
        of::<client::names::UserDefaults>("user defaults: "),
        of::<client::buckets::BucketDetails>("bucket list: "),
        of::<client::access::Group>("group list: "),
        of::<client::access::Grant>("grant: "),
        of::<client::access::Explanation>("grant explain: "),
        of::<client::access::AccessKey>("key: "),
        of::<client::access::Share>("share list: "),
        of::<client::access::AuditRecord>("audit: "),
        of::<client::machines::OpenInvitation>("invite --list: "),
    ]
}

fn of<T: ToSchema>(prefix: &str) -> Meanings {
    let mut named = Vec::new();
    T::schemas(&mut named);
    let mut meanings = Meanings::new();
    collect(&json!(T::schema()), &json!(BTreeMap::from_iter(named)), prefix, &mut meanings);
    meanings
}

/// Adds the fields of `schema` and of the objects in it. `named` has the schemas that it refers to.
fn collect(schema: &Value, named: &Value, prefix: &str, meanings: &mut Meanings) {
    let referenced = schema["$ref"].as_str().map(|path| &named[path.rsplit('/').next().unwrap()]);
    let parts = ["allOf", "oneOf"].into_iter().filter_map(|key| schema[key].as_array()).flatten();
    for part in parts.chain(referenced).chain(schema.get("items")) {
        collect(part, named, prefix, meanings);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        // An optional object is a choice between its schema and null.
        if let Some(comment) = field["description"].as_str().or(field["oneOf"][0]["description"].as_str()) {
            meanings.insert(format!("{prefix}{name}"), to_clauses(comment));
        }
        collect(field, named, &format!("{prefix}{name}."), meanings);
    }
}

/// Joins the sentences of a comment with semicolons. Abbreviations such as `CPU` and `S3` keep their capital.
fn to_clauses(comment: &str) -> String {
    let mut clauses = Vec::new();
    for sentence in comment.replace('\n', " ").trim_end_matches('.').split(". ") {
        let (first, rest) = sentence.split_at(1);
        let is_abbreviation = rest.starts_with(|next: char| next.is_uppercase() || next.is_numeric());
        clauses.push(if is_abbreviation { sentence.to_owned() } else { first.to_lowercase() + rest });
    }
    clauses.join("; ")
}
