package command_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

func TestReadOnlyNamespace(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	exectest.Expect(t, b, s, "SET k v", "+OK")
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.ReadOnly = true })
	exectest.Expect(t, b, s, "SET k w", "-NSREADONLY ", "DEL k", "-NSREADONLY ", "FLUSHALL", "-NSREADONLY ", "GET k", "$1\r\nv", "PING", "+PONG", "DBSIZE", ":1")
	exectest.Expect(t, b, other, "SET k w", "+OK")
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	exectest.Expect(t, b, s, "SET k w", "+OK")
}

func TestSuspendedNamespace(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Suspended = true })
	exectest.Expect(t, b, s, "GET k", "-NOAUTH ")
	if closing, _ := s.Closing(); !closing {
		t.Error("the session goes on")
	}
	fresh := b.Session(t, "")
	exectest.Expect(t, b, fresh, "AUTH "+commandtest.AWriteSecret, "-NSSUSPENDED ", "HELLO 3 AUTH a "+commandtest.AReadSecret, "-NSSUSPENDED ",
		"AUTH a wrong", "-WRONGPASS ", "GET k", "-NOAUTH ", "AUTH "+commandtest.BWriteSecret, "+OK")
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	exectest.Expect(t, b, fresh, "AUTH "+commandtest.AWriteSecret, "+OK")
}

func TestLimitOfKeysLetsFreeingCommandsPass(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "HSET h f v g w", ":2", "ZADD z 1 a 2 b 3 c 4 d 5 e", ":5", "MSET a 1 b 2 c 3 d 4", "+OK", "SELECT 3", "+OK", "SET x 1", "+OK", "SELECT 0", "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(3)})
	exectest.Expect(t, b, s, "SET n v", "-LIMIT keys:", "HSET n f x", "-LIMIT keys:", "ZADD n 1 n", "-LIMIT keys:", "COPY a n", "-LIMIT keys:", "COPY a b DB 2", "-LIMIT keys:", "COPY a b", ":0", "COPY a x DB 3", ":0", "COPY a x DB 3 REPLACE", ":1", "COPY none n", ":0", "MSET a 1 n 1", "-LIMIT keys:",
		"HSET h f x", ":0", "ZADD z 1 n", ":1", "INCR a", ":2", "INCRBY a -1", ":1", "ZREM z n", ":1", // these add no key
		"HDEL h g", ":1", "ZREM z a", ":1", "ZPOPMIN z", "*2", "ZPOPMAX z", "*2", "ZREMRANGEBYRANK z 0 0", ":1", "EXPIRE h 1000", ":1", "PERSIST h", ":1",
		"RPUSH l 1", "-LIMIT keys:", "LMOVE none l LEFT LEFT", "-LIMIT keys:", "RENAME a e", "+OK", "GETDEL e", "$1\r\n1", "DEL b", ":1", "UNLINK c", ":1", "GET d", "$1\r\n4", "SET e 5", "-LIMIT keys:",
		"DEL z", ":1", "SET e 5", "-LIMIT keys:", "SET d 5", "+OK", "DEL h", ":1", "SET d 5", "+OK", "SET n 1", "+OK", "SET m 1", "-LIMIT keys:", "FLUSHDB", "+OK", "MSET 1 1 2 2", "+OK", "SET 3 3", "-LIMIT keys:", "FLUSHALL", "+OK",
		"MSET 1 1 2 2 3 3 4 4", "-LIMIT keys:", "MSET 1 1 2 2 3 3", "+OK")
	got := b.Pipeline(t, s, []string{"DEL", "3"}, []string{"SET", "3", "a"}, []string{"SET", "4", "a"}, []string{"DEL", "1"}, []string{"SET", "4", "a"})
	if want := ":1\r\n+OK\r\n-LIMIT keys: the namespace has reached its key limit, nothing was written; delete keys or have the limit raised\r\n:1\r\n+OK\r\n"; got != want {
		t.Errorf("in one run: %q", got)
	}
	if got := b.Do(t, s, "INFO", "namespace"); !strings.Contains(got, "namespace_limit_keys:3\r\n") || strings.Contains(got, "namespace_limited_commands:0\r\n") {
		t.Errorf("INFO: %s", got)
	}
}

