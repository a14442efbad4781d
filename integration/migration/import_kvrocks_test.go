package migration

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

const kvrocksTenants = 17

var kvrocksKeys = flag.Int("kvrocks.keys", 3400, "keys of TestFromKvrocks, over its 17 namespaces")

// awkward are values that look like numbers, and must stay text.
var awkward = []string{"007", "0612345678", "-0", "00", "+5", "1", "01", "1e3", "text"}

// kvrocksKey returns the commands that make the n-th key of a namespace. The keys cover all types that can be imported.
func kvrocksKey(n int) []string {
	key, a, b := fmt.Sprintf("key:%07d", n), awkward[n%len(awkward)], awkward[(n+1)%len(awkward)]
	var lines []string
	switch n % 20 {
	case 1, 2:
		lines = []string{"HSET KEY " + a + " " + b + " zip 01234"}
	case 3:
		lines = []string{"RPUSH KEY " + a + " " + b}
	case 4:
		lines = []string{"SADD KEY " + a + " " + b}
	case 5:
		lines = []string{"ZADD KEY 0.1 " + a + " -inf " + b}
	case 6:
		lines = []string{fmt.Sprint("SETBIT KEY ", n%3000, " 1")}
	case 7:
		lines = []string{fmt.Sprint("SIADD KEY 0 ", n)}
	case 8:
		lines = []string{`JSON.SET KEY $ {"n":"` + a + `"}`}
	case 9:
		if lines = []string{"XADD KEY 1-1 " + a + " " + b}; n%100 == 9 {
			lines = append(lines, "XADD KEY 2-1 f v", "XGROUP CREATE KEY g1 0", "XGROUP CREATE KEY g2 $", "XREADGROUP GROUP g1 c COUNT 1 STREAMS KEY >", "XGROUP CREATECONSUMER KEY g2 d")
		}
	default:
		lines = []string{"SET KEY " + a}
	}
	if n%7 == 0 {
		lines = append(lines, fmt.Sprint("PEXPIREAT KEY ", 4102444800000+n))
	}
	for i := range lines {
		lines[i] = strings.Replace(lines[i], "KEY", key, 1)
	}
	return lines
}

// kvrocksTraffic returns the commands that clients send during the copy. They delete and rewrite keys, and use queues that become empty.
func kvrocksTraffic(rng *rand.Rand, keys int) (lines []string) {
	for range 10 {
		n, queue := rng.IntN(keys), fmt.Sprint("queue:", rng.IntN(12))
		lines = append(lines, fmt.Sprintf("DEL key:%07d", n), "RPUSH "+queue+" 007", "LPOP queue:"+fmt.Sprint(rng.IntN(12)), "LPOP "+queue)
		if rng.IntN(2) == 0 {
			lines = append(append(lines, kvrocksKey(n)...), "RPUSH "+queue+" 0042")
		}
	}
	return lines
}

// gatePolls forwards connections to addr, and holds the import's polls while gate is locked. The import can't finish without a poll.
func gatePolls(t *testing.T, addr string, gate *sync.Mutex) string {
	return relayCommands(t, addr, func(cmd redcon.Command) bool {
		if bytes.Contains(cmd.Raw, []byte("MAX\r\n$4\r\n1000\r\n")) {
			gate.Lock()
			defer gate.Unlock()
		}
		return true
	})
}

// TestFromKvrocks imports 17 namespaces with --finish --verify while clients write, a namespace is added and a token is replaced. A comparison that shares no
// code with the import finds no difference, and a new node lists every namespace in its first answer.
func TestFromKvrocks(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	k, server := kvrockstest.Start(t, kvrockstest.Options{Password: "admin"}), cluster.StartServer(t)
	each, tokens := *kvrocksKeys/kvrocksTenants+1, map[string]string{}
	var list []string
	for i := range kvrocksTenants {
		name, token := fmt.Sprintf("tenant-%02d", i), fmt.Sprint("t", i)
		k.DoLines("admin", "NAMESPACE ADD "+name+" "+token)
		var lines []string
		for n := range each {
			lines = append(lines, kvrocksKey(n)...)
		}
		k.DoLines(token, lines...)
		tokens[name], list = token, append(list, name)
	}
	var gate sync.Mutex
	gate.Lock()
	began := time.Now()
	run := startImport(t, server, "kvrocks://:admin@"+gatePolls(t, k.Addr(), &gate), "--finish", "--verify")
	func() {
		defer gate.Unlock()
		run.await("a namespace is copied")
		k.DoLines("admin", "NAMESPACE ADD late tlate", "NAMESPACE SET tenant-16 replaced", "SET first 007")
		k.DoLines("tlate", "SET key 007")
		tokens["late"], tokens["tenant-16"], tokens[kvrockstest.Default] = "tlate", "replaced", "admin"
	}()
	rng, writes := rand.New(rand.NewPCG(seedtest.Seed(t), 0)), 0
	for copied := false; !copied; time.Sleep(5 * time.Millisecond) { // The sleep limits the write rate.
		gate.Lock()
		if copied = run.ended() || strings.Contains(run.output(), "all namespaces are copied"); !copied {
			lines := kvrocksTraffic(rng, each)
			k.DoLines(tokens[list[rng.IntN(len(list))]], lines...)
			writes += len(lines)
		}
		gate.Unlock()
	}
	out := run.expect(0, " 0 differ", "Nothing is missing")
	t.Logf("%d keys and %d writes took %s:\n%s", each*kvrocksTenants, writes, time.Since(began).Round(time.Second), cluster.Tail(out))
	if _, err := server.Do(t.Context(), "t16", "PING"); err == nil {
		t.Error("the replaced token works")
	}
	compared := 0
	for name, token := range tokens {
		compared += sameAsKvrocks(t, name, k.Addr(), server.RESPAddr, token)
	}
	t.Logf("the independent comparison has read %d keys", compared)

	fresh := server.StartDataNode()
	fresh.RetryUntil("answering", func(ctx context.Context) error {
		names, err := fresh.Do(ctx, server.AdminToken(), "NAMESPACE", "GET", "*")
		if _, down := errors.AsType[net.Error](err); down || errors.Is(err, io.EOF) || err != nil && strings.HasPrefix(err.Error(), "LOADING") {
			return err
		}
		listed, _ := names.([]any)
		for name := range tokens {
			if !slices.Contains(listed, any(name)) {
				t.Errorf("the first answer lacks %s: %v, %v", name, names, err)
			}
		}
		return nil
	})
	sameAsKvrocks(t, "late, on the new node", k.Addr(), fresh.RESPAddr, "tlate")
	sameAsKvrocks(t, "tenant-16, on the new node", k.Addr(), fresh.RESPAddr, "replaced")
}
