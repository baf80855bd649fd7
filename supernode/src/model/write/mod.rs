//! The one checked entry for writes. Only an [`editor::Editor`] can change a name, and only `Writer::admit` makes one.
//!
//! A write takes three steps, and nothing is written before all of its checks have passed:
//!
//! 1. `Author::authorize` checks the caller's **rights**, and loads the bucket with its settings (`author.rs`).
//! 2. `Writer::admit` checks the **leases** and **delegations**, and returns the editor (`editor.rs`).
//! 3. Each operation of the editor checks the **restrictions**, **object locks** and **quotas** that concern it. A new
//!    version gets steps 2 and 3 from `new_version.rs`, which also runs when an upload is opened.
//!
//! Each operation also records its changes in the bucket's feed (`record.rs`).
//!
//! A write that skips a check says so with an argument:
//!
//! | write | exempt from | argument |
//! |---|---|---|
//! | upload, completed multipart upload | the quota for bytes that are already charged | `Credit` |
//! | restore | the quotas of the directories that the content was in | `FormerPlace` |
//! | S3 deletion that bypasses governance | retention in governance mode | `Exemption::Governance` |
//! | mount | its own lease; the history and the trash | `MountContext`, `Disposal` |
//! | lifecycle rule | rights | `Writer::exempt_from_rights` |
//! | step of a snapshot's restore, adoption | rights, restrictions and quotas | the same, and `Exemption::Limits` |
//! | write-off | rights and object locks | the same, and `Exemption::ObjectLock` |
//! | deletion of a bucket by its owner | rights at a path | `Writer::exempt_from_rights` |
//! | deletion from the history or the trash, adoption at a substitute place | leases | `Leases::Exempt` |
//!
//! Only the model itself adds and removes the top directory of a bucket, and empties an expired directory in the trash.
//!
//! Invariant (P12): refusals are replicated. Changing the order of two checks, or the text of a refusal, needs a new
//! feature level. That is why the steps are separate calls: commands check their own conditions between them.

pub(crate) mod author;
pub(crate) mod editor;
pub(crate) mod edits;
pub(crate) mod writer;

pub(crate) mod assemble;
mod by_mount;
pub(crate) mod copy;
pub(crate) mod directory_room;
mod forecast;
mod free_name;
pub(crate) mod growth;
mod import;
pub(crate) mod incomplete;
mod inherit;
pub(crate) mod new_version;
pub(crate) mod other_names;
pub(crate) mod owner;
pub(crate) mod patch;
mod room;

pub(crate) mod delete;
pub(crate) mod entry_grants;
pub(crate) mod entry_saves;
pub(crate) mod link;
mod make_directory;
mod record;
mod record_tree;
mod reinstate;
mod relink;
pub(crate) mod rename;
pub(crate) mod restore;
pub(crate) mod restore_content;
pub(crate) mod restore_parents;
mod saves;
mod set_metadata;
mod versioning;
