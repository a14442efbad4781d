package migration

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// plainReader reads a namespace with the commands that an application would use.
type plainReader struct {
	t *testing.T
	c *cluster.RawClient
}

func openPlain(t *testing.T, addr, token string) plainReader {
	t.Helper()
	c, err := cluster.DialRaw(addr)
	cluster.Must(t, err)
	t.Cleanup(c.Close)
	r := plainReader{t, c}
	// SELECT has no effect in Kvrocks, and must have none in an imported namespace.
	r.ask([]string{"AUTH", token}, []string{"SELECT", "3"})
	return r
}

func (r plainReader) ask(commands ...[]string) (replies [][]string) {
	r.t.Helper()
	for _, words := range commands {
		if err := r.c.Send(words...); err != nil {
			r.t.Fatal(err)
		}
	}
	for _, words := range commands {
		reply, err := r.c.Reply()
		if err != nil || words[0] == "AUTH" && reply[0] != "OK" {
			r.t.Fatalf("%q: %q, %v", words, reply, err)
		}
		replies = append(replies, reply)
	}
	return replies
}

func (r plainReader) keys() []string {
	keys := map[string]bool{}
	for cursor := "0"; ; {
		page := r.ask([]string{"SCAN", cursor, "COUNT", "5000"})[0]
		for _, key := range page[1:] {
			keys[key] = true
		}
		if cursor = page[0]; cursor == "0" {
			return slices.Sorted(maps.Keys(keys))
		}
	}
}

// plainCommands maps each TYPE to the command that reads its value.
var plainCommands = map[string]string{
	"string": "GET KEY", "bitmap": "GET KEY", "ReJSON-RL": "JSON.GET KEY", "list": "LRANGE KEY 0 -1", "set": "SMEMBERS KEY", "hash": "HGETALL KEY",
	"sortedint": "SIRANGEBYVALUE KEY -inf +inf LIMIT 0 1000", "zset": "ZRANGE KEY 0 -1 WITHSCORES", "stream": "XRANGE KEY - + COUNT 1000",
}

// values returns the type, expiry and value of each key as text. It converts Kvrocks' own types as the docs describe.
func (r plainReader) values(keys []string) (values []string) {
	var commands [][]string
	for _, key := range keys {
		commands = append(commands, []string{"TYPE", key}, []string{"PEXPIRETIME", key})
	}
	facts := r.ask(commands...)
	commands = nil
	for i, key := range keys {
		words := strings.Fields(plainCommands[facts[2*i][0]])
		if len(words) == 0 {
			r.t.Fatalf("%s has the type %s", key, facts[2*i][0])
		}
		words[1], commands = key, append(commands, words)
	}
	for i, items := range r.ask(commands...) {
		kind := facts[2*i][0]
		switch kind {
		case "bitmap":
			kind = "string"
		case "set":
			slices.Sort(items)
		case "hash":
			items = slices.Concat(slices.SortedFunc(slices.Chunk(items, 2), slices.Compare)...)
		case "zset":
			for k := 1; k < len(items); k += 2 {
				score, err := strconv.ParseFloat(items[k], 64)
				items[k] = fmt.Sprint(score, err)
			}
		case "stream":
			for g := range slices.Chunk(r.ask([]string{"XINFO", "GROUPS", keys[i]})[0], 12) {
				items = append(items, g[:8]...) // name, consumers, pending, last-delivered-id
				for p := range slices.Chunk(r.ask([]string{"XPENDING", keys[i], g[1], "-", "+", "1000"})[0], 4) {
					items = append(items, p[0], p[1], p[3])
				}
			}
		}
		values = append(values, fmt.Sprintf("%s %s %q", kind, facts[2*i+1], items))
	}
	return values
}

// sameAsKvrocks checks that a token gives access to the same data in Kvrocks and in Atoll, and returns the number of keys.
func sameAsKvrocks(t *testing.T, name, kvrocksAddr, atollAddr, token string) int {
	t.Helper()
	source, target := openPlain(t, kvrocksAddr, token), openPlain(t, atollAddr, token)
	keys := source.keys()
	if got := target.keys(); !slices.Equal(got, keys) {
		t.Errorf("%s has %d keys, and other ones than the source's %d", name, len(got), len(keys))
		return 0
	}
	for some := range slices.Chunk(keys, 200) {
		got := target.values(some)
		for i, want := range source.values(some) {
			if got[i] != want {
				t.Errorf("%s: %s is %.200s, want %.200s", name, some[i], got[i], want)
				return 0
			}
		}
	}
	return len(keys)
}
