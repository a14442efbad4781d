package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer/internal/commandkeys"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// twoShards returns an unconnected target whose first shard has the keys b and c, and whose second has a.
func twoShards() *Target {
	target := &Target{keys: commandkeys.NewTable()}
	for _, slots := range hashslot.All().Divide(2) {
		target.writers = append(target.writers, &shardWriter{Shard: Shard{Slots: slots}, target: target})
	}
	return target
}

func TestCommandsAreDividedByShard(t *testing.T) {
	target := twoShards()
	for line, want := range map[string]string{
		"set a b":             "|set a b",
		"MSET b 1 a 2 c 3":    "MSET b 1 c 3|MSET a 2",
		"TS.MADD b 1 1 a 2 2": "TS.MADD b 1 1|TS.MADD a 2 2",
		"unlink a b":          "unlink b|unlink a",
		"RENAME b c":          "RENAME b c|",
		"XGROUP CREATE a b 0": "|XGROUP CREATE a b 0",
		"EVAL b 1 a c":        "|EVAL b 1 a c",
		"FLUSHALL":            "FLUSHALL|FLUSHALL",
		"NOSUCH a":            "NOSUCH a|",
		"SORT":                "SORT|",
		"MSET a 1 a":          "|MSET a 1 a",
		"ZUNIONSTORE b 2 c a": "ZUNIONSTORE has keys of several shards",
		"SORT a STORE b":      "SORT has keys of several shards",
		"EVAL b 0":            "EVAL declares no key",
	} {
		parts := make([]string, 2)
		err := target.divide([]Command{{Args: bytes.Fields([]byte(line))}}, func(w *shardWriter, part []Command) error {
			parts[min(w.Slots.First, 1)] = string(bytes.Join(part[0].Args, []byte(" ")))
			return nil
		})
		if got := strings.Join(parts, "|"); got != want && (got != "|" || !strings.Contains(fmt.Sprint(err), want)) {
			t.Errorf("%s becomes %q, %v, want %q", line, got, err, want)
		}
	}
}

// The source's new primary has the former one's writes up to offset 110.
func TestShardBeyondSourceFailover(t *testing.T) {
	from := streamPosition{id: "former", offset: 100, share: "x"}
	l := &Live{Routes: Routes{Targets: []*Target{twoShards()}}}
	l.sourceInfo = map[string]string{"master_replid": "new", "master_replid2": "former", "second_repl_offset": "111"}
	for ahead, want := range map[string]bool{"former 100": true, "former 110": true, "former 111": false, "new 200": true, "other 105": false} {
		writers := l.Routes.Targets[0].writers
		writers[0].given.mark, writers[1].given.mark = from.String(), "psync "+ahead+" 0 x"
		if got := l.continuesAllShards(from, "new"); got != want {
			t.Errorf("with a shard at %s, the import continues: %t", ahead, got)
		}
	}
}

// An import that fails at its second shard says what state it leaves, and what to do.
func TestFailureAtLaterShard(t *testing.T) {
	t.Parallel()
	newNode := func() *node { return &node{tb: t, bench: commandtest.New(t)} }
	failWith := func(err error) func(context.Context) (*Conn, error) {
		return func(context.Context) (*Conn, error) { return nil, err }
	}
	first, second, behind := newNode(), newNode(), newNode()
	behind.bench.Do(t, behind.bench.Session(t, commandtest.AWriteSecret), "IMPORT", "BEGIN", "s", "", "0", "HOLD")
	for _, tt := range []struct {
		step string
		dial func(context.Context) (*Conn, error)
		want string
	}{
		{"open", failWith(ReplyError("LIMIT connections: reached")), "needs 2 connections"},
		{"begin", failWith(errors.New("down")), "1 of 2 shards are already emptied"},
		{"end", failWith(errors.New("down")), "only if nothing differs"},
		{"end", behind.dial, "imported writes were lost"},
	} {
		target := twoShards()
		target.Config = Config{Name: "s", Replace: true, Patience: time.Millisecond, Log: slog.New(slog.DiscardHandler)}
		target.probed, target.writers[0].Dial, target.writers[1].Dial = true, first.dial, second.dial
		before := func(step string) {
			if w := target.writers[1]; step == tt.step {
				if w.Dial = tt.dial; w.conn != nil {
					_ = w.conn.Close()
				}
			}
		}
		target.Check = func(context.Context) error { before("end"); return nil }
		before("open")
		err := target.Open(t.Context())
		if err == nil {
			before("begin")
			err = target.Begin(t.Context(), Hold, "0")
		}
		if err == nil {
			err = target.End(t.Context())
		}
		if target.Close(); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s fails with %v, want %q", tt.step, err, tt.want)
		}
	}
}
