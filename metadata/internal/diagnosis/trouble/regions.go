package trouble

// regionTroubles concern standby regions.
var regionTroubles = []Trouble{
	{
		Title: "A standby is behind",
		Meaning: "A standby region doesn't answer, is more than 10 seconds behind, needs a full sync, or has not received a moved shard. A promotion " +
			"would lose what it lacks. The active region is not affected.",
		Action: "`atoll region list` shows each group's state. Check that the standbys run, their disks, and the link between the regions. They catch " +
			"up by themselves.",
		Problems: []Problem{
			{Kind: StandbyUnreachable, Code: "standby_unreachable", Severity: warning},
			{Kind: StandbyLagging, Code: "standby_lagging", Severity: warning},
			{Kind: StandbyLogGone, Code: "standby_log_gone", Severity: warning},
			{Kind: StandbyLacksShard, Code: "standby_lacks_shard", Severity: warning},
		},
		Alerts: []Alert{{
			Name: "AtollStandbyBehind", Severity: warning, For: "2m",
			Expr:    "max by (region) (atoll_region_lag_seconds) > 30",
			Summary: "region {{ $labels.region }} is {{ $value | humanizeDuration }} behind, and a promotion would lose those writes",
		}},
	},
	{
		Title:   "A standby can't take over",
		Meaning: "A standby region lacks a node of some group or a metadata node, or one of its nodes has a fault such as a full disk.",
		Action:  "Add or repair that node.",
		Problems: []Problem{
			{Kind: StandbyMissing, Code: "standby_missing", Severity: warning},
			{Kind: StandbyNoMetadata, Code: "standby_no_metadata", Severity: warning},
			{Kind: StandbyFaulty, Code: "standby_faulty", Severity: warning},
		},
	},
	{
		Title:    "A primary is in a standby region",
		Meaning:  "A forced failover has chosen a standby.",
		Action:   "Start a node of the group in the active region. It takes over once it is in sync.",
		Problems: []Problem{{Kind: PrimaryInStandby, Code: "primary_in_standby", Severity: warning}},
	},
	{
		Title:    "A switch of regions is stuck",
		Meaning:  "The switch has lasted 2 minutes, or its target doesn't answer.",
		Action:   "`atoll region list` shows what it waits for, and `atoll region switch REGION --abort` reverses it.",
		Problems: []Problem{{Kind: RegionSwitchStuck, Code: "region_switch_stuck", Severity: warning}},
	},
	{
		Title:    "A promotion lost changes",
		Meaning:  "A node has returned with changes of the metadata that a promotion lost. If the problem names a namespace, its clients need a new token.",
		Action:   "Repeat what you still want, and then run `atoll region lost-changes --dismiss`.",
		Problems: []Problem{{Kind: LostChanges, Code: "lost_changes", Severity: warning}},
	},
}
