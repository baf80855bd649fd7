// The fields of the API's documents that the console uses. /openapi.json describes all of them.

/** @typedef {{user: string, role: "admin" | "user"}} Session */

/**
 * @typedef {object} Entry
 * @property {"file" | "directory" | "bucket"} kind
 * @property {string} path
 * @property {string} owner
 * @property {number} modified_millis
 * @property {number} [size]
 * @property {string} [digest]
 * @property {Record<string, string>} [metadata]
 * @property {boolean} [lost]
 */

/** @typedef {{name: string, host: string, state: string, node_state: string}} Replica */

/** @typedef {{cluster: string | null, chunks: {index: number, size: number, copies_wanted: number, copies: Replica[]}[]}} Placement */

/**
 * @typedef {object} TrashItem
 * @property {number} id
 * @property {string} kind
 * @property {string} path
 * @property {number} [size]
 * @property {number} trashed_ago_millis
 * @property {number} due_in_millis
 * @property {boolean} [lost]
 */

/**
 * @typedef {object} Version
 * @property {string} path
 * @property {number} version
 * @property {number} size
 * @property {number} modified_millis
 * @property {string} owner
 * @property {boolean} latest
 * @property {boolean} delete_marker
 * @property {{until_millis: number} | null} retention
 * @property {boolean} legal_hold
 * @property {boolean} [lost]
 */

/**
 * @typedef {object} History
 * @property {"off" | "on" | "suspended"} versioning
 * @property {number | null} keep_versions
 * @property {number | null} keep_versions_for_millis
 * @property {boolean} object_lock
 */

/**
 * @typedef {object} Share
 * @property {string} id
 * @property {string} user
 * @property {string} path
 * @property {boolean} directory
 * @property {boolean} upload
 * @property {number} downloads
 * @property {number | null} max_downloads
 * @property {number} expires_in_millis
 */

/**
 * @typedef {object} LinkInfo
 * @property {string} name
 * @property {"file" | "directory" | "upload"} kind
 * @property {number | null} size
 * @property {number} expires_in_millis
 * @property {number | null} downloads_left
 */

/** @typedef {BucketSettings & History} Bucket */

/**
 * @typedef {object} BucketSettings
 * @property {string} name
 * @property {string} owner
 * @property {number} copies
 * @property {number} clusters
 * @property {string} cluster_ack
 * @property {{name: string, mode: string, after_millis: number} | null} tier
 * @property {number | null} quota_bytes
 * @property {number} used_bytes
 * @property {number | null} bucket_quota_bytes
 * @property {number} bucket_used_bytes
 * @property {boolean} usage_hidden
 * @property {boolean} audit_reads
 * @property {number | null} max_file_bytes
 * @property {string[]} allowed_extensions
 * @property {{file_bytes: number, history_bytes: number, trash_bytes: number, part_bytes: number} | null} bucket_usage
 * @property {number | null} trash_millis
 * @property {boolean | null} trash_strict
 * @property {boolean | null} links
 * @property {number | null} link_max_age_millis
 * @property {boolean | null} public
 */

/**
 * @typedef {object} User
 * @property {string} name
 * @property {string} role
 * @property {boolean} enabled
 * @property {number | null} quota_bytes
 * @property {number} used_bytes
 * @property {number} created_millis
 */

/** @typedef {{name: string, members: string[]}} Group */

/** @typedef {{path: string, user?: string, group?: string, everyone?: true, rights: string[], suspended?: true}} Grant */

/** @typedef {{rights: string[], admin: boolean, owner: boolean, disabled: boolean, grants: Grant[]}} Explanation */

/** @typedef {{access_key_id: string, name: string, path: string, rights: string[], expires_in_millis: number | null}} AccessKey */

/**
 * @typedef {object} AuditRecord
 * @property {string} time
 * @property {string} user
 * @property {string} access_key_id
 * @property {string} address
 * @property {string} action
 * @property {string} path
 * @property {string} target
 * @property {string} detail
 * @property {string} outcome
 */

