# DBFS configuration: every key with its default. A process reads only its own sections. Missing keys have these
# values; unknown keys are refused. Sizes: 4096, 64 KiB, 1.5 GiB. Durations: 200ms, 10s, 5m, 36h, 30d.
# Every key can also be set in the environment (DBFS__SUPERNODE__LISTEN) and with --set supernode.listen=....
# A key marked "Scales" shows its value for 2 cores. If you leave it out, it grows with the hardware (docs/reference/config.md).

# Logging, to stderr.
log:
  # A level, or directives such as info,dbfs_consensus=debug. The variable DBFS_LOG takes precedence.
  filter: "info,openraft=error"

# Prometheus metrics (GET /metrics) and health probes (GET /livez, /readyz, /quorumz), without encryption. Use a
# private address.
metrics:
  # host:port to bind. Empty: disabled.
  listen: ""
  # Bearer token for GET /metrics; probes need none. Empty: no token. A file that sets it must be readable only by its
  # owner. Without a token, only root and the server's Unix user get the series that name users, on loopback.
  token: ""
  # true: the same applies to the names of key-value stores. Always so with `dbfs server`, and on a loopback address.
  hide_stores: false
  # File for the HTTP service discovery of Prometheus, served at GET /targets. `dbfs server` writes one. Empty: none.
  targets_file: ""

# The TCP connections of this process.
network:
  # Congestion control algorithm, for example cubic, which uses less CPU than bbr on a local network. Unless the server
  # runs as root, the algorithm must be listed in net.ipv4.tcp_allowed_congestion_control. Empty: the kernel's default,
  # or cubic if that is bbr, which stalls when many transfers share a link. Set bbr for long links that lose packets.
  # Client commands read DBFS_CONGESTION_CONTROL instead.
  congestion_control: ""

# Encryption at rest, for supernodes and chunkservers. Set key_file or key_command. At its next start, the server
# encrypts its existing data, and from then on it does not start without the master key.
encryption:
  # File with the master keys, one per line, the current one first. `dbfs encryption create-key` writes one.
  key_file: ""
  # Program and arguments that print the content of such a file, for example [pass, show, dbfs]. It runs at each start.
  key_command: []

