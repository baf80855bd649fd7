//! The meaning of each error code, with its exit status and a hint. `dbfs explain CODE` prints them.

use proto::error::ErrorCode;

use crate::output::failure::{Exit, Failure};

#[derive(Clone, Debug)]
pub(crate) struct Explanation {
    pub(crate) code: ErrorCode,
    /// The exit status of a command that fails with this code. The status may differ if only some items failed.
    pub(crate) exit: Exit,
    /// The meaning of the code.
    pub(crate) text: &'static str,
    /// The default hint, used if a failure has none of its own. May be empty.
    pub(crate) hint: &'static str,
}

macro_rules! codes {
    ($($code:ident, $exit:ident, $text:literal, $hint:literal;)*) => {
        /// Returns `None` for a code from a newer build. Every known code needs a row below, or the match does not
        /// compile.
        fn explain(code: &ErrorCode) -> Option<Explanation> {
            let (exit, text, hint) = match code {
                $(ErrorCode::$code => (Exit::$exit, $text, $hint),)*
                ErrorCode::Unknown(_) => return None,
            };
            Some(Explanation { code: code.clone(), exit, text, hint })
        }
    };
}

codes! {
    Abandoned, Unavailable, "The upload was idle for too long, so the cluster abandoned it. No file was created.", "run the command again";
    Absent, NotFound, "There is no file to replace or update at this path. It may have been deleted or moved in the \
        meantime.", "check the path with `dbfs stat`; `dbfs upload` creates a file";
    AccessKeyNotFound, NotFound, "No access key has this id, or the key belongs to another user.",
        "`dbfs key list` shows your keys";
    AccessLimit, Full, "A limit on buckets, snapshots, groups, grants, access keys or share links is reached. A listing \
        also fails if you hold too many grants below its path. The message names the limit.",
        "remove the items that are no longer needed; one grant to a group can replace many grants to users";
    Address, Unavailable, "A configured address cannot be used: another process listens on it, or it does not \
        belong to this machine. A join fails with exit status 6 if the address is taken or is a loopback address.",
        "find the process with `ss -ltnp`, or configure another address";
    AttemptConflict, Conflict, "A node already holds different data for this attempt to write a chunk, and rejected the new data. The client sends the chunk again as a new attempt.", "";
    BadReceipt, Integrity, "A node's receipt does not match the data that the client sent. The client sends the \
        chunk to other nodes.", "if it happens again, check the memory and the network of that node";
    BelowFloor, Unavailable, "A server's metadata has not reached the lowest feature level at which the server answers \
        requests. New and upgraded groups pass through this state.",
        "run the command again; if it lasts, start a majority of the group's voters, and upgrade or stop older members";
    BlockCorrupt, Integrity, "A block of stored data failed its checksum. Readers use another copy.", "if it \
        happens more than once on one node, replace its disk";
    BodyIncomplete, Usage, "The body of an HTTP request ended early. No file was created or replaced.",
        "send the file again, or continue the resumable upload";
    Bucket, Usage, "Buckets cannot be moved or deleted like directories.",
        "move or delete the files in the bucket instead, or use `dbfs bucket delete`";
    BucketExists, Conflict, "A bucket already has this name. All users share one set of bucket names.",
        "choose another name";
    BucketName, Usage, "The bucket name is invalid.",
        "use lower-case letters, digits, '-', '_' and '.', beginning with a letter or digit";
    BucketNotFound, NotFound, "No bucket has this name, or you may not change it.",
        "`dbfs bucket list` shows the buckets and their owners";
    BucketState, Conflict, "The bucket's settings do not allow this change. Object lock needs versioning, and neither can be turned off once object lock is on.",
        "`dbfs bucket list` shows the settings";
    Busy, Unavailable, "A server is overloaded and rejected the request. The command has already waited \
        and retried.", "run the command later, or with fewer files at once (-j)";
    Certificate, Denied, "A process presented no certificate, or a certificate for a different cluster.",
        "issue an identity for its cluster with `dbfs cert issue`";
    ChildEnded, Other, "A process of the local installation exited. The message shows the end of its log; the \
        whole log is in the installation's logs directory.", "fix the cause and run `dbfs up` again; no \
        stored data is lost";
    ChunkLength, Usage, "The chunk size differs from the size that the upload started with.", "upload the file \
        from the beginning with --no-resume";
    ChunkNotHere, NotFound, "A node is missing a copy of a chunk. Readers use \
        another copy.", "";
    ChunkNotReadable, Unavailable, "No copy of a chunk can be read at the moment. Two nodes that hold its \
        copies may be down, or its S3 tier may be failing.", "`dbfs placement PATH` shows where the chunks are, and \
        `dbfs status` shows the nodes and tiers that are down";
    ChunkNotStored, Unavailable, "A chunk could not be stored on any of the assigned nodes, despite retries.", "check with `dbfs \
        status` that at least two live nodes of the cluster have free space";
    ClientVersion, Usage, "This small file is stored inline on the supernodes, and the client is too old to read inline files.", "upgrade the client to the servers' version";
    Clock, Conflict, "The clock of a joining machine differs from that of the supernodes by more than 5 minutes.",
        "correct the clock, for example with `timedatectl set-ntp true`";
    Clusters, Usage, "A bucket must use at least one cluster, and cannot use more clusters than exist. Retired and \
        draining clusters do not count.",
        "`dbfs status` shows the clusters";
    ClusterAlive, Conflict, "Only a lost or drained cluster can be retired. This cluster still reports to the \
        supernodes and is not drained. A restore or recovery fails with this code if members of the Raft group are \
        running. So does `webhook resume` in a trial restore.",
        "move its files to other clusters first: `dbfs cluster drain NAME --wait`";
    ClusterEpoch, Unavailable, "A former leader of a cluster sent a report to the supernodes. No action is needed.", "";
    ClusterExists, Conflict, "Another cluster is registered under this name. The cluster was probably bootstrapped twice.", "give the new cluster another name, or restore the data of the old one";
    ClusterId, Usage, "A request contains an invalid cluster id. The sender runs an incompatible version.", "";
    ClusterName, Conflict, "The cluster is registered under another name, and clusters cannot be renamed.",
        "restore the old value of chunkserver.cluster";
    ClusterNotFound, NotFound, "No cluster has this name.", "`dbfs status` shows all clusters";
    ClusterRetired, Conflict, "An administrator retired the cluster. The supernodes reject all its requests.", "create a new cluster under another name";
    ClusterSilent, Unavailable, "A cluster did not commit an administrator's command in time, or the cluster of a \
        resumable upload does not answer. It may have no leader.",
        "check `dbfs status`, then run the command again";
    ClusterUnknown, Unavailable, "The cluster has not registered with the supernodes yet. It normally registers within seconds, with its next heartbeat.", "check chunkserver.supernodes in the configuration of its nodes";
    ClusterUnreachable, Unavailable, "The cluster of an upload has failed, and the upload could not start again in \
        another cluster, for example because its input cannot be read twice. Nothing was stored.", "repeat the upload";
    CommandUnknown, Other, "A member of a Raft group found an unknown command in the log. The members' versions are too far apart.", "install the same version on all members";
    Condition, Usage, "The conditions of the request contradict each other: they require both that the file exists and that it does not.", "";
    Config, Usage, "The configuration is invalid. The message names the file, the line and the key.", "`dbfs \
        config-defaults` lists every key with its default";
    ConnectionsBusy, Unavailable, "The node has reached its connection limit.", "run the command later, \
        or with fewer files at once (-j)";
    ContentLost, Integrity, "The file has a name, but no cluster or tier has all of its content. Repeating the command \
        does not help.", "upload the file again; `dbfs heal status --files` lists all lost files";
    Copies, Usage, "The requested number of copies is out of range.", "choose a number from 1 to 5";
    CopiesLost, Unavailable, "The upload was aborted because copies of its chunks were lost. Either nodes failed \
        faster than the client could resend the chunks, or a chunk has no readable copy and came from a stream, which \
        cannot be read again.", "`dbfs status` shows the missing nodes; run the command again \
        once they are back";
    Corrupt, Integrity, "The content does not match its digest. No corrupt data was delivered. If it happens \
        again, stored data and metadata disagree.", "keep the cluster's data directories and report this";
    Csrf, Denied, "A request with a session cookie did not come from the gateway's own pages.",
        "use the console, or authenticate with an access key";
    CursorExpired, Conflict, "The change feed no longer has all changes after the cursor, or the cursor is from another \
        bucket, from before the feed was turned off, or from before a restore.", "take a new cursor, list the path \
        again, and continue from that cursor";
    Damaged, Integrity, "Parts of a file cannot be read from any node. With `--skip-damaged` the readable parts were saved beside the target, with zeros in the missing ranges.", "`dbfs placement PATH` shows the nodes with \
        copies; start those that are down, then run the command again";
    DataDir, Usage, "The data directory is damaged, or belongs to another installation, cluster or role. Nothing was \
        changed.", "check data_dir in the configuration: each process needs its own directory";
    DataDirInUse, Conflict, "Another process uses the data directory. This process exited without changing anything.", "stop the other process, or configure another data_dir";
    DataKey, Integrity, "Both copies of an encrypted directory's data key are damaged or missing, so its data cannot be \
        read.", "restore the file data-key from a copy of the directory, or replace the directory as if its disk had failed";
    DataPlane, Unavailable, "The connection to a node broke during a transfer. The client tries another node \
        or copy.", "";
    Deadline, Unavailable, "The server did not finish the request in time. The request may still be applied.",
        "run the command again: a repeated request is applied only once";
    Declined, Other, "You answered no, so the command did nothing.", "";
    DelegateConnections, Unavailable, "A node has reached its limit of connections to other nodes.", "run the \
        command again later";
    DelegateReceipt, Unavailable, "The receipt from the node that stores the second copy does not match the data that was sent. The client sends the chunk to other nodes.", "";
    DelegateUnknown, Unavailable, "A node does not yet know the address of the node for the second copy. It learns \
        the address with its next heartbeat.", "";
    DelegateUnreachable, Unavailable, "A node cannot reach the node for the second copy. The client sends the \
        chunk to other nodes.", "if it happens again, check the network between the nodes";
    Demo, Other, "A check in the demo failed. The message shows the expected and the actual result.", "run it with --keep to preserve its directory and logs";
    Denied, Denied, "You are logged in but do not have permission: you or your access key lack a right at this \
        path, or the command is for administrators.",
        "`dbfs whoami` shows your login, and `dbfs grant explain PATH` shows your rights";
    Different, Other, "`dbfs check` found differences between the local and the remote files.",
        "`dbfs sync` with --checksum makes one side equal to the other";
    Digest, Usage, "A request contains an invalid digest. The sender runs an incompatible version.", "";
    DigestMismatch, Integrity, "The content does not match its Content-MD5, or the digests of its chunks. Nothing was \
        stored.", "if it happens again, check the memory of this machine";
    DiskAbsent, Unavailable, "A recovery cannot be confirmed, because some disks have not reported their chunks.",
        "start their nodes and mount them; if they are destroyed, confirm with --force";
    DiskBusy, Unavailable, "A disk has too many pending operations. The client tries another node.", "";
    DiskFailed, Unavailable, "A disk failed to read or write, and its node stores no new data on it. Other \
        copies are used.", "`dbfs status` shows the disk; replace it";
    DiskFull, Full, "A disk is full. The client tries another node.", "delete files or add nodes";
    DiskNotFound, NotFound, "The node has no disk in this directory.", "`dbfs node info` shows the disks of a node";
    DiskPending, Unavailable, "A node has not confirmed a change of its disks in time. The node may be stopped, or unable to use the directory.", "check `dbfs status` and the node's log, then run the command again";
    Durability, Usage, "With fewer than three nodes per cluster or fewer than three supernodes, DBFS cannot \
        keep two copies of each chunk and a Raft majority while one machine is down.", "use --durability reduced if \
        you accept that; receipts and `dbfs status` will show it";
    EmptySource, Conflict, "The source of `dbfs sync --delete` has no selected files. Nothing was changed.",
        "check the source, its mount and the filters; to empty the destination, use `dbfs delete -r` or `rm -r`";
    Exists, Conflict, "Something already exists at the target.", "choose another name, or replace a file with \
        --replace";
    Exposed, Denied, "Other users of this machine can read a file or directory with private keys, passwords or \
        tokens. The message shows how to fix the permissions.", "replace the secrets too if somebody may have \
        read them";
    ExtensionNotAllowed, Usage, "The bucket does not accept files with this extension.",
        "`dbfs bucket list` shows the allowed extensions";
    FeatureLevel, Usage, "The request needs a feature that the group cannot use yet, because some members run \
        an older version.", "upgrade every member; the group then enables the feature";
    FileTooLarge, Usage, "The file exceeds the bucket's size limit for one file. No file was created or replaced.",
        "`dbfs bucket list` shows the limit";
    Fingerprint, Denied, "The server presents a CA certificate with an unexpected fingerprint. The installation was \
        recreated, or the connection is being intercepted.", "compare the fingerprint with `dbfs cert fingerprint` on \
        a server before you continue";
    Generation, Conflict, "The cluster was rebuilt after the upload began.", "upload the file from the \
        beginning with --no-resume";
    GrantExpired, Unavailable, "The access grant for a chunk has expired. The client requests a new one.", "";
    GrantInvalid, Denied, "A node rejected the access grant for a chunk. The grant is forged, or was issued for another node or operation.", "";
    GrantKeyUnknown, Unavailable, "A node cannot verify the access grant for a chunk yet. The node has just started, or cannot reach a supernode. The client tries again.", "";
    GrantRevoked, Denied, "A node aborted a transfer because the login or access key was revoked.", "log in again with `dbfs login`";
    Group, Unavailable, "A member of a Raft group cannot answer: its disk, its database or a query failed.",
        "see the log of the server";
    GroupExists, Conflict, "A group of users already has this name.",
        "choose another name, or add members with `dbfs group add`";
    GroupName, Usage, "The group name is invalid.",
        "use lower-case letters, digits, '-', '_' and '.', beginning with a letter or digit";
    GroupNotFound, NotFound, "No group of users has this name.",
        "`dbfs group list` shows all groups to an administrator";
    GroupOwnsBuckets, Conflict, "A group cannot be deleted while it owns a bucket or a key-value store.",
        "delete each bucket with `dbfs bucket delete NAME`, or transfer it with `dbfs bucket set NAME --owner OWNER`";
    Host, Usage, "The gateway does not serve the host name in the request.",
        "use the gateway's URL, or add the name to its configuration";
    Identity, Other, "The identity (ca.pem, node.pem, node.key) is missing, unreadable, damaged, or for \
        another role or cluster.", "create an identity with `dbfs cert issue`; only the server's user may read \
        node.key";
    Idle, Unavailable, "A connection was closed because it was idle. The client opens a new one.", "";
    Implausible, Denied, "A member of a group rejected a message that a correct member never sends. The sender is not a voter, or named a term or a log index that the group cannot have reached.", "check whether that member's certificate was stolen or copied";
    Incomplete, Conflict, "A write of the file's content was refused, so the file cannot replace another one, or be \
        copied or moved to another bucket.", "write the file again; a download gets the part that was stored";
    Internal, Other, "An internal error occurred. This is a bug.", "report it with the request id \
        and the log of the server";
    Interrupted, Interrupted, "Ctrl-C or a signal interrupted the command. Completed files are kept. A large upload or a \
        download resumes when you run the same command again.", "";
    IntoItself, Usage, "A file or directory cannot be moved or copied into itself.", "";
    Invalid, Usage, "The request is invalid and can never succeed. The message states why.", "";
    IsADirectory, Conflict, "The path is a directory, but the command needs a file.", "name a file in it, or \
        end the destination with / to put something into it";
    JoinToken, Denied, "The join token is wrong, used, expired or from another installation. The message says which.",
        "create a new token with `dbfs invite`";
    Key, Usage, "A request contains an invalid idempotency key. The sender runs an incompatible version.", "";
    KeyExpired, Usage, "The upload began so long ago that the servers no longer know its idempotency key. They refuse \
        a retry, because it could store the file twice.", "run the command again with --no-resume";
    KeyFromFuture, Usage, "The upload's idempotency key has a creation time that is ahead of the servers' clock. The \
        key is from another installation, or the installation was restored from an older state.",
        "run the command again with --no-resume";
    KeyReused, Conflict, "The upload's idempotency key belongs to an upload to another path.", "run the command again \
        with --no-resume";
    KeyUnknown, Unavailable, "The server does not yet know the key that signed the token.", "run the command \
        again; if it still fails, log in again";
    KvBucket, Conflict, "The name belongs to a key-value store. A store holds no files, and bucket commands cannot \
        delete it.", "use `dbfs kv`, or choose a bucket";
    KvCondition, Conflict, "The key already exists or does not have the expected value, so the conditional write \
        changed nothing.",
        "read the current value with `dbfs kv get`";
    KvCrossSlot, Usage, "The keys of an atomic batch belong to different hash slots.",
        "give them the same hash tag, as in {user1}.name and {user1}.mail";
    KvKeyNotFound, NotFound, "The store has no such key. The key may have expired.", "`dbfs kv scan` shows the keys";
    KvLost, Integrity, "A shard of the key-value store has lost the data of most of its replicas. Retrying does not help.",
        "an administrator runs `dbfs kv rebuild STORE`, `dbfs backup restore DIR --kv STORE` or `dbfs kv reset STORE`";
    KvNotANumber, Usage, "The value cannot be incremented, because it is not a decimal number.",
        "set it to a number with `dbfs kv put`";
    KvNotReady, Unavailable, "The key-value store is starting, or too few of its replicas have joined.",
        "`dbfs kv info` shows the replicas; start the nodes that are down";
    KvOverflow, Usage, "The result of the increment does not fit into 64 bits. The value is unchanged.", "";
    KvStoreNotFound, NotFound, "No key-value store has this name, or you have no right in it.",
        "`dbfs kv list` shows your stores, and `dbfs kv list --dropped` those that you can restore";
    LastAdmin, Conflict, "This is the last enabled administrator. Without one, nobody could manage users.", "create or \
        enable another administrator first";
    Leased, Conflict, "A mount holds an exclusive lease on the directory, or a lock on the file.", "make the change \
        through that mount, or unmount it; `dbfs lease list` shows it, and `dbfs lease break` ends its lease";
    LeaseLost, Conflict, "The mount's lease was broken, or expired and was taken over.", "mount the directory again";
    Limit, Usage, "The request has a page size of zero, or a replication limit below 1 MiB/s. Or it exceeds a limit \
        on machines, invitations or the members of a group.", "use a value within the limit";
    Load, Other, "A chunkserver cannot measure the load of its machine. The leader uses the last known load.",
        "see the chunkserver's log";
    LocalFile, Other, "A local file cannot be read or written. The message names the file and the reason.",
        "";
    LocalLink, Conflict, "A download did not follow a symbolic link, because the link could lead out of the \
        destination.",
        "remove the link, or name the path that it points to as the destination";
    Locked, Conflict, "The snapshot is locked, or the version is protected by object lock: its retention has not \
        ended, or it has a legal hold.", "wait for the retention to end, or change the lock through the S3 API";
    LockLost, Conflict, "A change of a mount relied on a lock that was broken, or expired and was taken over.",
        "release the lock, and take it again";
    Login, Denied, "The user name or the password is wrong, the access key is wrong, expired or revoked, or the \
        user is disabled. Logins are delayed after several failures.",
        "check the name and the password, or the access key";
    LoginDelayed, Unavailable, "Too many wrong passwords were given for this account or from this address. The next login is delayed. On a machine where the account has logged in before, the delay is only seconds.", "run the command again later";
    MachineRunning, Conflict, "This machine has a disk or a copy of the data directory of another machine, which is \
        still running.", "use other disks; to move the machine, stop it at its old place first";
    MachineUnknown, Denied, "The supernodes do not know this machine's secret. The machine was removed or replaced, or it \
        joined after the backup that was restored.", "join it again with a token from `dbfs invite`";
    Malformed, Usage, "A server received data that is not a valid protocol message.", "check whether another \
        program connects to its port";
    ManifestHole, Integrity, "The list of the file's chunks is incomplete. The file cannot be read.", "keep \
        the cluster's data directories and report this";
    MediaType, Usage, "The HTTP request has a Content-Type that this route does not accept.",
        "/openapi.json lists the type for each route";
    MemberKey, Denied, "A process claims to be a member of a Raft group, but its key differs from the key registered for that member.", "start it with its original identity, or with an empty data directory";
    MasterKey, Usage, "The master key cannot be read, or is not the one that the data or backup is encrypted with. The \
        data is intact.", "supply that key with encryption.key_file or encryption.key_command, or with --key-file; a key \
        file can hold several keys";
    Metadata, Usage, "The file's metadata has too many entries, a key or value is too long, or a reserved key is \
        misused. Keys that begin with `dbfs.` are reserved.", "use fewer or shorter --meta values";
    Method, Usage, "The route does not support this HTTP method.",
        "/openapi.json lists the methods of each route";
    Mount, Other, "The directory cannot be mounted or unmounted. The message states the reason.", "";
    MountNotFound, NotFound, "No mount has this id, or holds a lease or a lock at this path.",
        "`dbfs lease list` shows the mounts";
    MultipartNotFound, NotFound, "The multipart upload does not exist. It may have been completed or aborted, or it has expired.",
        "start a new multipart upload";
    NamesGroup, Unavailable, "A cluster is registered with a different names group (Raft group of supernodes). This \
        supernode probably lost its data and founded a second group.",
        "stop the supernode, empty its data_dir, and start it with the other supernodes in `join`, or restore its data";
    NodesNeeded, Conflict, "The other nodes of the cluster are too few, or too full, to take over this node's data. \
        Or no cluster has a node for each fragment of an erasure code.", "add a node first";
    NodeDead, Conflict, "The node is dead, so nothing can be read from it. Its chunks are copied from other nodes.",
        "`dbfs heal status` shows the progress; `dbfs node decommission` retires the node";
    NodeKey, Denied, "The key in the node's identity_dir differs from the key that the cluster has registered for the node.", "restore the old identity; if it is lost, an administrator can accept the new key with `dbfs node accept-key`";
    NodeNeeded, Conflict, "The node is still needed: it holds copies, is a voter, or is the leader.", "drain it first: \
        `dbfs node drain --wait`";
    NodeNotDrained, Conflict, "The drain of the node or cluster was cancelled while the command waited for it.", "run `dbfs node drain` again";
    NodeNotFound, NotFound, "No node has this name.", "`dbfs node ls` shows all nodes";
    NodeRetired, Conflict, "An administrator retired the node permanently.", "to use its machine again, start a new node \
        with empty directories";
    NodeUnfit, Conflict, "The node cannot currently become a voter or the leader of its group.", "`dbfs status` shows the state of the \
        members";
    NotADirectory, Conflict, "A file exists where the path needs a directory.", "choose another path, or \
        move the file";
    NotAFile, Usage, "The path is a directory or a bucket, but the command needs a file.", "name a file in \
        it, or use -r if the command has that option";
    NotANode, Denied, "A process claims to be a node, but the cluster has no such node. Its data directory \
        belongs to another installation.", "start the process with its own data directory, or with an empty \
        one";
    NotEmpty, Conflict, "The directory is not empty, or the bucket still has files, history or trash.",
        "use -r to delete a directory with all its content";
    NotEnoughClusters, Unavailable, "The upload stored nothing, because the bucket uses synchronous replication and \
        too few clusters are available, or only one site's supernodes answer. `dbfs cluster drain` also fails with \
        this code (exit status 6) if too few clusters would remain.",
        "start or add a cluster, or change --clusters or --cluster-ack with `dbfs bucket set`";
    NotEnoughNodes, Unavailable, "The cluster has too few live nodes with free space for the required \
        copies.", "`dbfs status` shows the nodes; start those that are down, or add some";
    NotFound, NotFound, "Nothing exists at this path, or you do not have permission to see it. Paths have the form \
        /bucket/dir/name.", "`dbfs list` shows your files, and `dbfs grant explain PATH` shows your rights";
    NotInline, Full, "The file cannot be stored inline on the supernodes: it is too large, its bucket requires more copies, or inline storage is full. The client stores it in a cluster.", "";
    NotLoggedIn, Denied, "The command needs a login.", "run `dbfs login HOST:PORT`, or set DBFS_USER and \
        DBFS_PASSWORD";
    NotResumable, Usage, "The interrupted upload cannot be resumed: it was aborted, is too old, or the local \
        file has changed.", "upload the file from the beginning with --no-resume";
    NotRunning, NotFound, "No local installation runs in this directory.", "`dbfs up` starts one; --data \
        names its directory";
    NotSealed, Conflict, "The outcome of an unfinished upload was requested.", "";
    NoCa, Denied, "The server does not present its CA certificate, so there is no fingerprint to compare. Or the \
        supernodes cannot issue certificates until `dbfs cert upload` gives them the CA.",
        "copy ca.pem from the installation and name it with --ca";
    NoCluster, Unavailable, "No cluster accepts the file: none has registered, or each lacks a leader, live \
        nodes or space.", "`dbfs status` shows the reason for each cluster";
    NoGateway, Unavailable, "No gateway is running, so a share link, a browser login or an S3 client would have no address.",
        "start one with `dbfs gateway`, or name its address with --gateway URL";
    NoHome, Other, "The command needs a home directory, but HOME is not set.", "set HOME";
    NoKey, Unavailable, "The names group has no signing key yet. It creates one within seconds of its first start.", "run the command again";
    NoLeader, Unavailable, "A Raft group has no leader. An election takes a few seconds and needs a majority \
        of the group's voters. The command has already retried.", "`dbfs status` shows the members; start the \
        voters that are down";
    NoPlan, Unavailable, "The cluster found no node for a chunk. The client asks again.", "`dbfs status` \
        shows the nodes of the cluster";
    NoProfile, Usage, "No profile has this name, or no profile exists yet.", "`dbfs up` starts an installation on \
        this machine; `dbfs login HOST:PORT` connects to an existing one";
    NoRoute, Unavailable, "The client reads through its home cluster, which cannot fetch the file. Either no copy is \
        within chunkserver.cache.hops_max links, or the clusters with a copy do not answer.", "`dbfs cluster links` \
        shows the links, and `dbfs status` shows the clusters";
    NoSource, NotFound, "A chunk cannot be repaired, because no node has a copy of it.", "`dbfs heal status` \
        shows the damaged chunks";
    NoSpace, Full, "The disks of the cluster, or of the nodes that could store a copy, are full.", "delete \
        files and wait until their space is reclaimed, or add nodes";
    Number, Usage, "A number in the request is out of range.", "";
    OldConnection, Unavailable, "A connection was closed because of its age. The client opens a new one.", "";
    OrderReplaced, Conflict, "Another command reached the cluster at the same time, during a rolling upgrade.",
        "run the command again";
    OtherBucket, Usage, "Renames, restores and server-side copies work only within one bucket, because each bucket \
        has its own owner and quota.", "use `dbfs mv` or `dbfs cp`, which stream the data between buckets";
    OutcomePending, Unavailable, "The file is stored, but its cluster does not know yet whether the \
        supernodes published it.", "run the same command again: it checks the outcome";
    OutcomeUnknown, Unavailable, "The client could not learn whether an upload was published, or whether a write to a \
        key-value store was applied. The change took effect completely or not at all.", "run the same upload again: \
        it checks the outcome and does not store the file twice; in a key-value store, read the key before you \
        write it again";
    Output, Other, "The command cannot write to stdout.", "";
    OutputClosed, Ok, "The process that reads the output, such as `head`, exited first. The command exits silently.", "";
    OverReservation, Full, "The upload sent more bytes than the quota allowed when it began, but there is room for \
        them by now, or the supernodes could not name the limit. Nothing was stored.",
        "`dbfs quota list PATH` shows the limits; free space, then upload the file again";
    PageToken, Usage, "The page token does not belong to this listing.", "start the listing again";
    Panic, Other, "A server or this command panicked. This is always a bug.", "report it with the message and the log of the server";
    Part, Usage, "A part that the request names was not uploaded, was replaced, or is out of order.",
        "list the parts, and complete the upload again";
    Partial, Partial, "Some items succeeded and others failed. The command lists both, with the reason for \
        each failure.", "";
    PartTooSmall, Usage, "Every part of a multipart upload except the last must have at least 5 MiB.",
        "use larger parts";
    Password, Denied, "The user name or the password is wrong, the user is disabled, or a new password is too \
        short.", "check the name and the password, or choose a longer password";
    Path, Usage, "The remote path is invalid. A valid path begins with / and a bucket. Each component has 1 to 255 \
        bytes, is neither . nor .., and has no control characters.", "write /bucket/dir/name";
    Pattern, Usage, "The pattern is invalid. Patterns have *, ?, ** and [a-z]; a backslash escapes the next \
        character.", "";
    PortClosed, Conflict, "The supernodes cannot connect to ports of a joining machine. The token is still unused.",
        "open the ports in the firewall, or name a reachable address with --address";
    Precondition, Conflict, "A precondition in the headers of an HTTP request does not hold. Nothing was changed.",
        "read the current state and decide again";
    Problems, Other, "`dbfs doctor` or `dbfs status --check` found problems. `dbfs doctor` prints a fix for each \
        one. `dbfs status --check` exits with status 5 if the installation is unavailable. `dbfs erasure status \
        --wait` fails with this code if a conversion cannot continue.", "";
    Process, Other, "A process cannot be started, or failed while it ran. The message states why.", "";
    Profiles, Other, "The profile file is damaged, or a newer build wrote it. It was not changed.", "move the \
        file away and log in again";
    Protocol, Usage, "A server sent a message that this build cannot interpret. The versions of client and \
        server may be too far apart.", "compare `dbfs version` on both machines";
    ProtocolVersion, Usage, "The versions of client and server are too far apart.", "install versions that \
        differ by at most one";
    Publish, Unavailable, "The supernodes sent an invalid answer to a cluster. The cluster asks again.", "";
    Published, Conflict, "The upload cannot be aborted, because its file is already published.", "delete the \
        file instead";
    PutShape, Usage, "The blocks of a chunk are inconsistent. The sender runs an incompatible version.", "";
    Quota, Full, "The write would exceed the quota of a directory, of the bucket or of its owner. The last two also \
        count earlier versions, unfinished uploads and strict trash.",
        "`dbfs quota list PATH` shows the limits; delete files, run `dbfs trash empty /BUCKET` if strict trash holds \
        the space, or ask the bucket's owner for more room";
    Range, Usage, "The requested byte range is outside the file.",
        "check the size of the file with a HEAD request";
    ReadOnly, Denied, "The path is in a snapshot, which cannot be changed or shared. Nothing was changed.",
        "use the path without @NAME; `dbfs snapshot restore` brings files back";
    ReadsBusy, Unavailable, "The node has too many concurrent reads. The client uses another copy, or \
        retries.", "";
    ReceiptForeign, Denied, "The request to finish an upload contains chunks of another upload.", "";
    ReceiptForged, Denied, "The request to finish an upload contains a receipt that no node of the cluster \
        issued.", "";
    ReceiptOrder, Usage, "The request to finish an upload has missing or misordered chunks.", "";
    RecoveryUnconfirmed, Conflict, "A group was restored or recovered, and the command must wait until an administrator \
        has confirmed the result.", "review it with `dbfs backup report`, then run `dbfs backup confirm`";
    Refused, Conflict, "The file was stored, but the supernodes refused to publish it. The message states why. \
        Its space is reclaimed.", "";
    Replicating, Unavailable, "The supernodes delay the publication of a file until all of its clusters have it. Only \
        clusters receive this code. No action is needed.", "";
    RequestsBusy, Unavailable, "The connection to the node has too many concurrent requests.", "run the \
        command again later";
    RequestTimeout, Unavailable, "The client sent its HTTP request too slowly.",
        "try again; use a resumable upload on an unreliable network";
    RequestTooLarge, Usage, "The body of an HTTP request exceeds the limit of its route, or its declared length.",
        "";
    RestoreIncomplete, Conflict, "A directory was restored from the trash without some of its files, for example \
        because they have expired or were purged. The other files are back.",
        "look for the missing files in the trash and in snapshots";
    Rights, Usage, "The request names no right, or an unknown one.",
        "use list, read, write, delete or manage, separated by commas";
    Rotation, Conflict, "Replacing the CA of an installation takes three steps, and one step was skipped, or the \
        uploaded CA would lock out servers.", "run the step that the message names; `dbfs cert rotate --help` shows them";
    Seal, Other, "A cluster could not finish an upload, because its log contradicts the request.", "report it \
        with the log of the cluster's leader";
    SecondIncarnation, Conflict, "Two processes run with one identity: a data directory was copied, or a \
        process was started twice. The second one is refused.", "stop the second process, and give a new node an \
        empty data directory";
    Seed, Usage, "A new signing key is invalid.", "";
    SessionLost, Unavailable, "The supernodes repeatedly lost the session of the upload. No file was created.", "run the command again";
    ShareEnded, NotFound, "The share link has expired or has reached its download limit.",
        "ask its creator for a new link";
    ShareNotFound, NotFound, "The share link is unknown, has ended permanently, or is not one that you may revoke.",
        "`dbfs share list /` shows the links that you created or manage";
    SharePassword, Denied, "The share link needs a password, or the password is wrong.", "ask its creator for the password";
    ShuttingDown, Unavailable, "The node is shutting down. The client tries another node or copy.", "";
    Signature, Denied, "The signature of an S3 request does not match the request.",
        "check the secret access key and the client's clock";
    SizeMismatch, Integrity, "The size of the file does not match its chunks. Nothing was stored.", "upload \
        the file again";
    SnapshotName, Usage, "The name of a snapshot has 1 to 63 lower-case letters, digits, '-', '_' or '.'. It begins \
        with a letter or digit, and does not contain '--'.", "";
    Source, Unavailable, "The local source of an upload failed, and nothing was stored. Or the S3 source of an \
        import failed, and the next run continues the import.", "";
    SourceChanged, Conflict, "The local file changed while it was read, so the upload would mix old and new \
        content. Nothing was stored. A file that only grows does not cause this.", "upload a copy or a snapshot \
        that nobody writes to";
    Sso, Denied, "Single sign-on is not set up, or the login was refused or has expired.",
        "start again with `dbfs login --sso`, or log in with a password";
    SsoProvider, Unavailable, "The supernodes cannot reach the identity provider, or do not understand its answer.",
        "check supernode.sso; users with a password can still log in";
    Start, Unavailable, "The local installation did not become ready in time. The message names the processes \
        that were not ready.", "see their logs in the installation's logs directory";
    Starting, Unavailable, "The installation or a node has just started and is not ready yet.", "run the \
        command again";
    StateLost, Unavailable, "A cluster has uploads that the supernodes have no record of. The supernodes' state was lost or rolled back. No space is reclaimed until this is resolved.", "restore the state of the \
        supernodes";
    Store, Unavailable, "A disk operation that the cluster's leader requested has failed. The leader retries it.", "see the \
        log of the node";
    TicketExpired, Unavailable, "The ticket for an upload or a read has expired. The client requests a new \
        one.", "";
    TicketForged, Denied, "A cluster refused a ticket that the supernodes did not issue.", "";
    TicketKey, Unavailable, "A node cannot verify a ticket yet. The node has just started, or cannot reach a supernode.", "run the command again; if it still fails, check `dbfs status`";
    TicketPurpose, Denied, "A ticket was used for an operation that it does not permit.", "";
    TicketRevoked, Denied, "A cluster rejected a ticket because the login or access key was revoked.", "log in again with `dbfs \
        login`";
    Tier, Unavailable, "The S3 bucket of a tier cannot be reached, or it refuses a request.", "`dbfs tier status` shows \
        the current problems and their remedies";
    TierExists, Conflict, "A tier with this name exists, and it has another location or is being removed.", "use \
        --replace to change it";
    TierHoldsFiles, Conflict, "The cluster was not retired, because an S3 tier may still hold files that only a restore \
        of the cluster can make readable.", "restore the cluster from a backup, or add --discard-tiered";
    TierNotFound, NotFound, "No tier has this name.", "`dbfs tier list` shows the tiers";
    TierReadOnly, Conflict, "After a restore or recovery, a tier is read-only until it is taken over, because the \
        original installation may still use it.", "if the original is permanently stopped, run `dbfs tier take-over`";
    Tls, Other, "TLS cannot be set up: a certificate or key is missing, damaged, or does not match the \
        others.", "";
    TokenExpired, Denied, "Your login has expired. Profiles that `dbfs up` created log in again \
        automatically.", "log in again with `dbfs login`";
    TokenRevoked, Denied, "The login was revoked: the user logged out, the password was changed, the user was \
        disabled, or the access key was revoked.", "log in again with `dbfs login`";
    TooLarge, Usage, "The request is larger than the servers accept.", "";
    TooMany, Usage, "The request contains too many items. The sender runs an incompatible version.", "";
    TooManyChunks, Usage, "The file is too large: a file has at most 65,536 chunks, which is 4 TiB with \
        chunks of 64 MiB.", "split the file";
    TooManyEntries, Full, "The owner of the bucket has reached the limit of files and directories per user. Items in the trash count towards the limit. \
        For a sorted listing: the directory is too large to sort.", "delete files and run `dbfs trash empty`, or raise \
        supernode.limits.entries_per_user_max";
    TooManyLinks, Full, "The file has reached the limit of 1,024 hard links.", "copy the file instead";
    TooManyUploads, Unavailable, "You have reached the limit of open uploads per user. Abandoned uploads end \
        within a day.", "wait until some of them end";
    TooSlow, Unavailable, "The node aborted the transfer because bytes arrived too slowly. The client tries \
        again.", "";
    Transport, Unavailable, "A connection broke, or a server that is not DBFS answered. The command has \
        already retried.", "check `dbfs status`, then run the command again";
    Unauthenticated, Denied, "The request had no valid login.", "log in with `dbfs login`";
    Unreachable, Unavailable, "No server answers. A server that has just started may refuse connections until a \
        majority of its Raft group is running.", "check the addresses, and that the servers run; `dbfs up` starts a \
        local installation";
    Unsaved, Partial, "A mount ended with changes that it could not store. It copied the changed files to its recovery \
        directory, under their paths in DBFS.", "check the copies, upload those that you need, then delete them";
    Untrusted, Denied, "The server did not present the expected certificate. It belongs to another installation, or the connection is being intercepted. No secrets were sent.", "compare \
        `dbfs cert fingerprint` on a server with the fingerprint that `dbfs login` shows";
    UploadAborted, Conflict, "The upload was aborted before it was published. No file was created.",
        "run the command again";
    UploadEnded, Conflict, "The upload has already ended, so no more data can be added.", "check with `dbfs \
        stat` whether the file exists";
    UploadForgotten, Unavailable, "The upload ended so long ago that its outcome is no longer known.", "check \
        with `dbfs stat` whether the file exists";
    UploadNotFound, NotFound, "The upload does not exist: it ended long ago, or belongs to another user.",
        "check with `dbfs stat` whether the file exists";
    UploadOffset, Conflict, "The resumable upload is at a different offset than the request expects.",
        "read the current offset with a HEAD request, and continue from there";
    UploadSealed, Conflict, "The upload cannot be aborted: it is stored completely, and the supernodes decide \
        whether to publish it.", "";
    UploadUnknown, NotFound, "The cluster does not know the upload.", "check with `dbfs stat` whether the \
        file exists";
    Usage, Usage, "The command line is invalid. `dbfs COMMAND --help` shows the syntax.", "";
    UserExists, Conflict, "A user or a bucket already has this name.", "choose another name";
    UserName, Usage, "The user name is invalid. It is also the name of the user's first bucket.", "use lower-case \
        letters, digits and hyphens";
    UserNotFound, NotFound, "No user has this name.", "`dbfs user list` shows all users to an \
        administrator";
    UserOwnsBuckets, Conflict, "A user cannot be removed while they own a bucket, including the one that is \
        named after them.",
        "hand the buckets over with `dbfs user remove NAME --give-to USER`, or delete each with `dbfs bucket delete \
        NAME`";
    Version, Conflict, "The file has changed: its current version is not the one that you specified.", "check it with `dbfs stat` before you run the command again";
    Versioned, Conflict, "The bucket keeps version history or sends notifications, so the files of a directory must be \
        deleted or moved one by one.",
        "move the entries separately; to delete them, upgrade the client, which does this automatically";
    VersionUnknown, NotFound, "The cluster does not have this version: the file was replaced or deleted in \
        the meantime.", "run the command again";
    WebhookExists, Conflict, "A webhook with this name exists, and it has other settings.", "use --replace to change it";
    WebhookInUse, Conflict, "The notification rules of a bucket name the webhook.", "remove these rules, or use --force";
    WebhookNotFound, NotFound, "No webhook has this name.", "`dbfs webhook list` shows the webhooks";
    WritesBusy, Unavailable, "The node has too much write data in flight. The client retries.", "";
    WrongCluster, Denied, "The request reached the wrong cluster, because another process now listens on the address.", "check the addresses in the configuration";
}

