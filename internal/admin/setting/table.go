package setting

import (
	"strings"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// table has one row for each setting, in the order in which "atoll ns list -o yaml" prints them.
var table = []Setting{
	{
		Name: "durability", Field: "Durability", Kind: Word, Example: "local", Tenant: true, Listing: ListAlways,
		Choices: []Choice{
			{"async", "async: written by the primary"}, {"local", "local: fsynced by the primary"},
			{"replicated", "replicated: written by all in-sync nodes"}, {"durable", "durable: fsynced by all in-sync nodes"},
		},
		CreateHelp: durabilityHelp + " (default: the cluster's default-durability)",
		UpdateHelp: durabilityHelp,
		Sample:     "local   # async, local, replicated or durable",
		Title:      "Durability", FormHelp: "What happens before a write is acknowledged.",
	},
	{
		Name: "labels", Field: "Labels", Kind: Labels,
		Flag: "label", CreateHelp: labelHelp, UpdateHelp: labelHelp,
		Sample: "{env: prod, team: web}",
		Title:  "Labels", FormHelp: "One key=value on each line.",
	},
	{
		Name: "limits", Field: "Limits", Kind: Limits, Tenant: true,
		Flag: "limit", CreateHelp: limitHelp, UpdateHelp: limitHelp,
		Sample: "{keys: 1000000, bytes: 10GiB:8GiB, connections: 100}   # HARD or HARD:SOFT",
		Title:  "Limits",
	},
	{
		Name: "eviction", Field: "Eviction", Kind: Word, Example: "allkeys-lru", Format: feature.Eviction.Format(), Tenant: true,
		Choices: evictionChoices(), absent: adminapi.NoEviction, same: strings.EqualFold,
		CreateHelp: evictionHelp(), UpdateHelp: evictionHelp(),
		Sample: "noeviction   # as Redis' maxmemory-policy; any other policy needs a hard limit on bytes or keys",
		Title:  "Eviction", FormHelp: "Which keys to delete at the hard limit on size or keys. With noeviction, writes are refused there.",
	},
	{
		Name: "notify-events", Field: "NotifyEvents", Kind: Text, Example: "xE", Tenant: true, Listing: ListAlways, same: sameEvents,
		UpdateHelp: "keyspace events to publish, in the letters of Redis' notify-keyspace-events; '' for none",
		Sample:     "Ex   # as Redis' notify-keyspace-events",
		Title:      "Keyspace events", FormHelp: "The events to publish, in the letters of Redis' notify-keyspace-events. Leave it empty for none.",
	},
	{
		Name: "ignore-select", Field: "IgnoreSelect", Kind: Switch, Format: feature.IgnoreSelect.Format(), Tenant: true,
		CreateHelp: "SELECT answers OK and changes nothing, as in Kvrocks",
		UpdateHelp: "on (SELECT answers OK and changes nothing, as in Kvrocks) or off",
		Sample:     "false   # true: SELECT changes nothing, as in Kvrocks",
		Title:      "Ignore SELECT", FormHelp: "If on, SELECT answers OK and changes nothing, as in Kvrocks.",
	},
	{
		Name: "cluster-mode", Field: "ClusterMode", Kind: Switch, Format: feature.ClusterMode.Format(), Tenant: true,
		CreateHelp: "clients see a Redis Cluster",
		UpdateHelp: "on (clients see a Redis Cluster) or off",
		Sample:     "false    # true: clients see a Redis Cluster",
		Title:      "Cluster mode", FormHelp: "If on, clients see a Redis Cluster.",
	},
	{
		Name: "broadcast-events", Field: "BroadcastEvents", Kind: Switch, Format: feature.LocalEvents.Format(), Tenant: true,
		CreateHelp: "with shards in cluster mode, every primary sends the keyspace events of all shards",
		UpdateHelp: "on (with shards in cluster mode, every primary sends the keyspace events of all shards) or off (only its own, as in Redis Cluster)",
		Sample:     "false   # true: in cluster mode, every primary sends the keyspace events of all shards",
		Title:      "Broadcast events", FormHelp: "For shards in cluster mode. If on, every primary sends the keyspace events of all shards. If off, it sends only its own, as in Redis Cluster.",
	},
	{
		Name: "read-only", Field: "ReadOnly", Kind: Switch, Tenant: true, Listing: ListAlways,
		Choices:    []Choice{{"false", "Allowed"}, {"true", "Refused: the namespace is read-only"}},
		UpdateHelp: "on (writes are refused) or off",
		Sample:     "false",
		Title:      "Writes",
	},
	{ // It has commands and console pages of its own, and is shown as the namespace's state.
		Name: "suspended", Field: "Suspended", Kind: Switch, Tenant: true, Listing: ListNever, state: adminapi.StateSuspended,
		Sample: "false",
		Title:  "Suspended",
	},
	{
		Name: "group", Field: "Group", Kind: Group, Format: feature.Groups.Format(),
		CreateHelp: "id of the group that is to own the namespace (default: one of those with the most room)",
		Sample:     "1            # or group-selector: {disk: nvme}; places a new namespace, and must match an existing one",
		Title:      "Group", FormHelp: "The id of the group that is to own the namespace. Leave it empty for one of those with the most room.",
	},
	{
		Name: "group-selector", Field: "GroupSelector", Kind: Selector, Format: feature.Groups.Format(),
		CreateHelp: "place and later move it only among the groups with this label, KEY=VALUE; may be repeated",
		UpdateHelp: "let it move only to groups with this label, KEY=VALUE; may be repeated, and replaces the selector; \"none\" removes the selector",
		Title:      "Group selector", FormHelp: "The namespace is placed in, or moved to, only groups with all of these labels. One key=value on each line.",
	},
	{
		Name: "shards", Field: "Shards", Kind: Shards, Format: feature.Shards.Format(), Tenant: true,
		CreateHelp: "number of shards, up to 256, which are spread over the groups unless --group is given; with more than one,\nmost commands with several keys need them in one hash slot (default: 1)",
		Sample:     "1           # up to 256; must match an existing namespace, which only ns reshard changes",
		Title:      "Shards", FormHelp: "Up to 256, for a namespace that outgrows one group. With more than one, search is unavailable, and most commands with several keys need them in one hash slot. Shards can't be merged later. Leave it empty for one.",
	},
}

const (
	durabilityHelp = "when a write is acknowledged: async (at once, fsynced within a second), local (after fsync), replicated (written by every in-sync member) or durable (fsynced by every in-sync member)"
	labelHelp      = "set a label, KEY=VALUE; in an update, KEY- removes it; may be repeated"
	limitHelp      = "set a limit, NAME=HARD[:SOFT] or NAME=none, where NAME is keys, bytes, connections, commands_per_second,\n" +
		"in_bytes_per_second, out_bytes_per_second, value_bytes or execution_ms_per_second (1000 is one command running at all times);\n" +
		"write sizes as 10GiB and counts as 100k; HARD 0 sets only a soft limit; may be repeated"
)

func evictionHelp() string {
	return "which keys to delete at the hard limit on bytes or keys, as Redis' maxmemory-policy; noeviction, the default, refuses writes there:\n" +
		strings.Join(atollpb.EvictionPolicyNames(), ", ")
}

func evictionChoices() []Choice {
	var choices []Choice
	for _, name := range atollpb.EvictionPolicyNames() {
		choices = append(choices, Choice{name, name})
	}
	return choices
}

// sameEvents reports whether two notify-events strings select the same events. An invalid string equals nothing.
func sameEvents(a, b string) bool {
	x, errX := keyevent.Parse(a)
	y, errY := keyevent.Parse(b)
	return errX == nil && errY == nil && x == y
}
