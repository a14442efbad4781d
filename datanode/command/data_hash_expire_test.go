package command_test

import (
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// clockedServer is a memoryServer whose clock stands still. "PASS n" moves it by n milliseconds, and "SWEEP" removes what
// has run out.
type clockedServer struct {
	*memoryServer
	now atomic.Int64 // Unix milliseconds
}

func newClockedServer(tb testing.TB, limits datatype.Limits) *clockedServer {
	c := new(clockedServer)
	c.now.Store(1e12)
	b := commandtest.NewClocked(tb, func() time.Time { return time.UnixMilli(c.now.Load()) })
	b.Env.Data.Limits = limits
	c.memoryServer = &memoryServer{tb: tb, bench: b, session: b.Session(tb, commandtest.AWriteSecret)}
	return c
}

// Do implements compare.Conn.
func (c *clockedServer) Do(commands ...[]string) ([]compare.Value, error) {
	var replies []compare.Value
	for _, words := range commands {
		switch words[0] {
		case "PASS":
			ms, err := strconv.ParseInt(words[1], 10, 64)
			if err != nil {
				return nil, err
			}
			c.now.Add(ms)
		case "SWEEP":
			for c.store().Sweep(c.tb.Context(), new(store.Tx)) > 0 {
			}
		default:
			more, err := c.memoryServer.Do(words)
			if err != nil {
				return nil, err
			}
			replies = append(replies, more...)
			continue
		}
		replies = append(replies, compare.Value{Kind: '+', Text: "OK"})
	}
	return replies, nil
}

// TestTranscripts74 holds what Redis 7.4 brought to its documentation and tests, as the files say.
func TestTranscripts74(t *testing.T) {
	for name, limits := range map[string]datatype.Limits{"packed": datatype.DefaultLimits, "spread": datatype.LimitsOf(1, 40)} {
		t.Run(name, func(t *testing.T) {
			compare.ExactTranscripts(t, "testdata/transcript74", func(t *testing.T) compare.Conn { return newClockedServer(t, limits) })
		})
	}
}

// HLEN counts fields that have run out, so no other connection's commands may wait for it in a common run.
func TestHashLengthIsNotShort(t *testing.T) {
	i := slices.IndexFunc(command.All(), func(s family.Spec) bool { return s.Name == "hlen" })
	if command.All()[i].Flags&family.FlagShort != 0 {
		t.Error("HLEN is said to be short")
	}
}

// A field that has run out before its hash is watched is no change of it, while one that does so later is, and so is the end
// of the hash.
func TestWatchedFieldsExpire(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		c := newClockedServer(t, limits)
		b, s := c.bench, c.session
		expect(t, b, s, "HSET h a 1 b 2", ":2", "HPEXPIRE h 10 FIELDS 1 a", "*1\r\n:1", "WATCH h", "+OK")
		c.now.Add(10)
		expect(t, b, s, "MULTI", "+OK", "EXEC", nothing, "WATCH h", "+OK", "MULTI", "+OK", "HSET h b 3", "+QUEUED", "EXEC", "*1\r\n:0")

		expect(t, b, s, "HSET g a 1 b 2", ":2", "HPEXPIRE g 10 FIELDS 1 a", "*1\r\n:1", "HPEXPIRE g 20 FIELDS 1 b", "*1\r\n:1")
		c.now.Add(10)
		expect(t, b, s, "WATCH g", "+OK")
		c.now.Add(10)
		expect(t, b, s, "MULTI", "+OK", "EXEC", nothing)
	}
}

// TestFieldsExpireTwice: a client that watches a hash notices each field's expiry, even while an earlier expired field is
// still stored. The sweeper's removal of a field that had already expired doesn't count as a change.
func TestFieldsExpireTwice(t *testing.T) {
	for i, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40), datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		c := newClockedServer(t, limits)
		b, s := c.bench, c.session
		expect(t, b, s, "HSET h a 1 b 2 c 3", ":3", "HPEXPIRE h 10 FIELDS 1 a", "*1\r\n:1", "HPEXPIRE h 20 FIELDS 1 b", "*1\r\n:1")
		c.now.Add(10)
		expect(t, b, s, "WATCH h", "+OK")
		if i >= 2 {
			if _, err := c.Do([]string{"SWEEP"}); err != nil {
				t.Fatal(err)
			}
		}
		expect(t, b, s, "MULTI", "+OK", "HLEN h", "+QUEUED", "EXEC", "*1\r\n:2", "WATCH h", "+OK")
		c.now.Add(10)
		expect(t, b, s, "MULTI", "+OK", "EXEC", nothing, "WATCH h", "+OK")
		c.now.Add(1000)
		expect(t, b, s, "MULTI", "+OK", "HLEN h", "+QUEUED", "EXEC", "*1\r\n:1")
	}
}