# A supernode: dbfs supernode --config FILE
supernode:
  # Display name of this supernode.
  name: ""
  # The site of this supernode. Voters are spread over sites first. Empty: the site of its machine, or of the one
  # cluster that has nodes at its address.
  site: ""
  # Failure domain (rack, room). Empty: the host is its own zone.
  zone: ""
  # Name of the machine. Empty: the machine's own name.
  host: ""
  # Directory for the Raft log and the state machine.
  data_dir: ""
  # Directory that contains ca.pem, node.pem and node.key.
  identity_dir: ""
  # Address to bind: host:port.
  listen: 127.0.0.1:7001
  # Address that other processes connect to. Empty: the bound address, or for 0.0.0.0 and [::] the local address from
  # which this process reaches the peers in `join`.
  advertise: ""
  # Create a new names group if data_dir contains none, once all peers in `join` are running and report that they belong
  # to no group. Set this on exactly one supernode.
  found: false
  # Addresses of the supernodes through which a new supernode joins.
  join: []
  # Number of voting supernodes: 1, 3 or 5. 0: one, and three once the group has three members.
  voters: 3
  # Whether rights can be granted to everyone. If false, existing grants to everyone have no effect. Use the same value
  # on all supernodes.
  public_read: true
  # The first administrator.
  admin:
    # User name. Empty: no administrator is created.
    user: ""
    # File whose first line is the password.
    password_file: ""
    # Id of an access key of this user, for S3 clients. A missing key is created again after a restart, and another id
    # or secret replaces it. Empty: no key is created or revoked.
    access_key_id: ""
    # Secret of that key. If it is set here, only the owner may be able to read this file.
    secret_access_key: ""
  # Single sign-on through an OpenID Connect provider. Use the same values on all supernodes.
  sso:
    # URL of the provider: https, or http on loopback. Empty: no single sign-on.
    issuer: ""
    # The login page shows "Log in with" and this name.
    name: single sign-on
    # Id of DBFS at the provider.
    client_id: ""
    # Empty for a public client. If it is set here, only the owner may be able to read this file.
    client_secret: ""
    # File whose first line replaces client_secret.
    client_secret_file: ""
    # CA certificates of the provider. Empty: those of the system.
    ca_file: ""
    # public_url of the gateway through which `dbfs login --sso` logs in. Empty: the first live gateway by name.
    gateway_url: ""
    # Scopes to request, separated by spaces. Some providers send groups only with the scope `groups`.
    scopes: openid profile email
    # Claim that identifies a user, such as `oid` for Entra ID. It must be unique and permanent, and users must not be
    # able to choose it.
    subject_claim: sub
    # Claim from which a new user's name is made. Without it, `email` or `name` is used.
    name_claim: preferred_username
    # Claim that lists the user's groups. Dots select a nested claim. Empty: the provider sets no groups.
    groups_claim: groups
    # The provider's group whose members are administrators. Empty: logins do not change roles.
    admin_group: ""
    # The provider's groups that may log in, in addition to admin_group. Empty: everyone at the provider may, but a
    # public provider such as Google or gitlab.com then creates no users, unless allowed_domains is set.
    allowed_groups: []
    # Only users with a verified email address in one of these domains may log in. With Google, the account must belong
    # to the domain's organization. Empty: all domains.
    allowed_domains: []
    # Quota of new users. 0: that of `dbfs user defaults`.
    quota_bytes: 0 B
    # Longest lifetime of these users' new access keys and share links.
    key_lifetime_max: 30d
  # Lifetimes and periods.
  timings:
    # Lifetime of a user's token.
    token_lifetime: 12h
    # Lifetime of the certificates of the nodes and gateways of `dbfs server`; they are renewed after two thirds of it.
    certificate_lifetime: 365d
    # Lifetime of an upload ticket; the client renews it before it expires.
    upload_ticket_lifetime: 1h
    # Lifetime of a ticket to read a version.
    read_ticket_lifetime: 1h
    # Longest lifetime of a ticket that depends on a grant or an access key; at most 10m. After a revocation, transfers
    # in progress stop within this time plus chunkserver.timings.grant_lifetime.
    shared_ticket_lifetime: 45s
    # How long a retry with the same idempotency key is recognised (P4).
    dedupe_window: 1d
    # How long deleted and replaced versions can be restored from the trash (P6), unless their bucket sets a period.
    # Also the undo window of dropped key-value stores; a change applies to those that are already dropped.
    trash_keep: 7d
    # An S3 multipart upload is aborted after this time without a new part.
    multipart_keep: 7d
    # How often lifecycle rules and the retention of versions are applied. Changing a bucket's settings also starts a pass.
    lifecycle_period: 10m
    # How long a bucket's change feed keeps a change.
    change_feed_keep: 7d
    # An open upload is aborted after this time without a request from its client.
    session_idle_max: 1d
    # How often the key that signs tickets is replaced.
    signing_key_period: 7d
    # If all known nodes of a cluster are silent for this long, any node with a certificate of the cluster is accepted.
    # Shorten it only while you restore a cluster onto nodes with new identities or addresses.
    new_identity_wait: 10m
    # The lease and the locks of a mount may be taken over if it is silent for this long.
    mount_lease: 30s
    # A mount relies on a delegation for this long after it has renewed it. Other clients wait twice as long for a mount
    # that has died, and at most 28 times as long for a queue. 0s turns delegations off.
    delegation_trust: 5s
    # The patches of a file are folded into chunks once it has not changed for this long, unless they add a large hole.
    fold_after: 5m
    # How often expired trash and idle sessions are cleaned up.
    tidy_period: 5s
  # Scheduled backups of all metadata. The leader writes them, so configure all supernodes alike.
  backup:
    # A directory on another disk than data_dir. Backups contain secrets. Empty: no scheduled backups.
    directory: ""
    # Time between backups. A backup is overdue after twice this time.
    interval: 6h
    # Number of scheduled backups that the directory keeps.
    keep: 8
    # The name of a tier that gets a copy of each scheduled backup. `keep` applies there too. Empty: none.
    tier: ""
  # Choice of the cluster for new files.
  placement:
    # A cluster gets no new files once its chunks take this percentage of the space that they could use.
    high_water_percent: 90
    # Once a cluster has used this percentage of its room below the high-water mark, old files move to other clusters of
    # its site until the figure is 10 points lower. 0: never.
    rebalance_percent: 95
    # A cluster without a heartbeat for this time gets no new files. Overloaded supernodes wait longer.
    cluster_silence_max: 5s
    # After a cluster has been silent for this long, its replicated files get another copy in an available cluster.
    cluster_dead_after: 1d
  # Limits (P10).
  limits:
    # Client requests in progress.
    requests_in_flight_max: 1024
    # Client requests that wait for a slot; further ones are refused with Busy.
    requests_queued_max: 4096
    # How long a request waits for a slot.
    queue_wait_max: 2s
    # Requests from clusters in progress. They are limited separately, so that clients cannot block them.
    cluster_requests_in_flight_max: 256
    # Time limit for a request.
    request_time_max: 30s
    # Concurrent password checks; each takes 19 MiB and about 30 ms of one core.
    password_checks_max: 2
    # Password checks that wait; further ones are refused with Busy.
    password_checks_queued_max: 64
    # Concurrent calls that wait for the outcome of an upload; further ones return at once.
    upload_waits_max: 256
    # Maximum number of entries in one page of a listing or search.
    page_entries_max: 1000
    # Maximum number of rows that are read for one page. A search and `dbfs du --by` read 10 times as many.
    page_rows_max: 20000
    # Open uploads per user.
    uploads_open_per_user_max: 10000
    # Refused or aborted uploads remembered per user. At this limit the user cannot open another upload.
    uploads_failed_per_user_max: 10000
    # Files and directories per user, including those in the trash. Each KiB of metadata counts as one more entry.
    entries_per_user_max: 10000000
    # Buckets and key-value stores that one user may own; at most 10000.
    buckets_per_user_max: 100
    # Files up to this size are stored inline on the supernodes, in a single commit. At most 32 KiB; 0 disables this.
    # With fewer than three voters, no files are stored inline.
    inline_file_bytes_max: 16 KiB
    # Total size of inline files. Above 90 % of it, the oldest move to the clusters; at the limit, new files go there
    # directly.
    inline_total_bytes_max: 4 GiB
    # Space for the appends and small writes that are not folded into chunks yet. Above half of it, all of them are
    # folded; at the limit, or with 0, such writes rewrite whole chunks.
    patch_total_bytes_max: 512 MiB
    # Size of the audit log; at least 64 KiB. Each class of records has its own share (docs/security.md), and loses its
    # oldest records first.
    audit_bytes_max: 256 MiB
    # Size of all change feeds together; at least 64 KiB. The largest feed loses its oldest changes first.
    change_feed_bytes_max: 256 MiB
    # Largest chunk size of new uploads, and the size for streams: a power of two from 64 KiB to 64 MiB. A file has at
    # most 65,536 chunks. Stored files keep their chunk size. Use the same value on all supernodes: an upload fails if
    # the size changes while it is open.
    chunk_bytes: 64 MiB
    # Smaller files get smaller chunks, down to this size: a power of two from 1 MiB to 64 MiB. Raise it to save
    # metadata, at the cost of larger updates. It has no effect if chunk_bytes is lower.
    chunk_bytes_min: 1 MiB
    # Free space to keep under data_dir, so that deletions can be persisted when the disk is full. Unless a majority
    # of the voting supernodes has this much, the group refuses all commands that add data.
    disk_reserve_bytes: 256 MiB