func TestLimitOfBytes(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(10_000)})
	value := strings.Repeat("v", 1000)
	var lines [][]string
	for range 40 { // overwrites of one key count once
		lines = append(lines, []string{"SET", "same", value})
	}
	for i := range 40 {
		lines = append(lines, []string{"SET", fmt.Sprint("key", i), value})
	}
	got := b.Pipeline(t, s, lines...)
	if n := strings.Count(got, "+OK"); n != 48 {
		t.Errorf("%d writes of 1 kB went into 10,000 bytes", n-39)
	}
	if n := b.Node.Data.Usage(commandtest.AID).Bytes; n > 10_000 {
		t.Errorf("%d bytes are there", n)
	}
	exectest.Expect(t, b, s, "APPEND key1 "+value, "-LIMIT bytes:", "HSET h f "+value, "-LIMIT bytes:", "DEL key1", ":1", "APPEND key2 "+value[:500], ":1500")
}

// Bytes that a command generates, and that the client didn't send, count for the later commands of the same batch.
func TestLimitOfBytesCountsWhatIsMade(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const most, large = 31_000, 15_000
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(most)})
	exectest.Expect(t, b, s, "SETRANGE from "+fmt.Sprint(large-1)+" x", ":15000", "SETRANGE huge 16000 x", "-LIMIT bytes:", "SETRANGE huge 536870912 x", "-ERR string exceeds maximum",
		"SETRANGE from 10000 yy", ":15000", "SETRANGE from 60000 x", ":60001", "DEL from", ":1", "SETRANGE from "+fmt.Sprint(large-1)+" x", ":15000")
	// Only the written parts of a sparse string count.
	exectest.Expect(t, b, s, "SETBIT sparse 4294967295 1", ":0", "STRLEN sparse", ":536870912", "DEL sparse", ":1")
	if got := b.Do(t, s, "SETRANGE", "huge", "200000", ""); got != ":0\r\n" {
		t.Errorf("an empty value pads: %q", got)
	}
	var copies, paddings [][]string
	for i := range 20 {
		copies = append(copies, []string{"COPY", "from", fmt.Sprint("copy", i)})
		paddings = append(paddings, []string{"SETRANGE", fmt.Sprint("padded", i), fmt.Sprint(large - 1), "x"})
	}
	for _, lines := range [][][]string{copies, paddings} {
		got := b.Pipeline(t, s, lines...)
		if n := strings.Count(got, "-LIMIT bytes:"); n != 19 {
			t.Errorf("%d of 20 %s were refused", n, lines[0][0])
		}
		if n := b.Node.Data.Usage(commandtest.AID).Bytes; n > most {
			t.Errorf("after 20 %s there are %d bytes of %d", lines[0][0], n, most)
		}
		exectest.Expect(t, b, s, "DEL copy0 padded0", ":")
	}
}

// A spread sorted set stores each member twice, and the next command of the same batch must account for that.
func TestLimitOfBytesCountsSpreadMembers(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const most, large = 100_000, 10_000
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(most)})
	var lines [][]string
	for i := range 20 {
		lines = append(lines, []string{"ZADD", "z", "1", fmt.Sprint(i, strings.Repeat("m", large))})
	}
	b.Pipeline(t, s, lines...)
	if n := b.Node.Data.Usage(commandtest.AID).Bytes; n > most+large+1000 || n < most-2*large {
		t.Errorf("there are %d bytes of %d", n, most)
	}
}

// Quota that an unfinished batch has reserved isn't available to another batch.
func TestLimitOfKeysCountsBatchesInFlight(t *testing.T) {
	begun, end := make(chan bool), make(chan bool)
	slow := family.Spec{Name: "slow", Arity: 2, Flags: family.FlagWrite | family.FlagDenyOOM, Keys: family.At("1 RW access update"), Scope: family.ScopeTenant}
	slow.Run = func(c *family.Ctx) {
		close(begun)
		<-end
		c.Out.OK()
	}
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), slow), command.Limits{})
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1)})
	var all sync.WaitGroup
	all.Go(func() { b.Do(t, s, "SLOW", "one") })
	<-begun
	exectest.Expect(t, b, other, "SET two v", "-LIMIT keys:")
	close(end)
	all.Wait()
	exectest.Expect(t, b, other, "SET two v", "+OK")
}

