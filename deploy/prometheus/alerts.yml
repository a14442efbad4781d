# Alerts of Atoll. A summary says what is wrong, an action what to do, and runbook_url leads to the details. The metrics are in docs/reference/metrics.md.
# The job's name is atoll, as in prometheus.yml. deploy/prometheus/alerts.yml is the original, and deploy/helm/files/alerts.yml is a copy.
groups:
  - name: atoll
    rules:
      # The data nodes of a drained group may be stopped. A process that is also a metadata node may not.
      - alert: AtollDown
        expr: 'up{job="atoll"} == 0 unless on(instance) ((count_values by (instance) ("group", last_over_time(atoll_replication_group[1d])) and on(group) last_over_time(atoll_group_drained[1d]) == 1 unless on(group) atoll_group_drained == 0) unless on(instance) last_over_time(atoll_raft_ready[1d]))'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} can''t be scraped'
          action: 'Check whether the process runs (systemctl status, docker ps), and read the end of its log. If a data node is down, the group has one copy less; if it was the primary, another node has taken over by now: see atoll group status.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolldown
      - alert: AtollAbsent
        expr: 'absent(up{job="atoll"})'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'Prometheus finds no Atoll process to scrape, so no other alert can fire'
          action: 'Check that the processes or pods exist (kubectl get statefulsets,pods), and that the scrape job is named atoll. With the Helm chart, set metrics.serviceMonitor, and the metrics.labels that your Prometheus selects.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollabsent
      - alert: AtollNoPrimary
        expr: 'sum(atoll_replication_primary) == 0 unless on() max(atoll_control_primary_serving) == 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'no data node is the primary: writes wait or fail'
          action: 'Failover takes a few seconds, unless it is off or no in-sync member answers: atoll group status says which. Start the nodes that it names. If their disks are lost, atoll group set-primary --accept-loss promotes the most up-to-date replica.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollnoprimary
      - alert: AtollGroupNoPrimary
        expr: 'max by (group) (atoll_group_primary_serving) == 0 and on() count(max by (group) (atoll_group_primary_serving)) > 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'group {{ $labels.group }} has no primary that serves: writes to its namespaces wait or fail'
          action: 'atoll group status says why there has been no failover. Start the nodes that it names. If their disks are lost, atoll group set-primary GROUP --accept-loss promotes the most up-to-date replica.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollgroupnoprimary
      - alert: AtollGroupStuck
        expr: 'max by (group) (atoll_group_stuck) == 1'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'group {{ $labels.group }} has no primary that answers, and no other node can take over'
          action: 'atoll group status lists the nodes that the group waits for: start one of them. Only in-sync members are promoted automatically. atoll group set-primary NODE --accept-loss promotes another node, and loses the writes that it lacks.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollgroupstuck
      - alert: AtollFailovers
        expr: 'sum(increase(atoll_group_failovers_total{cause!="planned"}[1h])) > 3'
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} primaries were replaced in an hour'
          action: 'The metadata leader''s log has the cause of each. gone: the process exited, see its log and the kernel''s (out of memory). silent: the machine, its disk or the network stalled for seconds.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollfailovers
      - alert: AtollTwoPrimaries
        expr: 'count_values("group", atoll_replication_group and atoll_replication_primary == 1) > 1 or sum(atoll_replication_primary unless atoll_replication_group) > 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} data nodes act as the primary of one group'
          action: 'Only the one with the highest atoll_replication_epoch is the real primary: stop the other, and find out why it can''t reach the metadata service.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolltwoprimaries
      - alert: AtollNodeNotServing
        expr: 'max by (instance, state) (atoll_node_state{state=~"loading|syncing"}) == 1'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has been {{ $labels.state }} for 15 minutes'
          action: 'atoll node show ID has the reason. A full sync takes time: atoll_replication_full_syncs_failed_total shows whether it keeps failing.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollnodenotserving
      - alert: AtollDamaged
        expr: 'atoll_store_damaged == 1'
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} found damaged data and takes no writes'
          action: 'A replica takes a full sync by itself. On the primary: promote a replica, after which this node takes a full sync too; don''t restart it before that has ended. Suspect the disk.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolldamaged
      - alert: AtollDirectoryLost
        expr: 'atoll_store_lost == 1'
        labels:
          severity: critical
        annotations:
          summary: 'the data directory of {{ $labels.instance }} was removed or replaced under the running node, which takes no writes'
          action: 'Don''t restart it yet: it still reads what it has open. Move the directory back if it was moved; else promote a replica, or save what you need through the running process. Its log names what is gone.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolldirectorylost
      - alert: AtollDiskFillingUp
        expr: 'predict_linear(atoll_disk_free_bytes[6h], 86400) < 0 and atoll_disk_free_bytes < 0.25 * atoll_disk_capacity_bytes'
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'at the rate of the last six hours, the disk of {{ $labels.instance }} is full within a day'
          action: 'Grow the volume, or limit or move the tenant that grows: atoll top --once --sort bytes shows the largest. Act now, because deleting single keys may not free a disk that is already full.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolldiskfillingup
      - alert: AtollDiskFull
        expr: 'atoll_store_disk_full == 1'
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} refuses writes because its disk is full'
          action: 'Grow the volume of --data-dir, or remove old saves (data/saves). Below disk-reserve, writes that add data are refused. Reads continue, and so do deletions and atoll ns delete, down to a quarter of the reserve. atoll top --once --sort bytes shows the largest namespaces.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolldiskfull
      - alert: AtollReplicaAlone
        expr: 'atoll_replication_source_up == 0 and atoll_replication_primary == 0 unless on(instance) atoll_replication_standby_connected'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the replica {{ $labels.instance }} doesn''t follow the primary, and shows old data'
          action: 'Its log names the reason. Look at the primary and at the network to its cluster port.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollreplicaalone
      - alert: AtollReplicaBehind
        expr: 'atoll_replication_sink_lag_entries > 100000'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.node }} is {{ $value }} entries behind'
          action: 'See whether its disk or CPU is busy. Beyond log-retain and log-retain-age it needs a full sync.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollreplicabehind
      - alert: AtollStandbyBehind
        expr: 'max by (region) (atoll_region_lag_seconds) > 30'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'region {{ $labels.region }} is {{ $value | humanizeDuration }} behind, and a promotion would lose those writes'
          action: 'atoll region list shows the groups. Check the link between the regions, and the disks of the standbys. The active region is not affected.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollstandbybehind
      - alert: AtollFullSyncsBreakOff
        expr: 'increase(atoll_replication_full_syncs_failed_total[1h]) > 5'
        labels:
          severity: warning
        annotations:
          summary: 'full syncs to {{ $labels.instance }} failed {{ $value }} times in an hour'
          action: 'Check the network, the free space, and the logs of both nodes. A transfer resumes where it stopped.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollfullsyncsbreakoff
      - alert: AtollCopiesDiffer
        expr: 'atoll_replication_differing_ranges > 0'
        labels:
          severity: critical
        annotations:
          summary: 'rows of {{ $labels.instance }} differ from the primary''s at the same entry'
          action: 'Its log names the namespace and the keys between which they lie. Which of the two is right isn''t known: read some on both nodes, and run atoll debug verify on each while it is stopped. If the primary is right, stop the replica, move its <data-dir>/data away, and start it: it takes a full sync. If the replica is, promote it first, and do the same with the old primary.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollcopiesdiffer
      - alert: AtollLostWrites
        expr: 'atoll_replication_lost_keys > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} retains {{ $value }} keys whose writes were lost in a failover'
          action: 'atoll lost list shows their namespaces, atoll lost restore NODE writes back the keys that have not changed since, and atoll lost remove NODE deletes the list. If there was no failover, a disk has lost written data: suspect the primary''s.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolllostwrites
      - alert: AtollDivergedRows
        expr: 'atoll_replication_diverged_saves > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} had entries that the primary lacks, and preserved all its rows in a save'
          action: 'Its log has the reason and the save''s path, data/saves/diverged-*. Open the save with atoll server --data-dir NEW --from SAVE, copy the keys that you need, and remove it. If there was no failover, a disk has lost written data: suspect the primary''s.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolldivergedrows
      - alert: AtollNodeMissing
        expr: 'atoll_control_nodes - atoll_control_live_nodes > 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} registered data nodes don''t report'
          action: 'atoll node list shows which. Start them: until then deleted namespaces keep their tombstones, and changes name them as unreachable.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollnodemissing
      - alert: AtollClocksDiffer
        expr: 'abs(atoll_control_clock_offset_seconds) > 60'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the clocks of {{ $labels.node }} and of the metadata leader {{ $labels.instance }} are {{ $value }} s apart'
          action: 'Correct the clock that is wrong, and see why its time isn''t synchronised. Keys and tokens expire by the primary''s clock; deleted namespaces are kept for delete-grace by the metadata leader''s, and until the data nodes'' clocks agree.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollclocksdiffer
      - alert: AtollCertificateEnds
        expr: '(atoll_tls_not_after_seconds{certificate!="authority"} - time()) / (atoll_tls_not_after_seconds - atoll_tls_not_before_seconds) < 0.2'
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: 'the {{ $labels.certificate }} certificate of {{ $labels.instance }} has not been renewed: {{ $value | humanizePercentage }} of its lifetime is left'
          action: 'cluster: the node renews it automatically after two thirds of its lifetime, and its log says why it can''t. Once it has expired, the node is locked out and needs a join token (atoll node invite --for ID). resp, http: replace the files of resp-tls-cert or http-tls-cert; they are reloaded.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollcertificateends
      - alert: AtollAuthorityEnds
        expr: 'min(atoll_tls_not_after_seconds{certificate="authority"}) - time() < 180 * 86400'
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'the cluster''s certificate authority expires in {{ $value | humanizeDuration }}'
          action: 'Rotate it while nodes still trust it, which needs no downtime: atoll tls renew, then atoll tls finish.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollauthorityends
      - alert: AtollNoLeader
        expr: 'max(atoll_raft_has_leader) == 0'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'the metadata service has no leader: nothing can be configured'
          action: 'Data nodes keep serving with their last views. More than half of the metadata nodes must run and reach each other''s cluster port.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollnoleader
      - alert: AtollMetadataNotReady
        expr: 'atoll_raft_ready == 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the metadata node {{ $labels.instance }} can''t serve'
          action: 'atoll health meta on that machine says why; its log tells more.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollmetadatanotready
      - alert: AtollMetadataDiskFull
        expr: 'atoll_raft_disk_full == 1'
        labels:
          severity: critical
        annotations:
          summary: 'the disk of the metadata node {{ $labels.instance }} is full'
          action: 'Grow the volume of --data-dir, or remove other files from it. As the leader, the node refuses new and changed namespaces, tokens and invitations. Failovers, revocations and deletions continue until the 2 MiB that it reserves for them are used up.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollmetadatadiskfull
      - alert: AtollLeaderChanges
        expr: 'changes(atoll_raft_term[15m]) > 4'
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} elections in 15 minutes'
          action: 'Slow disks and packet loss between metadata nodes cause elections: check both.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollleaderchanges
      - alert: AtollTwoVoters
        expr: 'max(atoll_raft_voters) == 2'
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'there are two metadata nodes, so no change is possible while either is down'
          action: 'Start a third one.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolltwovoters
      - alert: AtollViewSilent
        expr: 'atoll_view_silence_seconds > 60'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has not heard from the metadata service for {{ $value }} s'
          action: 'Changes of namespaces and revocations don''t reach it. Look at the network between it and the metadata nodes'' cluster ports.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollviewsilent
      - alert: AtollViewBehind
        expr: 'scalar(max(atoll_raft_revision)) - atoll_view_revision > 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the view of {{ $labels.instance }} is {{ $value }} revisions behind'
          action: 'The node has not applied later revocations. See AtollViewSilent, and the node''s log.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollviewbehind
      - alert: AtollConnectionsNearMax
        expr: 'atoll_resp_connections / atoll_resp_connections_max > 0.9'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its maximum number of connections'
          action: 'Raise max-clients and the limit of open files, or give namespaces a limit of connections. CLIENT LIST shows whose they are.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollconnectionsnearmax
      - alert: AtollConnectionsRejected
        expr: 'increase(atoll_resp_connections_rejected_total[5m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} rejects connections'
          action: 'max-clients is reached: see AtollConnectionsNearMax.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollconnectionsrejected
      - alert: AtollConnectionsEvicted
        expr: 'increase(atoll_resp_connections_evicted_total[5m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} closes connections whose buffers use too much memory'
          action: 'Clients read their replies too slowly, or send very large commands. client-memory is the bound.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollconnectionsevicted
      - alert: AtollConnectionsStuck
        expr: 'increase(atoll_resp_connections_stuck_total[5m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} closes connections that don''t read their replies'
          action: 'The log has the cause: a client''s host vanished without closing the connection, or a client pipelines more commands than output-max and client-memory can buffer replies for. Make the client read earlier, or raise these limits.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollconnectionsstuck
      - alert: AtollWrongTokens
        expr: 'rate(atoll_resp_auth_failures_total[5m]) > 1'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} wrong tokens a second at {{ $labels.instance }}'
          action: 'A client has an old token, or somebody is guessing tokens. Replies to repeated failures are delayed.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollwrongtokens
      - alert: AtollNamespaceLimited
        expr: 'sum by (namespace) (rate(atoll_namespace_quota_refusals_total[5m])) > 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'limits of {{ $labels.namespace }} refuse {{ $value }} commands a second'
          action: 'atoll ns show {{ $labels.namespace }} compares use and limits. Talk to the tenant, or raise the limit with atoll ns update. A tenant that only caches data can get an eviction policy instead.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollnamespacelimited
      - alert: AtollErrors
        expr: 'sum by (namespace, code) (rate(atoll_namespace_errors_total{code=~"DAMAGED|LOADING|MAYBE|MISCONF|TRYAGAIN"}[5m])) > 0.1'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }} gets {{ $value }} replies {{ $labels.code }} a second'
          action: 'These are the node''s errors, not the tenant''s: see the other alerts, and atoll node list.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollerrors
      - alert: AtollSlowCommands
        expr: 'histogram_quantile(0.99, sum by (le, namespace, family) (rate(atoll_namespace_command_duration_seconds_bucket{family!~"connection|server|transactions"}[5m]))) > 0.1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'one in a hundred {{ $labels.family }} commands of {{ $labels.namespace }} takes more than {{ $value }} s'
          action: 'SLOWLOG GET with the tenant''s token shows which. Large collections, KEYS, and a slow disk under durability local are the usual reasons.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollslowcommands
      - alert: AtollSlowFsync
        expr: 'rate(atoll_log_fsync_seconds_total[5m]) / rate(atoll_log_fsyncs_total[5m]) > 0.2'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'an fsync of the log of {{ $labels.instance }} takes {{ $value }} s'
          action: 'The disk is slow or shared. Writes of durability local wait for it.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollslowfsync
      - alert: AtollWritesNearCeiling
        expr: 'rate(atoll_store_busy_seconds_total[5m]) > 0.8'
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'the {{ $labels.stage }} stage of {{ $labels.instance }}, which all writes pass one after another, is busy {{ $value | humanizePercentage }} of the time'
          action: 'Unless the node is short of processors or its disk is slow, a larger machine won''t help: add a group, and move or split the namespaces that write most. atoll top --once --sort logged shows them.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollwritesnearceiling
      - alert: AtollCompactionsBehind
        expr: 'atoll_pebble_l0_sublevels > 16'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has {{ $value }} sublevels of level 0, and will soon stall writes'
          action: 'More is written than the disk can compact: look at its throughput, and at which namespace writes most.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollcompactionsbehind
      - alert: AtollCompactionsFail
        expr: 'increase(atoll_pebble_compactions_failed_total[15m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'compactions of {{ $labels.instance }} fail'
          action: 'The log names the error: damage, or no space.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollcompactionsfail
      - alert: AtollAdminErrors
        expr: 'sum by (instance) (rate(atoll_admin_requests_total{status=~"5.."}[5m])) > 0.1'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the admin API of {{ $labels.instance }} fails {{ $value }} times a second'
          action: '503 is no leader, 504 a change that may have happened. See AtollNoLeader and the log.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atolladminerrors
      - alert: AtollFilesNearMax
        expr: 'process_open_fds{job="atoll"} / process_max_fds{job="atoll"} > 0.9'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its limit of open files'
          action: 'Raise LimitNOFILE: the process exits if the store can''t open a file.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollfilesnearmax
      - alert: AtollRestarts
        expr: 'changes(process_start_time_seconds{job="atoll"}[30m]) > 2'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} started {{ $value }} times in half an hour'
          action: 'The end of the log before each start says why. The process exits on purpose after an fsync error and after finding damage.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollrestarts
      - alert: AtollBackupOverdue
        expr: 'max(atoll_backup_overdue) == 1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'the newest backup is older than twice the backup interval'
          action: 'atoll backup list says why the last attempt failed, such as rejected credentials, a backup destination that isn''t mounted, or no space.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollbackupoverdue
      - alert: AtollBackupDamaged
        expr: 'max(atoll_backup_damaged_objects) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'the last verification found damaged objects in a backup'
          action: 'atoll backup list -o json names the objects. Older backups may share them: check with atoll backup verify NAME. Restore the objects from a copy of the storage, or schedule backups to another destination.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollbackupdamaged
      - alert: AtollNamespaceRefused
        expr: 'max(atoll_problems{code=~"namespace_refused|namespace_conflict"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'a group refuses a namespace, because it lacks the copy that the metadata names, or the groups have conflicting copies'
          action: 'atoll status names the namespace and the groups that have a complete copy. Give it to the group with the current one, with atoll ns assign.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollnamespacerefused
      - alert: AtollWritesStalled
        expr: 'max by (code) (atoll_problems{code=~"commits_stalled|disk_stalled|newer_data"}) > 0'
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: 'a group or one of its nodes completes no writes: {{ $labels.code }}'
          action: 'atoll status names the node, and says what to do.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollwritesstalled
      - alert: AtollMoveFailed
        expr: 'max(atoll_control_moves{state="failed"}) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'a namespace could not be moved to another group, and is served where it was'
          action: 'atoll ns moves says why. Fix the cause and move it again, or dismiss the move with atoll ns move NAME --cancel.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollmovefailed
      # The next two cover the problems of atoll status that no alert above does.
      - alert: AtollReplicatedWritesRefused
        expr: 'max(atoll_problems{code="replicated_writes_refused"}) > 0'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'replicated and durable namespaces get NOREPLICAS: too few in-sync members answer'
          action: 'atoll status names the namespaces and the missing nodes. Start them, or accept fewer copies with atoll group update --min-insync.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollreplicatedwritesrefused
      - alert: AtollProblem
        expr: 'max by (code) (atoll_problems{code=~"not_reported|node_unreachable|metadata_node_down|too_few_in_sync|replica_not_in_sync|min_insync_low|failover_off|node_draining|zone_risk|standby_.+|primary_in_standby|region_switch_stuck|disk_low|backup_failing|backup_unprunable|namespace_at_limit|namespace_dominates_node|shard_at_limit|shard_large|shard_busy|import_stalled|housekeeping_failing|move_behind|move_blocked|stray_copy|authority_rotation_open|upgrade_pending"}) > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'atoll status has listed the problem {{ $labels.code }} for 15 minutes'
          action: 'atoll status says what is wrong, and what to do.'
          runbook_url: https://github.com/atolldb/atoll/blob/main/docs/reference/alerts.md#atollproblem
