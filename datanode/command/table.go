package command

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
	"github.com/atolldb/atoll/datanode/command/internal/handler/searchcmd"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
)

// command is an entry of the command table: a spec, and the data that the executor derives from it.
type command struct {
	family.Spec
	full   string // The full name, such as "client|list" for a subcommand.
	order  int    // The index in Table.list, and of the command's counters.
	family int    // The index of the command's group in Table.families.
	subs   map[string]*command
	access access
	route  *route.Rule // Nil unless the command may span shards.
	needs  permission.Needs
	slots  slotspan.Rule

	editsCollection bool // See the function editsCollection.
}

// Table finds commands by name. It is immutable.
type Table struct {
	byName   map[string]*command
	list     []*command // All commands in the order of the specs, each followed by its subcommands.
	families []string   // The names of the command groups, in the order of the specs; at most stats.FamiliesMax.
	catalog  *reference.Catalog
}

// nameBytesMax is the maximum length of a command's name.
const nameBytesMax = 32

// NewTable builds the lookup table. It panics on a duplicate or invalid spec, because specs are constants of the
// program.
func NewTable(specs []family.Spec) *Table {
	t := &Table{byName: make(map[string]*command, 2*len(specs))}
	described := make([]reference.Command, len(specs))
	for i := range specs {
		c := t.add(specs[i], t.byName, "")
		for j := range c.Subs {
			if c.subs == nil {
				c.subs = make(map[string]*command, len(c.Subs))
			}
			sub := c.Subs[j]
			sub.Group = cmp.Or(sub.Group, c.Group)
			sub.Traits |= c.Traits
			t.add(sub, c.subs, c.Name+"|")
		}
		described[i] = c.describe()
	}
	t.catalog = reference.NewCatalog(described)
	return t
}

func (t *Table) add(s family.Spec, into map[string]*command, prefix string) *command {
	if s.Name == "" || len(s.Name) > nameBytesMax || s.Name != strings.ToLower(s.Name) {
		panic("command: bad name " + s.Name)
	}
	if into[s.Name] != nil {
		panic("command: two specs of " + prefix + s.Name)
	}
	if s.Arity == 0 || s.Arity == math.MinInt {
		panic("command: no arity for " + prefix + s.Name)
	}
	group := slices.Index(t.families, s.Group)
	if group < 0 {
		group = len(t.families)
		if group == stats.FamiliesMax {
			panic("command: too many groups: " + s.Group)
		}
		t.families = append(t.families, s.Group)
	}
	if s.Name == "help" && s.Run == nil {
		s.Run = onSession(help)
	}
	c := &command{Spec: s, full: prefix + s.Name, order: len(t.list), family: group, editsCollection: editsCollection(&s)}
	c.access = accessOf(c)
	c.needs = permission.NeedsOf(&c.Spec, c.full)
	c.slots = slotspan.RuleOf(&c.Spec, c.full)
	c.route = route.RuleFor(c.full)
	into[s.Name] = c
	t.list = append(t.list, c)
	return c
}

// find looks up a command by name, ignoring case, and returns nil if there is none. It doesn't allocate.
func find(m map[string]*command, name []byte) *command {
	var low [nameBytesMax]byte
	if len(name) > len(low) {
		return nil
	}
	for i, b := range name {
		if 'A' <= b && b <= 'Z' {
			b += 'a' - 'A'
		}
		low[i] = b
	}
	return m[string(low[:len(name)])]
}

// resolve returns the command or subcommand that args name, or nil if there is none.
func (t *Table) resolve(args [][]byte) *command {
	cmd := find(t.byName, args[0])
	if cmd == nil || cmd.subs == nil || len(args) < 2 {
		return cmd
	}
	sub := find(cmd.subs, args[1])
	if sub == nil && cmd.Run != nil {
		return cmd
	}
	return sub
}

// kindOf returns the kind of a call that has not been planned. An unknown command is ordinary.
func (t *Table) kindOf(args [][]byte) family.Kind {
	if cmd := t.resolve(args); cmd != nil {
		return cmd.Kind
	}
	return family.KindOrdinary
}

// has reports whether the command has a trait. c may be nil.
func (c *command) has(trait family.Traits) bool { return c != nil && c.Traits&trait != 0 }

// isExec reports whether the command is EXEC. c may be nil.
func (c *command) isExec() bool { return c != nil && c.Kind == family.KindExec }

// logsIn reports whether the command may change the session's token.
func (c *command) logsIn() bool { return c.Kind == family.KindAuth || c.Kind == family.KindHello }

// subscribes reports whether the command subscribes to channels that are not shard channels.
func (c *command) subscribes() bool {
	return c.Kind == family.KindSubscribe || c.Kind == family.KindPatternSubscribe
}

