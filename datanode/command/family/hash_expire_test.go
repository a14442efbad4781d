package family_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
)

// A field that expired before WATCH doesn't count as a change. A field that expires after WATCH does, also if it is the hash's last field.
func TestWatchedFieldsExpire(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		c := exectest.NewClockedServer(t, limits)
		b, s := c.Bench, c.Session
		exectest.Expect(t, b, s, "HSET h a 1 b 2", ":2", "HPEXPIRE h 10 FIELDS 1 a", "*1\r\n:1", "WATCH h", "+OK")
		c.Now.Add(10)
		exectest.Expect(t, b, s, "MULTI", "+OK", "EXEC", exectest.NullArray, "WATCH h", "+OK", "MULTI", "+OK", "HSET h b 3", "+QUEUED", "EXEC", "*1\r\n:0")

		exectest.Expect(t, b, s, "HSET g a 1 b 2", ":2", "HPEXPIRE g 10 FIELDS 1 a", "*1\r\n:1", "HPEXPIRE g 20 FIELDS 1 b", "*1\r\n:1")
		c.Now.Add(10)
		exectest.Expect(t, b, s, "WATCH g", "+OK")
		c.Now.Add(10)
		exectest.Expect(t, b, s, "MULTI", "+OK", "EXEC", exectest.NullArray)
	}
}

// TestFieldsExpireTwice: a client that watches a hash notices each field's expiry, even while an earlier expired field is
// still stored. The sweeper's removal of a field that had already expired doesn't count as a change.
func TestFieldsExpireTwice(t *testing.T) {
	for i, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40), datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		c := exectest.NewClockedServer(t, limits)
		b, s := c.Bench, c.Session
		exectest.Expect(t, b, s, "HSET h a 1 b 2 c 3", ":3", "HPEXPIRE h 10 FIELDS 1 a", "*1\r\n:1", "HPEXPIRE h 20 FIELDS 1 b", "*1\r\n:1")
		c.Now.Add(10)
		exectest.Expect(t, b, s, "WATCH h", "+OK")
		if i >= 2 {
			if _, err := c.Do([]string{"SWEEP"}); err != nil {
				t.Fatal(err)
			}
		}
		exectest.Expect(t, b, s, "MULTI", "+OK", "HLEN h", "+QUEUED", "EXEC", "*1\r\n:2", "WATCH h", "+OK")
		c.Now.Add(10)
		exectest.Expect(t, b, s, "MULTI", "+OK", "EXEC", exectest.NullArray, "WATCH h", "+OK")
		c.Now.Add(1000)
		exectest.Expect(t, b, s, "MULTI", "+OK", "HLEN h", "+QUEUED", "EXEC", "*1\r\n:1")
	}
}

// TestWatchedHashIsGone: a hash whose fields have all expired doesn't exist. WATCH detects that the key is created again, but not that the
// leftover rows are removed.
func TestWatchedHashIsGone(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		for line, want := range map[string]string{"DEL h": "*0\r\n", "SWEEP": "*0\r\n", "HSET h a 1": exectest.NullArray, "SET h v": exectest.NullArray} {
			c := exectest.NewClockedServer(t, limits)
			b, s := c.Bench, c.Session
			exectest.Expect(t, b, s, "HSET h a 1 b 2", ":2", "HPEXPIRE h 10 FIELDS 2 a b", "*2\r\n:1\r\n:1")
			c.Now.Add(10)
			exectest.Expect(t, b, s, "WATCH h", "+OK")
			if _, err := c.Do(strings.Fields(line)); err != nil {
				t.Fatal(err)
			}
			if got := b.Do(t, s, "MULTI") + b.Do(t, s, "EXEC"); got != "+OK\r\n"+strings.TrimSuffix(want, "\r\n")+"\r\n" {
				t.Errorf("after %s: %q, want %q", line, got, want)
			}
		}
	}
}

// TestWritesEndFields: a write that comes before the sweeper removes the expired fields itself, publishes their event first, and counts
// them. If the hash survives and has the spread layout, only the expired fields that the command names are removed.
func TestWritesEndFields(t *testing.T) {
	for _, test := range []struct{ command, packed, spread string }{ // the number of expired fields, and the events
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
				for range 5 { // retried, because the sweeper sometimes runs first
					if got = endFields(t, limits, test.command); got == want {
						return
					}
				}
				t.Errorf("%s, want %s", got, want)
			})
		}
	}
}

// endFields expires fields a and b in two hashes, one of which has a third field, and then runs a command. It returns the number of fields
// counted as expired, and the events.
func endFields(t *testing.T, limits datatype.Limits, line string) string {
	c := exectest.NewClockedServer(t, limits)
	b, s := c.Bench, c.Session
	exectest.EnableEvents(t, b, "EA")
	exectest.Expect(t, b, s, "HSET h a 1 b 2 c 3", ":3", "HPEXPIRE h 10 FIELDS 2 a b", "*2\r\n:1\r\n:1", "HSET all a 1 b 2", ":2", "HPEXPIRE all 10 FIELDS 2 a b", "*2\r\n:1\r\n:1")
	l := exectest.ListenToEvents(t, b, commandtest.AReadSecret)
	c.Now.Add(10)
	if _, err := c.Do(strings.Fields(line)); err != nil {
		t.Fatal(err)
	}
	events := strings.Join(exectest.EventsOf(l), ", ")
	counted, err := exectest.InfoOf(c, "expired_subkeys", "expired_keys")
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimPrefix(counted, "expired_keys:0 expired_subkeys:") + " " + events
}

// The replies are those of Kvrocks, except that a wrong type and an invalid number have Redis' errors.
func TestHSetExpire(t *testing.T) {
	b := commandtest.NewFrozen(t)
	exectest.EnableEvents(t, b, "EA")
	l, s := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "HSETEXPIRE h 100 a 1 b 2", "+OK", "TTL h", ":100", "HTTL h FIELDS 1 a", "*1\r\n:-1",
		"HSETEXPIRE h 50 a 3", "+OK", "TTL h", ":50", "HMGET h a b", exectest.Frame("*", "3", "2"),
		"HSETEXPIRE h x a 4", "-ERR value is not an integer", "HSETEXPIRE h -1 a 4", "-ERR value is not an integer",
		"HSETEXPIRE h 9223372036854775807 a 4", "-ERR invalid expire time in 'hsetexpire' command",
		"HSETEXPIRE h 1 a 4 b", "-ERR Invalid number of arguments: field-value pairs must be complete", "HGET h a", "$1\r\n3",
		"HSETEXPIRE h 0 a 1", "+OK", "EXISTS h", ":0", "SET s v", "+OK", "HSETEXPIRE s 1 a 1", exectest.WrongType, "TTL s", ":-1")
	if got, want := strings.Join(exectest.EventsOf(l), ", "), "hset h, expire h, hset h, expire h, hset h, del h, set s"; got != want {
		t.Errorf("the events are %q, want %q", got, want)
	}
}
