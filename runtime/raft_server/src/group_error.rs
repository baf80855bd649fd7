//! Maps errors of a Raft group to RPC errors. Supernodes and clusters use the same error code for the same situation.

use common::error::Kind;
use consensus::Error;
use proto::error::{ErrorCode, RpcError};

/// Converts an error of the group into the error that the caller gets.
pub fn group_error(error: &Error) -> RpcError {
    let code = match error {
        Error::NotLeader { leader } => {
            return RpcError::not_leader(leader.as_ref().map(|leader| leader.control.clone()));
        }
        // The command changed nothing, so the caller can send it to the next leader. Callers do not know about epochs,
        // so they get `NotLeader`.
        Error::Stale { .. } => return RpcError::not_leader(None),
        Error::OutcomeUnknown => return RpcError::outcome_unknown(Kind::Retry),
        Error::Order { code, reason, hint } => return RpcError::new(error.kind(), code.clone(), reason).hint(*hint),
        Error::Retry { .. } | Error::Closed => ErrorCode::NoLeader,
        Error::BelowFloor { .. } => ErrorCode::BelowFloor,
        Error::Busy => ErrorCode::Busy,
        Error::TooLarge { .. } => ErrorCode::TooLarge,
        Error::Level { .. } => ErrorCode::FeatureLevel,
        Error::Full { .. } => ErrorCode::NoSpace,
        Error::Query { .. }
        | Error::Directory { .. }
        | Error::Encryption(_)
        | Error::Settings { .. }
        | Error::Refused { .. }
        | Error::OldVoter { .. }
        | Error::Retired { .. }
        | Error::Fatal { .. } => {
            tracing::error!(%error, "the group failed a request");
            // `Retry`, because another member may be able to answer.
            return RpcError::new(
                Kind::Retry,
                ErrorCode::Group,
                "the server cannot handle the request; see its log for the cause",
            );
        }
    };
    RpcError::new(error.kind(), code, error.to_string())
}

#[cfg(test)]
mod tests {
    use common::ids::Epoch;

    use super::*;

    #[test]
    fn leadership_errors_map_to_retryable_no_leader() {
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
    fn fatal_error_hides_its_reason_from_clients() {
        let shown = group_error(&Error::Fatal { reason: "a secret path".to_owned() });
        assert_eq!((shown.kind, shown.code.as_str()), (Kind::Retry, "E_GROUP"));
        assert!(!shown.message.contains("secret"));
    }
}
