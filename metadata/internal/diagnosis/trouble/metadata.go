package trouble

// metadataTroubles concern the metadata service.
var metadataTroubles = []Trouble{
	{
		Title:    "The metadata service has no leader",
		Meaning:  "Data nodes keep serving, but there are no changes and no failovers. Only `atoll status` shows this code; the API answers 503.",
		Action:   "Start a majority of the metadata nodes, and check the network between their cluster ports.",
		Details:  "See [Nothing can be changed](docs/incidents.md#nothing-can-be-changed-the-metadata-service-is-down).",
		Problems: []Problem{{Kind: NoMetadataLeader, Code: "no_metadata_leader", Severity: critical}},
		Alerts: []Alert{{
			Name: "AtollNoLeader", Severity: critical, For: "30s",
			Expr:    "max(atoll_raft_has_leader) == 0",
			Summary: "the metadata service has no leader: nothing can be configured",
		}},
	},
	{
		Title:    "The metadata is outdated",
		Meaning:  "A node has metadata that the service has lost. Changes are refused, and no other problem is listed.",
		Action:   "Start all nodes, and run `atoll meta recover`.",
		Details:  "See [The metadata is older](docs/incidents.md#the-metadata-is-older-than-a-nodes).",
		Problems: []Problem{{Kind: MetadataOutdated, Code: "metadata_outdated", Severity: critical}},
	},
	{
		Title: "A metadata node fails",
		Meaning: "A metadata node doesn't answer, [its disk hangs](docs/reference/cluster.md#a-metadata-nodes-disk-hangs), elections are frequent, or " +
			"[requests fail](docs/reference/api.md#errors).",
		Action:   "Run `atoll health meta` on its machine, and read its log. Look for slow disks and lost packets.",
		Details:  "Treat a damaged directory like [a lost disk](docs/incidents.md#a-nodes-disk-is-lost-or-damaged).",
		Problems: []Problem{{Kind: MetadataNodeDown, Code: "metadata_node_down", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollMetadataNotReady", Severity: warning, For: "2m",
			Expr:    "atoll_raft_ready == 0",
			Summary: "the metadata node {{ $labels.instance }} can't serve",
		}, {
			Name: "AtollLeaderChanges", Severity: warning,
			Expr:    "changes(atoll_raft_term[15m]) > 4",
			Summary: "{{ $value }} elections in 15 minutes",
		}, {
			Name: "AtollAdminErrors", Severity: warning, For: "5m",
			Expr:    `sum by (instance) (rate(atoll_admin_requests_total{status=~"5.."}[5m])) > 0.1`,
			Summary: "the admin API of {{ $labels.instance }} fails {{ $value }} times a second",
		}},
	},
	{
		Title: "A metadata node's disk is full",
		Meaning: "A leader hands over its role, or else refuses changes. Failovers, revocations and deletions continue until a reserve of 2 MiB is used " +
			"up.",
		Action:   "Grow the volume of the node's `--data-dir`, or free space there.",
		Problems: []Problem{{Kind: MetadataDiskFull, Code: "metadata_disk_full", Severity: critical}},
		Alerts: []Alert{{
			Name: "AtollMetadataDiskFull", Severity: critical,
			Expr:    "atoll_raft_disk_full == 1",
			Summary: "the disk of the metadata node {{ $labels.instance }} is full",
		}},
	},
	{
		Title:    "There are two metadata nodes",
		Meaning:  "The loss of either stops changes and failovers.",
		Action:   "Add a third (`atoll node invite --role meta`), or remove one (`atoll meta remove`).",
		Problems: []Problem{{Kind: TwoMetadataNodes, Code: "two_metadata_nodes", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollTwoVoters", Severity: warning, For: "1h",
			Expr:    "max(atoll_raft_voters) == 2",
			Summary: "there are two metadata nodes, so no change is possible while either is down",
		}},
	},
	{
		Title:    "A data node lacks changes",
		Meaning:  "A data node doesn't receive the metadata, so revoked tokens may still work there.",
		Action:   "Check the node's log, and its network to the metadata nodes' cluster ports.",
		Problems: []Problem{{Kind: ViewBehind, Code: "view_behind", Severity: warning}},
		Alerts: []Alert{{
			Name: "AtollViewBehind", Severity: warning, For: "2m",
			Expr:    "scalar(max(atoll_raft_revision)) - atoll_view_revision > 0",
			Summary: "the view of {{ $labels.instance }} is {{ $value }} revisions behind",
		}, {
			Name: "AtollViewSilent", Severity: warning, For: "1m",
			Expr:    "atoll_view_silence_seconds > 60",
			Summary: "{{ $labels.instance }} has not heard from the metadata service for {{ $value }} s",
		}},
	},
}
