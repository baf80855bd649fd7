//! `dbfs server` on machines that are network namespaces, with a file system for each disk.

mod machine;

mod addresses;
mod certificates;
mod disks;
mod founding;
mod growth;
mod identity;
mod joining;
mod recovery;
mod settings;
mod takeover;
mod two_sites;
mod upgrade;
