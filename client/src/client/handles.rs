//! The handles that group the methods of [`Client`] by subject, as in `client.trash().restore(..)`.
//!
//! A handle only borrows the client. It is `Copy`, and its methods take `self`, so a future outlives the handle that
//! returned it. The methods are implemented beside their types, in the module of each feature.

use super::Client;

/// Declares each handle, and the method of [`Client`] that returns it.
macro_rules! declare_handles {
    ($($(#[$doc:meta])+ $method:ident -> $handle:ident;)+) => {
        $(
            $(#[$doc])+
            #[derive(Clone, Copy, Debug)]
            pub struct $handle<'a>(pub(crate) &'a Client);
        )+

        impl Client {$(
            $(#[$doc])+
            pub const fn $method(&self) -> $handle<'_> {
                $handle(self)
            }
        )+}
    };
}

declare_handles! {
    /// The state of this client: its servers, its token, its listeners and its shared cache.
    connection -> Connection;
    /// Copies of files, the details and locations of entries, and the metadata of directories.
    files -> Files;
    /// Uploads that are resumed, aborted, or supplied one chunk at a time.
    uploads -> Uploads;
    /// Deleted and replaced files that can be restored.
    trash -> Trash;
    /// The [history](crate::versions) of files.
    versions -> Versions;
    /// The [snapshots](crate::snapshots) of buckets.
    snapshots -> Snapshots;
    /// Buckets and their configuration.
    buckets -> Buckets;
    /// The [quotas](crate::quotas) of directories and buckets.
    quotas -> Quotas;
    /// The administration of key-value stores. [`Client::open_store`] gives access to their keys.
    stores -> Stores;

    /// Users and their logins.
    users -> Users;
    /// Groups of users.
    groups -> Groups;
    /// The rights of users, groups and everyone at paths.
    grants -> Grants;
    /// Access keys.
    keys -> Keys;
    /// Share links.
    shares -> Shares;
    /// Single sign-on, and the identities of its users.
    sso -> Sso;
    /// The audit log.
    audit -> Audit;

    /// The status of the installation, and the [load](crate::activity) of its clients.
    monitoring -> Monitoring;
    /// The administration of clusters and their nodes.
    clusters -> Clusters;
    /// The progress and the rate of [copies across clusters](crate::replication).
    replication -> Replication;
    /// [S3 tiers](crate::tier).
    tiers -> Tiers;
    /// [Webhooks](crate::webhooks).
    webhooks -> Webhooks;
    /// The [machines](crate::machines) that run `dbfs server`, with their CA, invitations and settings.
    machines -> Machines;
    /// [Lost content](crate::losses), and the names that refer to stored content.
    losses -> Losses;

    /// The calls behind `dbfs backup`. See `backup.proto` for their meaning and errors.
    backups -> Backups;
    /// Operations on files by S3 key. See `objects.proto` for their meaning and errors. Later releases add fields to
    /// its messages, so build them with `..Default::default()`.
    objects -> Objects;
    /// Operations on files by directory and name, leases and locks. See `mounts.proto` for their meaning and errors.
    /// Later releases add fields to its messages, so build them with `..Default::default()`.
    mounts -> Mounts;
}
