package family_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// conditionReplies alternates conditional string commands with their exact replies, without the final CRLF. Redis 7.0 has none of these
// conditions, so the transcripts can't cover them.
var conditionReplies = []string{
	"SET k new IFEQ old", "$-1", "EXISTS k", ":0", "SET k new IFEQ old GET", "$-1", "EXISTS k", ":0",
	"SET k a IFNE old", "+OK", "SET k b IFNE a", "$-1", "SET k b ifeq a", "+OK", "SET k c IFEQ a", "$-1", "SET k c IFEQ bb", "$-1", "GET k", "$1\r\nb",
	"SET k c IFEQ x GET", "$1\r\nb", "SET k c GET IFEQ b", "$1\r\nb", "SET k d IFNE c GET", "$1\r\nc", "SET k d IFNE x GET", "$1\r\nc", "GET k", "$1\r\nd",
	"SET k 12 IFEQ d", "+OK", "SET k 13 IFEQ 012", "$-1", "SET k 13 IFEQ 12", "+OK",

	"SET k e EX 100 IFEQ 13", "+OK", "TTL k", ":100", "SET k f IFEQ e KEEPTTL", "+OK", "TTL k", ":100", "SET k g KEEPTTL IFEQ f", "+OK", "TTL k", ":100",
	"SET k h IFEQ x EX 5", "$-1", "TTL k", ":100", "SET k h IFEQ g PX 5000", "+OK", "TTL k", ":5", "SET k i IFEQ h", "+OK", "TTL k", ":-1",
	"SET k j IFEQ i EX 0", "-ERR invalid expire time in 'set' command", "SET k j IFEQ i PXAT 1", "+OK", "EXISTS k", ":0", "SET k i", "+OK",

	"SET k j IFEQ", exectest.BadSyntax, "SET k j IFEQ i NX", exectest.BadSyntax, "SET k j NX IFEQ i", exectest.BadSyntax, "SET k j IFEQ i XX", exectest.BadSyntax, "SET k j XX IFNE i", exectest.BadSyntax,
	"SET k j IFEQ i IFEQ i", exectest.BadSyntax, "SET k j IFEQ i IFNE j", exectest.BadSyntax, "SET k j GET IFDEQ 0123", "-ERR must be exactly 16 hexadecimal characters", "GETEX k IFEQ i", exectest.BadSyntax, "GET k", "$1\r\ni",
	"SET k IFEQ IFEQ i", "+OK", "SET k NX IFEQ IFEQ", "+OK", "GET k", "$2\r\nNX",

	"DELEX k IFEQ x", ":0", "DELEX k IFNE NX", ":0", "DELEX k ifeq NX", ":1", "DELEX k IFEQ NX", ":0", "DELEX k IFNE x", ":0", "DELEX k", ":0", "SET k v", "+OK", "DELEX k IFNE x", ":1",
	"SET k v", "+OK", "DELEX k", ":1", "SET k v", "+OK", "DELEX k IFEQ", exectest.WrongArgs + "'delex' command", "DELEX k IFEQ v v", exectest.WrongArgs + "'delex' command", "DELEX", exectest.WrongArgs + "'delex' command",
	"DELEX k XX v", exectest.BadSyntax, "DELEX k IFDEQ 0123456789abcdef", ":0",

	"DELIFEQ k x", ":0", "DELIFEQ k v", ":1", "DELIFEQ k v", ":0", "DELIFEQ k", exectest.WrongArgs + "'delifeq' command", "DELIFEQ k v v", exectest.WrongArgs + "'delifeq' command",

	"CAS k v w", ":-1", "CAD k v", ":-1", "SET k v EX 100", "+OK", "CAS k x w", ":0", "TTL k", ":100", "CAS k v w", ":1", "TTL k", ":-1", "CAS k w x EX 100", ":1", "TTL k", ":100",
	"CAS k x y px 5000", ":1", "TTL k", ":5", "CAS k y z PXAT 1", ":1", "EXISTS k", ":0", "SET k v", "+OK", "CAS k v", exectest.WrongArgs + "'cas' command", "CAS k v w EX", exectest.BadSyntax, "CAS k v w NX 1", exectest.BadSyntax,
	"CAS k v w EX 1 PX 1", exectest.BadSyntax, "CAS k v w EX 0", "-ERR invalid expire time in 'cas' command", "CAS k v w EX x", "-ERR value is not an integer or out of range",
	"CAD k x", ":0", "CAD k", exectest.WrongArgs + "'cad' command", "CAD k v", ":1", "EXISTS k", ":0",

	"RPUSH l v", ":1", "SET l v IFEQ v", exectest.WrongType, "SET l v IFNE v", exectest.WrongType, "SET l v IFEQ v GET", exectest.WrongType, "DELEX l IFEQ v", exectest.WrongType, "DELEX l IFNE v", exectest.WrongType, "DELIFEQ l v", exectest.WrongType,
	"CAS l v w", exectest.WrongType, "CAD l v", exectest.WrongType, "LLEN l", ":1", "DELEX l", ":1",

	"COMMAND GETKEYSANDFLAGS SET k v IFEQ w", "*1\r\n*2\r\n$1\r\nk\r\n*2\r\n+RW\r\n+update", "COMMAND GETKEYSANDFLAGS DELEX k IFEQ w", "*1\r\n*2\r\n$1\r\nk\r\n*2\r\n+RW\r\n+delete",
	"COMMAND GETKEYSANDFLAGS DELEX k", "*1\r\n*2\r\n$1\r\nk\r\n*2\r\n+RM\r\n+delete",
}

