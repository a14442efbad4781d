package command

import (
	"math"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/reference"
)

// All returns the spec of every command, in the order of COMMAND. Families add their slice here.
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
		scriptSpecs(),
		functionSpecs(),
		writableSpecs(),
		clusterSpecs(),
		importSpecs(),
		family.Specs(),
	))
}

// command is a spec in the table, with what the executor keeps about it.
type command struct {
	family.Spec
	full   string // "client|list" for a subcommand
	order  int    // place in the table: the index of its counters
	family int    // place of its group in the table's families
	subs   map[string]*command
}

// Table finds commands by name. It is immutable.
type Table struct {
	byName   map[string]*command
	list     []*command // containers before their subcommands, in the order of the specs
	families []string   // the groups, in the order of the specs; at most familiesMax
}

// nameBytesMax bounds the names that are looked up; no command has a longer one.
const nameBytesMax = 32

// NewTable builds the look-up table. Two specs of one name, or a name out of bounds, panic: the table
// is a constant of the program.
func NewTable(specs []family.Spec) *Table {
	t := &Table{byName: make(map[string]*command, 2*len(specs))}
	for i := range specs {
		c := t.add(specs[i], t.byName, "")
		for j := range c.Subs {
			if c.subs == nil {
				c.subs = make(map[string]*command, len(c.Subs))
			}
			sub := c.Subs[j]
			if sub.Group == "" {
				sub.Group = c.Group
			}
			t.add(sub, c.subs, c.Name+"|")
		}
	}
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
		if group = len(t.families); group == familiesMax {
			panic("command: too many groups: " + s.Group)
		}
		t.families = append(t.families, s.Group)
	}
	if s.Name == "help" && s.Run == nil {
		s.Run = onSession(help)
	}
	c := &command{Spec: s, full: prefix + s.Name, order: len(t.list), family: group}
	into[s.Name] = c
	t.list = append(t.list, c)
	return c
}

// find returns the command of that name in whatever case, or nil. It allocates nothing.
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