// Concurrent batches never exceed a limit together.
func TestLimitsOvershootNothing(t *testing.T) {
	const most, writers, each, mostBytes = 2000, 8, 1000, 60_000
	for _, limits := range []*atollpb.Limits{{Keys: exectest.HardLimit(most)}, {Bytes: exectest.HardLimit(mostBytes)}} {
		b := commandtest.New(t)
		exectest.SetLimits(t, b, limits)
		var all sync.WaitGroup
		for w := range writers {
			s := b.Session(t, commandtest.AWriteSecret)
			all.Go(func() {
				for i := 0; i < each; i += 20 {
					var cmds []redcon.Command
					for k := range 20 {
						cmds = append(cmds, pipelineOf(fmt.Sprintf("SET key:%d:%d value", w, i+k))...)
					}
					s.Out.Reset(1 << 20)
					if err := b.Executor.Execute(t.Context(), s, cmds, func() error { return nil }); err != nil {
						t.Error(err)
					}
					if sum := b.Node.Data.Usage(commandtest.AID); limits.Keys != nil && sum.Keys > most || sum.Bytes > mostBytes {
						t.Errorf("there are %d keys, %d bytes", sum.Keys, sum.Bytes)
						return
					}
				}
			})
		}
		all.Wait()
		sum := b.Node.Data.Usage(commandtest.AID)
		if limits.Keys != nil && sum.Keys != most || limits.Bytes != nil && (sum.Bytes > mostBytes || sum.Bytes < mostBytes-200) {
			t.Errorf("there are %d keys, %d bytes under %v", sum.Keys, sum.Bytes, limits)
		}
	}
}

// clock gives the bench a manual clock, and returns a pointer to its time.
func clock(b *commandtest.Bench) *time.Time {
	now := time.Unix(1_000_000, 0)
	b.Env.Clock = func() time.Time { return now }
	return &now
}

func TestRates(t *testing.T) {
	b := commandtest.New(t)
	now := clock(b)
	s, second, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.BWriteSecret)
	count := func(line string, n int) (ok int) {
		for i := range n {
			on := s
			if i%2 == 1 {
				on = second
			}
			if got := b.Do(t, on, strings.Fields(line)...); !strings.HasPrefix(got, "-LIMIT ") {
				ok++
			}
		}
		return ok
	}
	exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(10)})
	for range 3 {
		if n := count("GET k", 30); n != 10 {
			t.Errorf("%d of 10 commands were executed", n)
		}
		exectest.Expect(t, b, s, "GET k", "-LIMIT commands per second:", "INFO server", "-LIMIT commands per second:", "PING", "+PONG", "ECHO x", "$1", "SELECT 1", "+OK", "CLIENT ID", ":")
		*now = now.Add(500 * time.Millisecond)
		if n := count("GET k", 30); n != 5 {
			t.Errorf("%d of 5 commands were executed half a second later", n)
		}
		*now = now.Add(time.Minute)
	}
	exectest.Expect(t, b, other, "GET k", "$-1")
	large := "ECHO " + strings.Repeat("v", 1100)
	exectest.SetLimits(t, b, &atollpb.Limits{InBytesPerSecond: exectest.HardLimit(1200)})
	exectest.Expect(t, b, s, large, "$1100", large, "-LIMIT request bytes per second:", "ECHO x", "$1", "AUTH "+strings.Repeat("v", 1100), "-WRONGPASS ")
	*now = now.Add(time.Minute)
	exectest.SetLimits(t, b, &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(1000)})
	exectest.Expect(t, b, s, large, "$1100", large, "-LIMIT reply bytes per second:", "ECHO x", "$1")
	*now = now.Add(time.Minute)
	exectest.SetLimits(t, b, &atollpb.Limits{InBytesPerSecond: exectest.HardLimit(100)})
	*now = now.Add(time.Minute)
	exectest.Expect(t, b, s, "SET k "+strings.Repeat("v", 40), "+OK", "SET k "+strings.Repeat("v", 40), "+OK", "SET k "+strings.Repeat("v", 40), "-LIMIT request bytes per second:")
	*now = now.Add(time.Minute)
	// A request larger than one second's rate passes, and leaves a debt.
	exectest.Expect(t, b, s, "SET k "+strings.Repeat("v", 400), "+OK", "GET k", "-LIMIT request bytes per second:")
	*now = now.Add(3 * time.Second)
	exectest.Expect(t, b, s, "GET k", "-LIMIT request bytes per second:")
	*now = now.Add(time.Second)
	exectest.Expect(t, b, s, "GET k", "$400")
	exectest.SetLimits(t, b, &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(200)})
	exectest.Expect(t, b, s, "GET k", "$400", "GET k", "-LIMIT reply bytes per second:")
	*now = now.Add(900 * time.Millisecond)
	exectest.Expect(t, b, s, "GET k", "-LIMIT reply bytes per second:")
	*now = now.Add(700 * time.Millisecond)
	exectest.Expect(t, b, s, "GET k", "$400")
	exectest.SetLimits(t, b, nil)
	exectest.Expect(t, b, s, "GET k", "$400", "GET k", "$400")
}

