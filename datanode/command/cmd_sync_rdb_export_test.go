package command_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// manyCommands returns commands that create small and large keys of all types, some with a TTL, and that use all databases.
func manyCommands() (list [][]string) {
	add := func(format string, args ...any) { list = append(list, strings.Fields(fmt.Sprintf(format, args...))) }
	for db := range 16 {
		add("SELECT %d", db)
		add("SET number %d", db-5)
		add("SET text %s EX %d", strings.Repeat("abc", 10*db+1), 100_000+db)
	}
	add("SELECT 0")
	for _, n := range []int{2, 150, 3000} {
		for i := 0; i < n; i += 50 {
			var texts, pairs, scores, numbers []string
			for j := i; j < min(n, i+50); j++ {
				m := strings.Repeat("m", j%90) + strconv.Itoa(j)
				texts, numbers = append(texts, m), append(numbers, strconv.Itoa(j*j*j*1000))
				pairs, scores = append(pairs, m, strings.Repeat("v", j%500)+"x"), append(scores, strconv.FormatFloat(float64(j)/7, 'g', -1, 64), m)
				add("XADD stream%d %d-1 field %s", n, j+1, m)
			}
			add("RPUSH list%d %s", n, strings.Join(texts, " "))
			add("SADD set%d %s", n, strings.Join(texts, " "))
			add("SADD numbers%d %s", n, strings.Join(numbers, " "))
			add("HSET hash%d %s", n, strings.Join(pairs, " "))
			add("ZADD zset%d %s", n, strings.Join(scores, " "))
		}
		add("XGROUP CREATE stream%d group 0", n)
		add("XREADGROUP GROUP group me COUNT 2 STREAMS stream%d >", n)
		add("PFADD hll%d a b c %d", n, n)
		add("PEXPIREAT list%d 4102444800000", n)
	}
	return append(list, []string{"SET", "large", strings.Repeat("0123456789abcdef", 200_000)})
}

// TestSyncLoads: redis-server loads the file that SYNC sends, and then matches, key by key, a redis-server that ran the same commands. SYNC
// needs only a read-only token.
func TestSyncLoads(t *testing.T) {
	sizetest.MediumOrLong(t)
	const library = "#!lua name=l\nredis.register_function('f', function() return 7 end)"
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	same := compare.Redis(t, "--enable-debug-command", "yes")()
	for _, words := range append(manyCommands(), []string{"FUNCTION", "LOAD", library}) {
		if got := b.Do(t, s, words...); strings.HasPrefix(got, "-") {
			t.Fatalf("%.100q answers %q", words, got)
		}
		if _, err := same.Do(words); err != nil {
			t.Fatal(err)
		}
	}
	b.Do(t, other, "SET", "of", "b")
	reader := b.Session(t, commandtest.AReadSecret)
	_, file := exectest.Synced(t, b, reader, "SYNC")
	exectest.Expect(t, b, reader, "REPLCONF capa eof", "+OK", "REPLCONF rdb-only 1", "+OK")
	if _, marked := exectest.Synced(t, b, reader, "SYNC"); len(marked) != len(file) {
		t.Errorf("with a mark the file has %d bytes, else %d", len(marked), len(file))
	}
	if before, _ := exectest.Synced(t, b, reader, "PSYNC", "?", "-1"); !strings.HasPrefix(before, "+FULLRESYNC ") || len(strings.Fields(before)) != 3 {
		t.Errorf("PSYNC begins with %q", before)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "dump.rdb"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	loaded := compare.Redis(t, "--enable-debug-command", "yes", "--dir", dir)()
	ask := func(c compare.Conn, words ...string) string {
		replies, err := c.Do(words)
		if err != nil {
			t.Fatal(err)
		}
		return replies[0].String()
	}
	for strings.Contains(ask(loaded, "PING"), "LOADING") {
	}
	if got := ask(loaded, "FCALL", "f", "0"); !strings.Contains(got, "7") {
		t.Errorf("the function answers %s", got)
	}
	keys := 0
	for db := range 16 {
		ask(loaded, "SELECT", strconv.Itoa(db))
		ask(same, "SELECT", strconv.Itoa(db))
		replies, err := same.Do([]string{"KEYS", "*"})
		if err != nil {
			t.Fatal(err)
		}
		if got, want := ask(loaded, "DBSIZE"), ask(same, "DBSIZE"); got != want {
			t.Errorf("database %d has %s keys, want %s", db, got, want)
		}
		for _, key := range replies[0].List {
			keys++
			if got, want := ask(loaded, "DEBUG", "DIGEST-VALUE", key.Text), ask(same, "DEBUG", "DIGEST-VALUE", key.Text); got != want {
				t.Errorf("database %d: the digest of %s is %s, want %s", db, key.Text, got, want)
			}
			if got, want := ask(loaded, "PEXPIRETIME", key.Text), ask(same, "PEXPIRETIME", key.Text); (got == "-1") != (want == "-1") || len(got) != len(want) {
				t.Errorf("database %d: %s runs out at %s, want %s", db, key.Text, got, want)
			}
		}
	}
	if keys < 50 {
		t.Errorf("%d keys were compared", keys)
	}
	exectest.BackAgain(t, b, file)
}

// TestSyncOfFields: a hash with field TTLs gives the file the RDB version of Redis 7.4, which older versions refuse. With "rdb-filter-only
// functions" the file has only the functions.
func TestSyncOfFields(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "HSET h a 1 b 2", ":2", "HPEXPIREAT h 4102444800000 FIELDS 1 a", "*1", "SET k v", "+OK")
	if got := b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)"); got != "$1\r\nl\r\n" {
		t.Fatal(got)
	}
	if _, file := exectest.Synced(t, b, s, "SYNC"); !strings.HasPrefix(file, "REDIS0012") || !bytes.Contains([]byte(file), []byte("\x18\x01h")) {
		t.Errorf("the file begins with %.9s", file)
	}
	exectest.Expect(t, b, s, "REPLCONF rdb-filter-only keys", "-ERR Unsupported rdb-filter-only option: keys", "REPLCONF rdb-filter-only functions", "+OK",
		"REPLCONF x", "-ERR syntax error", "REPLCONF x y", "-ERR Unrecognized REPLCONF option: x")
	if _, file := exectest.Synced(t, b, s, "SYNC"); !strings.HasPrefix(file, "REDIS0010") || !strings.Contains(file, "register_function") || strings.Contains(file, "\x01k") {
		t.Errorf("of the functions it sends %q", file)
	}
	if got := b.Do(t, s, "REPLCONF", "ack", "5"); got != "" {
		t.Errorf("an acknowledgement is answered with %q", got)
	}
	if got := b.Do(t, b.Session(t, ""), "SYNC"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("a stranger gets %.100q", got)
	}
}