// TestConditions checks the replies of the commands that compare a string before they change it.
func TestConditions(t *testing.T) {
	c := exectest.NewClockedServer(t, datatype.DefaultLimits)
	for i := 0; i < len(conditionReplies); i += 2 {
		if got := c.Bench.Do(t, c.Session, strings.Fields(conditionReplies[i])...); got != conditionReplies[i+1]+"\r\n" {
			t.Errorf("%s: got %q, want %q", conditionReplies[i], got, conditionReplies[i+1])
		}
	}
}

// An expired key counts as missing, even while its row still exists.
func TestConditionsOfExpiredKeys(t *testing.T) {
	c := exectest.NewClockedServer(t, datatype.DefaultLimits)
	for line, want := range map[string]string{
		"SET k w IFEQ v": "$-1", "SET k w IFNE v": "+OK", "DELEX k IFEQ v": ":0", "DELEX k IFNE x": ":0", "DELEX k": ":0", "DELIFEQ k v": ":0", "CAS k v w": ":-1", "CAD k v": ":-1",
	} {
		exectest.Expect(t, c.Bench, c.Session, "SET k v PX 10", "+OK")
		c.Now.Add(10)
		exectest.Expect(t, c.Bench, c.Session, line, want+"\r\n")
	}
}

// A string that is stored in several rows is compared in full, including its implicit zero padding.
func TestConditionsOfLongStrings(t *testing.T) {
	c := exectest.NewClockedServer(t, datatype.LimitsOf(3, 40))
	b, s := c.Bench, c.Session
	for _, n := range []int{39, 41, 160, 161, 1000} {
		text := strings.Repeat("0123456789", n/10+1)[:n]
		first, last := "x"+text[1:], text[:n-1]+"x"
		exectest.Expect(t, b, s, "SET k "+first, "+OK", "SETRANGE k 0 0", fmt.Sprintf(":%d\r\n", n), "SET k w IFEQ "+first, "$-1", "SET k w IFEQ "+last, "$-1", "SET k w IFEQ "+text+"0", "$-1", "SET k w IFEQ "+text[1:], "$-1",
			"DELIFEQ k "+last, ":0", "CAS k "+text+" "+last, ":1", "GET k", fmt.Sprintf("$%d\r\n%s\r\n", n, last), "DELIFEQ k "+last, ":1",
			fmt.Sprintf("SETRANGE k %d x", n-1), fmt.Sprintf(":%d\r\n", n), "DELIFEQ k "+last, ":0", "DELIFEQ k "+strings.Repeat("\x00", n-1)+"x", ":1", "EXISTS k", ":0")
	}
}

// Conditional commands publish the events of SET and DEL, and none if they change nothing. Only an actual change aborts a watching
// transaction.
func TestConditionsPublishEvents(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "EA")
	l, s, other := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	for _, test := range []struct{ line, told string }{
		{"SET k w IFEQ x", ""}, {"DELEX k IFEQ x", ""}, {"DELIFEQ k x", ""}, {"CAS k x w", ""}, {"CAD k x", ""},
		{"SET k w IFEQ v", "set k"}, {"SET k w IFEQ v EX 100", "set k, expire k"}, {"CAS k v w", "set k"}, {"CAS k v w EX 100", "set k, expire k"},
		{"DELEX k IFEQ v", "del k"}, {"DELEX k", "del k"}, {"DELIFEQ k v", "del k"}, {"CAD k v", "del k"},
	} {
		exectest.Expect(t, b, s, "SET k v", "+OK", "WATCH k", "+OK")
		exectest.EventsOf(l)
		b.Do(t, other, strings.Fields(test.line)...)
		if got := strings.Join(exectest.EventsOf(l), ", "); got != test.told {
			t.Errorf("%s: told %q, want %q", test.line, got, test.told)
		}
		want := exectest.NullArray
		if test.told == "" {
			want = "*1\r\n:1\r\n"
		}
		exectest.Expect(t, b, s, "MULTI", "+OK", "DELIFEQ k v", "+QUEUED", "EXEC", want)
	}
}

