package importer

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// Each command of an append-only file is executed exactly once, however often connections break and the importer is killed. A
// transaction without EXEC and a truncated command are not executed.
func TestFileOnce(t *testing.T) {
	t.Parallel()
	seed := seedtest.Seed(t)
	n := &node{tb: t, bench: commandtest.New(t), rand: rand.New(rand.NewPCG(seed, 0)), breaks: 5}
	const commands = 20000
	var log strings.Builder
	line := func(words ...string) { log.Write(respclient.AppendCommand(nil, words...)) }
	line("SELECT", "3")
	line("SET", "runs out", "early", "PXAT", "1000")
	line("APPEND", "runs out", " and late")
	line("PEXPIREAT", "runs out", "4102444800000")
	for i := range commands {
		line("INCR", fmt.Sprint("n", i%7))
	}
	line("MULTI")
	line("SET", "never", "1")
	line("EXE")
	path := filepath.Join(t.TempDir(), "appendonly.aof")
	text := log.String()
	if err := os.WriteFile(path, []byte(text[:len(text)-4]), 0o600); err != nil {
		t.Fatal(err)
	}
	s := n.bench.Session(t, commandtest.AWriteSecret)
	n.bench.Do(t, s, "SELECT", "3")
	for lives := 0; ; lives++ {
		n.seldom()
		ctx, cancel := context.WithCancel(t.Context())
		f := &File{Path: path, ValueMax: 1 << 20, Log: slog.New(slog.DiscardHandler)}
		target := n.target("file")
		f.Routes.Targets = []*Target{target}
		left := n.draw(30)
		dial := target.Dial
		target.Dial = func(ctx context.Context) (*Conn, error) {
			if left--; left < 0 && lives < 20 {
				cancel()
			}
			return dial(ctx)
		}
		err := f.Run(ctx)
		killed := ctx.Err() != nil
		cancel()
		if err != nil && !killed {
			t.Fatal(err)
		}
		n.serving.Wait()
		// If the importer was killed after the node executed END, the import is complete, and another one would be refused.
		if err == nil || n.bench.Pipeline(t, s, []string{"IMPORT", "STATE"}, []string{"EXISTS", "n0"}) == "*0\r\n:1\r\n" {
			break
		}
	}
	for i := range 7 {
		want := fmt.Sprint(commands/7 + min(1, max(0, commands%7-i)))
		if got := n.bench.Do(t, s, "GET", fmt.Sprint("n", i)); got != fmt.Sprintf("$%d\r\n%s\r\n", len(want), want) {
			t.Errorf("n%d is %q, want %s", i, got, want)
		}
	}
	if got := n.bench.Do(t, s, "GET", "runs out"); got != "$14\r\nearly and late\r\n" {
		t.Errorf("a key that was given more time is %q", got)
	}
	if got := n.bench.Do(t, s, "EXISTS", "never"); got != ":0\r\n" {
		t.Errorf("half a transaction was executed: %q", got)
	}
	if !n.hasBroken() {
		t.Error("nothing broke")
	}
}
