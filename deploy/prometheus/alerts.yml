# Alerts of Atoll. A summary says what is wrong, an action what to do; docs/incidents.md has a heading with each alert's name, and the commands. The metrics are those of deploy/METRICS.md; the job's
# name is atoll, as in prometheus.yml.
groups:
  - name: atoll
    rules:
      - alert: AtollDown
        expr: 'up{job="atoll"} == 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} can''t be scraped'
          action: 'See whether the process runs (systemctl status, docker ps), and read the end of its log. A data node that is down is a replica less; if it was the primary, another one leads by now: atoll group status.'
      - alert: AtollNoPrimary
        expr: 'sum(atoll_replication_primary) == 0 unless on() max(atoll_control_primary_serving) == 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'no data node is the primary: writes wait or fail'
          action: 'Another node leads by itself within seconds, unless failover is off or nobody in sync answers: atoll group status says which. Start the nodes that it names; where their disks are lost, atoll group promote --accept-loss takes what the best replica has.'
      - alert: AtollGroupStuck
        expr: 'max by (group) (atoll_group_stuck) == 1'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'group {{ $labels.group }} has no primary that answers, and no other node can take its place'
          action: 'atoll group status says whom the group waits for: start one of these nodes. Only nodes that have everything lead by themselves; atoll group promote NODE --accept-loss goes on without what the others have.'
      - alert: AtollFailovers
        expr: 'sum(increase(atoll_group_failovers_total{cause!="planned"}[1h])) > 3'
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} primaries were replaced in an hour'
          action: 'The metadata leader''s log has the reason of each. gone: the process ends, see its log and the kernel''s (out of memory). silent: the machine, its disk or the network stands still for seconds.'
      - alert: AtollTwoPrimaries
        expr: 'sum(atoll_replication_primary) > 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} data nodes take themselves for the primary'
          action: 'Only the one with the highest atoll_replication_epoch has what the cluster promises: stop the other, and see why it does not hear the metadata service.'
      - alert: AtollNodeNotServing
        expr: 'max by (instance, state) (atoll_node_state{state=~"loading|syncing"}) == 1'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has been {{ $labels.state }} for 15 minutes'
          action: 'atoll node show ID has the reason. A full sync takes time: atoll_replication_full_syncs_failed_total says whether it breaks off.'
      - alert: AtollDamaged
        expr: 'atoll_store_damaged == 1'
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} found damaged data and takes no writes'
          action: 'A replica takes a full sync by itself. On the primary: promote a replica, after which this node takes a full sync too; don''t restart it before that has ended. Suspect the disk.'
      - alert: AtollDirectoryLost
        expr: 'atoll_store_lost == 1'
        labels:
          severity: critical
        annotations:
          summary: 'the data directory of {{ $labels.instance }} was removed or replaced under the running node, which takes no writes'
          action: 'Don''t restart it yet: it still reads what it has open. Move the directory back if it was moved; else promote a replica, or save what you need through the running process. Its log names what is gone.'
      - alert: AtollDiskFull
        expr: 'atoll_store_disk_full == 1'
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} refuses writes for want of disk space'
          action: 'Grow the volume of --data-dir, or remove old saves (data/saves): below disk-reserve what adds data is refused, while reads, deletions and atoll ns delete go on, down to a quarter of it. atoll top --once --sort bytes tells which namespaces hold most.'
      - alert: AtollReplicaAlone
        expr: 'atoll_replication_source_up == 0 and atoll_replication_primary == 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the replica {{ $labels.instance }} doesn''t follow the primary, and shows old data'
          action: 'Its log names the reason. Look at the primary and at the network to its cluster port.'
      - alert: AtollReplicaBehind
        expr: 'atoll_replication_sink_lag_entries > 100000'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.node }} is {{ $value }} entries behind'
          action: 'See whether its disk or CPU is busy. Beyond log-retain and log-retain-age it needs a full sync.'
      - alert: AtollFullSyncsBreakOff
        expr: 'increase(atoll_replication_full_syncs_failed_total[1h]) > 5'
        labels:
          severity: warning
        annotations:
          summary: 'full syncs to {{ $labels.instance }} broke off {{ $value }} times in an hour'
          action: 'Look at the network, at free space, and at both logs. A transfer goes on where it broke off.'
      - alert: AtollCopiesDiffer
        expr: 'atoll_replication_differing_ranges > 0'
        labels:
          severity: critical
        annotations:
          summary: 'rows of {{ $labels.instance }} differ from the primary''s at the same entry'
          action: 'Its log names the namespace and the keys between which they lie. Which of the two is right isn''t known: read some on both nodes, and run atoll debug verify on each while it is stopped. If the primary is right, stop the replica, move its <data-dir>/data away, and start it: it takes a full sync. If the replica is, promote it first, and do the same with the old primary.'
      - alert: AtollLostWrites
        expr: 'atoll_replication_lost_keys > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} keeps {{ $value }} keys of writes that a failover has lost'
          action: 'atoll lost list says of which namespaces, atoll lost restore NODE writes back those that nobody has changed since, and atoll lost remove NODE removes what is left. Where no failover came before, a disk has lost written data: suspect the primary''s.'
      - alert: AtollDivergedRows
        expr: 'atoll_replication_diverged_saves > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} had entries that the primary hasn''t, and kept all its rows'
          action: 'Its log says why and where: data/saves/diverged-*. atoll server --data-dir NEW --from that save shows what it has. Copy what is missed, and remove the save. Where no failover came before, a disk has lost written data: suspect the primary''s.'
      - alert: AtollNodeMissing
        expr: 'atoll_control_nodes - atoll_control_live_nodes > 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} registered data nodes don''t report'
          action: 'atoll node list shows which. Start them: until then deleted namespaces keep their tombstones, and changes name them as unreachable.'
      - alert: AtollClocksDiffer
        expr: 'abs(atoll_control_clock_offset_seconds) > 60'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the clocks of {{ $labels.node }} and of the metadata leader {{ $labels.instance }} are {{ $value }} s apart'
          action: 'Set the one that is wrong, and see why its time isn''t synchronised. Keys and tokens expire by the primary''s clock; deleted namespaces are kept for delete-grace by the metadata leader''s, and until the data nodes'' clocks agree.'
      - alert: AtollCertificateEnds
        expr: '(atoll_tls_not_after_seconds{certificate!="authority"} - time()) / (atoll_tls_not_after_seconds - atoll_tls_not_before_seconds) < 0.2'
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: 'the {{ $labels.certificate }} certificate of {{ $labels.instance }} isn''t renewed: {{ $value | humanizePercentage }} of its life are left'
          action: 'cluster: the node renews it by itself, from two thirds of its life on, and its log says why it can''t; once it has ended the node is shut out, and takes a join token (atoll node invite --for ID). resp, http: put the new one in the place of the files of resp-tls-cert or http-tls-cert; they are read again.'
      - alert: AtollAuthorityEnds
        expr: 'min(atoll_tls_not_after_seconds{certificate="authority"}) - time() < 180 * 86400'
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'the cluster''s certificate authority ends in {{ $value | humanizeDuration }}'
          action: 'Replace it while nodes still trust it, which stops nothing: atoll tls renew, then atoll tls finish.'
      - alert: AtollNoLeader
        expr: 'max(atoll_raft_has_leader) == 0'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'the metadata service has no leader: nothing can be configured'
          action: 'Data nodes go on with their views. More than half of the metadata nodes must run and reach each other''s cluster port.'
      - alert: AtollMetadataNotReady
        expr: 'atoll_raft_ready == 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the metadata node {{ $labels.instance }} can''t serve'
          action: 'atoll health meta on that machine says why; its log tells more.'
      - alert: AtollMetadataDiskFull
        expr: 'atoll_raft_disk_full == 1'
        labels:
          severity: critical
        annotations:
          summary: 'the disk of the metadata node {{ $labels.instance }} is full'
          action: 'Grow the volume of --data-dir, or remove what else lies there. As the leader the node refuses new and changed namespaces, tokens and invitations; failovers, revocations and deletions go on while 2 MiB that it holds for them last.'
      - alert: AtollLeaderChanges
        expr: 'changes(atoll_raft_term[15m]) > 4'
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} elections in 15 minutes'
          action: 'Slow disks and lost packets between metadata nodes make leaders lose their place: look at both.'
      - alert: AtollTwoVoters
        expr: 'max(atoll_raft_voters) == 2'
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'two metadata nodes stand still when either is down'
          action: 'Start a third one.'
      - alert: AtollViewSilent
        expr: 'atoll_view_silence_seconds > 60'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has not heard from the metadata service for {{ $value }} s'
          action: 'Changes of namespaces and revocations don''t reach it. Look at the network between it and the metadata nodes'' cluster ports.'
      - alert: AtollViewBehind
        expr: 'scalar(max(atoll_raft_revision)) - atoll_view_revision > 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the view of {{ $labels.instance }} is {{ $value }} revisions behind'
          action: 'Revocations since then don''t hold there. See AtollViewSilent, and the node''s log.'
      - alert: AtollConnectionsNearMax
        expr: 'atoll_resp_connections / atoll_resp_connections_max > 0.9'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of the connections that it takes'
          action: 'Raise max-clients and the limit of open files, or give namespaces a limit of connections. CLIENT LIST shows whose they are.'
      - alert: AtollConnectionsRejected
        expr: 'increase(atoll_resp_connections_rejected_total[5m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} turns connections away'
          action: 'max-clients is reached: see AtollConnectionsNearMax.'
      - alert: AtollConnectionsEvicted
        expr: 'increase(atoll_resp_connections_evicted_total[5m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cuts connections whose buffers hold too much'
          action: 'Clients read their replies too slowly, or send very large commands. client-memory is the bound.'
      - alert: AtollConnectionsStuck
        expr: 'increase(atoll_resp_connections_stuck_total[5m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cuts connections whose replies nobody takes'
          action: 'The log says which of both: a client''s host was gone without a word, or a client sends more commands before it reads than output-max and client-memory have room for. Let it read earlier, or raise them.'
      - alert: AtollWrongTokens
        expr: 'rate(atoll_resp_auth_failures_total[5m]) > 1'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} wrong tokens a second at {{ $labels.instance }}'
          action: 'A client has an old token, or somebody guesses. Replies to guessers are delayed.'
      - alert: AtollNamespaceLimited
        expr: 'sum by (namespace) (rate(atoll_namespace_limited_total[5m])) > 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'limits of {{ $labels.namespace }} refuse {{ $value }} commands a second'
          action: 'atoll ns show {{ $labels.namespace }} compares use and limits. Talk to the tenant, or raise the limit with atoll ns update.'
      - alert: AtollErrors
        expr: 'sum by (namespace, code) (rate(atoll_namespace_errors_total{code=~"DAMAGED|LOADING|MAYBE|MISCONF|TRYAGAIN"}[5m])) > 0.1'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }} gets {{ $value }} replies {{ $labels.code }} a second'
          action: 'These are the node''s errors, not the tenant''s: see the other alerts, and atoll node list.'
      - alert: AtollSlowCommands
        expr: 'histogram_quantile(0.99, sum by (le, namespace, family) (rate(atoll_namespace_command_duration_seconds_bucket{family!~"connection|server|transactions"}[5m]))) > 0.1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'one in a hundred {{ $labels.family }} commands of {{ $labels.namespace }} takes more than {{ $value }} s'
          action: 'SLOWLOG GET with the tenant''s token shows which. Large collections, KEYS, and a slow disk under durability local are the usual reasons.'
      - alert: AtollSlowFsync
        expr: 'rate(atoll_log_fsync_seconds_total[5m]) / rate(atoll_log_fsyncs_total[5m]) > 0.2'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'an fsync of the log of {{ $labels.instance }} takes {{ $value }} s'
          action: 'The disk is slow or shared. Writes of durability local wait for it.'
      - alert: AtollCompactionsBehind
        expr: 'atoll_pebble_l0_sublevels > 16'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has {{ $value }} sublevels of level 0, and soon holds up writes'
          action: 'More is written than the disk can compact: look at its throughput, and at which namespace writes most.'
      - alert: AtollCompactionsFail
        expr: 'increase(atoll_pebble_compactions_failed_total[15m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'compactions of {{ $labels.instance }} fail'
          action: 'The log names the error: damage, or no space.'
      - alert: AtollAdminErrors
        expr: 'sum by (instance) (rate(atoll_admin_requests_total{status=~"5.."}[5m])) > 0.1'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the admin API of {{ $labels.instance }} fails {{ $value }} times a second'
          action: '503 is no leader, 504 a change that may have happened. See AtollNoLeader and the log.'
      - alert: AtollFilesNearMax
        expr: 'process_open_fds{job="atoll"} / process_max_fds{job="atoll"} > 0.9'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has opened {{ $value | humanizePercentage }} of the files that it may'
          action: 'Raise LimitNOFILE: a store that can''t open a file ends the process.'
      - alert: AtollRestarts
        expr: 'changes(process_start_time_seconds{job="atoll"}[30m]) > 2'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} started {{ $value }} times in half an hour'
          action: 'The end of the log before each start says why: an fsync error and damage end the process on purpose.'
      - alert: AtollBackupOverdue
        expr: 'max(atoll_backup_overdue) == 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'the newest backup is older than twice the time between two'
          action: 'atoll backup list says why the last attempt failed: keys of the storage, a directory that isn''t mounted, or no room.'
      - alert: AtollBackupDamaged
        expr: 'max(atoll_backup_damaged_objects) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'the last check has found damaged objects in a backup'
          action: 'atoll backup list -o json names the objects. Older backups may share them: atoll backup verify NAME tells. Copy the storage''s objects back from a copy of it, or schedule backups to another place.'
      # The next two cover the problems of atoll status that no alert above does.
      - alert: AtollReplicatedWritesRefused
        expr: 'max(atoll_problems{code="replicated_writes_refused"}) > 0'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'replicated and durable namespaces get NOREPLICAS: too few in-sync members answer'
          action: 'atoll status names the namespaces and the missing nodes. Start them, or accept fewer copies with atoll group update --min-insync.'
      - alert: AtollProblem
        expr: 'max by (code) (atoll_problems{code=~"not_reported|node_unreachable|metadata_node_down|too_few_in_sync|replica_not_in_sync|min_insync_low|failover_off|node_draining|disk_low|backup_failing|backup_unprunable|namespace_at_limit|import_stalled|authority_rotation_open|upgrade_pending"}) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'atoll status has listed the problem {{ $labels.code }} for 15 minutes'
          action: 'atoll status says what is wrong, and what to do.'