/**
 * @typedef {object} Status
 * @property {"healthy" | "degraded" | "unavailable"} health
 * @property {string[]} problems
 * @property {number} files
 * @property {number} logical_bytes
 * @property {RaftGroup & {members: Member[]}} names
 * @property {Cluster[]} clusters
 * @property {Gateway[]} gateways
 * @property {Replication | null} replication
 * @property {{links: ClusterLink[], caches: ReadCache[]}} overlay Only administrators receive caches.
 * @property {Tier[]} tiers Empty for non-administrators.
 */

/**
 * @typedef {object} Tier
 * @property {string} name
 * @property {string} url
 * @property {number} bytes
 * @property {number} moved_bytes
 * @property {number} waiting_bytes
 * @property {number} damaged_chunks
 * @property {boolean} removing
 * @property {boolean} read_only
 * @property {boolean} settled
 * @property {string[]} problems
 */

/** @typedef {{first: string, second: string}} ClusterLink */

/** @typedef {{cluster: string, used_bytes: number, capacity_bytes: number}} ReadCache */

/** @typedef {{term: number, leader: string | null}} RaftGroup */

/** @typedef {{name: string, control: string, replication: string, silent_millis: number | null}} Member */

/** @typedef {{cpu_permille: number, memory_permille: number, capacity_bytes: number, free_bytes: number}} Load */

/**
 * @typedef {object} Cluster
 * @property {string} name
 * @property {number} term
 * @property {string | null} leader
 * @property {number | null} report_age_millis
 * @property {StorageNode[]} nodes
 * @property {Load} load
 * @property {number} chunks
 * @property {number} under_replicated_chunks
 * @property {string} unreadable_unknown_because
 * @property {string} refuses_because
 * @property {Repair} repair
 */

/**
 * @typedef {object} StorageNode
 * @property {string} name
 * @property {string} control
 * @property {string} state
 * @property {number | null} heartbeat_age_millis
 * @property {Load} load
 * @property {number} copies
 * @property {{path: string, failing: boolean}[]} disks
 */

/**
 * @typedef {object} Gateway
 * @property {string} name
 * @property {string} url
 * @property {string | null} s3_url
 * @property {string} state
 * @property {number} heartbeat_age_millis
 * @property {number} cpu_permille
 * @property {number} memory_permille
 * @property {number} requests_active
 * @property {number} received_bytes
 * @property {number} sent_bytes
 */

/**
 * @typedef {object} Repair
 * @property {number} left_bytes
 * @property {number} bytes_per_second
 * @property {string} held_because
 * @property {boolean} needs_nodes
 * @property {number} unreadable_chunks
 */

/**
 * @typedef {object} Replication
 * @property {number} replicated_buckets
 * @property {number} files_behind
 * @property {number} bytes_behind
 * @property {number} files_lost
 * @property {boolean} scanning
 * @property {number} bytes_per_second
 * @property {number | null} eta_millis
 * @property {{source: string, target: string | null, files: number, problem: string}[]} routes
 */

/**
 * @typedef {object} Store
 * @property {string} name
 * @property {string} owner
 * @property {string} cluster
 * @property {number | null} quota_bytes
 * @property {number} keys
 * @property {number} bytes
 * @property {"starting" | "healthy" | "degraded" | "unavailable" | "unknown" | "lost" | "unregistered"} state
 * @property {string[]} resp
 * @property {boolean} resp_tls
 * @property {Shard[]} shards
 */

/**
 * @typedef {object} Shard
 * @property {number} index
 * @property {string | null} leader
 * @property {number} keys
 * @property {number} bytes
 * @property {boolean} lost
 * @property {ShardReplica[]} replicas
 */

/**
 * @typedef {object} ShardReplica
 * @property {string} node
 * @property {"down" | "joining" | "follower" | "leader"} state
 * @property {boolean} leaving
 * @property {string} error
 */

export {};
