//! Maps errors of a Raft group to RPC errors. Both tiers use the same code for the same situation.

use common::error::Kind;
use consensus::Error;
use proto::error::RpcError;

/// Converts an error of the group into the error that the caller gets.
pub fn group_error(error: &Error) -> RpcError {
    let code = match error {
        Error::NotLeader { leader } => {
            return RpcError::not_leader(leader.as_ref().map(|leader| leader.control.clone()));
        }
        // The command changed nothing, and callers do not know epochs: they can send it to the next leader.
        Error::Stale { .. } => return RpcError::not_leader(None),
        Error::OutcomeUnknown => return outcome_unknown(Kind::Retry),
        Error::Order { code, reason, hint } => return RpcError::new(error.kind(), code, reason).hint(*hint),
        Error::Retry { .. } | Error::Closed => "E_NO_LEADER",
        Error::Busy => "E_BUSY",
        Error::TooLarge { .. } => "E_TOO_LARGE",
        Error::Level { .. } => "E_FEATURE_LEVEL",
        Error::Full { .. } => "E_NO_SPACE",
        Error::Query { .. }
        | Error::Directory { .. }
        | Error::Settings { .. }
        | Error::Refused { .. }
        | Error::Fatal { .. } => {
            tracing::error!(%error, "the group failed a request");
            // `Retry`, because another member may be able to answer.
            return RpcError::new(Kind::Retry, "E_GROUP", "the server cannot handle the request; see its log for the cause");
        }
    };
    RpcError::new(error.kind(), code, error.to_string())
}

/// The code of [`outcome_unknown`].
pub const OUTCOME_UNKNOWN: &str = "E_OUTCOME_UNKNOWN";

/// The error for a command that may or may not have been applied. `kind` says whether the caller may repeat it.
pub fn outcome_unknown(kind: Kind) -> RpcError {
    RpcError::new(kind, OUTCOME_UNKNOWN, "the request may or may not have been carried out")
        .hint("check the result before you retry, or send the request with an idempotency key")
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    #[test]
    fn a_lost_leadership_is_one_error() {
        let lost = [
            Error::NotLeader { leader: None },
            Error::Stale { asked: Epoch::new(3) },
            Error::Retry { reason: "an election".to_owned() },
            Error::Closed,
        ];
        for error in lost {
            let shown = group_error(&error);
            assert!(shown.code == "E_NO_LEADER" && shown.kind.is_passing(), "{error:?}: {shown:?}");
            // Clients retry only these two kinds automatically.
            assert!(matches!(shown.kind, Kind::NotLeader | Kind::Retry), "{error:?}: {shown:?}");
        }
    }

    #[test]
    fn a_broken_member_keeps_its_reasons_to_itself() {
        let shown = group_error(&Error::Fatal { reason: "a secret path".to_owned() });
        assert_eq!((shown.kind, shown.code.as_str()), (Kind::Retry, "E_GROUP"));
        assert!(!shown.message.contains("secret"));
    }
}
