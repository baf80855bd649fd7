//! The machines that run `dbfs server`: invitations, joining, and the renewal of certificates.
//!
//! The supernodes keep the CA. A machine joins with a [`JoinToken`], and from then on authenticates with its
//! [`MachineKey`], so it can renew certificates that have expired.

mod calls;
mod messages;
mod token;

pub use messages::{
    CertificateRequest, CheckIn, CheckedIn, Invitation, JoinRequest, Machine, MachineKey, Membership, Peer,
    ProcessInfo, ServerRole,
};
pub use token::JoinToken;