// Commands that are exempt from the rate limits have small replies, however many connections there are and however long their names.
func TestRateExemptRepliesAreSmall(t *testing.T) {
	b := commandtest.New(t)
	clock(b)
	long := strings.Repeat("n", 4096)
	for range 20 {
		b.Do(t, b.Session(t, commandtest.AWriteSecret), "CLIENT", "SETNAME", long)
	}
	exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(1)})
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET k", "$-1", "CLIENT LIST", "-LIMIT ", "CLIENT KILL ID 1", "-LIMIT ", "CLIENT UNBLOCK 1", "-LIMIT ",
		"HELLO 3 AUTH a "+commandtest.AWriteSecret+" SETNAME c", "%7", "CLIENT SETINFO lib-name x", "+OK", "CLIENT SETNAME x", "+OK", "CLIENT ID", ":", "SELECT 1", "+OK", "PING", "+PONG")
	rng, free := rand.New(rand.NewPCG(1, 1)), 0
	for _, l := range exectest.Leaves() {
		switch {
		case l.Spec.Group != "connection" && l.Words[0] != "client":
			continue
		case l.Words[0] == "auth", l.Words[0] == "hello", l.String() == "client pause":
			// Failed logins are delayed, and a pause never ends on the frozen clock.
			continue
		}
		for _, line := range l.Lines(t, rng) {
			s := b.Session(t, commandtest.AWriteSecret)
			b.Do(t, s, "CLIENT", "SETNAME", long[:1000])
			got := b.Do(t, s, line...)
			b.Registry.Remove(s)
			if !strings.HasPrefix(got, "-") {
				free++
			}
			if len(got) > 500 {
				t.Errorf("%q answered %d bytes beyond the rate", line, len(got))
			}
		}
	}
	if free == 0 {
		t.Error("nothing was free")
	}
}

// After the clock is set back, a client is refused for no longer than the maximum debt.
func TestRatesAfterTheClockWasSetBack(t *testing.T) {
	for _, limits := range []*atollpb.Limits{{CommandsPerSecond: exectest.HardLimit(1)}, {InBytesPerSecond: exectest.HardLimit(30)}, {OutBytesPerSecond: exectest.HardLimit(1)}} {
		b := commandtest.New(t)
		now := clock(b)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.SetLimits(t, b, limits)
		exectest.Expect(t, b, s, "GET k", "$-1")
		*now = now.Add(-time.Hour)
		exectest.Expect(t, b, s, "GET k", "-LIMIT ", "INFO", "-LIMIT ")
		*now = now.Add(time.Minute)
		exectest.Expect(t, b, s, "GET k", "$-1")
	}
}

