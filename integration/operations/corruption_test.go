package operations

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// Each round corrupts one file in a killed server's directory, and starts the server. For more rounds:
//
//	ATOLL_LONG=1 go test ./integration/operations -run TestDamagedDirectory -damage.rounds 200 -v -timeout 60m
var damageRounds = flag.Int("damage.rounds", 6, "broken files in TestDamagedDirectory")

// TestDamagedDirectory corrupts random files. The server must either refuse to start, in which case `debug verify`
// finds the damage, or accept every token and answer each read with the right value or an error.
func TestDamagedDirectory(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t, "--write-buffer", "1MiB", "--log-segment", "1MiB")
	tokens := map[string]string{"acme": server.CreateNamespace("acme"), "globex": server.CreateNamespace("globex")}
	for name, token := range tokens {
		c := server.Redis(token)
		for i := range 300 {
			cluster.Must(t, c.Set(t.Context(), fmt.Sprintf("k%d", i), fmt.Sprintf("%s:%d:%s", name, i, strings.Repeat("x", i*10)), 0).Err())
		}
	}
	server.Stop()
	server.Restart() // Now most rows are in sstables, and the next writes only in the log.
	for name, token := range tokens {
		if _, err := server.Do(t.Context(), token, "SET", "k0", name+":0:"); err != nil {
			t.Fatal(err)
		}
	}
	server.Kill()
	whole := files(t, server.Dir)
	var names []string
	for path, b := range whole {
		if len(b) > 0 && filepath.Base(path) != "LOCK" && filepath.Base(path) != "admin-token" {
			names = append(names, path)
		}
	}
	slices.Sort(names)
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	rounds := *damageRounds
	refused := 0
	for round := range rounds {
		path := names[rng.IntN(len(names))]
		b, at := []byte(whole[path]), rng.IntN(len(whole[path]))
		how := fmt.Sprintf("seed %d, round %d: a flip at byte %d of %s", seed, round, at, path)
		if rng.IntN(5) == 0 {
			b, how = b[:at], fmt.Sprintf("seed %d, round %d: a cut at byte %d of %s", seed, round, at, path)
		} else {
			b[at] ^= 1 << rng.IntN(8)
		}
		cluster.Must(t, os.WriteFile(path, b, 0o600))
		_, _, found := server.CLI("debug", "verify", "--data-dir", server.Dir)
		server.Start()
		if serves(server, cluster.ReadyWait) {
			readBack(server, how, tokens)
		} else {
			refused++
			if found == nil {
				t.Errorf("%s: debug verify finds nothing, and the start says\n%s", how, cluster.Tail(server.Log()))
			}
		}
		server.Kill()
		restore(t, server.Dir, whole)
	}
	t.Logf("%d files broken, %d starts refused", rounds, refused)
}

// serves waits until the process answers or exits, and reports whether it answered.
func serves(p *cluster.Process, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(p.T.Context(), limit)
	defer cancel()
	for {
		if _, err := p.Do(ctx, "", "PING"); err == nil || strings.HasPrefix(err.Error(), "DAMAGED") {
			return true
		}
		select {
		case <-p.Exited:
			return false
		case <-ctx.Done():
			return false
		case <-time.After(cluster.PollEvery):
		}
	}
}

// readBack reads every key with each namespace's token.
func readBack(p *cluster.Process, how string, tokens map[string]string) {
	p.T.Helper()
	for name, token := range tokens {
		conn := p.Redis(token)
		var refusal redis.Error
		if got, err := conn.Do(p.T.Context(), "NAMESPACE", "CURRENT").Text(); err != nil || got != name {
			p.T.Errorf("%s: the token of %s is one of %q, %v", how, name, got, err)
		}
		for i := range 300 {
			want := fmt.Sprintf("%s:%d:%s", name, i, strings.Repeat("x", i*10))
			got, err := conn.Get(p.T.Context(), fmt.Sprintf("k%d", i)).Result()
			if err != nil && (errors.Is(err, redis.Nil) || !errors.As(err, &refusal)) || err == nil && got != want {
				p.T.Errorf("%s: k%d of %s is read as %.40q, %v\n%s", how, i, name, got, err, cluster.Tail(p.Log()))
				break
			}
		}
		if err := conn.Close(); err != nil {
			p.T.Error(err)
		}
	}
}

// restore resets a directory to the given files.
func restore(t *testing.T, dir string, whole map[string]string) {
	t.Helper()
	for path := range files(t, dir) {
		if _, ok := whole[path]; !ok {
			cluster.Must(t, os.Remove(path))
		}
	}
	for path, b := range whole {
		cluster.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		cluster.Must(t, os.WriteFile(path, []byte(b), 0o600))
	}
}
