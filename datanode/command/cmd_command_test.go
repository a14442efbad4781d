package command_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
)

// fields converts a RESP map, or a flat list of names and values, to a Go map.
func fields(v compare.Value) map[string]compare.Value {
	m := make(map[string]compare.Value, len(v.List)/2)
	for i := 0; i+1 < len(v.List); i += 2 {
		m[v.List[i].Text] = v.List[i+1]
	}
	return m
}

// docs returns the entries of COMMAND DOCS by name, including subcommands.
func docs(t *testing.T, c compare.Conn) map[string]map[string]compare.Value {
	all := make(map[string]map[string]compare.Value)
	var add func(compare.Value)
	add = func(v compare.Value) {
		for name, entry := range fields(v) {
			all[name] = fields(entry)
			add(all[name]["subcommands"])
		}
	}
	add(exectest.Answer(t, c, "COMMAND", "DOCS"))
	return all
}

// TestCommandDocs checks that COMMAND DOCS reports the same version and group as redis-server, and that the summaries aren't copied from
// it.
func TestCommandDocs(t *testing.T) {
	redis, m := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	want, compared := docs(t, redis), 0
	letters := regexp.MustCompile(`[^a-z0-9 ]`)
	plain := func(v compare.Value) string { return letters.ReplaceAllString(strings.ToLower(v.Text), "") }
	for name, got := range docs(t, m) {
		if s := got["summary"].Text; !strings.HasSuffix(s, ".") || strings.ContainsAny(s, "\r\n|") || len(s) > 120 {
			t.Errorf("%s: the summary is not one short sentence: %q", name, s)
		}
		theirs := want[name]
		if theirs == nil {
			continue
		}
		compared++
		for _, what := range []string{"since", "group"} {
			a, b := theirs[what].Text, got[what].Text
			if a == "2.9.50" { // a prerelease of 3.0.0
				a = "3.0.0"
			}
			if a != b {
				t.Errorf("%s: %s: redis-server says %s and Atoll %s", name, what, a, b)
			}
		}
		if plain(theirs["summary"]) == plain(got["summary"]) {
			t.Errorf("%s: the summary is redis-server's: %v", name, got["summary"])
		}
	}
	if compared < 250 {
		t.Errorf("%d commands were compared", compared)
	}
}

// shownArguments formats the arguments in COMMAND DOCS as redis-cli does in its hints.
func shownArguments(list compare.Value, between string) string {
	var shown []string
	for _, v := range list.List {
		a := fields(v)
		text, token := a["name"].Text, a["token"].Text
		switch a["type"].Text {
		case "pure-token":
			text, token = token, ""
		case "oneof":
			text = shownArguments(a["arguments"], "|")
		case "block":
			text = shownArguments(a["arguments"], " ")
		}
		flags := fmt.Sprint(a["flags"])
		once := text
		if token != "" {
			text = token + " " + text
		}
		if strings.Contains(flags, "multiple_token") {
			once = text
		}
		if strings.Contains(flags, "multiple") {
			text += " [" + once + " ...]"
		}
		if strings.Contains(flags, "optional") {
			text = "[" + text + "]"
		}
		shown = append(shown, text)
	}
	return strings.Join(shown, between)
}

// TestArguments compares the argument hints that redis-cli would show for Atoll and for redis-server.
func TestArguments(t *testing.T) {
	redis, m := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	want, compared := docs(t, redis), 0
	sameNames := strings.NewReplacer("groupname", "group", "consumername", "consumer", "connection-name", "name", "clientname", "name",
		"command-name", "command", "categoryname", "category") // Redis uses both names of each pair
	// These commands have arguments newer than Redis 7.0, or a more precise syntax. All others must match word for word.
	other := strings.Fields("bitfield bitop client|kill client|list command|getkeys command|getkeysandflags geosearch geosearchstore hscan hsetnx pfdebug replconf " +
		"set xadd xlen xreadgroup xtrim zinter zinterstore zrank zrevrank zscan zunion zunionstore")
	for name, got := range docs(t, m) {
		a, b := sameNames.Replace(shownArguments(want[name]["arguments"], " ")), shownArguments(got["arguments"], " ")
		if want[name] == nil || a == b {
			compared++
		} else if !slices.Contains(other, name) {
			t.Errorf("%s: redis-server's are\n%s\nand Atoll's\n%s", name, a, b)
		}
	}
	if compared < 250 {
		t.Errorf("%d commands were compared", compared)
	}
	for _, s := range command.All() {
		if len(s.Subs) == 0 && s.Name != "cluster" && s.Arity != -1 && (s.Arity != 1) != (s.Args != "") {
			t.Errorf("%s takes %d arguments, and its syntax is %q", s.Name, s.Arity, s.Args)
		}
		for _, sub := range s.Subs {
			if sub.Arity > 0 && (sub.Arity != 2) != (sub.Args != "") {
				t.Errorf("%s %s takes %d arguments, and its syntax is %q", s.Name, sub.Name, sub.Arity, sub.Args)
			}
		}
	}
}

