# Alerts for Prometheus. Add this file to `rule_files`, and scrape /metrics of every member in a job
# named "synod". With another name, replace that label here: it tells Synod's members from etcd's.
#
# The rules for the writer of a backup need its --metrics-file, which node_exporter can publish.
# Delete that file when the backup has ended for good.
#
# In the rules for moves, phase 1 is the first copy, 5 is leading, and 7 is a finished move.
groups:
  - name: synod-members
    rules:
      - alert: SynodMemberDown
        expr: up{job="synod"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: "`synod status` says how many more members may fail. See docs/operate/recovery.md."
      - alert: SynodAllMembersDown
        expr: max by (job) (up{job="synod"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member answers."
          description: "Check the machines and the members' logs. See docs/operate/recovery.md."
      - alert: SynodNoLeader
        expr: etcd_server_has_leader{job="synod"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader."
          description: "Run `synod status` with all endpoints. See docs/operate/recovery.md."
      - alert: SynodFrequentElections
        expr: increase(etcd_server_leader_changes_seen_total{job="synod"}[15m]) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees many changes of the leader."
          description: "Check the links and the disks. See docs/operate/slow-members.md."
      - alert: SynodMemberStalled
        expr: synod_server_part_stalled_seconds > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The part {{ $labels.part }} of {{ $labels.instance }} is stalled."
          description: "See docs/operate/monitoring.md."
      - alert: SynodMemberRecovering
        expr: synod_server_is_recovering == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost data, and has not caught up."
          description: "It has no vote meanwhile. See docs/operate/recovery.md."
      - alert: SynodMemberBehind
        expr: synod_server_lag_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks entries of its leader."
          description: "If another voter fails, writes have to wait for it. See docs/operate/monitoring.md."
      - alert: SynodWorkKeepsFailing
        expr: synod_server_work_failing_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The work {{ $labels.work }} of {{ $labels.instance }} keeps failing."
          description: "`synod status` shows the error. See docs/operate/monitoring.md."
      - alert: SynodDetour
        expr: synod_link_detour == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches a member only through a third one."
          description: "Check the network. See docs/operate/slow-members.md."
      - alert: SynodCertificateExpires
        expr: synod_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate in --{{ $labels.flag }} of {{ $labels.instance }} expires within two weeks."
          description: "See docs/operate/tls.md."
      - alert: SynodAuditLinesDropped
        expr: increase(synod_audit_dropped_lines_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops lines of its audit log."
          description: "See docs/operate/who-did-it.md."
  - name: synod-data
    rules:
      - alert: SynodAlarm
        expr: etcd_debugging_server_alarms{job="synod"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.server_id }} has the alarm {{ $labels.alarm_type }}."
          description: "See docs/operate/monitoring.md."
      - alert: SynodQuotaNearlyUsed
        expr: >-
          etcd_mvcc_db_total_size_in_bytes{job="synod"}
          / (etcd_server_quota_backend_bytes{job="synod"} > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used 80% of its quota."
          description: "Compact the history, or raise the quota. See docs/operate/operations.md."
      - alert: SynodDiskFull
        expr: synod_server_is_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has too few free bytes or inodes."
          description: "See docs/operate/operations.md."
      - alert: SynodDataDamaged
        expr: synod_store_damaged_items > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damage that is not repaired."
          description: "See docs/operate/damage.md."
      - alert: SynodScrubFoundDamage
        expr: increase(synod_scrub_findings_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The scrubber of {{ $labels.instance }} has found damage."
          description: "Check the disk, even if the damage is repaired. See docs/operate/damage.md."
      - alert: SynodBackupOld
        expr: synod_backup_age_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A continuous backup is more than a minute old."
          description: "Run `synod backup status`. See docs/operate/backup.md."
      - alert: SynodBackupWriterSilent
        expr: synod_backup_silence_seconds > 180
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The writer of a continuous backup no longer reports to the cluster."
          description: "Start `synod backup run`, or read its log. See docs/operate/backup.md."
  - name: synod-backup-writer
    rules:
      - alert: SynodBackupNotRestorable
        expr: synod_backup_writer_restorable == 0
        # The first snapshot of a large cluster takes a while.
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "The backup of {{ $labels.instance }} lacks a usable snapshot, or cannot take a new one."
          description: "`synod backup status` shows the writer's last error. See docs/operate/backup.md."
      - alert: SynodBackupTargetBehind
        expr: time() - synod_backup_writer_last_moment_timestamp_seconds > 300 and synod_backup_writer_last_moment_timestamp_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last moment in the backup of {{ $labels.instance }} is more than five minutes old."
          description: "Check that the writer runs, and reaches the cluster and the target. See docs/operate/backup.md."
      - alert: SynodBackupSnapshotOld
        # Twice the default of --snapshot-every.
        expr: time() - synod_backup_writer_snapshot_timestamp_seconds > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} has no snapshot from the last two days."
          description: "`synod backup status` shows the writer's last error. See docs/operate/backup.md."
      - alert: SynodBackupNotVerified
        expr: time() - synod_backup_writer_verified_timestamp_seconds > 86400
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} has missed its daily verification."
          description: "Run `synod backup verify TARGET --newest` each day. See docs/operate/backup.md."
      - alert: SynodBackupKeepsFailing
        expr: increase(synod_backup_writer_failures_total[15m]) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The writer at {{ $labels.instance }} has failed again and again for an hour."
          description: "`synod backup status` shows its last error. See docs/operate/backup.md."
  - name: synod-shards
    rules:
      - alert: SynodShardsUnavailable
        expr: synod_shards_unavailable > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some shards take no changes."
          description: "Start the members that are down. See docs/operate/shards.md."
      - alert: SynodShardsLackCopies
        expr: synod_shards_waiting{need="copy"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Some shards lack a copy, for the reason {{ $labels.reason }}."
          description: "See docs/operate/shards.md."
  - name: synod-moves-and-standbys
    rules:
      - alert: SynodMoveSourceSilent
        expr: synod_move_lag_revisions == -1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets no answer from the other cluster."
          description: "Run `synod move status`. See docs/operate/live-move.md."
      - alert: SynodMoveLags
        expr: synod_move_lag_revisions > 10000 and synod_move_phase > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One cluster of a move is far behind the other."
          description: "Run `synod move status`. See docs/operate/live-move.md."
      - alert: SynodMoveHasProblems
        expr: synod_move_notes > 0 and synod_move_phase > 1 and synod_move_phase < 7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A move or a standby has a problem."
          description: "`synod move status` shows it. See docs/operate/live-move.md."
      - alert: SynodMoveNotCompared
        expr: >-
          time() - (synod_move_equal_timestamp_seconds > 0) > 3 * 3600
          and synod_move_phase < 7
        labels: {severity: warning}
        annotations:
          summary: "The hashes of the two clusters were last equal three hours ago."
          description: "Run `synod move status`. See docs/operate/live-move.md."
      - alert: SynodStandbyBehind
        expr: >-
          timestamp(synod_move_phase) - (synod_move_complete_timestamp_seconds > 0) > 10
          and synod_move_phase < 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A standby lacks recent changes."
          description: "A forced switch would lose them. See docs/operate/standby.md."
      - alert: SynodFenced
        expr: synod_move_fenced == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses its clients, because its standby leads."
          description: "See docs/operate/standby.md."
