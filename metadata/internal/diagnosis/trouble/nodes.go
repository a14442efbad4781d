package trouble

// nodeTroubles concern any process, and the monitoring itself.
var nodeTroubles = []Trouble{
	{
		Title:   "A node is down",
		Meaning: "A process has stopped, keeps restarting, or can't be reached or scraped. A data node counts as down after 3 seconds without a report.",
		Action: "If the process has ended or restarted, the end of its log says why. A log that breaks off usually means too little memory. " +
			"If it has kept running, check its network.",
		Details: "A process exits on purpose after damage or a failed fsync. See [A node doesn't start](docs/incidents.md#a-node-doesnt-start-or-serve).",
		Problems: []Problem{
			{Kind: NodeDown, Code: "node_down", Severity: warning},
			{Kind: NodeUnreachable, Code: "node_unreachable", Severity: warning},
		},
		Alerts: []Alert{{
			Name: "AtollDown", Severity: critical, For: "1m",
			// The data nodes of an evacuated group may be stopped. A process that is also a metadata node may not.
			Expr:    `up{job="atoll"} == 0 unless on(instance) ((count_values by (instance) ("group", last_over_time(atoll_replication_group[1d])) and on(group) last_over_time(atoll_group_drained[1d]) == 1 unless on(group) atoll_group_drained == 0) unless on(instance) last_over_time(atoll_raft_ready[1d]))`,
			Summary: "{{ $labels.instance }} can't be scraped",
		}, {
			Name: "AtollNodeMissing", Severity: warning, For: "2m",
			Expr:    "atoll_control_nodes - atoll_control_live_nodes > 0",
			Summary: "{{ $value }} registered data nodes don't report",
		}, {
			Name: "AtollRestarts", Severity: warning,
			Expr:    `changes(process_start_time_seconds{job="atoll"}[30m]) > 2`,
			Summary: "{{ $labels.instance }} started {{ $value }} times in half an hour",
		}},
	},
	{
		Title:   "A node doesn't serve",
		Meaning: "A data node is loading, or waits for its data.",
		Action:  "`atoll node show ID` has the reason in its `note`. A replay of the log and a full sync end by themselves.",
		Details: "\n\n" +
			"| note | what to do |\n" +
			"|---|---|\n" +
			"| `the group is about to choose a primary` | The primary has [restarted](docs/reference/groups.md#restarts-and-older-disks). It needs " +
			"the metadata service, and free disk space. |\n" +
			"| `group set-primary 1 NODE --accept-loss` | The restored metadata is older than the data. That command continues from this node's " +
			"data. |\n" +
			"| `its data directory is empty` | Bring the primary's directory back, or run `atoll group set-primary`. `--begin-empty` continues " +
			"without any data. |",
		Problems: []Problem{{Kind: NodeNotServing, Code: "node_not_serving", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollNodeNotServing", Severity: warning, For: "15m",
			Expr:    `max by (instance, state) (atoll_node_state{state=~"loading|syncing"}) == 1`,
			Summary: "{{ $labels.instance }} has been {{ $labels.state }} for 15 minutes",
		}},
	},
	{
		Title:    "A node has not reported",
		Meaning:  "A node runs an earlier release or has not reported to a new metadata leader, or no node is in charge of the backups.",
		Action:   "Wait a few seconds, or upgrade the node.",
		Problems: []Problem{{Kind: NotReported, Code: "not_reported", Severity: unknown}},
	},
	{
		Title:   "Too many open files",
		Meaning: "The process exits if its store can't open a file.",
		Action:  "Raise `LimitNOFILE` of the unit, or `ulimits` of the container.",
		Alerts: []Alert{{
			Name: "AtollFilesNearMax", Severity: warning, For: "5m",
			Expr:    `process_open_fds{job="atoll"} / process_max_fds{job="atoll"} > 0.9`,
			Summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its limit of open files",
		}},
	},
	{
		Title:    "Clocks differ",
		Meaning:  "A data node's clock is off by more than a minute. Deleted namespaces aren't purged meanwhile.",
		Action:   "Synchronize the clocks, because the expiry of keys and tokens depends on them.",
		Problems: []Problem{{Kind: ClockSkew, Code: "clock_skew", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollClocksDiffer", Severity: warning, For: "5m",
			Expr:    "abs(atoll_control_clock_offset_seconds) > 60",
			Summary: "the clocks of {{ $labels.node }} and of the metadata leader {{ $labels.instance }} are {{ $value }} s apart",
		}},
	},
	{
		Title:   "A certificate expires",
		Meaning: "A certificate is in the last fifth of its life, or has expired.",
		Action:  "For `resp` and `http`, replace the files, which the node reloads. For `cluster`, the node's log says why it can't renew it.",
		Details: "Once the cluster certificate has expired, [invite the node again](docs/reference/cluster.md#certificates). For the authority, see the " +
			"next section.",
		Problems: []Problem{
			{Kind: CertificateExpired, Code: "certificate_expired", Severity: critical},
			{Kind: CertificateExpires, Code: "certificate_expires", Severity: warning},
		},
		Alerts: []Alert{{
			Name: "AtollCertificateEnds", Severity: critical, For: "1h",
			Expr:    `(atoll_tls_not_after_seconds{certificate!="authority"} - time()) / (atoll_tls_not_after_seconds - atoll_tls_not_before_seconds) < 0.2`,
			Summary: "the {{ $labels.certificate }} certificate of {{ $labels.instance }} has not been renewed: {{ $value | humanizePercentage }} of its lifetime is left",
		}},
	},
	{
		Title:    "The authority must be replaced",
		Meaning:  "The certificate authority is in its last 180 days, or its replacement is unfinished.",
		Action:   "Run `atoll tls renew`, then `atoll tls finish`.",
		Details:  "See [the steps](docs/security.md#replace-the-certificate-authority).",
		Problems: []Problem{{Kind: AuthorityRotation, Code: "authority_rotation_open", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollAuthorityEnds", Severity: warning, For: "1h",
			Expr:    `min(atoll_tls_not_after_seconds{certificate="authority"}) - time() < 180 * 86400`,
			Summary: "the cluster's certificate authority expires in {{ $value | humanizeDuration }}",
		}},
	},
	{
		Title:    "An upgrade is unfinished",
		Meaning:  "Some nodes, or a [hold](docs/reference/cluster.md#a-held-upgrade), keep the cluster at an earlier format version.",
		Action:   "Upgrade, start or remove those nodes. `atoll upgrade finish` ends a hold.",
		Problems: []Problem{{Kind: UpgradePending, Code: "upgrade_pending", Severity: warning}},
	},
	{
		Title:   "Prometheus finds no process",
		Meaning: "No other alert can fire.",
		Action: "Check that the scrape job is named `atoll`. With the Helm chart, check `metrics.serviceMonitor`, and that your Prometheus selects " +
			"`metrics.labels`.",
		Alerts: []Alert{{
			Name: "AtollAbsent", Severity: critical, For: "5m",
			Expr:    `absent(up{job="atoll"})`,
			Summary: "Prometheus finds no Atoll process to scrape, so no other alert can fire",
		}},
	},
	{
		Title:   "A problem lasts",
		Meaning: "A problem that no other alert covers has lasted 15 minutes.",
		Action:  "`atoll status` says what is wrong, and what to do.",
		Alerts: []Alert{{
			Name: "AtollProblem", Severity: warning, For: "15m",
			Expr:    `max by (code) (atoll_problems{code=~"not_reported|node_unreachable|metadata_node_down|too_few_in_sync|replica_not_in_sync|min_insync_low|failover_off|node_draining|zone_risk|standby_.+|primary_in_standby|region_switch_stuck|disk_low|backup_failing|backup_unprunable|namespace_at_limit|namespace_dominates_node|shard_at_limit|shard_large|shard_busy|import_stalled|housekeeping_failing|move_behind|move_blocked|stray_copy|authority_rotation_open|upgrade_pending|metadata_outdated|lost_changes|shard_refusals"}) > 0`,
			Summary: "atoll status has listed the problem {{ $labels.code }} for 15 minutes",
		}},
	},
}