func withKind(kind family.Kind, s family.Spec) family.Spec {
	s.Kind = kind
	return s
}

func withTraits(traits family.Traits, s family.Spec) family.Spec {
	s.Traits |= traits
	return s
}

func (c *command) isWait() bool { return c.Kind == family.KindWait || c.Kind == family.KindWaitAOF }

// isEvalSHA reports whether the command is EVALSHA or EVALSHA_RO.
func (c *command) isEvalSHA() bool { return c.Kind == family.KindEvalSHA }

// usesStore reports whether the command needs key locks and a store transaction.
func (c *command) usesStore() bool {
	return c.Flags&(family.FlagWrite|family.FlagReadOnly|family.FlagWatch|family.FlagScript) != 0
}

func (c *command) reportsCounters() bool {
	return c.Kind == family.KindInfo || c.Kind == family.KindMemoryStats
}

// isInterruptible reports whether the command may run under a budget.
func (c *command) isInterruptible() bool {
	return c.Flags&(family.FlagUninterruptible|family.FlagExclusive) == 0
}

// writesOrPublishes reports whether CLIENT PAUSE WRITE delays a command with these flags.
func writesOrPublishes(f family.Flags) bool {
	return f&family.FlagWrite != 0 || f&publishes == publishes
}

// addsData reports whether the command's purpose is to add data. Commands that free space are never refused because of a
// quota or a full disk.
func (c *command) addsData() bool { return c.Flags&family.FlagDenyOOM != 0 || c.Unsent != nil }

// needsDiskSpace reports whether a full disk may refuse the command.
func (c *command) needsDiskSpace() bool { return c.addsData() && !c.has(family.TraitSetsExpiry) }

// All returns the specs of all commands, in the order in which COMMAND lists them. Add new groups of commands here.
func All() []family.Spec {
	return reference.WithArgs(slices.Concat(
		connectionSpecs(),
		clientSpecs(),
		serverSpecs(),
		transactionSpecs(),
		pubsubSpecs(),
		processSpecs(),
		waitSpecs(),
		roleSpecs(),
		sentinelSpecs(),
		failoverSpecs(),
		exportSpecs(),
		changesSpecs(),
		scriptSpecs(),
		functionSpecs(),
		writableSpecs(),
		clusterSpecs(),
		clusterModeSpecs(),
		importSpecs(),
		family.Specs(),
		searchSpecs(searchcmd.Specs()),
	))
}

// substituteFor says what to use instead of a command of Kvrocks that Atoll lacks, or returns "". A subcommand follows its command after a
// space. docs/reference/kvrocks.md has the same list.
func substituteFor(command string) string {
	switch strings.ToUpper(command) {
	case "CLUSTERX", "CLUSTER IMPORT":
		return "use `atoll ns reshard` and `atoll ns move` to place slots, and `atoll ns show` to list them"
	case "_DB_NAME", "_FETCH_META", "_FETCH_FILE":
		return "Kvrocks can't be a replica of Atoll; use `atoll export` for a copy, or `atoll data --join` to add a replica"
	case "DISK":
		return "use MEMORY USAGE, which estimates a key's bytes on disk"
	case "KMETADATA", "OBJECT DUMP":
		return "use TYPE, PEXPIRETIME and OBJECT ENCODING"
	case "COMPACT", "FLUSHMEMTABLE":
		return "flushes and compactions run by themselves; use INFO rocksdb to watch them"
	case "FLUSHBLOCKCACHE":
		return "use the setting `memory` to bound the caches"
	case "PERFLOG":
		return "use SLOWLOG and LATENCY HISTOGRAM"
	case "STATS", "KPROFILE":
		return "use INFO, MEMORY STATS and the Prometheus metrics"
	case "FLUSHBACKUP":
		return "use the retention of saves and backups; see `atoll backup schedule`"
	case "RDB":
		return "use `atoll import FILE` to load an RDB file"
	case "SST", "APPLYBATCH":
		return "Atoll doesn't read RocksDB's files or batches; use `atoll import`, or pipelined commands"
	case "POLLUPDATES":
		return "use CHANGES, which names the keys that have changed"
	case "FT.SEARCHSQL", "FT.EXPLAINSQL":
		return "use FT.SEARCH and FT.EXPLAIN"
	case "DEBUG DBSIZE-LIMIT":
		return "use `atoll ns update NAME --limit bytes=SIZE`"
	case "DEBUG PROTOCOL":
		return "use a script that returns the kind of reply"
	}
	return ""
}

// appendSubstitute returns an error reply followed by the advice for a command, if there is any.
func appendSubstitute(reply, command string) string {
	if advice := substituteFor(command); advice != "" {
		return reply + ": " + advice
	}
	return reply
}
