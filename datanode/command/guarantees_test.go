package command_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// marker appears in all of namespace B's data that namespace A must never see.
const marker = "BSECRET"

// leaf is a command or subcommand that can be called. words is its name, without arguments.
type leaf struct {
	words []string
	spec  family.Spec
}

func (l leaf) String() string { return strings.Join(l.words, " ") }

// leaves returns every command and subcommand of the table.
func leaves() (list []leaf) {
	for _, s := range command.All() {
		if s.Run != nil {
			list = append(list, leaf{[]string{s.Name}, s})
		}
		for _, sub := range s.Subs {
			list = append(list, leaf{[]string{s.Name, sub.Name}, sub})
		}
	}
	return list
}

// filler has arguments that make many random command lines valid, and many more almost valid.
var filler = strings.Fields("k:string k:hash k:zset k:list k:number absent hidden 0 1 2 -1 3 100 1.5 (1 [a + - * k* b " +
	"field GET MATCH COUNT WITHSCORES NX XX EX PX KEEPTTL BYSCORE BYLEX REV LIMIT REPLACE DB ASYNC AGGREGATE SUM " +
	"LEFT RIGHT BEFORE RANK MAXLEN on off yes id type normal addr all __namespace t-b-rw fields withvalues incr gt")

// lines returns random command lines for l, with its minimum number of arguments and up to three more.
func (l leaf) lines(t *testing.T, rng *rand.Rand) (list [][]string) {
	arity := l.spec.Arity
	least := max(arity, -arity) - len(l.words)
	for extra := range 4 {
		if arity > 0 && extra > 0 {
			break
		}
		n := least + extra
		for range sizetest.Pick(t, 1, 12) {
			line := slices.Clone(l.words)
			for i := range n {
				w := filler[rng.IntN(len(filler))]
				if i == 0 && rng.IntN(3) > 0 {
					w = filler[rng.IntN(7)] // most begin with a key
				}
				line = append(line, w)
			}
			if at := l.time(len(line)); at > 0 && at < len(line) {
				line[at] = "0.001"
				if !strings.HasPrefix(l.String(), "b") && l.String() != "debug sleep" {
					line[at] = "1"
				}
			}
			list = append(list, line)
		}
	}
	return list
}

// time returns the index of the timeout or duration argument in a command line of n words, or 0 if the command has none.
func (l leaf) time(n int) int {
	switch l.String() {
	case "blpop", "brpop", "bzpopmin", "bzpopmax":
		return n - 1
	case "blmpop", "bzmpop":
		return 1
	case "blmove":
		return 5
	case "brpoplpush":
		return 3
	case "wait", "client pause", "debug sleep":
		return 2
	case "waitaof":
		return 3
	}
	return 0
}

var contents = [][]string{
	{"SET", "k:string", "%s"}, {"SET", "k:number", "10"}, {"HSET", "k:hash", "field", "%s", "1", "2"}, {"ZADD", "k:zset", "1", "%s", "2", "a"}, {"RPUSH", "k:list", "%s", "a", "b", "a"},
	{"SET", "hidden", "x"}, {"SET", "%sname", "x"}, {"SELECT", "1"}, {"SET", "k:string", "%s"}, {"SELECT", "0"},
}

// fill gives the session's namespace the test's keys, with mark in their values.
func fill(t *testing.T, b *commandtest.Bench, s *command.Session, mark string) {
	t.Helper()
	b.Do(t, s, "FLUSHALL")
	for _, line := range contents {
		words := slices.Clone(line)
		for i, w := range words {
			words[i] = strings.ReplaceAll(w, "%s", mark)
		}
		if got := b.Do(t, s, words...); strings.HasPrefix(got, "-") {
			t.Fatalf("%q answered %q", words, got)
		}
	}
}

// fillWithIndexes is like fill, and adds search indexes. They are named like keys, so that random command lines find them.
func fillWithIndexes(t *testing.T, b *commandtest.Bench, s *command.Session, mark string) {
	t.Helper()
	fill(t, b, s, mark)
	expect(t, b, s, "FT.CREATE k:hash SCHEMA field TAG", "+OK", "FT.ALIASADD k:list k:hash", "+OK", "FT.CREATE "+mark+" SCHEMA 1 TEXT", "+OK")
}