/// The explanations of all codes, sorted by code.
pub(crate) fn all() -> impl Iterator<Item = Explanation> {
    ErrorCode::ALL.iter().filter_map(explain)
}

/// Finds the error code `name`. Ignores letter case, treats `-` as `_`, and accepts a name without the prefix.
pub(crate) fn find(name: &str) -> Option<Explanation> {
    let wanted = name.trim().to_ascii_uppercase().replace('-', "_");
    let is_wanted = |code: &str| code == wanted || code.split_once('_').is_some_and(|(_, rest)| rest == wanted);
    all().find(|found| is_wanted(found.code.as_str()))
}

impl Failure {
    /// Creates a failure with the exit code and the hint of `code`.
    pub fn of(code: ErrorCode, message: impl Into<String>) -> Self {
        let exit = explain(&code).map_or(Exit::Other, |code| code.exit);
        Self::new(exit, code, message).or_default_hint()
    }

    /// If the failure has no hint, sets the default hint of its error code.
    #[must_use]
    pub(crate) fn or_default_hint(self) -> Self {
        let hint = explain(&self.code).map_or("", |code| code.hint);
        self.or_hint(hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "\
# Error codes

A failed command prints an error code (`error[E_BUSY]: ...`) and exits with the
[status](../using.md#exit-codes) listed here. `dbfs explain CODE` prints the same explanation. This page is generated
from the code.

| code | exit code | meaning | what to do |
|---|---|---|---|
";

    #[test]
    fn reference_page_explains_every_error_code() {
        let row = |code: Explanation| {
            format!("| `{}` | {} | {} | {} |\n", code.code, code.exit.number(), code.text, code.hint)
        };
        dbfs_tests::check_page("errors.md", &(HEADER.to_owned() + &all().map(row).collect::<String>()));
    }

    #[test]
    fn codes_are_in_order_and_found() {
        for code in all() {
            assert!(code.text.ends_with('.'), "{}", code.code);
            assert!(!code.hint.ends_with('.'), "{}", code.code);
        }
        assert_eq!(find("no-leader").unwrap().code, "E_NO_LEADER");
        assert!(find("E_NONSENSE").is_none());
        let failure = Failure::of(ErrorCode::NoHome, "x");
        assert_eq!((failure.exit, failure.hint.as_str()), (Exit::Other, "set HOME"));
    }
}
