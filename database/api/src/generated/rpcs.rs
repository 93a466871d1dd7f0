// This file is @generated.
rpcs! {
    /// Reads and writes of keys.
    service "etcdserverpb.KV" in etcdserverpb: Kv, kv_client::KvClient, kv_server::KvServer {
        /// Reads one key or a range of keys.
        Range = "Range", Unary range(RangeRequest) -> RangeResponse [];
        /// Writes one key; raises the revision by one.
        Put = "Put", Unary put(PutRequest) -> PutResponse [];
        /// Deletes one key or a range; raises the revision by one if anything was there.
        DeleteRange = "DeleteRange", Unary delete_range(DeleteRangeRequest) -> DeleteRangeResponse [];
        /// Compares, then executes one of two lists of operations, all at one revision.
        Txn = "Txn", Unary txn(TxnRequest) -> TxnResponse [];
        /// Forgets history below a revision.
        Compact = "Compact", Unary compact(CompactionRequest) -> CompactionResponse [];
        /// Reads as Range does, and sends the keys in several messages. Since etcd 3.7.
        RangeStream = "RangeStream", ServerStream range_stream(RangeRequest) -> RangeStreamResponse [] { Err(tonic::Status::unimplemented("")) }
    }
    /// Changes as they happen, and since a revision.
    service "etcdserverpb.Watch" in etcdserverpb: Watch, watch_client::WatchClient, watch_server::WatchServer {
        /// One stream carries many watches; each request creates or cancels one, or requests their progress.
        Watch = "Watch", BidiStream watch(WatchRequest) -> WatchResponse [WatchStream];
    }
    /// Keys that vanish unless their owner lives.
    service "etcdserverpb.Lease" in etcdserverpb: Lease, lease_client::LeaseClient, lease_server::LeaseServer {
        /// Creates a lease.
        LeaseGrant = "LeaseGrant", Unary lease_grant(LeaseGrantRequest) -> LeaseGrantResponse [];
        /// Ends a lease and deletes its keys.
        LeaseRevoke = "LeaseRevoke", Unary lease_revoke(LeaseRevokeRequest) -> LeaseRevokeResponse [];
        /// Each request renews one lease for its full time.
        LeaseKeepAlive = "LeaseKeepAlive", BidiStream lease_keep_alive(LeaseKeepAliveRequest) -> LeaseKeepAliveResponse [LeaseKeepAliveStream];
        /// The remaining time of a lease, and its keys.
        LeaseTimeToLive = "LeaseTimeToLive", Unary lease_time_to_live(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse [];
        /// Lists all leases.
        LeaseLeases = "LeaseLeases", Unary lease_leases(LeaseLeasesRequest) -> LeaseLeasesResponse [];
    }
    /// The members of the cluster.
    service "etcdserverpb.Cluster" in etcdserverpb: Cluster, cluster_client::ClusterClient, cluster_server::ClusterServer {
        MemberAdd = "MemberAdd", Unary member_add(MemberAddRequest) -> MemberAddResponse [];
        MemberRemove = "MemberRemove", Unary member_remove(MemberRemoveRequest) -> MemberRemoveResponse [];
        MemberUpdate = "MemberUpdate", Unary member_update(MemberUpdateRequest) -> MemberUpdateResponse [];
        MemberList = "MemberList", Unary member_list(MemberListRequest) -> MemberListResponse [];
        /// Gives a learner a vote.
        MemberPromote = "MemberPromote", Unary member_promote(MemberPromoteRequest) -> MemberPromoteResponse [];
    }
    /// An operator's requests to one member.
    service "etcdserverpb.Maintenance" in etcdserverpb: FullMaintenance, full_maintenance_client::FullMaintenanceClient, full_maintenance_server::FullMaintenanceServer {
        Alarm = "Alarm", Unary alarm(AlarmRequest) -> AlarmResponse [];
        Status = "Status", Unary status(StatusRequest) -> FullStatusResponse [];
        Defragment = "Defragment", Unary defragment(DefragmentRequest) -> DefragmentResponse [];
        /// A hash of the member's whole state.
        Hash = "Hash", Unary hash(HashRequest) -> HashResponse [];
        /// A hash of all keys up to a revision, comparable between members.
        HashKv = "HashKV", Unary hash_kv(HashKvRequest) -> HashKvResponse [];
        Snapshot = "Snapshot", ServerStream snapshot(SnapshotRequest) -> FullSnapshotResponse [SnapshotStream];
        /// Hands leadership to another member.
        MoveLeader = "MoveLeader", Unary move_leader(MoveLeaderRequest) -> MoveLeaderResponse [];
        Downgrade = "Downgrade", Unary downgrade(DowngradeRequest) -> DowngradeResponse [];
    }
    /// Users, their roles, and what these permit.
    service "etcdserverpb.Auth" in etcdserverpb: Auth, auth_client::AuthClient, auth_server::AuthServer {
        /// Enables authentication. There must be a user `root` with the role `root`.
        AuthEnable = "AuthEnable", Unary auth_enable(AuthEnableRequest) -> AuthEnableResponse [];
        AuthDisable = "AuthDisable", Unary auth_disable(AuthDisableRequest) -> AuthDisableResponse [];
        AuthStatus = "AuthStatus", Unary auth_status(AuthStatusRequest) -> AuthStatusResponse [];
        /// Exchanges a password for a token, which further requests carry.
        Authenticate = "Authenticate", Unary authenticate(AuthenticateRequest) -> AuthenticateResponse [];
        UserAdd = "UserAdd", Unary user_add(AuthUserAddRequest) -> AuthUserAddResponse [];
        /// The roles of a user.
        UserGet = "UserGet", Unary user_get(AuthUserGetRequest) -> AuthUserGetResponse [];
        UserList = "UserList", Unary user_list(AuthUserListRequest) -> AuthUserListResponse [];
        UserDelete = "UserDelete", Unary user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse [];
        UserChangePassword = "UserChangePassword", Unary user_change_password(AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse [];
        UserGrantRole = "UserGrantRole", Unary user_grant_role(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse [];
        UserRevokeRole = "UserRevokeRole", Unary user_revoke_role(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse [];
        RoleAdd = "RoleAdd", Unary role_add(AuthRoleAddRequest) -> AuthRoleAddResponse [];
        /// The permissions of a role.
        RoleGet = "RoleGet", Unary role_get(AuthRoleGetRequest) -> AuthRoleGetResponse [];
        RoleList = "RoleList", Unary role_list(AuthRoleListRequest) -> AuthRoleListResponse [];
        /// Deletes a role, and takes it from all users.
        RoleDelete = "RoleDelete", Unary role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse [];
        RoleGrantPermission = "RoleGrantPermission", Unary role_grant_permission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse [];
        RoleRevokePermission = "RoleRevokePermission", Unary role_revoke_permission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse [];
    }
    /// Whether a server takes requests.
    service "grpc.health.v1.Health" in health: Health, health_client::HealthClient, health_server::HealthServer {
        /// The state now.
        HealthCheck = "Check", Unary check(HealthCheckRequest) -> HealthCheckResponse [];
        /// The state now and after each change.
        HealthWatch = "Watch", ServerStream watch(HealthCheckRequest) -> HealthCheckResponse [WatchStream];
    }
    /// Locks whose owners are leases.
    service "v3lockpb.Lock" in v3lockpb: Lock, lock_client::LockClient, lock_server::LockServer {
        /// Waits until the lock is held. The holder keeps it as long as its key exists, at most as long as its lease.
        Lock = "Lock", Unary lock(LockRequest) -> LockResponse [];
        /// Gives a lock up, or the place in line for it.
        Unlock = "Unlock", Unary unlock(UnlockRequest) -> UnlockResponse [];
    }
    /// Elections of clients, whose candidates are leases.
    service "v3electionpb.Election" in v3electionpb: Election, election_client::ElectionClient, election_server::ElectionServer {
        /// Waits until the candidate leads.
        Campaign = "Campaign", Unary campaign(CampaignRequest) -> CampaignResponse [];
        /// Changes the value of a leader without another election.
        Proclaim = "Proclaim", Unary proclaim(ProclaimRequest) -> ProclaimResponse [];
        /// The present leader.
        Leader = "Leader", Unary leader(LeaderRequest) -> LeaderResponse [];
        /// Every leader from the present one on, with each change of its value.
        Observe = "Observe", ServerStream observe(LeaderRequest) -> LeaderResponse [ObserveStream];
        /// Gives leadership up, so that the next candidate gets it.
        Resign = "Resign", Unary resign(ResignRequest) -> ResignResponse [];
    }
    /// Shows what one member does. With authentication, only root may call it.
    service "synod.Inspect" in inspect: Inspect, inspect_client::InspectClient, inspect_server::InspectServer {
        /// The member's state. The call does not wait for a stalled part of the member.
        InspectMember = "Member", Unary member(MemberRequest) -> MemberResponse [];
        /// Records the member's steps until a limit is reached or the call ends. A member makes one recording at a time.
        InspectRecord = "Record", ServerStream record(RecordRequest) -> RecordResponse [RecordStream];
    }
    /// Shows and changes which members hold which keys. With authentication, all methods but
    /// `Replicas` need root.
    service "synod.shards.Shards" in shards: Shards, shards_client::ShardsClient, shards_server::ShardsServer {
        /// The shard map, and this member's own figures for each shard. Ask every member for the
        /// whole picture.
        ShardsList = "List", Unary list(ListRequest) -> ListResponse [];
        /// The shard map from this member's own state, without keys, zones and figures. Any client
        /// may call it.
        ShardsReplicas = "Replicas", Unary replicas(ReplicasRequest) -> ListResponse [];
        /// Finds the keys that cut a range into pieces of about equal size. This member must hold
        /// the range.
        ShardsCut = "Cut", Unary cut(CutRequest) -> CutResponse [];
        /// Sets the boundaries and the targets of all shards. The members then copy and drop
        /// shards by themselves.
        ShardsPlan = "Plan", Unary plan(PlanRequest) -> PlanResponse [];
        /// The keys at the places that divide the bytes of a range evenly. Unlike with `Cut`, a key
        /// with many bytes comes several times. This member must hold the range.
        ShardsSample = "Sample", Unary sample(CutRequest) -> CutResponse [] { Err(tonic::Status::unimplemented("")) }
        /// Reads or sets what the cluster does about its shards by itself.
        ShardsAuto = "Auto", Unary auto(AutoRequest) -> AutoResponse [] { Err(tonic::Status::unimplemented("")) }
        /// Gives up a shard that no running member holds. Its range begins again without keys, and
        /// all history is compacted.
        ShardsAbandon = "Abandon", Unary abandon(AbandonRequest) -> AbandonResponse [] { Err(tonic::Status::unimplemented("")) }
        /// What operators have decided about members and shards.
        ShardsIntents = "Intents", Unary intents(IntentsRequest) -> IntentList [] { Err(tonic::Status::unimplemented("")) }
        /// Changes these decisions. It is unimplemented while a member runs a version without them.
        ShardsIntend = "Intend", Unary intend(IntendRequest) -> PlanResponse [] { Err(tonic::Status::unimplemented("")) }
    }
    /// Shows and steers the move. With authentication, its methods need root.
    service "synod.moving.Moving" in moving: Moving, moving_client::MovingClient, moving_server::MovingServer {
        /// The state of the move, as this member knows it.
        MovingState = "State", Unary state(StateRequest) -> StateResponse [];
        /// Gives an order, and waits until it has succeeded or is refused. It goes on if the call ends.
        MovingOrder = "Order", Unary order(OrderRequest) -> StateResponse [];
        /// A standby reads the state of its primary, fences it, or feeds it.
        MovingExchange = "Exchange", Unary exchange(ExchangeRequest) -> ExchangeResponse [];
    }
    /// Shows what causes the load of one member. With authentication, its methods need root.
    service "synod.load.Load" in load: Load, load_client::LoadClient, load_server::LoadServer {
        /// The requests of this member's clients in the last minutes.
        LoadTraffic = "Traffic", Unary traffic(TrafficRequest) -> TrafficResponse [];
        /// The sizes of this member's keys. A count may take long, so its result is reused.
        LoadSizes = "Sizes", Unary sizes(SizesRequest) -> SizesResponse [];
    }
    /// Its bytes have the binary forms of the crate `synod-database`, which backups store.
    service "synod.backup.Backup" in backup: Backup, backup_client::BackupClient, backup_server::BackupServer {
        /// The marks around a time or a revision. With authentication, it needs a user.
        BackupTime = "Time", Unary time(TimeRequest) -> TimeResponse [];
        /// The changes that a backup lacks. With authentication, it needs root.
        BackupFrame = "Frame", Unary frame(FrameRequest) -> FrameResponse [];
        /// Changes and returns the records of the backups. With authentication, it needs root.
        BackupRecords = "Records", Unary records(RecordsRequest) -> RecordsResponse [];
        /// What the writers of the backups have last reported. With authentication, it needs root.
        BackupWriters = "Writers", Unary writers(WritersRequest) -> WritersResponse [] { Err(tonic::Status::unimplemented("")) }
    }
    /// Reads all files of one member from its disk. With authentication, it needs root.
    service "synod.scrub.Scrub" in scrub: Scrub, scrub_client::ScrubClient, scrub_server::ScrubServer {
        /// Begins a pass, or reports on one. It waits for the end of the pass for up to a second.
        ScrubPass = "Pass", Unary pass(PassRequest) -> PassResponse [];
        /// Gives a single member lost keys from its backup or its standby, and lists those that are left.
        ScrubRepair = "Repair", Unary repair(RepairRequest) -> RepairResponse [];
    }
}