// dump returns the whole content of the session's namespace, including expiry times.
func dump(t *testing.T, b *commandtest.Bench, s *command.Session) string {
	t.Helper()
	var out strings.Builder
	for db := range 16 {
		at := fmt.Sprint(db)
		b.Do(t, s, "SELECT", at)
		size := b.Do(t, s, "DBSIZE")
		if size == ":0\r\n" {
			continue
		}
		out.WriteString(at + size)
		for _, key := range bulks(b.Do(t, s, "KEYS", "*")) {
			kind := b.Do(t, s, "TYPE", key)
			out.WriteString(key + " " + kind)
			switch strings.Trim(kind, "+\r\n") {
			case "string":
				out.WriteString(b.Do(t, s, "GET", key))
			case "hash":
				out.WriteString(b.Do(t, s, "HGETALL", key))
			case "list":
				out.WriteString(b.Do(t, s, "LRANGE", key, "0", "-1"))
			case "zset":
				out.WriteString(b.Do(t, s, "ZRANGE", key, "0", "-1", "WITHSCORES"))
			}
			out.WriteString(b.Do(t, s, "PEXPIRETIME", key))
		}
	}
	b.Do(t, s, "SELECT", "0")
	for _, name := range bulks(b.Do(t, s, "FT._LIST")) {
		out.WriteString(name + b.Do(t, s, "FT.ALIASLIST", name))
	}
	return out.String()
}

// bulks returns the elements of an array of bulk strings without line breaks, sorted.
func bulks(resp string) (list []string) {
	parts := strings.Split(strings.TrimSuffix(resp, "\r\n"), "\r\n")
	for i := 2; i < len(parts); i += 2 {
		list = append(list, parts[i])
	}
	slices.Sort(list)
	return list
}

// TestP1EveryCommandWaitsForViewAndData calls every command on a node without a view or data.
func TestP1EveryCommandWaitsForViewAndData(t *testing.T) {
	b := commandtest.New(t)
	rng := rand.New(rand.NewPCG(1, 1))
	s := b.Session(t, commandtest.AWriteSecret)
	b.Node.SetLoading(true)
	for _, l := range append(leaves(), leaf{[]string{"nosuchcommand"}, family.Spec{Arity: -1}}) {
		for _, line := range l.lines(t, rng) {
			if len(line) == 1 && strings.EqualFold(line[0], "multi") { // see TestTransactionBegunWhileLoading
				continue
			}
			if got := b.Do(t, s, line...); got != "-LOADING Atoll is loading the dataset in memory\r\n" {
				t.Errorf("%q answered %q", line, got)
			}
		}
	}
	if closing, _ := s.Closing(); closing {
		t.Error("the session ended")
	}
	b.Node.SetLoading(false)
	if got := b.Do(t, s, "PING"); got != "+PONG\r\n" {
		t.Errorf("afterwards PING answered %q", got)
	}
}

func TestP6EveryCommandHasAScope(t *testing.T) {
	for _, l := range leaves() {
		if l.spec.Scope == family.ScopeDeny {
			t.Errorf("%v has no scope", l)
		}
		data := l.spec.Flags & (family.FlagWrite | family.FlagReadOnly)
		if data != 0 && l.spec.Scope != family.ScopeTenant {
			t.Errorf("%v works on data and its scope is %d", l, l.spec.Scope)
		}
		if data == family.FlagWrite|family.FlagReadOnly {
			t.Errorf("%v writes and is read-only", l)
		}
	}
	b := commandtest.NewWith(t, append(command.All(), family.Spec{Name: "forgotten", Arity: 1, Run: func(c *family.Ctx) { c.Out.OK() }}), command.Limits{})
	for _, secret := range []string{"", commandtest.AWriteSecret, commandtest.AdminSecret} {
		if got := b.Do(t, b.Session(t, secret), "FORGOTTEN"); !strings.HasPrefix(got, "-NO") {
			t.Errorf("a command without a scope answered %q", got)
		}
	}
}

