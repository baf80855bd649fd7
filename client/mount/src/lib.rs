//! Mounts a directory of DBFS.
