package command

import (
	"bytes"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
)

func serverSpecs() []family.Spec {
	const quick = family.FlagLoading | family.FlagStale | family.FlagFast
	return []family.Spec{
		{Name: "time", Arity: 1, Flags: quick, Scope: family.ScopeTenant, Group: "server", Since: "2.6.0",
			Summary: "Returns this node's time, in seconds and microseconds.", Run: onSession(serverTime)},
		{Name: "info", Arity: -1, Flags: family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "1.0.0",
			Summary: "Describes the node and the connection's namespace, in sections.", Run: onSession(info)},
		{Name: "command", Arity: -1, Flags: family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "2.8.13",
			Summary: "Describes all commands. Its subcommands give specific details.", Run: onSession(commandAll), Subs: commandSubs()},
		{Name: "config", Arity: -2, Scope: family.ScopeTenant, Group: "server",
			Since: "2.0.0", Summary: "Subcommands for settings.", Subs: []family.Spec{
				{Name: "get", Arity: -3, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant,
					Since: "2.0.0", Summary: "Shows settings whose names match patterns.", Run: onSession(configGet)},
				{Name: "set", Arity: -4, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagNetwork | family.FlagNoMulti | family.FlagShared, Scope: family.ScopeTenant,
					Since: "2.0.0", Summary: "Sets the namespace's keyspace notifications. Admins can also change the node's runtime settings.", Run: onSession(configSet)},
				{Name: "rewrite", Arity: 2, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeAdmin,
					Since: "2.8.0", Summary: "Refused: a node is configured at startup and does not write a configuration file.", Run: onSession(refuse("The server is running without a config file"))},
				{Name: "resetstat", Arity: 2, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession | family.FlagShared, Scope: family.ScopeTenant,
					Since: "2.0.0", Summary: "Resets the namespace's INFO counters on this node.", Run: onSession(configResetStat)},
				family.Help("5.0.0"),
			}},
		aclSpec(),
		{Name: "monitor", Arity: 1, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant,
			Group: "server", Since: "1.0.0", Summary: "Shows the commands of the namespace as they are executed.", Run: onSession(monitorCommand)},
		slowlogSpec(),
		latencySpec(),
		memorySpec(),
		moduleSpec(),
	}
}

// refuse returns a command handler that always replies with the error text.
func refuse(text string) func(*Ctx) {
	return func(c *Ctx) { c.Out.Error("ERR " + text) }
}

func serverTime(c *Ctx) {
	now := c.Env.Clock()
	c.Out.Array(2)
	c.Out.BulkInt(now.Unix())
	c.Out.BulkInt(int64(now.Nanosecond() / 1000))
}

// settings returns the names and values that CONFIG GET shows, sorted by name. They describe Atoll's behavior in terms
// of Redis' settings.
func settings(c *Ctx) [][2]string {
	readOnly := "yes"
	if c.ex.limits.ForwardWrites {
		readOnly = "no"
	}
	clusterEnabled := "no"
	if c.Session.ns.clusterMode {
		clusterEnabled = "yes"
	}
	_, port, _ := net.SplitHostPort(c.ex.node.Facts().RESPAddr)
	maxmemory, policy := c.Session.maxmemory()
	list := [][2]string{
		{"appendfsync", "everysec"},
		{"appendonly", "yes"},
		{"cluster-enabled", clusterEnabled},
		{"databases", strconv.Itoa(databases)},
		{"io-threads", strconv.Itoa(c.ex.limits.Threads)},
		{"hz", "10"},
		{"maxmemory", strconv.FormatInt(maxmemory, 10)},
		{"maxmemory-policy", policy},
		{settingNotify, c.Session.auth.view.Namespace(c.Session.auth.grant.NamespaceID).Notify.String()},
		{"port", port},
		{"proto-max-bulk-len", strconv.Itoa(c.ex.limits.BulkBytes)},
		{"replica-read-only", readOnly},
		{"save", ""},
		{"slave-read-only", readOnly},
	}
	list = append(list, packedSettings(c.Env.Data.Packing())...)
	for _, k := range c.ex.tunables.list() {
		list = append(list, [2]string{k.name, k.String()})
	}
	slices.SortFunc(list, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	return list
}

// packedSettings returns the limits up to which a collection is stored in a single row: the number of members and the
// length of a member. They are shown under Redis' names for listpacks and under the older names for ziplists.
func packedSettings(l *datatype.Limits) [][2]string {
	text := func(l datatype.Limit) (members, size string) { return strconv.Itoa(l.Members), strconv.Itoa(l.Bytes) }
	hash, hashSize := text(l.Hash)
	list, _ := text(l.List) // Redis has a single setting for lists, which is either a count or a size.
	set, setSize := text(l.Set)
	zset, zsetSize := text(l.ZSet)
	return [][2]string{
		{"hash-max-listpack-entries", hash},
		{"hash-max-listpack-value", hashSize},
		{"hash-max-ziplist-entries", hash},
		{"hash-max-ziplist-value", hashSize},
		{"list-max-listpack-size", list},
		{"list-max-ziplist-size", list},
		{"set-max-intset-entries", set},
		{"set-max-listpack-entries", set},
		{"set-max-listpack-value", setSize},
		{"zset-max-listpack-entries", zset},
		{"zset-max-listpack-value", zsetSize},
		{"zset-max-ziplist-entries", zset},
		{"zset-max-ziplist-value", zsetSize},
	}
}

func configGet(c *Ctx) {
	all := settings(c)
	shown := make([]string, len(all)) // For each matched setting, the name to show it under.
	spare := datatype.PatternSteps
	for _, pattern := range c.Args[2:] {
		m := datatype.NewPattern(bytes.ToLower(pattern))
		m.Spare = spare
		for i, s := range all {
			if shown[i] != "" || !m.Match([]byte(s[0])) {
				continue
			}
			shown[i] = s[0]
			if !bytes.ContainsAny(pattern, "[*?") {
				shown[i] = string(pattern) // Keep the client's spelling of an exact name.
			}
		}
		if m.Tired {
			c.Fail(family.ErrPattern)
			return
		}
		spare = m.Spare
	}
	var found []string // Alternating names and values.
	for i, s := range all {
		if shown[i] != "" {
			found = append(found, shown[i], s[1])
		}
	}
	c.Out.Map(len(found) / 2)
	writeElements(c.Out, found)
}