// TestCommandInfo compares flags, ACL categories and tips with those of redis-server.
func TestCommandInfo(t *testing.T) {
	redis, m := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	refusedInMulti := []string{"config|set"} // it is sent to the metadata leader
	exectest.EveryCommand(t, redis, m, func(name string, want, got []compare.Value) {
		for i, what := range map[int]string{2: "flags", 6: "categories", 7: "tips"} {
			a, b := want[i], got[i]
			add := func(s string) { a.List = append(slices.Clone(a.List), compare.Value{Kind: '+', Text: s}) }
			if i == 2 && slices.Contains(exectest.ScriptableSince72, name) {
				a.List = slices.DeleteFunc(slices.Clone(a.List), func(v compare.Value) bool { return v.Text == "noscript" })
			}
			switch {
			case i == 2 && slices.Contains(refusedInMulti, name):
				add("no_multi")
			case i == 2 && name == "wait": // since Redis 7.2
				add("blocking")
			case i == 6 && name == "wait":
				add("@blocking")
			}
			if a, b := a.Sorted(1), b.Sorted(1); a.String() != b.String() {
				t.Errorf("%s: %s: redis-server says\n%s\nand Atoll\n%s", name, what, a, b)
			}
		}
	})
	for _, category := range exectest.Answer(t, redis, "ACL", "CAT").List {
		if category.Text != "scripting" && len(exectest.Answer(t, m, "ACL", "CAT", category.Text).List) == 0 {
			t.Errorf("no command is of %s", category.Text)
		}
	}
}

// TestWhatIsQueued sends every command after MULTI. redis-server and Atoll must queue and refuse the same commands.
func TestWhatIsQueued(t *testing.T) {
	redis, m := compare.Redis(t)(), &exectest.MemoryServer{TB: t, Bench: commandtest.New(t)}
	m.Session = m.Bench.Session(t, commandtest.AdminSecret)
	exectest.EveryCommand(t, redis, m, func(name string, want, _ []compare.Value) {
		switch name {
		case "multi", "exec", "discard", "watch", "quit", "reset": // never queued
			return
		case "config|set", "cluster", "debug": // differ on purpose
			return
		}
		words := strings.Split(name, "|")
		arity, _ := strconv.Atoi(want[1].Text)
		for len(words) < max(arity, -arity) {
			words = append(words, "1")
		}
		exectest.Answer(t, redis, "MULTI")
		exectest.Answer(t, m, "MULTI")
		if a, b := exectest.Answer(t, redis, words...), exectest.Answer(t, m, words...); a.String() != b.String() {
			t.Errorf("%q behind MULTI: redis-server answers %v and Atoll %v", words, a, b)
		}
		exectest.Answer(t, redis, "DISCARD")
		exectest.Answer(t, m, "DISCARD")
	})
}

// TestHelp checks that the HELP of every container command lists its subcommands.
func TestHelp(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	for _, s := range command.All() {
		if len(s.Subs) == 0 || s.Name == "debug" {
			continue
		}
		help := exectest.Answer(t, m, s.Name, "HELP")
		if len(help.List) != 1+2*len(s.Subs) {
			t.Errorf("%s HELP: %v", s.Name, help)
			continue
		}
		for i, sub := range s.Subs {
			if line := help.List[1+2*i].Text; !strings.HasPrefix(line+" ", strings.ToUpper(sub.Name)+" ") || help.List[2+2*i].Text != "    "+sub.Summary {
				t.Errorf("%s HELP says of %s: %q, %q", s.Name, sub.Name, line, help.List[2+2*i].Text)
			}
		}
	}
}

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