func TestLimitOfValues(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "long", strings.Repeat("v", 3000))
	_, packed, _ := strings.Cut(b.Do(t, s, "DUMP", "long"), "\r\n")
	b.Do(t, s, "SET", "long", "short")
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(100)})
	if got := b.Do(t, s, "RESTORE", "long", "0", strings.TrimSuffix(packed, "\r\n"), "REPLACE"); len(packed) > 100 || !strings.HasPrefix(got, "-LIMIT value bytes:") {
		t.Errorf("RESTORE of %d bytes answered %q", len(packed), got)
	}
	exectest.Expect(t, b, s, "GET long", "$5\r\nshort")
	exectest.Expect(t, b, s, "SET k "+strings.Repeat("v", 100), "+OK", "SET k "+strings.Repeat("v", 101), "-LIMIT value bytes:", "HSET h f "+strings.Repeat("v", 101), "-LIMIT value bytes:",
		"GET "+strings.Repeat("k", 200), "$-1")

	// The limit also applies to commands that lengthen a string.
	exectest.Expect(t, b, s, "APPEND k v", "-LIMIT value bytes:", "APPEND new v", ":1", "SETRANGE k 100 v", "-LIMIT value bytes:", "SETRANGE k 99 w", ":100",
		"SETBIT k 800 1", "-LIMIT value bytes:", "SETBIT k 799 1", ":1", "BITFIELD k SET u8 #100 1", "-LIMIT value bytes:", "BITFIELD k GET u8 #100 SET u8 #99 1", "*2",
		"SETRANGE k 536870912 v", "-ERR string exceeds")

	// Deletes work however long the names are. So does a write that doesn't lengthen a string that is already over the limit.
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(10)})
	long := strings.Repeat("n", 50)
	exectest.Expect(t, b, s, "SETRANGE k 50 v", ":100", "APPEND k v", "-LIMIT value bytes:", "DEL "+long, ":0", "HDEL k2 "+long, ":0", "SREM k2 "+long, ":0", "EXPIRE "+long+" 1", ":0",
		"HSET h "+long+" v", "-LIMIT value bytes:")
}

func TestLimitOfConnections(t *testing.T) {
	b := commandtest.New(t)
	first := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Connections: exectest.HardLimit(2)})
	second, third := b.Session(t, commandtest.AReadSecret), b.Session(t, "")
	exectest.Expect(t, b, third, "AUTH "+commandtest.AWriteSecret, "-LIMIT connections:", "HELLO 3 AUTH default "+commandtest.AWriteSecret, "-LIMIT connections:",
		"AUTH "+commandtest.BWriteSecret, "+OK", "AUTH "+commandtest.AWriteSecret, "-LIMIT connections:", "SET k v", "+OK")
	exectest.Expect(t, b, first, "GET k", "$-1", "AUTH "+commandtest.AReadSecret, "+OK", "AUTH "+commandtest.AWriteSecret, "+OK")
	exectest.Expect(t, b, second, "AUTH "+commandtest.BWriteSecret, "+OK")
	exectest.Expect(t, b, third, "AUTH "+commandtest.AWriteSecret, "+OK", "RESET", "+RESET")
	exectest.Expect(t, b, second, "AUTH "+commandtest.AWriteSecret, "+OK")
	b.Registry.Remove(first)
	exectest.Expect(t, b, third, "AUTH "+commandtest.AWriteSecret, "+OK", "INFO namespace", "$")
	if got := b.Do(t, third, "INFO", "namespace"); !strings.Contains(got, "namespace_connections:2\r\n") || !strings.Contains(got, "namespace_limit_connections:2\r\n") {
		t.Errorf("INFO: %s", got)
	}
}

// A session that changes its token keeps its connection slot, and no other session can take the slot in between.
func TestLimitOfConnectionsWhileTokensChange(t *testing.T) {
	b := commandtest.New(t)
	const most, rounds = 4, 2000
	var all sync.WaitGroup
	for range most {
		s := b.Session(t, commandtest.AWriteSecret)
		all.Go(func() {
			for i := range rounds {
				secret := []string{commandtest.AReadSecret, commandtest.AWriteSecret}[i%2]
				s.Out.Reset(1 << 10)
				if err := b.Executor.Execute(t.Context(), s, pipelineOf("AUTH "+secret), func() error { return nil }); err != nil || string(s.Out.Bytes()) != "+OK\r\n" {
					t.Errorf("%q, %v", s.Out.Bytes(), err)
				}
			}
		})
	}
	exectest.SetLimits(t, b, &atollpb.Limits{Connections: exectest.HardLimit(most)})
	for range 2 {
		s := b.Session(t, "")
		all.Go(func() {
			for range rounds {
				s.Out.Reset(1 << 10)
				if err := b.Executor.Execute(t.Context(), s, pipelineOf("AUTH "+commandtest.AWriteSecret, "RESET"), func() error { return nil }); err != nil || !strings.HasPrefix(string(s.Out.Bytes()), "-LIMIT connections:") {
					t.Errorf("it got in beside %d: %q, %v", most, s.Out.Bytes(), err)
					return
				}
			}
		})
	}
	all.Wait()
}

