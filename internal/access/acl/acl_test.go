package acl

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

func mustParse(t testing.TB, text string) *Rules {
	t.Helper()
	r, err := Parse(text)
	if err != nil {
		t.Fatalf("Parse(%q): %v", text, err)
	}
	return r
}

func TestCommands(t *testing.T) {
	for _, c := range []struct{ rules, shown, allowed, denied string }{
		{"", "+@all", "get flushall", ""},
		{"~a:*", "+@all", "get flushall client|kill", "nosuch"},
		{"-@dangerous ~cache:*", "+@all -@dangerous", "get set client|id", "flushall keys client|kill"},
		{"+@read ~a:*", "-@all +@read", "get object|encoding", "set ping"},
		{"-FlushAll +GET", "+@all -flushall +get", "get flushdb", "flushall"},
		{"+get allcommands -set", "+@all -set", "del", "set"},
		{"-set nocommands +client -client|kill", "-@all +client -client|kill", "client|id", "client|kill get"},
		{"-get -@read +get", "+@all -@read +get", "get set", "mget"},
	} {
		r := mustParse(t, c.rules)
		if got := r.Commands(); got != c.shown {
			t.Errorf("%q is shown as %q, want %q", c.rules, got, c.shown)
		}
		for want, names := range map[bool]string{true: c.allowed, false: c.denied} {
			for name := range strings.FieldsSeq(names) {
				if r.AllowsCommand(Lookup(name)) != want {
					t.Errorf("%q allows %s: %v", c.rules, name, !want)
				}
			}
		}
	}
}

func TestKeys(t *testing.T) {
	for _, c := range []struct {
		rules, key string
		need       Access
		want       bool
	}{
		{"-flushall", "a", ReadWrite, true}, {"&c", "a", ReadWrite, true}, {"resetkeys", "a", 0, false}, {"~b allkeys", "a", Write, true},
		{"~a:*", "a:1", ReadWrite, true}, {"~a:*", "a:", Read, true}, {"~a:*", "a", 0, false}, {"~a", "ab", 0, false}, {"~a ~b resetkeys ~c", "a", 0, false},
		{"%R~a", "a", Read, true}, {"%R~a", "a", Write, false}, {"%W~a", "a", 0, true}, {"%r~a %w~a", "a", ReadWrite, true},
		{"%R~a %W~a*", "a", ReadWrite, false}, {"~u:*:x", "u:1:x", Read, true}, {"~u:*:x", "u:1:y", Read, false}, {`~a\*`, "ab", Read, false},
	} {
		if got := mustParse(t, c.rules).AllowsKey([]byte(c.key), c.need); got != c.want {
			t.Errorf("%q allows access %d to %q: %v", c.rules, c.need, c.key, got)
		}
	}
	if r := mustParse(t, "%R~* ~a"); !r.AllowsAllKeys(Read) || r.AllowsAllKeys(Write) || r.Keys() != "%R~* ~a" {
		t.Errorf("all keys of %q: read %v, write %v", r.Keys(), r.AllowsAllKeys(Read), r.AllowsAllKeys(Write))
	}
}

func allowsChannel(r *Rules, name string, isPattern bool) bool {
	steps := StepsMax
	return r.AllowsChannel([]byte(name), isPattern, &steps)
}

func TestChannels(t *testing.T) {
	r := mustParse(t, "&events.*")
	if !allowsChannel(r, "events.a", false) || allowsChannel(r, "other", false) || r.AllowsAllChannels() {
		t.Error("a channel must match a pattern")
	}
	if !allowsChannel(r, "events.*", true) || allowsChannel(r, "events.a*", true) {
		t.Error("a subscription's pattern must be one of the rules' patterns")
	}
	if !mustParse(t, "~a").AllowsAllChannels() || allowsChannel(mustParse(t, "resetchannels"), "a", false) {
		t.Error("only a rule about channels narrows them")
	}
}

func TestZeroRulesAllowNothing(t *testing.T) {
	var r Rules
	if r.AllowsCommand(Lookup("get")) || r.AllowsKey([]byte("a"), 0) || allowsChannel(&r, "a", false) || r.Commands() != "-@all" {
		t.Error("the zero value allows something")
	}
}

