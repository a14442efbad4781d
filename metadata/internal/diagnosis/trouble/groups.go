package trouble

// groupTroubles concern a group's primary and replicas.
var groupTroubles = []Trouble{
	{
		Title:   "A group has no primary",
		Meaning: "Writes to the group's namespaces and shards wait or fail.",
		Action: "`atoll group status` says why there has been no failover. Start the nodes that it names. If their disks are lost, `atoll status` " +
			"recommends a forced failover, which can lose writes.",
		Details: "See [The primary is gone](docs/incidents.md#the-primary-is-gone).",
		Problems: []Problem{
			{Kind: NoPrimary, Code: "no_primary", Severity: critical},
			{Kind: ShardDown, Code: "shard_down", Severity: critical},
		},
		Alerts: []Alert{{
			Name: "AtollNoPrimary", Severity: critical, For: "1m",
			Expr:    "sum(atoll_replication_primary) == 0 unless on() max(atoll_control_primary_serving) == 1",
			Summary: "no data node is the primary: writes wait or fail",
		}, {
			Name: "AtollGroupNoPrimary", Severity: critical, For: "1m",
			Expr:    "max by (group) (atoll_group_primary_serving) == 0 and on() count(max by (group) (atoll_group_primary_serving)) > 1",
			Summary: "group {{ $labels.group }} has no primary that serves: writes to its namespaces wait or fail",
		}, {
			Name: "AtollGroupStuck", Severity: critical, For: "30s",
			Expr:    "max by (group) (atoll_group_stuck) == 1",
			Summary: "group {{ $labels.group }} has no primary that answers, and no other node can take over",
		}},
	},
	{
		Title:   "Failovers are frequent",
		Meaning: "Primaries keep failing.",
		Action: "The metadata leader logs each cause. `gone` means that the process ended, `restarted` that its machine restarted, and `silent` that " +
			"the machine, its disk or the network stalled for longer than `failover-after`.",
		Alerts: []Alert{{
			Name: "AtollFailovers", Severity: warning,
			Expr:    `sum(increase(atoll_group_failovers_total{cause!="planned"}[1h])) > 3`,
			Summary: "{{ $value }} primaries were replaced in an hour",
		}},
	},
	{
		Title:   "A group has two primaries",
		Meaning: "A former primary has not learnt of a failover.",
		Action:  "Stop the node that `atoll group status` doesn't name as the primary, repair its network to the metadata nodes, and start it.",
		Details: "It becomes a replica, and keeps its [lost writes](#writes-were-lost).",
		Alerts: []Alert{{
			Name: "AtollTwoPrimaries", Severity: critical, For: "1m",
			Expr:    `count_values("group", atoll_replication_group and atoll_replication_primary == 1) > 1 or sum(atoll_replication_primary unless atoll_replication_group) > 1`,
			Summary: "{{ $value }} data nodes act as the primary of one group",
		}},
	},
	{
		Title: "Writes are stalled",
		Meaning: "A write has waited 5 seconds for replicas, or a disk has hung for 10. With `newer_data`, one node has committed writes that the " +
			"others' older disks lack.",
		Action: "`atoll status` names the node, and says what to do.",
		Details: "See [Nodes that half work](docs/reference/groups.md#nodes-that-half-work) and " +
			"[older disks](docs/reference/groups.md#restarts-and-older-disks).",
		Problems: []Problem{
			{Kind: CommitsStalled, Code: "commits_stalled", Severity: critical},
			{Kind: DiskStalled, Code: "disk_stalled", Severity: critical},
			{Kind: NewerData, Code: "newer_data", Severity: critical},
		},
		Alerts: []Alert{{
			Name: "AtollWritesStalled", Severity: critical, For: "15s",
			Expr:    `max by (code) (atoll_problems{code=~"commits_stalled|disk_stalled|newer_data"}) > 0`,
			Summary: "a group or one of its nodes completes no writes: {{ $labels.code }}",
		}},
	},
	{
		Title:   "Too few replicas answer",
		Meaning: "Fewer than `min-insync` members answer, so any `replicated` and `durable` namespaces get `NOREPLICAS`.",
		Action:  "Start the nodes that `atoll group status` names, or accept fewer copies with `atoll group update --min-insync`.",
		Details: "See [A replica is down](docs/incidents.md#a-replica-is-down).",
		Problems: []Problem{
			{Kind: WritesRefused, Code: "replicated_writes_refused", Severity: critical},
			{Kind: TooFewInSync, Code: "too_few_in_sync", Severity: warning},
		},
		Alerts: []Alert{{
			Name: "AtollReplicatedWritesRefused", Severity: critical, For: "30s",
			Expr:    `max(atoll_problems{code="replicated_writes_refused"}) > 0`,
			Summary: "replicated and durable namespaces get NOREPLICAS: too few in-sync members answer",
		}},
	},
	{
		Title:    "A replica is behind",
		Meaning:  "A replica lags, doesn't receive the log, or is taking a full sync.",
		Action:   "Read the replica's log. Check its disk, free space and processors, and the network to the primary's cluster port.",
		Details:  "Beyond `log-retain` and `log-retain-age` it needs a full sync.",
		Problems: []Problem{{Kind: ReplicaNotInSync, Code: "replica_not_in_sync", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollReplicaAlone", Severity: warning, For: "2m",
			Expr:    "atoll_replication_source_up == 0 and atoll_replication_primary == 0 unless on(instance) atoll_replication_standby_connected",
			Summary: "the replica {{ $labels.instance }} doesn't follow the primary, and shows old data",
		}, {
			Name: "AtollReplicaBehind", Severity: warning, For: "5m",
			Expr:    "atoll_replication_sink_lag_entries > 100000",
			Summary: "{{ $labels.node }} is {{ $value }} entries behind",
		}, {
			Name: "AtollFullSyncsBreakOff", Severity: warning,
			Expr:    "increase(atoll_replication_full_syncs_failed_total[1h]) > 5",
			Summary: "full syncs to {{ $labels.instance }} failed {{ $value }} times in an hour",
		}},
	},
	{
		Title: "One failure would do harm",
		Meaning: "Replicated writes are acknowledged with a single copy, a failed primary would not be replaced, a drained node still runs, or the loss " +
			"of one [zone](docs/reference/cluster.md#zones) would stop a group or the metadata service.",
		Action: "Do what `atoll status` advises.",
		Problems: []Problem{
			{Kind: MinInSyncLow, Code: "min_insync_low", Severity: warning},
			{Kind: FailoverOff, Code: "failover_off", Severity: warning},
			{Kind: NodeDraining, Code: "node_draining", Severity: warning},
			{Kind: ZoneRisk, Code: "zone_risk", Severity: warning},
		},
	},
	{
		Title:   "Copies differ",
		Meaning: "A replica's rows differ from the primary's. Atoll doesn't know which is right, so it replaces nothing.",
		Action:  "The replica's log names the keys. Find out which node has the correct data, and replace the other node's data.",
		Details: "\n\n" +
			"1. Read some of the keys on both nodes. If you stop the replica, `atoll debug verify` checks its files.\n" +
			"2. If the replica is right, make it the primary with `atoll group set-primary NODE`.\n" +
			"3. Stop the node that is wrong, run [`atoll node replace-data`](docs/incidents.md#a-nodes-disk-is-lost-or-damaged), and start it.\n\n" +
			"It is over when `atoll_replication_differing_ranges` is 0. " +
			"To undo step 3, stop the node, move `<data-dir>/data` away, and put `<data-dir>/replaced-TIME/data` in its place.",
		Problems: []Problem{{Kind: CopiesDiffer, Code: "copies_differ", Severity: critical}},
		Alerts: []Alert{{
			Name: "AtollCopiesDiffer", Severity: critical,
			Expr:    "atoll_replication_differing_ranges > 0",
			Summary: "rows of {{ $labels.instance }} differ from the primary's at the same entry",
		}},
	},
	{
		Title:   "Writes were lost",
		Meaning: "A node keeps writes that a failover lost. If there was no failover, a disk has lost written data, probably the primary's.",
		Action: "`atoll lost list` shows the writes, and `atoll lost restore NODE` writes them back. If the node has a save `data/saves/diverged-*`, " +
			"copy the keys that you need from it, and remove it.",
		Details: "See [Writes are missing](docs/incidents.md#writes-are-missing-after-a-failover).\n\n" +
			"- [That save](docs/backup.md#make-a-save) has all the node's former rows. It is made if the node can't list its writes, or if they " +
			"include functions or values above 512 MiB. A save named `replaced-*` is removed after three days.\n" +
			"- If several nodes have lost writes, start them all, and restore each in any order.\n" +
			"- A lost flush or `SWAPDB` is listed as `emptied`, and never repeated.\n" +
			"- `replicated` and `durable` writes that were never acknowledged raise no alert, unless Atoll can't be certain of that, as after a " +
			"forced failover.",
		Problems: []Problem{{Kind: LostWrites, Code: "lost_writes", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollLostWrites", Severity: warning,
			Expr:    "atoll_replication_lost_keys > 0",
			Summary: "{{ $labels.instance }} retains {{ $value }} keys whose writes were lost in a failover",
		}, {
			Name: "AtollDivergedRows", Severity: warning,
			Expr:    "atoll_replication_diverged_saves > 0",
			Summary: "{{ $labels.instance }} had entries that the primary lacks, and preserved all its rows in a save",
		}},
	},
}