# A chunkserver: dbfs chunkserver --config FILE
chunkserver:
  # Name of the cluster: lower-case letters, digits, hyphens. Part of the certificate of each of its nodes.
  cluster: alpha
  # Display name of this node.
  node: ""
  # Failure domain (rack, room). Empty: the host is its own zone.
  zone: ""
  # Name of the machine. Processes with the same host are one failure domain. Empty: the machine's own name.
  host: ""
  # The cluster's site, if most nodes that name one agree. A site from `dbfs cluster set` takes precedence.
  site: ""
  # Directory for metadata: Raft log, state machine, identity of the node.
  data_dir: ""
  # Directory that contains ca.pem, node.pem and node.key.
  identity_dir: ""
  # Addresses to bind.
  listen:
    # gRPC: host:port.
    control: 127.0.0.1:7101
    # Bulk data plane: host:port.
    data: 127.0.0.1:7102
  # Addresses that other processes connect to. Empty: the bound address, or for 0.0.0.0 and [::] the local address
  # from which this process reaches the servers in `join` or `supernodes`.
  advertise:
    # gRPC: host:port.
    control: ""
    # Bulk data plane: host:port.
    data: ""
  # Create a new cluster if data_dir contains none, once all peers in `join` are running and report that they belong to
  # no cluster. Set this on exactly one node of a cluster.
  found: false
  # Control addresses of the nodes through which a new node joins its cluster.
  join: []
  # Number of voting nodes: 1, 3 or 5. 0: three, or five once the erasure code or the copies of a bucket promise to
  # survive two failures. With automatic durability, 0 also means one voter while there are fewer than three nodes.
  # Use the same value on all nodes of a cluster.
  voters: 0
  # Control addresses of supernodes; one that answers is enough.
  supernodes: []
  # full: every acknowledged chunk has two copies. reduced: one copy is accepted if there is no second node.
  # automatic: reduced while fewer than three nodes store chunks (dead ones count), and full from then on.
  durability: full
  # Where and how chunks are stored.
  store:
    # One data directory per disk, for example [{path: /disks/1, capacity_bytes: 2 TiB}] (JSON on the command
    # line). With automatic durability, a node without directories is an arbiter: it votes, but stores no chunks.
    directories: []
    # Bytes to keep free on every disk, so that deletions can be persisted when it is full.
    reserve_bytes: 256 MiB
    # A segment file is closed to new records at this size.
    segment_bytes: 256 MiB
    # Chunks above 1 MiB that one disk receives at once; further ones are refused as busy.
    writers_per_disk_max: 32
    # Use direct I/O (bypass the page cache) where the file system supports it.
    direct_io: true
    # Chunks of up to this size are written through the page cache on the node that readers prefer, so that the first
    # read comes from spare memory. 0 disables this.
    cached_chunk_bytes_max: 8 MiB
    # I/O operations that run at once per disk.
    io_threads_per_disk: 8
    # A disk is treated as failed while an operation on it has taken longer than this. Until the operation returns, the
    # disk accepts no writes, and its chunks are copied to other disks.
    disk_hang_after: 10s
    # How often a disk's index is checkpointed if at least 1/16 of its records changed. Any smaller change is
    # checkpointed after ten periods. A longer period means a longer replay after a crash.
    checkpoint_period: 1m
    # Memory for blocks that are being read. Scales.
    read_buffer_bytes_max: 128 MiB
  # Limits and deadlines of the bulk data plane (P10).
  data_plane:
    # Connections that have presented neither a valid grant nor a node certificate, including those still in the
    # handshake. At the limit, each new connection evicts one from the address with the most connections. Idle
    # connections are evicted first.
    unauthenticated_connections_max: 256
    # Connections that have presented a valid grant. At the limit, a user with fewer connections evicts one from the
    # user who has the most; other connections are refused as busy.
    client_connections_max: 512
    # Connections from other nodes of the cluster, limited separately, so that many clients cannot block traffic
    # between nodes.
    peer_connections_max: 256
    # Time limit for TLS and hello together.
    handshake_timeout: 5s
    # A connection without a request is closed after this time.
    idle_timeout: 90s
    # A connection is closed if it makes no progress for this time while blocks are expected or a response is pending.
    progress_timeout: 30s
    # How often a node tells its client that payload is arriving or that a request is still queued.
    progress_period: 1s
    # Time limit for a put or get, in addition to the time that its bytes need at bytes_per_second_min.
    transfer_grace: 1m
    # A put or get with a lower average rate is aborted, because it holds memory that other requests need.
    bytes_per_second_min: 2 KiB
    # Time limit for one disk operation of a put, and for the time from its last byte to the receipt. The put fails if
    # a disk takes longer.
    finish_timeout: 15s
    # Requests in progress on one connection.
    requests_per_connection_max: 512
    # How long a connection accepts new requests. The peer then reconnects, using the current certificates.
    connection_age_max: 1h
    # Memory for bytes that are being received: half for clients, half for other nodes, so that two nodes that forward
    # to each other cannot deadlock. Scales.
    write_in_flight_bytes_max: 128 MiB
    # Buffers of 1 MiB that one large put may hold.
    put_buffers_max: 3
    # The percentage of put memory, concurrent gets and client connections that one principal may use.
    principal_share_percent: 75
    # How long a put or get may be queued before it is refused as busy. Its client receives PROGRESS frames meanwhile.
    admission_wait_max: 30s
    # How long a client that was refused as busy should wait before it retries.
    busy_retry_after: 200ms
    # Gets in progress; further ones are queued. Scales.
    gets_in_flight_max: 128
    # Connections from this node to other nodes of its cluster.
    delegate_connections_max: 128
    # A file's repeatedly read chunks are hot, and get two extra copies, if this node serves them at this total rate and
    # far more than its other chunks. Each request counts as 256 KiB. 0 disables hot chunks.
    hot_bytes_per_second_min: 32 MiB
    # Cache memory for hot chunks. 0: they are read through the page cache like other chunks. Scales.
    hot_cache_bytes_max: 128 MiB
  # The read cache, which keeps chunks of other clusters and of S3 tiers.
  cache:
    # Where the cached chunks are kept. Empty: the directory `cache` under data_dir.
    directory: ""
    # The disk budget. With 0, the node relays chunks without keeping them.
    bytes_max: 10 GiB
    # The cache shrinks to keep this percentage of its file system free, in addition to the node's reserves.
    free_percent_min: 15
    # A chunk that has not been read for this long is deleted.
    unused_max: 7d
    # How many links between clusters the search for a chunk's nearest copy follows.
    hops_max: 8
  # The transfers to and from S3 tiers.
  tier:
    # How often the leader looks for new chunks. The small chunks of one period share an object.
    period: 5s
    # Concurrent uploads or verifications per tier. An upload holds one chunk in memory.
    transfers_max: 4
    # How long an S3 server may be silent. An upload may stall for up to 5 times as long.
    timeout: 20s
    # How long the data of a deleted chunk may stay in an object that it shares with others.
    repack_after: 1d
    # How often the leader lists a tier to find missing and leftover objects.
    audit_period: 1d
    # The time in which the leader downloads and verifies every object once. 0s turns this off.
    scrub_period: 90d
  # The port that serves key-value stores through the Redis protocol.
  kv:
    # host:port, bound once the cluster has a store. Empty: a free port on the host of listen.control, which the node
    # keeps across restarts.
    listen: ""
    # The address that clients connect to. Empty: the bound one, or for a wildcard address, the bound port on the host
    # of the announced control address.
    advertise: ""
    # Without TLS, access keys and data cross the network unencrypted.
    tls: true
    # A PEM certificate chain for clients. Empty: the node's certificate.
    certificate_file: ""
    # The private key of that certificate.
    key_file: ""
    # Logs each request with its user, its first key and its outcome, but without values.
    log_requests: false
    # Authenticated connections. One user may have 75 % of them.
    connections_max: 4096
    # The memory for requests and replies. One user may have 75 % of it.
    memory_bytes_max: 256 MiB
  # Periods and deadlines.
  timings:
    # How often the Raft leader sends heartbeats to its members.
    raft_heartbeat: 200ms
    # Minimum election timeout. A member that hears from no leader starts an election after a random timeout.
    election_min: 1s
    # Maximum election timeout. Both timeouts grow by themselves while most voters are slow.
    election_max: 2s
    # How often a node sends a heartbeat to its leader.
    heartbeat_period: 500ms
    # How often the leader sends a heartbeat to the supernodes.
    registry_period: 1s
    # A node without a heartbeat for this time gets no new data.
    suspect_after: 2s
    # A node without a heartbeat for this time is declared dead: its replicas no longer count.
    dead_after: 30s
    # A chunk that has not been hot for this time loses its extra copies.
    cold_after: 1m
    # An upload without a request from its client for this time is abandoned (cluster time).
    upload_silence_max: 10m
    # Lifetime of a grant, which permits writing or reading one chunk (cluster time).
    grant_lifetime: 2m
    # Time between marking an unreferenced chunk and dooming it (cluster time). The deletion can be undone until the
    # chunk is doomed.
    mark_undo_window: 10m
    # Time between dooming a chunk and the first order to drop it. At least grant_lifetime, so that reads in progress
    # can finish (cluster time).
    drop_delay: 150s
    # How long the outcome of an upload without chunks is remembered for late requests (cluster time).
    upload_memory: 7d
    # How often the leader looks for chunks to reclaim.
    reclaim_period: 5s
    # How often a node reports to its leader the replicas that the leader has not confirmed yet. Every 24th report
    # contains all replicas.
    inventory_period: 10m
    # Delay from a node's start or a leader change to the next such report. No surplus copy is dropped before then.
    inventory_delay: 2s
    # Every stored record is read and verified at least once in this time (cluster time).
    scrub_period: 14d
    # The replicas on a disk that has been offline for this long are forgotten, once its chunks have been re-replicated
    # (cluster time).
    forget_disk_after: 7d
    # How often the data-plane key is replaced (cluster time).
    key_period: 1d
  # Limits (P10).
  limits:
    # Control requests in progress; further ones are refused with Busy.
    requests_in_flight_max: 2048
    # Concurrent seals (requests to finish an upload) that wait for their outcome.
    seals_waiting_max: 1024
    # Open uploads in this cluster.
    uploads_open_max: 100000
    # Bytes that a user with a quota may have in unfinished uploads, beyond twice the quota. Further writes are refused
    # with Busy. For a user without a quota: bytes that may be resent, beyond 25 % of the free space.
    quota_spare_bytes: 256 MiB
    # Memory for cached manifests. They are immutable, so cached ones are always valid. Scales.
    manifest_cache_bytes_max: 64 MiB
    # Threads for Raft and requests from other nodes. Client control requests get a separate pool of the same size.
    # Scales.
    control_threads: 2
    # Threads for the data plane. Scales.
    data_threads: 2
    # Free space to keep under data_dir, so that deletions can be persisted when the disk is full. Unless a majority
    # of the voting nodes has this much, the cluster refuses uploads. Chunk directories on the same file system keep
    # this much free in addition.
    disk_reserve_bytes: 256 MiB

