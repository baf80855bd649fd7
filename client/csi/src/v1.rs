//! The messages and services that are generated from `csi.proto`.

include!("generated/csi.v1.rs");

pub(crate) type Reply<T> = Result<tonic::Response<T>, tonic::Status>;