func TestLimitsOfForwardedWrites(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	now := clock(replica)
	s := replica.Session(t, commandtest.AWriteSecret)
	for _, b := range []*commandtest.Bench{primary, replica} {
		exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(3), CommandsPerSecond: exectest.HardLimit(5), ValueBytes: exectest.HardLimit(10)})
	}
	got := replica.Pipeline(t, s, []string{"SET", "1", "v"}, []string{"SET", "2", "v"}, []string{"SET", "2", strings.Repeat("v", 11)}, []string{"SET", "3", "v"}, []string{"SET", "4", "v"},
		[]string{"DEL", "1"}, []string{"DEL", "2"})
	var codes []string
	for line := range strings.SplitSeq(strings.TrimSpace(got), "\r\n") {
		code, _, _ := strings.Cut(line, ":")
		codes = append(codes, code)
	}
	if got, want := strings.Join(codes, ","), "+OK,+OK,-LIMIT value bytes,+OK,-LIMIT keys,,-LIMIT commands per second"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	*now = now.Add(time.Minute)
	exectest.Expect(t, replica, s, "SET 4 v", "+OK")
}

func TestStaleViewTakesNoNewSessions(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{ViewStaleMax: time.Minute})
	s, fresh := b.Session(t, commandtest.AWriteSecret), b.Session(t, "")
	b.Node.ViewAge = 2 * time.Minute
	exectest.Expect(t, b, s, "SET k v", "+OK", "AUTH "+commandtest.AReadSecret, "-STALEVIEW ")
	exectest.Expect(t, b, fresh, "AUTH "+commandtest.AWriteSecret, "-STALEVIEW ", "GET k", "-NOAUTH ")
	ended := 0
	open := b.Registry.Open(command.Peer{Remote: "192.0.2.1:1"}, 0, time.Now(), func() { ended++ })
	t.Cleanup(func() { b.Registry.Remove(open) })
	b.Executor.CloseSessionsIfViewStale()
	if ended != 0 {
		t.Error("a session without a token was ended")
	}
	b.Node.ViewAge = 0
	exectest.Expect(t, b, open, "AUTH "+commandtest.AReadSecret, "+OK")
	if b.Executor.CloseSessionsIfViewStale(); ended != 0 {
		t.Error("a session was ended by a fresh view")
	}
	b.Node.ViewAge = 2 * time.Minute
	if b.Executor.CloseSessionsIfViewStale(); ended != 1 {
		t.Error("a session whose token may be revoked goes on")
	}
	b.Node.ViewAge = time.Minute
	exectest.Expect(t, b, fresh, "AUTH "+commandtest.AWriteSecret, "+OK", "GET k", "$1")
}

// A command that is read after a revocation was installed isn't executed under the earlier view.
func TestBatcherRequiresNewestView(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	j := b.Executor.NewBatcher()
	if !j.Begin() {
		t.Fatal("no lease")
	}
	v := b.Node.Views.Current()
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true, RemovedTokens: []string{"t-a-rw"}})
	if added(j, s, pipelineOf("SET k v")) {
		t.Error("a revoked session's command joined")
	}
	j.Execute(new(command.BatchScratch), nil, func(command.BatchResult) {})
	j.End()
	exectest.Expect(t, b, s, "SET k v", "-NOAUTH ")
}

// A revoked session that can't join a shared batch is retried alone under the same view, and must be refused there too.
func TestRevokedIsRefusedAgain(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	v := b.Node.Views.Current()
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true, RemovedTokens: []string{"t-a-rw"}})
	j := b.Executor.NewBatcher()
	if !j.Begin() {
		t.Fatal("no lease")
	}
	for range 2 {
		if added(j, s, pipelineOf("SET k v")) {
			t.Error("a revoked session's command joined")
		}
	}
	j.Execute(new(command.BatchScratch), nil, func(command.BatchResult) {})
	j.End()
	exectest.Expect(t, b, s, "SET k v", "-NOAUTH ")
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), "GET k", "$-1")
}