// TestWatchedHashIsGone: a hash whose fields have all run out isn't there. Who watches it then sees it made anew, but not that what is left of it is removed.
func TestWatchedHashIsGone(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		for line, want := range map[string]string{"DEL h": "*0\r\n", "SWEEP": "*0\r\n", "HSET h a 1": nothing, "SET h v": nothing} {
			c := newClockedServer(t, limits)
			b, s := c.bench, c.session
			expect(t, b, s, "HSET h a 1 b 2", ":2", "HPEXPIRE h 10 FIELDS 2 a b", "*2\r\n:1\r\n:1")
			c.now.Add(10)
			expect(t, b, s, "WATCH h", "+OK")
			if _, err := c.Do(strings.Fields(line)); err != nil {
				t.Fatal(err)
			}
			if got := b.Do(t, s, "MULTI") + b.Do(t, s, "EXEC"); got != "+OK\r\n"+strings.TrimSuffix(want, "\r\n")+"\r\n" {
				t.Errorf("after %s: %q, want %q", line, got, want)
			}
		}
	}
}

// TestWritesEndFields: a write that comes before the sweeper removes what has run out itself, tells of it before all else, and counts it. Of a hash that
// stays, one in rows of its own loses only the fields that the command names.
func TestWritesEndFields(t *testing.T) {
	for _, test := range []struct{ command, packed, spread string }{ // how many fields have ended, and what is told
		{"HSET h d 4", "2 hexpired h, hset h", "0 hset h"},
		{"HSET h a 4", "2 hexpired h, hset h", "1 hexpired h, hset h"},
		{"HDEL h a", "0 ", "1 hexpired h"},
		{"HDEL h c", "2 hexpired h, hdel h, del h", ""},
		{"HINCRBY h a 1", "2 hexpired h, hincrby h", "1 hexpired h, hincrby h"},
		{"HPERSIST h FIELDS 1 a", "0 ", ""},
		{"HPEXPIREAT h 1 FIELDS 1 c", "3 hexpired h, hexpire h, del h", ""},
		{"DEL h", "0 del h", ""},
		{"HGETALL h", "0 ", ""},
		{"DEL all", "2 hexpired all, del all", ""},
		{"SET all v", "2 hexpired all, del all, set all", ""},
		{"HSET all a 1", "2 hexpired all, del all, hset all", ""},
		{"RENAME h all", "2 hexpired all, del all, rename_from h, rename_to all", ""},
		{"COPY h all", "2 hexpired all, del all, copy_to all", ""},
		{"SWEEP", "4 hexpired all, del all, hexpired h", ""},
	} {
		for name, limits := range map[string]datatype.Limits{"packed": datatype.DefaultLimits, "spread": datatype.LimitsOf(1, 40)} {
			want := test.packed
			if name == "spread" && test.spread != "" {
				want = test.spread
			}
			t.Run(test.command+"/"+name, func(t *testing.T) {
				got := ""
				for range 5 { // the sweeper may be first, but not always
					if got = endFields(t, limits, test.command); got == want {
						return
					}
				}
				t.Errorf("%s, want %s", got, want)
			})
		}
	}
}

// endFields has the fields a and b of two hashes run out, one of which has another one, and returns what a command then tells and counts.
func endFields(t *testing.T, limits datatype.Limits, line string) string {
	c := newClockedServer(t, limits)
	b, s := c.bench, c.session
	notify(t, b, "EA")
	expect(t, b, s, "HSET h a 1 b 2 c 3", ":3", "HPEXPIRE h 10 FIELDS 2 a b", "*2\r\n:1\r\n:1", "HSET all a 1 b 2", ":2", "HPEXPIRE all 10 FIELDS 2 a b", "*2\r\n:1\r\n:1")
	l := listener(t, b, commandtest.AReadSecret)
	c.now.Add(10)
	if _, err := c.Do(strings.Fields(line)); err != nil {
		t.Fatal(err)
	}
	events := strings.Join(eventsOf(l), ", ")
	counted, err := infoOf(c, "expired_subkeys", "expired_keys")
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimPrefix(counted, "expired_keys:0 expired_subkeys:") + " " + events
}
