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
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// marker appears in all of namespace B's data that namespace A must never see.
const marker = "BSECRET"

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
	exectest.Expect(t, b, s, "FT.CREATE k:hash SCHEMA field TAG", "+OK", "FT.ALIASADD k:list k:hash", "+OK", "FT.CREATE "+mark+" SCHEMA 1 TEXT", "+OK")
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
		for _, key := range exectest.Bulks(b.Do(t, s, "KEYS", "*")) {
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
	for _, name := range exectest.Bulks(b.Do(t, s, "FT._LIST")) {
		out.WriteString(name + b.Do(t, s, "FT.ALIASLIST", name))
	}
	return out.String()
}

// TestP1EveryCommandWaitsForViewAndData calls every command on a node without a view or data.
func TestP1EveryCommandWaitsForViewAndData(t *testing.T) {
	b := commandtest.New(t)
	rng := rand.New(rand.NewPCG(1, 1))
	s := b.Session(t, commandtest.AWriteSecret)
	b.Node.SetLoading(true)
	for _, l := range append(exectest.Leaves(), exectest.Leaf{Words: []string{"nosuchcommand"}, Spec: family.Spec{Arity: -1}}) {
		for _, line := range l.Lines(t, rng) {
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
	for _, l := range exectest.Leaves() {
		if l.Spec.Scope == family.ScopeDeny {
			t.Errorf("%v has no scope", l)
		}
		data := l.Spec.Flags & (family.FlagWrite | family.FlagReadOnly)
		if data != 0 && l.Spec.Scope != family.ScopeTenant {
			t.Errorf("%v works on data and its scope is %d", l, l.Spec.Scope)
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
	exectest.SetRules(t, b, "-@dangerous ~k:*", wide, commandtest.Token("t-owner", commandtest.AID, "owner-secret", atollpb.Role_ROLE_OWNER))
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
		{"read-only", " with rules that allow everything", "wide-secret"}, {"read-write", " with rules", exectest.AppSecret}, {"read-write", " as an owner", "owner-secret"},
	} {
		t.Run(role.name+role.variant, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(6, 6))
			for _, l := range sizetest.Sample(t, 50, exectest.Leaves()) {
				fillWithIndexes(t, b, owner, "asecret")
				own := dump(t, b, owner)
				for _, line := range l.Lines(t, rng) {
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
				if got := exectest.Pushed(listener); got != "" {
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
func checkReply(t *testing.T, role string, l exectest.Leaf, line []string, got string) {
	t.Helper()
	if got == "" && l.String() != "client reply" {
		t.Errorf("%q got no reply", line)
	}
	if strings.Contains(got, marker) && (role != "admin" || l.String() != "client list" && l.String() != "slowlog get") {
		t.Errorf("%q as %s shows the neighbour: %q", line, role, got)
	}
	refused := strings.HasPrefix(got, "-")
	switch {
	case role == "none" && l.Spec.Scope != family.ScopeConnection && !refused && got != sentinelHandshake[l.String()]:
		t.Errorf("%q without a token answered %q", line, got)
	case role != "admin" && l.Spec.Scope == family.ScopeAdmin && !refused:
		t.Errorf("%q as %s answered %q", line, role, got)
	case role == "read-only" && l.Spec.Flags&(family.FlagWrite|family.FlagShared) != 0 && !strings.HasPrefix(got, "-NOPERM"):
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
	for _, l := range exectest.Leaves() {
		if l.Spec.Flags&family.FlagWrite == 0 {
			continue
		}
		fillWithIndexes(t, b, s, "v")
		before := dump(t, b, s)
		for range sizetest.Pick(t, 2, 4) {
			for _, line := range l.Lines(t, rng) {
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