# A web gateway: dbfs gateway --config FILE
gateway:
  # Display name, unique among the gateways. Empty: the machine's name and the port.
  name: ""
  # Name of the machine, as in chunkserver.host. The gateway keeps one replica of each write on the nodes of this
  # machine, and reads from them first. Empty: the machine's own name.
  host: ""
  # The site or the cluster that the gateway prefers for reads and new files. Empty: that of its machine, or else the
  # site with the clearly shortest round-trip time.
  site: ""
  # Directory with ca.pem, node.pem and node.key, from `dbfs cert issue --gateway`.
  identity_dir: ""
  # Addresses of supernodes, or of chunkservers whose cluster becomes the gateway's home.
  supernodes: []
  # host:port to bind.
  listen: 127.0.0.1:7080
  # The URL that users open and that share links contain, such as https://files.example.org. Empty: derived from listen.
  public_url: ""
  # Names accepted in the Host header, in addition to localhost, IP addresses and the host of public_url.
  allowed_hosts: []
  # Addresses or networks (10.0.0.0/8) of the proxies whose X-Forwarded-For header is trusted. Login limits and the audit
  # log then use the client's address instead of the proxy's.
  trusted_proxies: []
  # The S3 API, on its own port. It shares the settings in tls and limits.
  s3:
    # host:port to bind, such as 0.0.0.0:7090. Empty: the gateway does not serve S3.
    listen: ""
    # The endpoint that S3 clients use, such as https://s3.example.org. Empty: derived from listen.
    public_url: ""
    # Base domains for virtual-host addressing (BUCKET.DOMAIN), in addition to the host of the endpoint and localhost.
    domains: []
    # The region that buckets report. Signatures may name any region.
    region: us-east-1
  # Encryption of HTTP. Connections to the other servers always use TLS.
  tls:
    # false: plain HTTP, which needs a loopback address or allow_plain_http.
    enabled: true
    # Permits plain HTTP on any address, for example behind a proxy that terminates TLS.
    allow_plain_http: false
    # A PEM certificate chain. Empty: the certificate in identity_dir.
    certificate_file: ""
    # The private key of certificate_file.
    key_file: ""
  # The access log (docs/operate/monitoring.md).
  access_log:
    # Writes one line of JSON for each request.
    enabled: false
    # A regular file. Empty: stdout, or with `dbfs server` and `dbfs up`, logs/NAME.access.log.
    output_file: ""
    # At this size, the file replaces FILE.old, and a new one begins. 0: another program rotates the file.
    file_bytes_max: 64 MiB
  # Resource limits.
  limits:
    # Memory for the content of all transfers. Further transfers wait. Scales.
    memory_bytes_max: 256 MiB
    # Authenticated connections.
    connections_max: 1024
    # Event streams of change feeds. They take at most half of connections_max.
    change_streams_max: 256
    # How long a client may stall a request or leave a connection idle.
    stall_timeout: 60s
    # Concurrent requests without credentials. Further ones get status 503.
    anonymous_requests_max: 256
    # The same for one IPv4 address or IPv6 /64 network. Behind a proxy, set trusted_proxies.
    anonymous_requests_per_address_max: 64
    # Memory for anonymous downloads, in addition to memory_bytes_max. A download of more than 1 MiB takes 2 MiB.
    anonymous_memory_bytes_max: 64 MiB
  # The steps after SIGTERM. The supervisor must allow their sum and 5 s more: the Kubernetes manifests and the systemd
  # unit allow 60 s.
  shutdown:
    # How long the gateway still accepts requests while /readyz fails, so that load balancers notice. An idle gateway
    # without trusted_proxies does not wait.
    delay: 5s
    # How long running requests may continue after the delay.
    grace: 50s
