package trouble

// clientTroubles concern tenants and their connections.
var clientTroubles = []Trouble{
	{
		Title:   "A node has too many connections",
		Meaning: "At `max-clients`, a node rejects connections.",
		Action:  "`CLIENT LIST` shows who holds the connections. Give that tenant a limit, or raise `max-clients` and the limit on open files.",
		Alerts: []Alert{{
			Name: "AtollConnectionsNearMax", Severity: warning, For: "5m",
			Expr:    "atoll_resp_connections / atoll_resp_connections_max > 0.9",
			Summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its maximum number of connections",
		}, {
			Name: "AtollConnectionsRejected", Severity: warning,
			Expr:    "increase(atoll_resp_connections_rejected_total[5m]) > 0",
			Summary: "{{ $labels.instance }} rejects connections",
		}},
	},
	{
		Title:   "Slow clients are disconnected",
		Meaning: "Clients [read too slowly](docs/reference/resources.md#slow-clients), send very large commands or pipelines, or have vanished.",
		Action:  "Make the clients read their replies earlier, or raise `client-memory` and `output-max`.",
		Alerts: []Alert{{
			Name: "AtollConnectionsEvicted", Severity: warning,
			Expr:    "increase(atoll_resp_connections_evicted_total[5m]) > 0",
			Summary: "{{ $labels.instance }} closes connections whose buffers use too much memory",
		}, {
			Name: "AtollConnectionsStuck", Severity: warning,
			Expr:    "increase(atoll_resp_connections_stuck_total[5m]) > 0",
			Summary: "{{ $labels.instance }} closes connections that don't read their replies",
		}},
	},
	{
		Title:   "Clients send wrong tokens",
		Meaning: "A client has an old token, or somebody is guessing.",
		Action:  "Find the client with the old token, and give it a valid one. `atoll token list NAMESPACE` shows those.",
		Alerts: []Alert{{
			Name: "AtollWrongTokens", Severity: warning, For: "5m",
			Expr:    "rate(atoll_resp_auth_failures_total[5m]) > 1",
			Summary: "{{ $value }} wrong tokens a second at {{ $labels.instance }}",
		}},
	},
	{
		Title: "A tenant is at its limit",
		Meaning: "A namespace uses 99% of a hard limit, or a shard of its [share](docs/reference/shards.md#limits-and-eviction), or a limit refuses " +
			"commands. Throttling doesn't count, nor does a full cache that evicts.",
		Action:  "`atoll ns show NAME` compares usage and limits. Raise the limit, or give a cache an eviction policy.",
		Details: "See [One tenant is refused](docs/incidents.md#one-tenant-is-refused).",
		Problems: []Problem{
			{Kind: NamespaceAtLimit, Code: "namespace_at_limit", Severity: warning, Forms: []Form{changeLimits}},
			{Kind: ShardAtLimit, Code: "shard_at_limit", Severity: warning, Forms: []Form{changeLimits}},
		},
		Alerts: []Alert{{
			Name: "AtollNamespaceLimited", Severity: warning, For: "10m",
			Expr:    "sum by (namespace) (rate(atoll_namespace_quota_refusals_total[5m])) > 1",
			Summary: "limits of {{ $labels.namespace }} refuse {{ $value }} commands a second",
		}},
	},
	{
		Title: "Commands are slow",
		Meaning: "A tenant's commands take long, or one tenant without a limit on [execution time](docs/reference/namespaces.md#limit-on-execution-time) " +
			"takes most of a busy, shared node.",
		Action:   "`atoll top` shows the busiest tenant, and `SLOWLOG GET` the slow commands.",
		Details:  "See [Commands are slow](docs/incidents.md#commands-are-slow).",
		Problems: []Problem{{Kind: NamespaceDominates, Code: "namespace_dominates_node", Severity: warning, Forms: []Form{{"Limit its execution time", changeLimits.Path}}}},
		Alerts: []Alert{{
			Name: "AtollSlowCommands", Severity: warning, For: "10m",
			Expr:    `histogram_quantile(0.99, sum by (le, namespace, family) (rate(atoll_namespace_command_duration_seconds_bucket{family!~"connection|server|transactions"}[5m]))) > 0.1`,
			Summary: "one in a hundred {{ $labels.family }} commands of {{ $labels.namespace }} takes more than {{ $value }} s",
		}},
	},
	{
		Title:   "Clients get errors",
		Meaning: "[These errors](docs/reference/errors.md) are not the clients' fault.",
		Action:  "Run `atoll status`, and look up the error code.",
		Alerts: []Alert{{
			Name: "AtollErrors", Severity: warning, For: "5m",
			Expr:    `sum by (namespace, code) (rate(atoll_namespace_errors_total{code=~"DAMAGED|LOADING|MAYBE|MISCONF|TRYAGAIN"}[5m])) > 0.1`,
			Summary: "{{ $labels.namespace }} gets {{ $value }} replies {{ $labels.code }} a second",
		}},
	},
	{
		Title:    "Requests don't work on shards",
		Meaning:  "A sharded namespace has [refused a request](docs/reference/shards.md#requests-and-slots) in the last 10 minutes.",
		Action:   "Give the keys of each request one hash tag, or copy the data to a namespace with one shard, with `atoll export` and `atoll import`.",
		Problems: []Problem{{Kind: ShardRefusals, Code: "shard_refusals", Severity: warning}},
	},
	{
		Title:   "Shards are uneven",
		Meaning: "One shard is three times as large or as busy as the others.",
		Action:  "Look for a large or hot key, or many keys with one hash tag. If its group is short of capacity, move the shard.",
		Problems: []Problem{
			{Kind: ShardLarge, Code: "shard_large", Severity: warning, Forms: []Form{moveShard}},
			{Kind: ShardBusy, Code: "shard_busy", Severity: warning, Forms: []Form{moveShard}},
		},
	},
}