// TestP6Isolation calls every command in every role, next to another namespace that has the same keys. The other namespace must never
// change, and none of its data may appear in a reply.
func TestP6Isolation(t *testing.T) {
	b := commandtest.New(t)
	wide := commandtest.Token("t-wide", commandtest.AID, "wide-secret", atollpb.Role_ROLE_READ_ONLY)
	wide.Rules = "+@all ~* &*"
	setRules(t, b, "-@dangerous ~k:*", wide, commandtest.Token("t-owner", commandtest.AID, "owner-secret", atollpb.Role_ROLE_OWNER))
	everythingIsSlow(t, b) // so that the slow log has the neighbour's commands
	neighbour := b.Session(t, commandtest.BWriteSecret)
	fillWithIndexes(t, b, neighbour, marker)
	b.Do(t, neighbour, "CLIENT", "SETNAME", marker)
	listener := b.Session(t, commandtest.BWriteSecret)
	b.Do(t, listener, "SUBSCRIBE", marker, "k:string", "absent")
	b.Do(t, listener, "PSUBSCRIBE", "*", marker+"*")
	b.Do(t, listener, "SSUBSCRIBE", marker, "k:string", "absent")
	// Every command enters the slow log, where a tenant must see only its own.
	if got := b.Do(t, b.Session(t, commandtest.AdminSecret), "CONFIG", "SET", "slowlog-log-slower-than", "0"); got != "+OK\r\n" {
		t.Fatalf("CONFIG SET answered %q", got)
	}
	want := dump(t, b, neighbour)
	if !strings.Contains(want, marker) || !strings.Contains(want, "k:zset") {
		t.Fatalf("the neighbour has %q", want)
	}
	owner := b.Session(t, commandtest.AWriteSecret)
	for _, role := range []struct{ name, variant, secret string }{
		{"none", "", ""}, {"read-only", "", commandtest.AReadSecret}, {"read-write", "", commandtest.AWriteSecret}, {"admin", "", commandtest.AdminSecret},
		{"read-only", " with rules that allow everything", "wide-secret"}, {"read-write", " with rules", appSecret}, {"read-write", " as an owner", "owner-secret"},
	} {
		t.Run(role.name+role.variant, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(6, 6))
			for _, l := range sizetest.Sample(t, 50, leaves()) {
				fillWithIndexes(t, b, owner, "asecret")
				own := dump(t, b, owner)
				for _, line := range l.lines(t, rng) {
					s := b.Session(t, role.secret)
					got := b.Do(t, s, line...)
					b.Registry.Remove(s)
					checkReply(t, role.name, l, line, got)
				}
				if role.name != "read-write" && dump(t, b, owner) != own {
					t.Errorf("%v changed the namespace as %s", l, role.name)
				}
				if got := dump(t, b, neighbour); got != want {
					t.Fatalf("%v changed the neighbour to %q", l, got)
				}
				if got := pushed(listener); got != "" {
					t.Fatalf("%v sent the neighbour %q", l, got)
				}
			}
		})
	}
}

// sentinelHandshake lists the tenant commands that Sentinel clients send without a token, and the only successful reply that each may get
// then.
var sentinelHandshake = map[string]string{
	"ping": "+PONG\r\n", "client setname": "+OK\r\n", "client setinfo": "+OK\r\n", "psubscribe": "*3\r\n$10\r\npsubscribe\r\n$1\r\n*\r\n:1\r\n",
}

