package trouble

// diskTroubles concern a data node's disk and store.
var diskTroubles = []Trouble{
	{
		Title:   "A disk is filling up",
		Meaning: "Free space is below 5% or three times `disk-reserve`, or will run out within a day. A full disk refuses writes that add data.",
		Action: "Grow the volume, or remove old saves or data. `atoll status` shows what takes the space. Act early, because deleting single keys may " +
			"not free a full disk.",
		Details: "See [The disk is full](docs/incidents.md#the-disk-is-full).",
		Problems: []Problem{
			{Kind: DiskFull, Code: "disk_full", Severity: critical},
			{Kind: DiskLow, Code: "disk_low", Severity: warning},
		},
		Alerts: []Alert{{
			Name: "AtollDiskFull", Severity: critical,
			Expr:    "atoll_store_disk_full == 1",
			Summary: "{{ $labels.instance }} refuses writes because its disk is full",
		}, {
			Name: "AtollDiskFillingUp", Severity: warning, For: "30m",
			Expr:    "predict_linear(atoll_disk_free_bytes[6h], 86400) < 0 and atoll_disk_free_bytes < 0.25 * atoll_disk_capacity_bytes",
			Summary: "at the rate of the last six hours, the disk of {{ $labels.instance }} is full within a day",
		}},
	},
	{
		Title:   "Data is damaged",
		Meaning: "A data node has found damaged data, and refuses writes.",
		Action: "A replica takes a full sync by itself. If the node is the primary, replace it with `atoll group set-primary`. Don't restart the node " +
			"before its full sync has ended, and check its disk.",
		Details: "Without a replica, copy what you can through the running process. See " +
			"[A disk is damaged](docs/incidents.md#a-nodes-disk-is-lost-or-damaged).",
		Problems: []Problem{{Kind: Damaged, Code: "data_damaged", Severity: critical}},
		Alerts: []Alert{{
			Name: "AtollDamaged", Severity: critical,
			Expr:    "atoll_store_damaged == 1",
			Summary: "{{ $labels.instance }} found damaged data and takes no writes",
		}},
	},
	{
		Title:   "A data directory is gone",
		Meaning: "The directory of a running node was removed or replaced.",
		Action: "Don't restart the node yet, because it still reads what it has open. Move the directory back if you can. Otherwise drain the node, or " +
			"export its namespaces if it has no replica, and then restart it with an empty disk.",
		Problems: []Problem{{Kind: DirectoryLost, Code: "directory_lost", Severity: critical}},
		Alerts: []Alert{{
			Name: "AtollDirectoryLost", Severity: critical,
			Expr:    "atoll_store_lost == 1",
			Summary: "the data directory of {{ $labels.instance }} was removed or replaced under the running node, which takes no writes",
		}},
	},
	{
		Title:   "A disk is too slow",
		Meaning: "`local` and `durable` writes wait for a slow fsync. If compactions fall behind, all writes will be held up.",
		Action:  "Use a faster disk, or limit the tenant that `atoll top --sort logged` shows first.",
		Alerts: []Alert{{
			Name: "AtollSlowFsync", Severity: warning, For: "10m",
			Expr:    "rate(atoll_log_fsync_seconds_total[5m]) / rate(atoll_log_fsyncs_total[5m]) > 0.2",
			Summary: "an fsync of the log of {{ $labels.instance }} takes {{ $value }} s",
		}, {
			Name: "AtollCompactionsBehind", Severity: warning, For: "10m",
			Expr:    "atoll_pebble_l0_sublevels > 16",
			Summary: "{{ $labels.instance }} has {{ $value }} sublevels of level 0, and will soon stall writes",
		}},
	},
	{
		Title:   "Writes are near the ceiling",
		Meaning: "One of the [stages that use one core](docs/reference/resources.md#many-cores) is more than 80% busy.",
		Action: "Unless the node is short of processors or its disk is saturated, a larger machine won't help. Add a group, and move or split the " +
			"namespaces that `atoll top --sort logged` shows first.",
		Alerts: []Alert{{
			Name: "AtollWritesNearCeiling", Severity: warning, For: "30m",
			Expr:    "rate(atoll_store_busy_seconds_total[5m]) > 0.8",
			Summary: "the {{ $labels.stage }} stage of {{ $labels.instance }}, which all writes pass one after another, is busy {{ $value | humanizePercentage }} of the time",
		}},
	},
	{
		Title:   "Background work fails",
		Meaning: "Compaction, expiry, eviction, the removal of deleted data or search indexing fails.",
		Action: "The node's log names the error. Check the disk for damage and free space. If memory is short, raise the node's `--memory` or drop " +
			"search indexes.",
		Problems: []Problem{{Kind: HousekeepingFailing, Code: "housekeeping_failing", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollCompactionsFail", Severity: warning,
			Expr:    "increase(atoll_pebble_compactions_failed_total[15m]) > 0",
			Summary: "compactions of {{ $labels.instance }} fail",
		}},
	},
}
