package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
)

// TestKeySpecifications compares the key positions and key specifications in COMMAND INFO with those of redis-server.
func TestKeySpecifications(t *testing.T) {
	redis, m := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	exectest.EveryCommand(t, redis, m, func(name string, want, got []compare.Value) {
		if name == "ts.deleterule" { // It checks the access to its destination itself, which may be in another slot.
			want[4], want[8].List = want[3], want[8].List[:1]
		}
		for i, spec := range want[8].List {
			useAtollKeyFlags(name, i, &spec.List[slices.IndexFunc(spec.List, func(v compare.Value) bool { return v.Text == "flags" })+1])
		}
		for i, what := range map[int]string{3: "first key", 4: "last key", 5: "step", 8: "key specifications"} {
			if a, b := withoutNotes(want[i]), got[i]; a.String() != b.String() {
				t.Errorf("%s: %s: redis-server says\n%s\nand Atoll\n%s", name, what, a, b)
			}
		}
	})
}

// useAtollKeyFlags applies the documented differences to the flags of a command's key specification in Redis 8.
func useAtollKeyFlags(name string, index int, flags *compare.Value) {
	text := map[string]string{
		"sinterstore": "RW update", "delex": "RM delete variable_flags", "bf.scandump": "RO access",
		"tdigest.merge": "RW access update", "ts.createrule": "RW access update", "ts.deleterule": "RW update",
	}[name]
	switch module, _, _ := strings.Cut(name, "."); {
	case text != "" && index == 0:
	case len(flags.List) != 1 || !slices.Contains([]string{"bf", "tdigest", "ts"}, module):
		return
	case flags.List[0].Text == "RO":
		text = "RO access"
	case module == "bf":
		text = "RW access update"
	default:
		text = "RW update"
	}
	flags.List = nil
	for flag := range strings.FieldsSeq(text) {
		flags.List = append(flags.List, compare.Value{Kind: '+', Text: flag})
	}
}

// withoutNotes removes the "notes" field from key specifications.
func withoutNotes(v compare.Value) compare.Value {
	v.List = slices.Clone(v.List)
	for i := range v.List {
		v.List[i] = withoutNotes(v.List[i])
	}
	if i := slices.IndexFunc(v.List, func(e compare.Value) bool { return e.Text == "notes" }); i >= 0 {
		v.List = slices.Delete(v.List, i, i+2)
	}
	return v
}

func TestKeysOfCalls(t *testing.T) {
	redis, m := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	for _, line := range []string{
		"GET k", "SET k v", "SET k v GET", "SET k v PX 5 get", "SET k", "NOSUCH k", "PING a", "SUBSCRIBE a", "SPUBLISH a b", "DEL a b", "MSET a 1 b 2", "BITFIELD k GET u8 0",
		"BITFIELD k GET u8 0 SET u8 0 1", "SORT k BY w STORE d", "SORT k BY x_* GET y_*", "SORT k STORE a STORE b", "GEORADIUS g 1 2 3 km", "GEORADIUS g 1 2 3 km STORE d STOREDIST e",
		"ZUNIONSTORE d 2 a b", "ZUNIONSTORE d 5 a b", "ZUNIONSTORE d x a b", "XREAD COUNT 2 STREAMS a b 0 0", "XREADGROUP GROUP g c STREAMS a 0", "LMPOP 2 a b LEFT", "LMPOP 3 a b",
		"BLMPOP 0 1 a LEFT", "OBJECT ENCODING k", "COPY a b", "WATCH a b", "BLPOP a b 0", "BITOP and d a b", "LCS a b", "SMOVE a b c", "MEMORY USAGE k", "PFCOUNT a b", "XGROUP CREATE s g 0",
		"GEOSEARCHSTORE d s FROMLONLAT 1 2 BYRADIUS 1 m", "SINTERCARD 2 a b LIMIT 1", "PFMERGE d a",
	} {
		for _, sub := range []string{"GETKEYS", "GETKEYSANDFLAGS"} {
			words := append([]string{"COMMAND", sub}, strings.Fields(line)...)
			if a, b := exectest.Answer(t, redis, words...), exectest.Answer(t, m, words...); a.String() != b.String() {
				t.Errorf("%s %s: redis-server says\n%s\nand Atoll\n%s", sub, line, a, b)
			}
		}
	}
}

// As in Redis, a write-only token can fill a t-digest. Unlike there, it can't read it, and a read-only one can't change it.
func TestTDigestKeyAccess(t *testing.T) {
	b, s, _ := exectest.WithRules(t, "%W~w %R~r")
	exectest.Expect(t, b, s, "TDIGEST.CREATE w", "+OK", "TDIGEST.ADD w 1", "+OK", "TDIGEST.RESET w", "+OK", "TDIGEST.MAX w", exectest.DeniedKey, "TDIGEST.RESET r", exectest.DeniedKey)
}