// A command that can lengthen a string is refused at a limit, like SET. A conditional delete, which releases a lock, never is. A read-only
// token may do neither.
func TestConditionsAtLimits(t *testing.T) {
	b := commandtest.New(t)
	s, reader := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret)
	long := strings.Repeat("v", 2000)
	exectest.Expect(t, b, s, "MSET k v full "+long, "+OK")
	for _, line := range []string{"SET k w IFEQ v", "DELEX k", "DELIFEQ k v", "CAS k v w", "CAD k v"} {
		exectest.Expect(t, b, reader, line, "-NOPERM ")
	}
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(1000)})
	exectest.Expect(t, b, s, "SET k "+long+" IFEQ v", "-LIMIT ", "CAS k v "+long, "-LIMIT ", "DELIFEQ full "+long[1:], ":0", "CAS k v w", ":1")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(2000)})
	exectest.Expect(t, b, s, "SET k "+long+" IFEQ w", "-LIMIT bytes:", "CAS k w "+long, "-LIMIT bytes:", "GET k", "$1\r\nw", "DELIFEQ full "+long, ":1", "CAS k w v", ":1", "CAD k v", ":1")
}

// A replica forwards the conditional commands to the primary.
func TestConditionsOnAReplica(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, replica, s, "SET k v", "+OK", "SET k w IFEQ v", "+OK", "CAS k w x", ":1", "DELEX k IFEQ w", ":0")
	exectest.Expect(t, primary, primary.Session(t, commandtest.AWriteSecret), "GET k", "$1\r\nx")
	exectest.Expect(t, replica, s, "DELIFEQ k x", ":1")
}

// TestRaceForALock: a lock taken with SET NX and released with DELIFEQ has one holder at a time, and no CAS update is lost.
func TestRaceForALock(t *testing.T) {
	b := commandtest.New(t)
	const rounds = 200
	held, taken := 0, 0 // guarded by the lock under test
	var wg sync.WaitGroup
	for _, id := range []string{"one", "two"} {
		s := b.Session(t, commandtest.AWriteSecret)
		other := map[string]string{"one": "two", "two": "one"}[id]
		wg.Go(func() {
			for range rounds {
				for b.Do(t, s, "SET", "lock", id, "NX", "EX", "1000") != "+OK\r\n" {
					if got := b.Do(t, s, "DELIFEQ", "lock", id); got != ":0\r\n" {
						t.Errorf("%s gave back what it didn't have: %q", id, got)
					}
				}
				if held++; held != 1 {
					t.Errorf("%d have the lock", held)
				}
				taken++
				held--
				got := []string{b.Do(t, s, "DELIFEQ", "lock", other), b.Do(t, s, "SET", "lock", id, "IFEQ", id, "EX", "2000"), b.Do(t, s, "DELIFEQ", "lock", id)}
				if !slices.Equal(got, []string{":0\r\n", "+OK\r\n", ":1\r\n"}) {
					t.Errorf("%s with the lock: %q", id, got)
				}
			}
			for n := 0; n < rounds; { // each client increments count this many times
				old := strings.Split(b.Do(t, s, "GET", "count")+"\r\n", "\r\n")[1]
				if old == "" {
					b.Do(t, s, "SET", "count", "0", "NX")
					continue
				}
				var number int
				if _, err := fmt.Sscan(old, &number); err != nil {
					t.Error(err)
					return
				}
				if b.Do(t, s, "CAS", "count", old, fmt.Sprint(number+1)) == ":1\r\n" {
					n++
				}
			}
		})
	}
	wg.Wait()
	if taken != 2*rounds {
		t.Errorf("the lock was taken %d times", taken)
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET count", fmt.Sprintf("$3\r\n%d\r\n", 2*rounds), "EXISTS lock", ":0")
}
