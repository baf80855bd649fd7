//! The JSON routes of the REST API, one file per resource.
//!
//! Invariant: handlers check no permissions. They call the supernodes with the caller's credentials, so the caller has
//! the same rights as with the CLI. Replies are the types of `client`, which `--json` prints too. This module defines
//! the requests, and the replies that only REST has. The doc comments of all these types appear in `/openapi.json`.

mod input;
mod output;
pub(crate) mod page;

mod activity;
mod audit;
mod buckets;
mod ca;
mod changes;
mod copies;
mod entries;
mod forecast;
mod grants;
mod groups;
mod history;
mod keys;
mod locks;
mod placement;
mod quotas;
mod shares;
mod snapshots;
mod status;
mod stores;
mod trash;
mod users;
mod versions;

use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::state::Gateway;

pub(crate) fn routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new()
        .routes(routes!(entries::list_directory))
        .routes(routes!(entries::search_files))
        .routes(routes!(entries::sum_files))
        .routes(routes!(entries::stat_entry))
        .routes(routes!(locks::list_locks))
        .routes(routes!(changes::watch_changes))
        .routes(routes!(copies::copy_entry))
        .routes(routes!(copies::move_entry))
        .routes(routes!(entries::create_directory))
        .routes(routes!(placement::get_placement))
        .routes(routes!(trash::list_trash, trash::empty_trash))
        .routes(routes!(trash::restore_item))
        .routes(routes!(forecast::forecast_removal))
        .routes(routes!(versions::list_versions))
        .routes(routes!(versions::list_deleted_files))
        .routes(routes!(versions::restore_version))
        .routes(routes!(history::get_history_settings, history::change_history_settings))
        .routes(routes!(snapshots::list_snapshots, snapshots::create_snapshot))
        .routes(routes!(snapshots::lock_snapshot, snapshots::delete_snapshot))
        .routes(routes!(snapshots::diff_snapshots))
        .routes(routes!(snapshots::restore_snapshot))
        .routes(routes!(buckets::list_buckets, buckets::create_bucket))
        .routes(routes!(buckets::change_bucket, buckets::delete_bucket))
        .routes(routes!(quotas::list_quotas, quotas::change_quota))
        .routes(routes!(quotas::get_room))
        .routes(routes!(users::list_users, users::create_user))
        .routes(routes!(users::get_user_defaults, users::change_user_defaults))
        .routes(routes!(users::change_user, users::delete_user))
        .routes(routes!(users::plan_removal, users::hand_over_user))
        .routes(routes!(users::revoke_logins))
        .routes(routes!(groups::list_groups, groups::create_group))
        .routes(routes!(groups::change_members, groups::delete_group))
        .routes(routes!(grants::list_grants, grants::change_grant))
        .routes(routes!(grants::explain_rights))
        .routes(routes!(keys::list_keys, keys::create_key))
        .routes(routes!(keys::revoke_key))
        .routes(routes!(ca::get_ca))
        .routes(routes!(shares::list_shares, shares::create_share))
        .routes(routes!(shares::revoke_share))
        .routes(routes!(audit::read_audit))
        .routes(routes!(status::get_status))
        .routes(routes!(activity::get_activity))
        .routes(routes!(status::change_node))
        .routes(routes!(stores::list_stores))
}