// checkReply checks one reply against what the role may see and do.
func checkReply(t *testing.T, role string, l leaf, line []string, got string) {
	t.Helper()
	if got == "" && l.String() != "client reply" {
		t.Errorf("%q got no reply", line)
	}
	if strings.Contains(got, marker) && (role != "admin" || l.String() != "client list" && l.String() != "slowlog get") {
		t.Errorf("%q as %s shows the neighbour: %q", line, role, got)
	}
	refused := strings.HasPrefix(got, "-")
	switch {
	case role == "none" && l.spec.Scope != family.ScopeConnection && !refused && got != sentinelHandshake[l.String()]:
		t.Errorf("%q without a token answered %q", line, got)
	case role != "admin" && l.spec.Scope == family.ScopeAdmin && !refused:
		t.Errorf("%q as %s answered %q", line, role, got)
	case role == "read-only" && l.spec.Flags&(family.FlagWrite|family.FlagShared) != 0 && !strings.HasPrefix(got, "-NOPERM"):
		t.Errorf("%q as %s answered %q", line, role, got)
	case strings.Contains(got, "internal error"):
		t.Errorf("%q as %s answered %q", line, role, got)
	}
}

// TestP8AnErrorChangesNothing calls every write command with arguments that are often wrong. After an error reply the namespace must be
// unchanged. The clock is frozen, because DBSIZE counts an expired key until the sweeper removes it.
func TestP8AnErrorChangesNothing(t *testing.T) {
	b := commandtest.NewFrozen(t)
	s := b.Session(t, commandtest.AWriteSecret)
	rng := rand.New(rand.NewPCG(8, 8))
	errors := 0
	for _, l := range leaves() {
		if l.spec.Flags&family.FlagWrite == 0 {
			continue
		}
		fillWithIndexes(t, b, s, "v")
		before := dump(t, b, s)
		for range sizetest.Pick(t, 2, 4) {
			for _, line := range l.lines(t, rng) {
				got := b.Do(t, s, line...)
				after := dump(t, b, s)
				if strings.HasPrefix(got, "-") {
					errors++
					if after != before {
						t.Errorf("%q answered %q, and changed %q to %q", line, got, before, after)
					}
				}
				before = after
			}
		}
	}
	if errors < 100 {
		t.Errorf("only %d errors were seen", errors)
	}
}

// TestP8CommitErrors makes the commits of a pipeline fail. Every reply that could depend on a commit must be the error, and nothing may
// change.
func TestP8CommitErrors(t *testing.T) {
	for role, want := range map[store.Role]string{
		store.Replica:  "-TRYAGAIN the group's primary is being moved, nothing was written\r\n",
		store.Quiesced: "-TRYAGAIN the group's primary is being moved, nothing was written\r\n",
	} {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		fill(t, b, s, "v")
		before := dump(t, b, s)
		b.Node.Data.StopWrites(role)
		got := b.Pipeline(t, s, []string{"PING"}, []string{"SET", "new", "1"}, []string{"GET", "new"}, []string{"nosuch"}, []string{"INCR", "k:number"},
			[]string{"SELECT", "0"}, []string{"GET", "k:number"}, []string{"FLUSHDB"})
		unknown := "-ERR unknown command 'nosuch', with args beginning with: \r\n"
		if all := "+PONG\r\n" + want + want + unknown + want + "+OK\r\n$2\r\n10\r\n" + want; got != all {
			t.Errorf("role %d: got %q, want %q", role, got, all)
		}
		if after := dump(t, b, s); after != before {
			t.Errorf("role %d: changed %q to %q", role, before, after)
		}
	}
}

// TestP8ErrorTexts pins the error code that clients get for each kind of commit failure.
func TestP8ErrorTexts(t *testing.T) {
	for err, want := range map[error]string{
		store.ErrNotPrimary: "TRYAGAIN ", store.ErrQuiesced: "TRYAGAIN ", store.ErrDiskFull: "MISCONF ",
		store.ErrReadOnly: "DAMAGED ", store.ErrDamage: "DAMAGED ", store.ErrUnreadable: "ERR ", store.ErrTooLarge: "ERR ", store.ErrClosed: "LOADING ", store.ErrMaybe: "MAYBE ",
		store.ErrPurged: "ERR the data of this namespace was permanently deleted",
		fmt.Errorf("wrapped: %w", store.ErrMaybe): "MAYBE ",
	} {
		if got := command.ErrorText(err); !strings.HasPrefix(got, want) {
			t.Errorf("%v reads %q", err, got)
		}
	}
}