// A session may authenticate against a view that has just been replaced, after the check for revoked sessions has run. It must still be
// closed.
func TestRevokedWhileAuthenticating(t *testing.T) {
	for name, f := range map[string]*atollpb.ViewFrame{
		"revoked":   {RemovedTokens: []string{"t-a-rw"}},
		"suspended": {Namespaces: []*atollpb.Namespace{{Id: commandtest.AID, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Suspended: true}}},
		"unrelated": {RemovedTokens: []string{"t-a-ro"}},
	} {
		b := commandtest.New(t)
		s, looks := b.Session(t, ""), 0
		b.Env.Clock = func() time.Time {
			if looks++; looks == 2 { // the first clock read comes before AUTH takes the view
				before := b.Node.Views.Current()
				f.FromRevision, f.Revision, f.Last = before.Revision(), before.Revision()+1, true
				v := b.InstallView(t, f)
				b.Executor.CloseRevokedSessions(v, []uint64{commandtest.AID}, time.Now())
			}
			return time.Now()
		}
		got := b.Do(t, s, "AUTH", commandtest.AWriteSecret)
		if looks < 2 {
			t.Fatal("the view wasn't replaced")
		}
		closing, _ := s.Closing()
		if stays := name == "unrelated"; stays != (got == "+OK\r\n") || closing == stays {
			t.Errorf("%s: answered %q, closing: %v", name, got, closing)
		}
	}
}

// If a token expires while a pipeline is waiting, for example for another node, the rest of the pipeline isn't executed.
func TestTokenExpiresInAPipeline(t *testing.T) {
	var now *time.Time
	slow := family.Spec{Name: "slow", Arity: 1, Flags: family.FlagNetwork, Scope: family.ScopeTenant}
	slow.Run = func(c *family.Ctx) {
		*now = now.Add(10 * time.Second)
		c.Out.OK()
	}
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), slow), command.Limits{})
	now = clock(b)
	v := b.Node.Views.Current()
	token := commandtest.Token("t-short", commandtest.AID, "short-secret", atollpb.Role_ROLE_READ_WRITE)
	token.ExpiresMs = now.UnixMilli() + 15_000
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true, Tokens: []*atollpb.Token{token}})
	s := b.Session(t, "short-secret")
	got := b.Pipeline(t, s, []string{"SLOW"}, []string{"SET", "k", "v"}, []string{"SLOW"}, []string{"SET", "k", "w"}, []string{"GET", "k"})
	if closing, _ := s.Closing(); !strings.HasPrefix(got, "+OK\r\n+OK\r\n+OK\r\n-NOAUTH ") || !closing {
		t.Errorf("answered %q, closing: %v", got, closing)
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET k", "$1\r\nv")
}

func TestRevokedSessionsEnd(t *testing.T) {
	b := commandtest.New(t)
	closed := make(map[string]int)
	open := func(secret string) *command.Session {
		s := b.Registry.Open(command.Peer{Remote: "192.0.2.1:1"}, 0, time.Now(), func() { closed[secret]++ })
		t.Cleanup(func() { b.Registry.Remove(s) })
		b.Do(t, s, "AUTH", secret)
		return s
	}
	for range 3 {
		open(commandtest.AWriteSecret)
		open(commandtest.AReadSecret)
		open(commandtest.BWriteSecret)
	}
	end := func(f *atollpb.ViewFrame) {
		before := b.Node.Views.Current()
		f.FromRevision, f.Revision, f.Last = before.Revision(), before.Revision()+1, true
		b.InstallView(t, f)
		v, ids, ok := b.Node.Views.ChangedNamespaces(before)
		if !ok {
			t.Fatal("nothing is known of the change")
		}
		b.Executor.CloseRevokedSessions(v, ids, time.Now())
	}
	check := func(write, read, other int) {
		t.Helper()
		if closed[commandtest.AWriteSecret] != write || closed[commandtest.AReadSecret] != read || closed[commandtest.BWriteSecret] != other {
			t.Errorf("closed are %v", closed)
		}
	}
	end(&atollpb.ViewFrame{Nodes: []*atollpb.Node{{Id: "another"}}})
	check(0, 0, 0)
	ids := []uint64{commandtest.AID, commandtest.AID, commandtest.BID, 12345}
	b.Executor.CloseRevokedSessions(b.Node.Views.Current(), ids, time.Now())
	check(0, 0, 0)
	v := b.Node.Views.Current() // one view changes several namespaces before their sessions are checked
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true, RemovedTokens: []string{"t-a-rw"}, RemovedNamespaces: []uint64{commandtest.BID}})
	b.Executor.CloseRevokedSessions(b.Node.Views.Current(), ids, time.Now())
	check(3, 0, 3)
	end(&atollpb.ViewFrame{Namespaces: []*atollpb.Namespace{{Id: commandtest.AID, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Suspended: true}}})
	check(3, 3, 3)
}
