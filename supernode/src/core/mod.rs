//! Pure logic that several features share. Time and randomness are arguments; nothing in a `core/` folder accesses a
//! database, a socket or a clock.

pub(crate) mod attributes;
pub(crate) mod bound;
pub(crate) mod dedupe;
pub(crate) mod delegation;
pub(crate) mod difference;
pub(crate) mod edit;
pub(crate) mod fingerprint;
pub(crate) mod folding;
pub(crate) mod history_limits;
pub(crate) mod id_token;
pub(crate) mod key_id;
pub(crate) mod layout;
pub(crate) mod limits;
pub(crate) mod location_map;
pub(crate) mod metadata;
pub(crate) mod next_step;
pub(crate) mod node;
pub(crate) mod page;
pub(crate) mod part_placement;
pub(crate) mod permission;
pub(crate) mod place;
pub(crate) mod placement;
pub(crate) mod posix;
pub(crate) mod pressure;
pub(crate) mod publication;
pub(crate) mod quota;
pub(crate) mod rebalance;
pub(crate) mod refusal;
pub(crate) mod room;
pub(crate) mod save_names;
pub(crate) mod tense;
pub(crate) mod update;
pub(crate) mod user_name;
pub(crate) mod visible;
