//! Decides whether a version may become the current version of its path. The decision is made when the publication is
//! applied. The same check also runs when the upload is opened, so that a client does not send gigabytes when its
//! precondition is already false.

use common::error::Kind;
use common::ids::VersionId;
use proto::error::ErrorCode;
use proto::rights::Rights;

use crate::core::refusal::Refusal;

/// The client's precondition on the path, checked at publication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    /// The path must have no file.
    pub(crate) if_absent: bool,
    /// The path's current version must be this one.
    pub(crate) if_version: Option<VersionId>,
    /// The path must have a file.
    pub(crate) if_present: bool,
}

impl Condition {
    /// Whether no state of the path can satisfy the condition.
    pub(crate) const fn contradicts_itself(self) -> bool {
        self.if_absent && (self.if_present || self.if_version.is_some())
    }
}

/// The entry at the path when the publication is decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    File(VersionId),
    /// Nothing; missing parents can be created.
    Nothing,
    /// A directory (or a bucket).
    Directory,
    /// An ancestor of the path is a file. Holds that file's path.
    BelowFile(String),
}

/// A version that is to become the current one of its path.
#[derive(Clone, Debug)]
pub(crate) struct Publication<'a> {
    pub(crate) path: &'a str,
    pub(crate) target: Target,
    pub(crate) condition: Condition,
}

/// Checks whether the version may be published. Returns the version that it replaces, if there is one.
/// Errors: why the version may not be published.
pub(crate) fn check_publication(publication: &Publication<'_>) -> Result<Option<VersionId>, Refusal> {
    let current = match &publication.target {
        Target::File(version) => Some(*version),
        Target::Nothing => None,
        Target::Directory => return Err(Refusal::is_a_directory(publication.path)),
        Target::BelowFile(file) => return Err(Refusal::not_a_directory(file)),
    };
    check_condition(publication.path, publication.condition, current)?;
    Ok(current)
}

/// Checks `condition` against `current`, the version at `path`.
/// Errors: the part of the condition that does not hold.
pub(crate) fn check_condition(path: &str, condition: Condition, current: Option<VersionId>) -> Result<(), Refusal> {
    match current {
        Some(version) if condition.if_absent => {
            Err(Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("{path} exists already, as version {version}")))
        }
        None if condition.if_present || condition.if_version.is_some() => Err(Refusal::new(
            Kind::NotFound,
            ErrorCode::Absent,
            format!("{path} has no file, and the request requires one"),
        )),
        Some(version) if condition.if_version.is_some_and(|wanted| wanted != version) => Err(Refusal::new(
            Kind::Conflict,
            ErrorCode::Version,
            format!("{path} is at version {version}, not at the version that the request requires"),
        )
        .hint("read the current version and decide again")),
        Some(_) | None => Ok(()),
    }
}

/// Checks `condition` for a caller who may not see the entry at `path`, without revealing its version (P9).
pub(crate) fn check_blind_condition(path: &str, condition: Condition, target: &Target) -> Result<(), Refusal> {
    if condition.if_version.is_some() {
        return Err(Refusal::needs_rights(path, Rights::READ));
    }
    if condition.if_absent && matches!(target, Target::File(_)) {
        return Err(Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("{path} already exists")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn publication(target: Target, condition: Condition) -> Publication<'static> {
        Publication { path: "/me/x", target, condition }
    }

    fn code(publication: &Publication<'_>) -> String {
        check_publication(publication).map_or_else(|refusal| refusal.code().to_owned(), |old| format!("{old:?}"))
    }

    #[test]
    fn conditions_are_checked_against_the_current_version() {
        let there = || Target::File(VersionId::new(7));
        let absent = Condition { if_absent: true, ..Condition::default() };
        let present = Condition { if_present: true, ..Condition::default() };
        let seven = Condition { if_version: Some(VersionId::new(7)), ..Condition::default() };
        let eight = Condition { if_version: Some(VersionId::new(8)), ..Condition::default() };
        assert_eq!(code(&publication(there(), Condition::default())), "Some(VersionId(7))");
        assert_eq!(code(&publication(there(), seven)), "Some(VersionId(7))");
        assert_eq!(code(&publication(there(), eight)), "E_VERSION");
        assert_eq!(code(&publication(there(), absent)), "E_EXISTS");
        assert_eq!(code(&publication(Target::Nothing, absent)), "None");
        assert_eq!(code(&publication(Target::Nothing, present)), "E_ABSENT");
        assert_eq!(code(&publication(Target::Nothing, seven)), "E_ABSENT");
        assert_eq!(code(&publication(Target::Directory, absent)), "E_IS_A_DIRECTORY");
        let below = Target::BelowFile("/me".to_owned());
        assert_eq!(code(&publication(below, absent)), "E_NOT_A_DIRECTORY");
    }
}
