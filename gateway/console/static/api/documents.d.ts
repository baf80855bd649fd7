// Generated from /openapi.json by `npm run types`. Do not edit.

export type paths = Record<string, never>;
export type webhooks = Record<string, never>;
export interface components {
    schemas: {
        AccessKey: {
            access_key_id: string;
            created_millis: number;
            expires_in_millis: number | null;
            last_used_millis: number | null;
            name: string;
            path: string;
            rights: components["schemas"]["Right"][];
            user: string;
        };
        AccessStatus: {
            access_keys: number;
            audit_bytes: number;
            audit_bytes_max: number;
            buckets: number;
            grants: number;
            groups: number;
        };
        Activity: {
            by: string;
            only_own: boolean;
            others: components["schemas"]["ActivityRates"];
            rows: components["schemas"]["ActivityRow"][];
            sort: string;
            total: components["schemas"]["ActivityRates"];
            unattributed: components["schemas"]["ActivityRates"];
            uncounted_servers: string[];
            window_millis: number;
        };
        ActivityRates: {
            read_bytes_per_second: number;
            requests_per_second: number;
            written_bytes_per_second: number;
        };
        ActivityRow: components["schemas"]["ActivityRates"] & {
            access_key_id?: string | null;
            address?: string | null;
            bucket?: string | null;
            mount_id?: string | null;
            mount_point?: string | null;
            name: string;
            share_id?: string | null;
            unix_users: components["schemas"]["UnixUserActivity"][];
            user?: string | null;
        };
        AgeUsage: {
            bytes: number;
            files: number;
            max_days: number | null;
            min_days: number;
        };
        AuditRecord: {
            access_key_id: string;
            action: string;
            address: string;
            detail: string;
            outcome: string;
            path: string;
            request_id: string;
            sequence: number;
            target: string;
            time: string;
            user: string;
        };
        BackupStatus: {
            age_millis?: number | null;
            interval_millis?: number | null;
            key_without_backup?: string | null;
            overdue: boolean;
            problem?: string | null;
            unconfirmed: string[];
        };
        BrokenLink: {
            address: string;
            from: string;
            from_cluster?: string | null;
            from_kind: string;
            port: string;
            to: string;
            to_cluster?: string | null;
            to_kind: string;
        };
        Bucket: {
            accept_lower_tolerance: boolean | null;
            allowed_extensions: string[];
            audit_reads: boolean;
            bucket_quota_bytes: number | null;
            bucket_usage: components["schemas"]["BucketUsage"] | null;
            bucket_used_bytes: number;
            changes: boolean | null;
            cluster_ack: string;
            clusters: number;
            copies: number;
            erasure: string | null;
            erasure_after_millis: number | null;
            keep_versions: number | null;
            keep_versions_for_millis: number | null;
            link_max_age_millis: number | null;
            links: boolean | null;
            max_file_bytes: number | null;
            name: string;
            object_lock: boolean;
            owner: string;
            place: string[] | null;
            public: boolean | null;
            quota_bytes: number | null;
            room_bytes: number | null;
            snapshot_count: number;
            snapshots: string | null;
            tier: components["schemas"]["BucketTier"] | null;
            trash_millis: number | null;
            trash_strict: boolean | null;
            usage_hidden: boolean;
            used_bytes: number;
            versioning: components["schemas"]["Versioning"];
        };
        BucketChange: {
            accept_lower_tolerance?: boolean | null;
            allowed_extensions?: string[] | null;
            audit_reads?: boolean | null;
            bucket_quota_bytes?: number | null;
            changes?: boolean | null;
            cluster_ack?: string | null;
            clusters?: number | null;
            copies?: number | null;
            erasure?: string | null;
            erasure_after_millis?: number | null;
            keep_versions?: number | null;
            keep_versions_for_millis?: number | null;
            link_max_age_millis?: number | null;
            links?: boolean | null;
            max_file_bytes?: number | null;
            object_lock?: boolean | null;
            owner?: string | null;
            place?: string[] | null;
            public?: boolean | null;
            snapshots?: string | null;
            tier?: string | null;
            tier_after_millis?: number | null;
            tier_mode?: string | null;
            trash_millis?: number | null;
            trash_strict?: boolean | null;
            versioning?: components["schemas"]["Versioning"] | null;
        };
        BucketTier: {
            after_millis: number;
            mode: string;
            name: string;
        };
        BucketTrash: {
            bucket: string;
            empty_command: string;
            owner: string;
            trash_bytes: number;
        };
        BucketUsage: {
            file_bytes: number;
            history_bytes: number;
            part_bytes: number;
            snapshot_bytes: number;
            trash_bytes: number;
        };
        CaCertificate: {
            ca_pem: string;
            signs_gateway: boolean;
        };
        Changed: {
            changed: boolean;
        };
        Chunk: {
            attempt: string;
            copies: components["schemas"]["Replica"][];
            copies_wanted: number;
            digest: string;
            erasure: string | null;
            fragments: components["schemas"]["Fragment"][];
            index: number;
            size: number;
        };
        Cluster: {
            accepts_files: boolean;
            balance: components["schemas"]["Evenness"];
            chunks: number;
            durability: components["schemas"]["Durability"];
            id: string;
            leader?: string | null;
            leader_control?: string | null;
            load: components["schemas"]["Load"];
            misplaced_chunks?: number | null;
            name: string;
            nodes: components["schemas"]["StorageNode"][];
            refuses_because: string;
            repair: components["schemas"]["Repair"];
            report_age_millis?: number | null;
            scrub_paused: boolean;
            site: string;
            term: number;
            under_replicated_chunks: number;
            unreadable_unknown_because: string;
            uploads_open: number;
        };
        ClusterLink: {
            first: string;
            second: string;
        };
        Content: string;
        Copied: {
            bytes: number;
            files: number;
            path: string;
        };
        CreatedKey: components["schemas"]["AccessKey"] & {
            secret_access_key: string;
        };
        CreatedShare: components["schemas"]["Share"] & {
            secret: string;
            url: string;
        };
        Credentials: {
            password: string;
            user: string;
        };
        Difference: {
            directory: boolean;
            from_path: string | null;
            kind: string;
            path: string;
            size: number;
        };
        Disk: {
            capacity_bytes: number;
            copies: number;
            draining: boolean;
            failing: boolean;
            free_bytes: number;
            path: string;
            read_micros: number;
            refuses_because: string;
            sync_micros: number;
            unverified_millis?: number | null;
            used_bytes: number;
            write_micros: number;
        };
        DiskMoves: {
            bytes: number;
            chunks: number;
            from_disk: string;
            from_node: string;
            to_disk: string;
            to_node: string;
        };
        Divergence: {
            detail: string;
            found_wall_millis: number;
            group: string;
            member?: string | null;
        };
        DroppedStore: components["schemas"]["Store"] & {
            dropped_ago_millis: number;
            due_in_millis?: number | null;
            id: string;
        };
        Durability: {
            copies: number;
            hosts: number;
            reduced: boolean;
            zones: number;
        };
        Emptied: {
            items: number;
            path: string;
        };
        EndedMount: {
            directory: string;
            host: string;
            id: string;
            lock_count: number;
            path: string;
            staged_bytes: number;
            webdav: boolean;
        };
        Entry: {
            clusters?: string[];
            details?: components["schemas"]["EntryDetails"];
            digest?: string;
            kind: components["schemas"]["EntryKind"];
            lost?: boolean;
            metadata?: {
                [key: string]: string;
            };
            modified_millis: number;
            mtime_millis: number;
            owner: string;
            path: string;
            size?: number;
            version?: number;
        };
        EntryDetails: {
            bytes?: number;
            files?: number;
            granted: boolean;
            hidden_grants: boolean;
            hidden_links: boolean;
            linked: boolean;
            rights: components["schemas"]["Right"][];
        };
        EntryKind: "file" | "directory" | "bucket";
        ErasureStatus: {
            busy: boolean;
            coded_bytes: number;
            coded_chunks: number;
            fragment_bytes: number;
            frees_in_millis: number;
            held_because?: string | null;
            name: string;
            reverting_bytes: number;
            reverting_chunks: number;
            saved_bytes: number;
            tolerance?: components["schemas"]["Tolerance"] | null;
            waiting_bytes: number;
            waiting_chunks: number;
        };
        Evenness: {
            emptiest_permille: number;
            fullest_permille: number;
            moves: components["schemas"]["DiskMoves"][];
            paused: boolean;
            uneven_bytes: number;
        };
        Explanation: {
            admin: boolean;
            disabled: boolean;
            grants: components["schemas"]["Grant"][];
            key?: components["schemas"]["AccessKey"] | null;
            owner: boolean;
            owning_group?: string | null;
            path: string;
            rights: components["schemas"]["Right"][];
            user: string;
        };
        FailureDomain: {
            clusters: string[];
            keeps_quorum: boolean;
            kind: string;
            name: string;
            redundant?: boolean | null;
            shares_machines: boolean;
            silent: boolean;
            sole_files?: number | null;
            sole_replicated_files?: number | null;
            stores?: number | null;
            supernodes: string[];
            voters: number;
        };
        Fate: "unknown" | "nothing" | "trash" | "history" | "history_or_trash" | "trash_off" | "history_limit" | "quota" | "entry_limit";
        Finding: {
            fix: string;
            health: components["schemas"]["Health"];
            text: string;
        };
        Forecast: {
            fate: components["schemas"]["Fate"];
        };
        Fragment: components["schemas"]["Replica"] & {
            number: number;
        };
        Gateway: {
            cpu_permille: number;
            heartbeat_age_millis: number;
            memory_permille: number;
            name: string;
            received_bytes: number;
            requests_active: number;
            s3_url?: string | null;
            sent_bytes: number;
            state: string;
            url: string;
        };
        Grant: {
            everyone?: boolean;
            group?: string;
            user?: string;
        } & {
            path: string;
            paused?: boolean;
            rights: components["schemas"]["Right"][];
            share?: boolean;
            suspended?: boolean;
        };
        GrantChange: {
            add?: components["schemas"]["Right"][];
            everyone?: boolean | null;
            group?: string | null;
            path: string;
            paused?: boolean;
            remove?: components["schemas"]["Right"][];
            share?: boolean | null;
            user?: string | null;
        };
        Group: {
            members: string[];
            name: string;
        };
        HandOver: {
            give_to: string;
        };
        Health: "healthy" | "degraded" | "unavailable";
        History: {
            keep_versions: number | null;
            keep_versions_for_millis: number | null;
            object_lock: boolean;
            versioning: components["schemas"]["Versioning"];
        };
        HistoryChange: {
            keep_versions?: number | null;
            keep_versions_for_millis?: number | null;
            versioning?: components["schemas"]["Versioning"] | null;
        };
        LimitingDisk: {
            cluster: string;
            free_bytes: number;
            node: string;
            path: string;
        };
        LinkInfo: {
            content_type?: string | null;
            downloads_left?: number | null;
            entries?: components["schemas"]["Page_LinkEntry"];
            expires_in_millis: number;
            kind: string;
            link_name: string;
            name: string;
            size?: number | null;
        };
        Load: {
            capacity_bytes: number;
            cpu_permille: number;
            free_bytes: number;
            in_flight_bytes: number;
            memory_permille: number;
            requests_queued: number;
            used_bytes: number;
        };
        Lock: {
            deep: boolean;
            path: string;
            user: string;
        };
        LossStatus: {
            bytes: number;
            checking: string[];
            versions: number;
        };
        Machine: {
            address: string;
            name: string;
            processes: components["schemas"]["ProcessInfo"][];
            roles: string[];
        };
        Member: {
            control: string;
            data: string;
            host: string;
            lag_entries?: number | null;
            name: string;
            node: number;
            replication: string;
            silent_millis?: number | null;
            site: string;
            vote_policy: string;
            voter: boolean;
            zone: string;
        };
        MembersChange: {
            add?: string[];
            remove?: string[];
        };
        Move: {
            between_buckets?: boolean;
            from: string;
            replace?: boolean;
            to: string;
        };
        NamesGroup: {
            leader?: string | null;
            leader_control?: string | null;
            members: components["schemas"]["Member"][];
            name: string;
            term: number;
        };
        NewBucket: {
            accept_lower_tolerance?: boolean | null;
            allowed_extensions?: string[] | null;
            audit_reads?: boolean | null;
            bucket_quota_bytes?: number | null;
            changes?: boolean | null;
            cluster_ack?: string | null;
            clusters?: number | null;
            copies?: number | null;
            erasure?: string | null;
            erasure_after_millis?: number | null;
            keep_versions?: number | null;
            keep_versions_for_millis?: number | null;
            link_max_age_millis?: number | null;
            links?: boolean | null;
            max_file_bytes?: number | null;
            name: string;
            object_lock?: boolean | null;
            owner?: string | null;
            place?: string[] | null;
            public?: boolean | null;
            snapshots?: string | null;
            tier?: string | null;
            tier_after_millis?: number | null;
            tier_mode?: string | null;
            trash_millis?: number | null;
            trash_strict?: boolean | null;
            versioning?: components["schemas"]["Versioning"] | null;
        };
        NewCopy: {
            from: string;
            replace?: boolean;
            to: string;
        };
        NewDirectory: {
            path: string;
        };
        NewGroup: {
            name: string;
        };
        NewKey: {
            access_key_id?: string | null;
            expires_in_millis?: number | null;
            name?: string | null;
            path?: string | null;
            rights?: components["schemas"]["Right"][] | null;
            secret_access_key?: string | null;
            user?: string | null;
        };
        NewLimits: {
            limit_bytes?: number | null;
            limit_files?: number | null;
            path: string;
        };
        NewRestore: {
            from: string;
            to?: string | null;
        };
        NewShare: {
            expires_in_millis?: number | null;
            max_downloads?: number | null;
            password?: string | null;
            path: string;
            upload?: boolean;
        };
        NewSnapshot: {
            locked_until_millis?: number | null;
            name?: string | null;
        };
        NewUser: {
            name: string;
            password: string;
            quota_bytes?: number | null;
            role?: components["schemas"]["UserRole"] | null;
        };
        NodeChange: {
            drain: boolean;
            dry_run?: boolean;
        };
        NodePlan: {
            plan: string;
        };
        Overlay: {
            caches: components["schemas"]["ReadCache"][];
            links: components["schemas"]["ClusterLink"][];
        };
        OwnerUsage: {
            bytes: number;
            files: number;
            unix_users: components["schemas"]["UnixUserUsage"][];
            user: string;
        };
        Page_AccessKey: {
            items: {
                access_key_id: string;
                created_millis: number;
                expires_in_millis: number | null;
                last_used_millis: number | null;
                name: string;
                path: string;
                rights: components["schemas"]["Right"][];
                user: string;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_AuditRecord: {
            items: {
                access_key_id: string;
                action: string;
                address: string;
                detail: string;
                outcome: string;
                path: string;
                request_id: string;
                sequence: number;
                target: string;
                time: string;
                user: string;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Bucket: {
            items: {
                accept_lower_tolerance: boolean | null;
                allowed_extensions: string[];
                audit_reads: boolean;
                bucket_quota_bytes: number | null;
                bucket_usage: components["schemas"]["BucketUsage"] | null;
                bucket_used_bytes: number;
                changes: boolean | null;
                cluster_ack: string;
                clusters: number;
                copies: number;
                erasure: string | null;
                erasure_after_millis: number | null;
                keep_versions: number | null;
                keep_versions_for_millis: number | null;
                link_max_age_millis: number | null;
                links: boolean | null;
                max_file_bytes: number | null;
                name: string;
                object_lock: boolean;
                owner: string;
                place: string[] | null;
                public: boolean | null;
                quota_bytes: number | null;
                room_bytes: number | null;
                snapshot_count: number;
                snapshots: string | null;
                tier: components["schemas"]["BucketTier"] | null;
                trash_millis: number | null;
                trash_strict: boolean | null;
                usage_hidden: boolean;
                used_bytes: number;
                versioning: components["schemas"]["Versioning"];
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Difference: {
            items: {
                directory: boolean;
                from_path: string | null;
                kind: string;
                path: string;
                size: number;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Entry: {
            items: {
                clusters?: string[];
                details?: components["schemas"]["EntryDetails"];
                digest?: string;
                kind: components["schemas"]["EntryKind"];
                lost?: boolean;
                metadata?: {
                    [key: string]: string;
                };
                modified_millis: number;
                mtime_millis: number;
                owner: string;
                path: string;
                size?: number;
                version?: number;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Grant: {
            items: ({
                everyone?: boolean;
                group?: string;
                user?: string;
            } & {
                path: string;
                paused?: boolean;
                rights: components["schemas"]["Right"][];
                share?: boolean;
                suspended?: boolean;
            })[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Group: {
            items: {
                members: string[];
                name: string;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_LinkEntry: {
            items: {
                kind: string;
                modified_millis: number;
                mtime_millis: number;
                name: string;
                size: number | null;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Lock: {
            items: {
                deep: boolean;
                path: string;
                user: string;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_PathQuota: {
            items: {
                limit_bytes: number | null;
                limit_files: number | null;
                path: string;
                room_bytes: number | null;
                room_files: number | null;
                usage_hidden: boolean;
                used_bytes: number | null;
                used_files: number | null;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_PublicEntry: {
            items: {
                kind: string;
                modified_millis: number;
                mtime_millis: number;
                path: string;
                size?: number | null;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Share: {
            items: {
                created_millis: number;
                directory: boolean;
                downloads: number;
                expires_in_millis: number;
                has_password: boolean;
                id: string;
                max_downloads: number | null;
                path: string;
                upload: boolean;
                user: string;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Store: {
            items: {
                bytes: number;
                cluster: string;
                keys: number;
                name: string;
                owner: string;
                quota_bytes: number | null;
                replicas: number;
                resp: string[];
                resp_tls: boolean;
                shards: components["schemas"]["Shard"][];
                state: components["schemas"]["StoreState"];
                undo_window_millis: number;
                usage_known: boolean;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_TrashItem: {
            items: {
                due_in_millis: number;
                held?: string;
                id: number;
                inside?: string;
                kind: string;
                lost?: boolean;
                owner?: string;
                path: string;
                size?: number;
                trashed_ago_millis: number;
                version?: number;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_User: {
            items: ({
                created_millis: number;
                enabled: boolean;
                entries: number;
                id: number;
                name: string;
                quota_bytes: number | null;
                role: components["schemas"]["UserRole"];
                used_bytes: number;
            } & {
                single_sign_on?: boolean | null;
            })[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        Page_Version: {
            items: {
                delete_marker: boolean;
                imported_id?: string;
                key: string;
                latest: boolean;
                legal_hold: boolean;
                lost?: boolean;
                modified_millis: number;
                owner: string;
                path: string;
                retention: components["schemas"]["Retention"] | null;
                size: number;
                version: number;
            }[];
            next_page_token: string | null;
            progress?: components["schemas"]["ScanProgress"];
            total?: number;
        };
        PatchStatus: {
            bytes: number;
            bytes_max: number;
            failing_files: number;
            files: number;
        };
        PathQuota: {
            limit_bytes: number | null;
            limit_files: number | null;
            path: string;
            room_bytes: number | null;
            room_files: number | null;
            usage_hidden: boolean;
            used_bytes: number | null;
            used_files: number | null;
        };
        Placement: components["schemas"]["Entry"] & {
            chunk_bytes: number;
            chunks: components["schemas"]["Chunk"][];
            cluster: string | null;
            cluster_id: string | null;
        };
        Problem: {
            code: string;
            detail: string;
            hint: string;
            request_id: string;
            status: number;
            title: string;
            type: string;
        };
        ProcessInfo: {
            device: number;
            location: string;
            name: string;
            problem: string;
            role: string;
        };
        PublicEntry: {
            kind: string;
            modified_millis: number;
            mtime_millis: number;
            path: string;
            size?: number | null;
        };
        ReadCache: {
            capacity_bytes: number;
            cluster: string;
            used_bytes: number;
        };
        Receipt: {
            digest: string;
            durability?: Record<string, never> | null;
            path: string;
            size: number;
            version: number;
        };
        RemovalRefusal: {
            code: string;
            hint: string;
            message: string;
        };
        Repair: {
            at_risk_chunks: number;
            bytes_per_second: number;
            contradictions: number;
            copying: number;
            held_because: string;
            left_bytes: number;
            needs_nodes: boolean;
            reclaim_held_because: string;
            unreadable_chunks: number;
        };
        Replica: {
            host: string;
            name: string;
            node: number;
            node_state: string;
            state: string;
            zone: string;
        };
        Replication: {
            buckets_in_one_site: string[];
            bytes_behind: number;
            bytes_per_second: number;
            bytes_per_second_max?: number | null;
            draining: string[];
            eta_millis?: number | null;
            files_behind: number;
            files_blocking_drain: number;
            files_lost: number;
            files_misplaced: number;
            files_rebalancing: number;
            files_surplus: number;
            files_to_drain: number;
            move_problems: string[];
            oldest_age_millis?: number | null;
            replicated_buckets: number;
            routes: components["schemas"]["ReplicationRoute"][];
            scanning: boolean;
        };
        ReplicationRoute: {
            bytes: number;
            files: number;
            problem: string;
            source: string;
            target?: string | null;
        };
        Report: {
            access?: components["schemas"]["AccessStatus"] | null;
            backup?: components["schemas"]["BackupStatus"] | null;
            broken_links: components["schemas"]["BrokenLink"][];
            buckets_with_one_copy: number;
            clusters: components["schemas"]["Cluster"][];
            divergences: components["schemas"]["Divergence"][];
            erasure: components["schemas"]["ErasureStatus"][];
            failure_domains: components["schemas"]["FailureDomain"][];
            files: number;
            gateways: components["schemas"]["Gateway"][];
            logical_bytes: number;
            losses?: components["schemas"]["LossStatus"] | null;
            machines: components["schemas"]["Machine"][];
            names: components["schemas"]["NamesGroup"];
            overlay: components["schemas"]["Overlay"];
            patches?: components["schemas"]["PatchStatus"] | null;
            replication?: components["schemas"]["Replication"] | null;
            requests_queued: number;
            snapshots?: components["schemas"]["SnapshotStatus"] | null;
            space?: components["schemas"]["SpaceStatus"] | null;
            stores: components["schemas"]["StoreSummary"][];
            tiers: components["schemas"]["Tier"][];
            uploads_open: number;
            webhooks: components["schemas"]["WebhookStatus"][];
        };
        Restore: {
            id: number;
            part?: string | null;
            to?: string | null;
        };
        RestoredVersion: {
            path: string;
            size: number;
            version: number;
        };
        Retention: {
            compliance: boolean;
            until_millis: number;
        };
        Right: "list" | "read" | "write" | "delete" | "manage";
        Room: {
            bytes: components["schemas"]["RoomLimit"] | null;
            files: components["schemas"]["RoomLimit"] | null;
            quota: components["schemas"]["RoomLimit"] | null;
            writable: boolean;
        };
        RoomHolder: "directory" | "bucket" | "owner" | "disks" | "unknown";
        RoomLimit: {
            holder: components["schemas"]["RoomHolder"];
            limit: number | null;
            name: string | null;
            room: number;
            used: number | null;
        };
        ScanProgress: {
            scanned_files: number;
            total_files: number | null;
        };
        Session: {
            expires_in_millis?: number | null;
            role: string;
            s3_region?: string | null;
            s3_url?: string | null;
            single_sign_on: boolean;
            token?: string | null;
            user: string;
            webdav_url: string;
        };
        Shard: {
            bytes: number;
            index: number;
            keys: number;
            leader: string | null;
            lost: boolean;
            replicas: components["schemas"]["ShardReplica"][];
            survivor: string | null;
            unchecked: string[];
            usage_known: boolean;
        };
        ShardReplica: {
            error: string;
            leaving: boolean;
            node: string;
            state: components["schemas"]["ShardReplicaState"];
        };
        ShardReplicaState: "down" | "joining" | "follower" | "leader";
        Share: {
            created_millis: number;
            directory: boolean;
            downloads: number;
            expires_in_millis: number;
            has_password: boolean;
            id: string;
            max_downloads: number | null;
            path: string;
            upload: boolean;
            user: string;
        };
        Snapshot: {
            bytes: number;
            created_millis: number;
            exclusive_bytes: number;
            files: number;
            locked_until_millis: number | null;
            name: string;
            period: string | null;
            user: string | null;
        };
        SnapshotList: {
            held_bytes: number;
            items: components["schemas"]["Snapshot"][];
            next_page_token: string | null;
            overdue: boolean;
            restore: components["schemas"]["SnapshotRestore"] | null;
            schedule: string;
        };
        SnapshotLock: {
            locked_until_millis: number;
        };
        SnapshotRestore: {
            deleted_files: number;
            finished: boolean;
            from: string;
            lost_files: number;
            restored_bytes: number;
            restored_files: number;
            to: string;
            undo_snapshot: string;
            waits_for: string | null;
        };
        SnapshotStatus: {
            count: number;
            held_bytes: number;
            overdue_buckets: string[];
            restoring_buckets: string[];
        };
        SpaceStatus: {
            capacity_bytes: number;
            file_bytes: number;
            history_bytes: number;
            largest_trash: components["schemas"]["BucketTrash"][];
            limit?: components["schemas"]["LimitingDisk"] | null;
            limited_by_quota: boolean;
            metadata_bytes: number;
            part_bytes: number;
            reclaiming_bytes: number;
            redundancy_bytes: number;
            room_bytes: number;
            saved_bytes: number;
            snapshot_bytes: number;
            trash_bytes: number;
            used_bytes: number;
        };
        Sso: {
            provider?: string | null;
        };
        Status: (components["schemas"]["Report"] & {
            health: components["schemas"]["Health"];
            may_fail: string;
            may_fail_in_each_cluster: string;
            may_fail_text: string;
            problems: string[];
        }) & {
            findings: components["schemas"]["Finding"][];
            supernodes: components["schemas"]["StorageNode"][];
        };
        StorageNode: components["schemas"]["Member"] & {
            copies: number;
            disks: components["schemas"]["Disk"][];
            heartbeat_age_millis?: number | null;
            load: components["schemas"]["Load"];
            needed_because: string;
            state: string;
        };
        Store: {
            bytes: number;
            cluster: string;
            keys: number;
            name: string;
            owner: string;
            quota_bytes: number | null;
            replicas: number;
            resp: string[];
            resp_tls: boolean;
            shards: components["schemas"]["Shard"][];
            state: components["schemas"]["StoreState"];
            undo_window_millis: number;
            usage_known: boolean;
        };
        StoreState: "starting" | "healthy" | "degraded" | "unavailable" | "unknown" | "lost" | "unregistered";
        StoreSummary: {
            bytes: number;
            cluster: string;
            degraded_shards: number;
            keys: number;
            lost_shards: number;
            name: string;
            replicas: number;
            shards: number;
            state: components["schemas"]["StoreState"];
            unavailable_shards: number;
            usage_known: boolean;
        };
        Tier: {
            archived_objects: number;
            buckets: number;
            bytes: number;
            damaged_chunks: number;
            moved_bytes: number;
            moved_chunks: number;
            name: string;
            objects: number;
            problems: string[];
            read_only: boolean;
            removing: boolean;
            replica_url?: string | null;
            settled: boolean;
            url: string;
            verification?: components["schemas"]["Verification"] | null;
            waiting_bytes: number;
            waiting_chunks: number;
            warnings: string[];
        };
        Tolerance: {
            hosts: number;
            nodes: number;
            zones: number;
        };
        TrashItem: {
            due_in_millis: number;
            held?: string;
            id: number;
            inside?: string;
            kind: string;
            lost?: boolean;
            owner?: string;
            path: string;
            size?: number;
            trashed_ago_millis: number;
            version?: number;
        };
        TreeUsagePage: {
            ages: components["schemas"]["AgeUsage"][];
            next_page_token: string | null;
            owners: components["schemas"]["OwnerUsage"][];
            progress: components["schemas"]["ScanProgress"];
        };
        UnixUserActivity: {
            name?: string | null;
            read_bytes_per_second: number;
            requests_per_second: number;
            uid: number;
            written_bytes_per_second: number;
        };
        UnixUserUsage: {
            bytes: number;
            files: number;
            implied: boolean;
            name: string | null;
            uid: number;
        };
        User: {
            created_millis: number;
            enabled: boolean;
            entries: number;
            id: number;
            name: string;
            quota_bytes: number | null;
            role: components["schemas"]["UserRole"];
            used_bytes: number;
        } & {
            single_sign_on?: boolean | null;
        };
        UserChange: {
            current_password?: string | null;
            enabled?: boolean | null;
            password?: string | null;
            quota_bytes?: number | null;
            role?: components["schemas"]["UserRole"] | null;
        };
        UserDefaults: {
            quota_bytes: number | null;
        };
        UserDefaultsChange: {
            quota_bytes?: number | null;
        };
        UserRemoval: {
            account: {
                created_millis: number;
                enabled: boolean;
                entries: number;
                id: number;
                name: string;
                quota_bytes: number | null;
                role: components["schemas"]["UserRole"];
                used_bytes: number;
            } | null;
            buckets: components["schemas"]["Bucket"][];
            changed: boolean;
            dropped_stores: components["schemas"]["DroppedStore"][];
            give_to: string | null;
            grants: components["schemas"]["Grant"][];
            groups: string[];
            kept_grants: components["schemas"]["Grant"][];
            keys: components["schemas"]["AccessKey"][];
            links: components["schemas"]["Share"][];
            mounts: components["schemas"]["EndedMount"][];
            name: string;
            refusal: components["schemas"]["RemovalRefusal"] | null;
            stores: components["schemas"]["Store"][];
        };
        UserRole: "user" | "admin";
        Verification: {
            damaged: number;
            missing: number;
            objects: number;
        };
        Version: {
            delete_marker: boolean;
            imported_id?: string;
            key: string;
            latest: boolean;
            legal_hold: boolean;
            lost?: boolean;
            modified_millis: number;
            owner: string;
            path: string;
            retention: components["schemas"]["Retention"] | null;
            size: number;
            version: number;
        };
        VersionChoice: {
            path: string;
            version?: number | null;
        };
        Versioning: "off" | "on" | "suspended";
        WebhookStatus: {
            arn: string;
            batch_records: number;
            buckets: string[];
            has_auth_token: boolean;
            has_ca: boolean;
            lag_millis: number;
            missed_buckets: string[];
            name: string;
            paused: boolean;
            problem?: string | null;
            timeout_millis: number;
            url: string;
        };
    };
    responses: never;
    parameters: never;
    requestBodies: never;
    headers: never;
    pathItems: never;
}
export type AccessKey = components['schemas']['AccessKey'];
export type AccessStatus = components['schemas']['AccessStatus'];
export type Activity = components['schemas']['Activity'];
export type ActivityRates = components['schemas']['ActivityRates'];
export type ActivityRow = components['schemas']['ActivityRow'];
export type AgeUsage = components['schemas']['AgeUsage'];
export type AuditRecord = components['schemas']['AuditRecord'];
export type BackupStatus = components['schemas']['BackupStatus'];
export type BrokenLink = components['schemas']['BrokenLink'];
export type Bucket = components['schemas']['Bucket'];
export type BucketChange = components['schemas']['BucketChange'];
export type BucketTier = components['schemas']['BucketTier'];
export type BucketTrash = components['schemas']['BucketTrash'];
export type BucketUsage = components['schemas']['BucketUsage'];
export type CaCertificate = components['schemas']['CaCertificate'];
export type Changed = components['schemas']['Changed'];
export type Chunk = components['schemas']['Chunk'];
export type Cluster = components['schemas']['Cluster'];
export type ClusterLink = components['schemas']['ClusterLink'];
export type Content = components['schemas']['Content'];
export type Copied = components['schemas']['Copied'];
export type CreatedKey = components['schemas']['CreatedKey'];
export type CreatedShare = components['schemas']['CreatedShare'];
export type Credentials = components['schemas']['Credentials'];
export type Difference = components['schemas']['Difference'];
export type Disk = components['schemas']['Disk'];
export type DiskMoves = components['schemas']['DiskMoves'];
export type Divergence = components['schemas']['Divergence'];
export type DroppedStore = components['schemas']['DroppedStore'];
export type Durability = components['schemas']['Durability'];
export type Emptied = components['schemas']['Emptied'];
export type EndedMount = components['schemas']['EndedMount'];
export type Entry = components['schemas']['Entry'];
export type EntryDetails = components['schemas']['EntryDetails'];
export type EntryKind = components['schemas']['EntryKind'];
export type ErasureStatus = components['schemas']['ErasureStatus'];
export type Evenness = components['schemas']['Evenness'];
export type Explanation = components['schemas']['Explanation'];
export type FailureDomain = components['schemas']['FailureDomain'];
export type Fate = components['schemas']['Fate'];
export type Finding = components['schemas']['Finding'];
export type Forecast = components['schemas']['Forecast'];
export type Fragment = components['schemas']['Fragment'];
export type Gateway = components['schemas']['Gateway'];
export type Grant = components['schemas']['Grant'];
export type GrantChange = components['schemas']['GrantChange'];
export type Group = components['schemas']['Group'];
export type HandOver = components['schemas']['HandOver'];
export type Health = components['schemas']['Health'];
export type History = components['schemas']['History'];
export type HistoryChange = components['schemas']['HistoryChange'];
export type LimitingDisk = components['schemas']['LimitingDisk'];
export type LinkInfo = components['schemas']['LinkInfo'];
export type Load = components['schemas']['Load'];
export type Lock = components['schemas']['Lock'];
export type LossStatus = components['schemas']['LossStatus'];
export type Machine = components['schemas']['Machine'];
export type Member = components['schemas']['Member'];
export type MembersChange = components['schemas']['MembersChange'];
export type Move = components['schemas']['Move'];
export type NamesGroup = components['schemas']['NamesGroup'];
export type NewBucket = components['schemas']['NewBucket'];
export type NewCopy = components['schemas']['NewCopy'];
export type NewDirectory = components['schemas']['NewDirectory'];
export type NewGroup = components['schemas']['NewGroup'];
export type NewKey = components['schemas']['NewKey'];
export type NewLimits = components['schemas']['NewLimits'];
export type NewRestore = components['schemas']['NewRestore'];
export type NewShare = components['schemas']['NewShare'];
export type NewSnapshot = components['schemas']['NewSnapshot'];
export type NewUser = components['schemas']['NewUser'];
export type NodeChange = components['schemas']['NodeChange'];
export type NodePlan = components['schemas']['NodePlan'];
export type Overlay = components['schemas']['Overlay'];
export type OwnerUsage = components['schemas']['OwnerUsage'];
export type PageAccessKey = components['schemas']['Page_AccessKey'];
export type PageAuditRecord = components['schemas']['Page_AuditRecord'];
export type PageBucket = components['schemas']['Page_Bucket'];
export type PageDifference = components['schemas']['Page_Difference'];
export type PageEntry = components['schemas']['Page_Entry'];
export type PageGrant = components['schemas']['Page_Grant'];
export type PageGroup = components['schemas']['Page_Group'];
export type PageLinkEntry = components['schemas']['Page_LinkEntry'];
export type PageLock = components['schemas']['Page_Lock'];
export type PagePathQuota = components['schemas']['Page_PathQuota'];
export type PagePublicEntry = components['schemas']['Page_PublicEntry'];
export type PageShare = components['schemas']['Page_Share'];
export type PageStore = components['schemas']['Page_Store'];
export type PageTrashItem = components['schemas']['Page_TrashItem'];
export type PageUser = components['schemas']['Page_User'];
export type PageVersion = components['schemas']['Page_Version'];
export type PatchStatus = components['schemas']['PatchStatus'];
export type PathQuota = components['schemas']['PathQuota'];
export type Placement = components['schemas']['Placement'];
export type Problem = components['schemas']['Problem'];
export type ProcessInfo = components['schemas']['ProcessInfo'];
export type PublicEntry = components['schemas']['PublicEntry'];
export type ReadCache = components['schemas']['ReadCache'];
export type Receipt = components['schemas']['Receipt'];
export type RemovalRefusal = components['schemas']['RemovalRefusal'];
export type Repair = components['schemas']['Repair'];
export type Replica = components['schemas']['Replica'];
export type Replication = components['schemas']['Replication'];
export type ReplicationRoute = components['schemas']['ReplicationRoute'];
export type Report = components['schemas']['Report'];
export type Restore = components['schemas']['Restore'];
export type RestoredVersion = components['schemas']['RestoredVersion'];
export type Retention = components['schemas']['Retention'];
export type Right = components['schemas']['Right'];
export type Room = components['schemas']['Room'];
export type RoomHolder = components['schemas']['RoomHolder'];
export type RoomLimit = components['schemas']['RoomLimit'];
export type ScanProgress = components['schemas']['ScanProgress'];
export type Session = components['schemas']['Session'];
export type Shard = components['schemas']['Shard'];
export type ShardReplica = components['schemas']['ShardReplica'];
export type ShardReplicaState = components['schemas']['ShardReplicaState'];
export type Share = components['schemas']['Share'];
export type Snapshot = components['schemas']['Snapshot'];
export type SnapshotList = components['schemas']['SnapshotList'];
export type SnapshotLock = components['schemas']['SnapshotLock'];
export type SnapshotRestore = components['schemas']['SnapshotRestore'];
export type SnapshotStatus = components['schemas']['SnapshotStatus'];
export type SpaceStatus = components['schemas']['SpaceStatus'];
export type Sso = components['schemas']['Sso'];
export type Status = components['schemas']['Status'];
export type StorageNode = components['schemas']['StorageNode'];
export type Store = components['schemas']['Store'];
export type StoreState = components['schemas']['StoreState'];
export type StoreSummary = components['schemas']['StoreSummary'];
export type Tier = components['schemas']['Tier'];
export type Tolerance = components['schemas']['Tolerance'];
export type TrashItem = components['schemas']['TrashItem'];
export type TreeUsagePage = components['schemas']['TreeUsagePage'];
export type UnixUserActivity = components['schemas']['UnixUserActivity'];
export type UnixUserUsage = components['schemas']['UnixUserUsage'];
export type User = components['schemas']['User'];
export type UserChange = components['schemas']['UserChange'];
export type UserDefaults = components['schemas']['UserDefaults'];
export type UserDefaultsChange = components['schemas']['UserDefaultsChange'];
export type UserRemoval = components['schemas']['UserRemoval'];
export type UserRole = components['schemas']['UserRole'];
export type Verification = components['schemas']['Verification'];
export type Version = components['schemas']['Version'];
export type VersionChoice = components['schemas']['VersionChoice'];
export type Versioning = components['schemas']['Versioning'];
export type WebhookStatus = components['schemas']['WebhookStatus'];
export type $defs = Record<string, never>;
export type operations = Record<string, never>;
