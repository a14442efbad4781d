package trouble

// transferTroubles concern backups, moves, imports and exports.
var transferTroubles = []Trouble{
	{
		Title: "Backups fail",
		Meaning: "A backup, the log's archiving or the removal of old backups has failed, or the newest backup is older than twice the interval. A " +
			"cluster without a schedule reports no problem.",
		Action: "`atoll backup list` says why the last attempt failed. The usual causes are wrong credentials, a volume that isn't mounted, a node with " +
			"another `backup-key`, and low disk space. Then try `atoll backup run`.",
		Problems: []Problem{
			{Kind: BackupFailing, Code: "backup_failing", Severity: warning, Forms: []Form{backUp, {"Change the destination", "/backups/schedule"}}},
			{Kind: BackupOverdue, Code: "backup_overdue", Severity: warning, Forms: []Form{backUp}},
			{Kind: BackupUnprunable, Code: "backup_unprunable", Severity: warning, Forms: []Form{backUp}},
		},
		Alerts: []Alert{{
			Name: "AtollBackupOverdue", Severity: warning, For: "10m",
			Expr:    "max(atoll_backup_overdue) == 1",
			Summary: "the newest backup is older than twice the backup interval",
		}},
	},
	{
		Title:   "A backup is damaged",
		Meaning: "The last verification found damaged objects.",
		Action: "`atoll backup list -o json` names the objects, and `atoll backup verify NAME` tells whether another backup shares them. Put them back " +
			"from a copy of the storage, or schedule another destination.",
		Problems: []Problem{{Kind: BackupDamaged, Code: "backup_damaged", Severity: warning, Forms: []Form{backUp}}},
		Alerts: []Alert{{
			Name: "AtollBackupDamaged", Severity: warning,
			Expr:    "max(atoll_backup_damaged_objects) > 0",
			Summary: "the last verification found damaged objects in a backup",
		}},
	},
	{
		Title: "A move doesn't finish",
		Meaning: "A [move](docs/reference/groups.md#moves) or a [split](docs/reference/shards.md#resharding) was given up, can't keep up with the " +
			"writes, or waits for a group. Nothing is lost.",
		Action: "`atoll ns moves` says why. Fix the cause or raise `--rate`, and repeat `atoll ns move` or `atoll ns reshard`. `--cancel` dismisses it.",
		Problems: []Problem{
			{Kind: MoveFailed, Code: "move_failed", Severity: warning, Forms: []Form{{"Move again", moveShard.Path}, cancelMove}},
			{Kind: ReshardFailed, Code: "reshard_failed", Severity: warning},
			{Kind: MoveBehind, Code: "move_behind", Severity: warning, Forms: []Form{{"Limit its writes", changeLimits.Path}, cancelMove}},
			{Kind: MoveBlocked, Code: "move_blocked", Severity: warning, Forms: []Form{cancelMove}},
		},
		Alerts: []Alert{{
			Name: "AtollMoveFailed", Severity: warning, For: "5m",
			Expr:    `max(atoll_control_moves{state="failed"}) > 0`,
			Summary: "a namespace could not be moved to another group, and is served where it was",
		}},
	},
	{
		Title: "Copies don't match the metadata",
		Meaning: "After a restore or a forced failover, a namespace's owner lacks its data, several groups may have the current copy, or a group keeps " +
			"an unlisted one.",
		Action: "`atoll status` names the groups with a copy. Keep all copies until it advises `atoll ns assign`, which discards the other ones.",
		Details: "See [refused namespaces](docs/reference/groups.md#when-a-group-refuses-a-namespace) and " +
			"[conflicting copies](docs/reference/groups.md#when-copies-conflict).",
		Problems: []Problem{
			{Kind: NamespaceRefused, Code: "namespace_refused", Severity: critical},
			{Kind: NamespaceConflict, Code: "namespace_conflict", Severity: critical, Forms: []Form{{"Suspend the namespace", "/namespaces/{name}/suspend"}}},
			{Kind: StrayCopy, Code: "stray_copy", Severity: warning},
		},
		Alerts: []Alert{{
			Name: "AtollNamespaceRefused", Severity: critical, For: "1m",
			Expr:    `max(atoll_problems{code=~"namespace_refused|namespace_conflict"}) > 0`,
			Summary: "a group refuses a namespace, because it lacks the copy that the metadata names, or the groups have conflicting copies",
		}},
	},
	{
		Title:    "An import or export has stalled",
		Meaning:  "An import or a [live export](docs/reference/export.md#a-stalled-export) has no connection, or has not advanced for a minute.",
		Action:   "Run it again to resume it, or give it up with the command that `atoll status` prints.",
		Problems: []Problem{{Kind: ImportStalled, Code: "import_stalled", Severity: warning}},
	},
}
