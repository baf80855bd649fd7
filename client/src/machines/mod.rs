//! The machines that run `dbfs server`: invitations, joining, the renewal of certificates, and settings.
//!
//! The supernodes keep the CA. A machine joins with a [`JoinToken`], and from then on authenticates with its
//! [`MachineKey`], so it can renew certificates that have expired.

mod calls;
mod messages;
mod settings;
mod token;

pub use messages::{
    CertificateRequest, CheckIn, CheckedIn, Dismissals, Invitation, InvitationTerms, JoinRequest, Machine,
    MachineChange, MachineKey, Membership, OpenInvitation, Peer, PlannedCluster, ProcessInfo, ServerRole,
};
pub use token::JoinToken;