// The key matches the pattern, but finding that out takes 2,000 steps for each of its bytes.
func TestMatchingIsBounded(t *testing.T) {
	r := mustParse(t, "~*"+strings.Repeat("a", 2000)+"b")
	if r.AllowsKey(append(bytes.Repeat([]byte("a"), 100_000), 'b'), Read) {
		t.Error("a key that exceeds the budget is allowed")
	}
	var many strings.Builder
	for i := range PatternsMax / 2 {
		fmt.Fprintf(&many, "~*:%d ", i)
	}
	if !mustParse(t, many.String()).AllowsKey([]byte(strings.Repeat("name:", 10_000)+"31"), Read) {
		t.Error("ordinary patterns exceed the budget")
	}
}

func TestParseErrors(t *testing.T) {
	var many strings.Builder
	for i := range PatternsMax + 1 {
		fmt.Fprintf(&many, "~%d ", i)
	}
	for text, want := range map[string]string{
		"+get -nosuch":   `rule "-nosuch": unknown command "nosuch"`,
		"+client|nosuch": `unknown subcommand "nosuch" of CLIENT`,
		"+select|0":      "SELECT has no subcommands",
		"-@nosuch":       `unknown category "nosuch"`,
		"-@":             `unknown category ""`,
		"+":              `unknown command ""`,
		"get":            `rule "get": syntax error`,
		"%X~a":           "expected %R~",
		"%R":             "expected %R~",
		"%~a":            "expected %R~",
		"~* ~a":          "an earlier rule allows all keys",
		"allchannels &a": "an earlier rule allows all channels",
		"(+get ~a)":      "selectors",
		"+get >hunter2":  `rule 2 begins with ">"`,
		"nopass":         "atoll token rotate",
		"on":             "atoll token revoke",
		"reset":          "nocommands resetkeys resetchannels",
		"~a\x1b":         `rule "~a\x1b": it contains a control character`,
		"~a\xff":         "invalid UTF-8",
		many.String():    `rule "~64": too many patterns for keys: at most 64`,

		"atoll_" + strings.Repeat("hunter2", 6): "(redacted)",
		strings.Repeat("+get ", BytesMax):       "at most 4096",
	} {
		if r, err := Parse(text); r != nil || err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Parse(%.40q) = %v, want an error with %q", text, err, want)
		}
	}
}

func TestCheckUser(t *testing.T) {
	for _, name := range []string{"", "worker", "app@acme", "büro", strings.Repeat("x", UserBytesMax)} {
		if err := CheckUser(name); err != nil {
			t.Errorf("CheckUser(%q): %v", name, err)
		}
	}
	for _, name := range []string{
		"default", "tok_a", strings.Repeat("0f", 16), "a b", "a\n", "a\xff", "atoll_" + strings.Repeat("x", 40), strings.Repeat("x", UserBytesMax+1),
	} {
		if CheckUser(name) == nil {
			t.Errorf("CheckUser(%q) accepts the name", name)
		}
	}
}

// FuzzParse checks that the description of any rules parses, and allows the same.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"-@dangerous ~cache:* %R~config:* &events.*", "+@read -get +client|id resetkeys", "%RW~* %W~[a resetchannels"} {
		f.Add(text, []byte("cache:1"))
	}
	f.Fuzz(func(t *testing.T, text string, name []byte) {
		r, err := Parse(text)
		if err != nil || r == nil || len(text) > BytesMax/2 {
			return
		}
		again := mustParse(t, r.Commands()+" resetkeys "+r.Keys()+" resetchannels "+r.Channels())
		if again.allowed != r.allowed || again.AllowsKey(name, Write) != r.AllowsKey(name, Write) ||
			allowsChannel(again, string(name), false) != allowsChannel(r, string(name), false) {
			t.Errorf("%q and its description differ", text)
		}
	})
}

func TestKeyPrefixes(t *testing.T) {
	for _, c := range []struct {
		rules, prefix string
		need          Access
		want          bool
	}{
		{"~*", "", ReadWrite, true},
		{"%R~*", "", Read, true},
		{"%R~*", "", ReadWrite, false},
		{"~doc:*", "doc:", ReadWrite, true},
		{"~doc:*", "doc:1", Read, true},
		{"~doc:*", "doc", Read, false},
		{"~doc:*", "", Read, false},
		{"~doc:", "doc:", Read, false},
		{"~doc:?", "doc:*", Read, false},
		{"~*:", "doc:", Read, false},
		{"~app:*:doc:*", "app:1:doc:", Read, true},
		{"~[ab]:*", "a:", Read, true},
		{`~doc\*`, "doc*", Read, false},
		{"~doc[*", "doc*", Read, false},
		{"~doc[a-]*", "doc*", Read, false},
	} {
		if got := mustParse(t, c.rules).AllowsKeyPrefix(c.prefix, c.need); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
