//! Backups of the metadata: a leader serves copies of its database ([`exports`]), and a supernode or an administrator's
//! command writes them ([`writer`]) in the format of [`stored`].

pub mod exports;
pub mod stored;
pub mod writer;
