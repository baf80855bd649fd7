//! The stable error codes. Their texts are defined only here.
//!
//! Codes travel as text, on the wire and in JSON, and scripts match them: a released code is never renamed or removed.
//! `client/cli/src/output/codes.rs` explains each one.

use std::fmt;

macro_rules! error_codes {
    ($($variant:ident = $text:literal,)+) => {
        /// The cause of an error. New releases add variants: code outside this workspace needs a wildcard arm.
        #[derive(Clone, PartialEq, Eq, Hash, Debug)]
        pub enum ErrorCode {
            $(#[doc = concat!("`", $text, "`")] $variant,)+
            /// A code from a newer build. It keeps its text, so that it can be shown and forwarded unchanged.
            Unknown(String),
        }

        impl ErrorCode {
            /// All codes that this build knows, sorted by their text.
            pub const ALL: &[ErrorCode] = &[$(Self::$variant,)+];

            /// The text of the code; `None` for [`ErrorCode::Unknown`].
            pub const fn known_text(&self) -> Option<&'static str> {
                match self {
                    $(Self::$variant => Some($text),)+
                    Self::Unknown(_) => None,
                }
            }
        }

        impl From<&str> for ErrorCode {
            fn from(text: &str) -> Self {
                match text {
                    $($text => Self::$variant,)+
                    _ => Self::Unknown(text.to_owned()),
                }
            }
        }
    };
}

error_codes! {
    Abandoned = "E_ABANDONED",
    Absent = "E_ABSENT",
    AccessKeyNotFound = "E_ACCESS_KEY_NOT_FOUND",
    AccessLimit = "E_ACCESS_LIMIT",
    Address = "E_ADDRESS",
    AttemptConflict = "E_ATTEMPT_CONFLICT",
    BadReceipt = "E_BAD_RECEIPT",
    BelowFloor = "E_BELOW_FLOOR",
    BlockCorrupt = "E_BLOCK_CORRUPT",
    BodyIncomplete = "E_BODY_INCOMPLETE",
    Bucket = "E_BUCKET",
    BucketExists = "E_BUCKET_EXISTS",
    BucketName = "E_BUCKET_NAME",
    BucketNotFound = "E_BUCKET_NOT_FOUND",
    BucketState = "E_BUCKET_STATE",
    Busy = "E_BUSY",
    Certificate = "E_CERTIFICATE",
    ChildEnded = "E_CHILD_ENDED",
    ChunkLength = "E_CHUNK_LENGTH",
    ChunkNotHere = "E_CHUNK_NOT_HERE",
    ChunkNotReadable = "E_CHUNK_NOT_READABLE",
    ChunkNotStored = "E_CHUNK_NOT_STORED",
    ClientVersion = "E_CLIENT_VERSION",
    Clock = "E_CLOCK",
    Clusters = "E_CLUSTERS",
    ClusterAlive = "E_CLUSTER_ALIVE",
    ClusterEpoch = "E_CLUSTER_EPOCH",
    ClusterExists = "E_CLUSTER_EXISTS",
    ClusterId = "E_CLUSTER_ID",
    ClusterName = "E_CLUSTER_NAME",
    ClusterNotFound = "E_CLUSTER_NOT_FOUND",
    ClusterRetired = "E_CLUSTER_RETIRED",
    ClusterSilent = "E_CLUSTER_SILENT",
    ClusterUnknown = "E_CLUSTER_UNKNOWN",
    ClusterUnreachable = "E_CLUSTER_UNREACHABLE",
    CommandUnknown = "E_COMMAND_UNKNOWN",
    Condition = "E_CONDITION",
    Config = "E_CONFIG",
    ConnectionsBusy = "E_CONNECTIONS_BUSY",
    ContentLost = "E_CONTENT_LOST",
    Copies = "E_COPIES",
    CopiesLost = "E_COPIES_LOST",
    Corrupt = "E_CORRUPT",
    Csrf = "E_CSRF",
    CursorExpired = "E_CURSOR_EXPIRED",
    Damaged = "E_DAMAGED",
    DataDir = "E_DATA_DIR",
    DataDirInUse = "E_DATA_DIR_IN_USE",
    DataKey = "E_DATA_KEY",
    DataPlane = "E_DATA_PLANE",
    Deadline = "E_DEADLINE",
    Declined = "E_DECLINED",
    DelegateConnections = "E_DELEGATE_CONNECTIONS",
    DelegateReceipt = "E_DELEGATE_RECEIPT",
    DelegateUnknown = "E_DELEGATE_UNKNOWN",
    DelegateUnreachable = "E_DELEGATE_UNREACHABLE",
    Demo = "E_DEMO",
    Denied = "E_DENIED",
    Different = "E_DIFFERENT",
    Digest = "E_DIGEST",
    DigestMismatch = "E_DIGEST_MISMATCH",
    DiskAbsent = "E_DISK_ABSENT",
    DiskBusy = "E_DISK_BUSY",
    DiskFailed = "E_DISK_FAILED",
    DiskFull = "E_DISK_FULL",
    DiskNotFound = "E_DISK_NOT_FOUND",
    DiskPending = "E_DISK_PENDING",
    Durability = "E_DURABILITY",
    EmptySource = "E_EMPTY_SOURCE",
    Exists = "E_EXISTS",
    Exposed = "E_EXPOSED",
    ExtensionNotAllowed = "E_EXTENSION_NOT_ALLOWED",
    FeatureLevel = "E_FEATURE_LEVEL",
    FileTooLarge = "E_FILE_TOO_LARGE",
    Fingerprint = "E_FINGERPRINT",
    Generation = "E_GENERATION",
    GrantExpired = "E_GRANT_EXPIRED",
    GrantInvalid = "E_GRANT_INVALID",
    GrantKeyUnknown = "E_GRANT_KEY_UNKNOWN",
    GrantRevoked = "E_GRANT_REVOKED",
    Group = "E_GROUP",
    GroupExists = "E_GROUP_EXISTS",
    GroupName = "E_GROUP_NAME",
    GroupNotFound = "E_GROUP_NOT_FOUND",
    GroupOwnsBuckets = "E_GROUP_OWNS_BUCKETS",
    Host = "E_HOST",
    Identity = "E_IDENTITY",
    Idle = "E_IDLE",
    Implausible = "E_IMPLAUSIBLE",
    Incomplete = "E_INCOMPLETE",
    Internal = "E_INTERNAL",
    Interrupted = "E_INTERRUPTED",
    IntoItself = "E_INTO_ITSELF",
    Invalid = "E_INVALID",
    IsADirectory = "E_IS_A_DIRECTORY",
    JoinToken = "E_JOIN_TOKEN",
    Key = "E_KEY",
    KeyExpired = "E_KEY_EXPIRED",
    KeyFromFuture = "E_KEY_FROM_FUTURE",
    KeyReused = "E_KEY_REUSED",
    KeyUnknown = "E_KEY_UNKNOWN",
    KvBucket = "E_KV_BUCKET",
    KvCondition = "E_KV_CONDITION",
    KvCrossSlot = "E_KV_CROSS_SLOT",
    KvKeyNotFound = "E_KV_KEY_NOT_FOUND",
    KvLost = "E_KV_LOST",
    KvNotANumber = "E_KV_NOT_A_NUMBER",
    KvNotReady = "E_KV_NOT_READY",
    KvOverflow = "E_KV_OVERFLOW",
    KvStoreNotFound = "E_KV_STORE_NOT_FOUND",
    LastAdmin = "E_LAST_ADMIN",
    Leased = "E_LEASED",
    LeaseLost = "E_LEASE_LOST",
    Limit = "E_LIMIT",
    Load = "E_LOAD",
    LocalFile = "E_LOCAL_FILE",
    LocalLink = "E_LOCAL_LINK",
    Locked = "E_LOCKED",
    LockLost = "E_LOCK_LOST",
    Login = "E_LOGIN",
    LoginDelayed = "E_LOGIN_DELAYED",
    MachineRunning = "E_MACHINE_RUNNING",
    MachineUnknown = "E_MACHINE_UNKNOWN",
    Malformed = "E_MALFORMED",
    ManifestHole = "E_MANIFEST_HOLE",
    MasterKey = "E_MASTER_KEY",
    MediaType = "E_MEDIA_TYPE",
    MemberKey = "E_MEMBER_KEY",
    Metadata = "E_METADATA",
    Method = "E_METHOD",
    Mount = "E_MOUNT",
    MountNotFound = "E_MOUNT_NOT_FOUND",
    MultipartNotFound = "E_MULTIPART_NOT_FOUND",
    NamesGroup = "E_NAMES_GROUP",
    NodesNeeded = "E_NODES_NEEDED",
    NodeDead = "E_NODE_DEAD",
    NodeKey = "E_NODE_KEY",
    NodeNeeded = "E_NODE_NEEDED",
    NodeNotDrained = "E_NODE_NOT_DRAINED",
    NodeNotFound = "E_NODE_NOT_FOUND",
    NodeRetired = "E_NODE_RETIRED",
    NodeUnfit = "E_NODE_UNFIT",
    NotADirectory = "E_NOT_A_DIRECTORY",
    NotAFile = "E_NOT_A_FILE",
    NotANode = "E_NOT_A_NODE",
    NotEmpty = "E_NOT_EMPTY",
    NotEnoughClusters = "E_NOT_ENOUGH_CLUSTERS",
    NotEnoughNodes = "E_NOT_ENOUGH_NODES",
    NotFound = "E_NOT_FOUND",
    NotInline = "E_NOT_INLINE",
    NotLoggedIn = "E_NOT_LOGGED_IN",
    NotResumable = "E_NOT_RESUMABLE",
    NotRunning = "E_NOT_RUNNING",
    NotSealed = "E_NOT_SEALED",
    NoCa = "E_NO_CA",
    NoCluster = "E_NO_CLUSTER",
    NoGateway = "E_NO_GATEWAY",
    NoHome = "E_NO_HOME",
    NoKey = "E_NO_KEY",
    NoLeader = "E_NO_LEADER",
    NoPlan = "E_NO_PLAN",
    NoProfile = "E_NO_PROFILE",
    NoRoute = "E_NO_ROUTE",
    NoSource = "E_NO_SOURCE",
    NoSpace = "E_NO_SPACE",
    Number = "E_NUMBER",
    OldConnection = "E_OLD_CONNECTION",
    OrderReplaced = "E_ORDER_REPLACED",
    OtherBucket = "E_OTHER_BUCKET",
    OutcomePending = "E_OUTCOME_PENDING",
    OutcomeUnknown = "E_OUTCOME_UNKNOWN",
    Output = "E_OUTPUT",
    OutputClosed = "E_OUTPUT_CLOSED",
    OverReservation = "E_OVER_RESERVATION",
    PageToken = "E_PAGE_TOKEN",
    Panic = "E_PANIC",
    Part = "E_PART",
    Partial = "E_PARTIAL",
    PartTooSmall = "E_PART_TOO_SMALL",
    Password = "E_PASSWORD",
    Path = "E_PATH",
    Pattern = "E_PATTERN",
    PortClosed = "E_PORT_CLOSED",
    Precondition = "E_PRECONDITION",
    Problems = "E_PROBLEMS",
    Process = "E_PROCESS",
    Profiles = "E_PROFILES",
    Protocol = "E_PROTOCOL",
    ProtocolVersion = "E_PROTOCOL_VERSION",
    Publish = "E_PUBLISH",
    Published = "E_PUBLISHED",
    PutShape = "E_PUT_SHAPE",
    Quota = "E_QUOTA",
    Range = "E_RANGE",
    ReadsBusy = "E_READS_BUSY",
    ReadOnly = "E_READ_ONLY",
    ReceiptForeign = "E_RECEIPT_FOREIGN",
    ReceiptForged = "E_RECEIPT_FORGED",
    ReceiptOrder = "E_RECEIPT_ORDER",
    RecoveryUnconfirmed = "E_RECOVERY_UNCONFIRMED",
    Refused = "E_REFUSED",
    Replicating = "E_REPLICATING",
    RequestsBusy = "E_REQUESTS_BUSY",
    RequestTimeout = "E_REQUEST_TIMEOUT",
    RequestTooLarge = "E_REQUEST_TOO_LARGE",
    RestoreIncomplete = "E_RESTORE_INCOMPLETE",
    Rights = "E_RIGHTS",
    Rotation = "E_ROTATION",
    Seal = "E_SEAL",
    SecondIncarnation = "E_SECOND_INCARNATION",
    Seed = "E_SEED",
    SessionLost = "E_SESSION_LOST",
    ShareEnded = "E_SHARE_ENDED",
    ShareNotFound = "E_SHARE_NOT_FOUND",
    SharePassword = "E_SHARE_PASSWORD",
    ShuttingDown = "E_SHUTTING_DOWN",
    Signature = "E_SIGNATURE",
    SizeMismatch = "E_SIZE_MISMATCH",
    SnapshotName = "E_SNAPSHOT_NAME",
    Source = "E_SOURCE",
    SourceChanged = "E_SOURCE_CHANGED",
    Sso = "E_SSO",
    SsoProvider = "E_SSO_PROVIDER",
    Start = "E_START",
    Starting = "E_STARTING",
    StateLost = "E_STATE_LOST",
    Store = "E_STORE",
    TicketExpired = "E_TICKET_EXPIRED",
    TicketForged = "E_TICKET_FORGED",
    TicketKey = "E_TICKET_KEY",
    TicketPurpose = "E_TICKET_PURPOSE",
    TicketRevoked = "E_TICKET_REVOKED",
    Tier = "E_TIER",
    TierExists = "E_TIER_EXISTS",
    TierHoldsFiles = "E_TIER_HOLDS_FILES",
    TierNotFound = "E_TIER_NOT_FOUND",
    TierReadOnly = "E_TIER_READ_ONLY",
    Tls = "E_TLS",
    TokenExpired = "E_TOKEN_EXPIRED",
    TokenRevoked = "E_TOKEN_REVOKED",
    TooLarge = "E_TOO_LARGE",
    TooMany = "E_TOO_MANY",
    TooManyChunks = "E_TOO_MANY_CHUNKS",
    TooManyEntries = "E_TOO_MANY_ENTRIES",
    TooManyLinks = "E_TOO_MANY_LINKS",
    TooManyUploads = "E_TOO_MANY_UPLOADS",
    TooSlow = "E_TOO_SLOW",
    Transport = "E_TRANSPORT",
    Unauthenticated = "E_UNAUTHENTICATED",
    Unreachable = "E_UNREACHABLE",
    Unsaved = "E_UNSAVED",
    Untrusted = "E_UNTRUSTED",
    UploadAborted = "E_UPLOAD_ABORTED",
    UploadEnded = "E_UPLOAD_ENDED",
    UploadForgotten = "E_UPLOAD_FORGOTTEN",
    UploadNotFound = "E_UPLOAD_NOT_FOUND",
    UploadOffset = "E_UPLOAD_OFFSET",
    UploadSealed = "E_UPLOAD_SEALED",
    UploadUnknown = "E_UPLOAD_UNKNOWN",
    Usage = "E_USAGE",
    UserExists = "E_USER_EXISTS",
    UserName = "E_USER_NAME",
    UserNotFound = "E_USER_NOT_FOUND",
    UserOwnsBuckets = "E_USER_OWNS_BUCKETS",
    Version = "E_VERSION",
    Versioned = "E_VERSIONED",
    VersionUnknown = "E_VERSION_UNKNOWN",
    WebhookExists = "E_WEBHOOK_EXISTS",
    WebhookInUse = "E_WEBHOOK_IN_USE",
    WebhookNotFound = "E_WEBHOOK_NOT_FOUND",
    WritesBusy = "E_WRITES_BUSY",
    WrongCluster = "E_WRONG_CLUSTER",
}

impl ErrorCode {
    /// The text of the code, for example `E_NO_LEADER`.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Unknown(text) => text,
            known => known.known_text().unwrap_or_default(),
        }
    }
}

impl From<String> for ErrorCode {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<ErrorCode> for String {
    fn from(code: ErrorCode) -> Self {
        code.as_str().to_owned()
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl PartialEq<&str> for ErrorCode {
    fn eq(&self, text: &&str) -> bool {
        self.as_str() == *text
    }
}

/// Compares a code's text, as carried in wire messages, with an [`ErrorCode`].
impl PartialEq<ErrorCode> for String {
    fn eq(&self, code: &ErrorCode) -> bool {
        self == code.as_str()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_codes_are_sorted_and_parse_from_their_text() {
        assert!(ErrorCode::ALL.is_sorted_by(|a, b| a.as_str() < b.as_str()));
        for code in ErrorCode::ALL {
            assert_eq!(&ErrorCode::from(code.as_str()), code);
        }
    }

    #[test]
    fn unknown_code_keeps_its_text() {
        let code = ErrorCode::from("E_OF_A_LATER_RELEASE");
        assert!(matches!(code, ErrorCode::Unknown(_)));
        assert_eq!(String::from(code), "E_OF_A_LATER_RELEASE");
    }
}
