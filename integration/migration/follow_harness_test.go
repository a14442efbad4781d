package migration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/follow"
)

var errFollowerKilled = errors.New("the test has killed the follower")

// mapTarget is a follow.Target in memory.
type mapTarget struct {
	values     map[string]string // RDB bodies, by "DB KEY".
	checkpoint string
	// afterWrite, if set, is called after each write with its key, which is empty for a checkpoint.
	afterWrite func(key string) error
}

func (m *mapTarget) Open(context.Context) ([]string, error) { return []string{m.checkpoint}, nil }

func (m *mapTarget) Load(_ context.Context, v *importer.Value) error {
	m.values[fmt.Sprintf("%d %s", v.DB, v.Key)] = string(v.Body)
	return m.wrote(string(v.Key))
}

func (m *mapTarget) Delete(_ context.Context, db int, key string) error {
	delete(m.values, fmt.Sprintf("%d %s", db, key))
	return m.wrote(key)
}

func (m *mapTarget) Commit(_ context.Context, checkpoint string) error {
	m.checkpoint = checkpoint
	return m.wrote("")
}

func (m *mapTarget) Keys(_ context.Context, db int, visit func([]string) error) error {
	var keys []string
	for name := range m.values {
		if key, found := strings.CutPrefix(name, fmt.Sprint(db, " ")); found {
			keys = append(keys, key)
		}
	}
	return visit(keys)
}

func (m *mapTarget) wrote(key string) error {
	if m.afterWrite == nil {
		return nil
	}
	return m.afterWrite(key)
}

func (m *mapTarget) clone() mapTarget {
	return mapTarget{values: maps.Clone(m.values), checkpoint: m.checkpoint}
}

// followedNamespace is a namespace that Followers copy to a mapTarget. They run on the test's goroutine.
type followedNamespace struct {
	t        *testing.T
	source   importer.Address
	target   mapTarget
	follower *follow.Follower // That of the current or last run.
}

func newFollowedNamespace(t *testing.T, entry *cluster.Process, token string) *followedNamespace {
	source := importer.Address{Network: "tcp", Host: entry.RESPAddr, Password: token, Machine: cluster.Machine()}
	return &followedNamespace{t: t, source: source, target: mapTarget{values: map[string]string{}}}
}

// do sends commands on one connection, and returns the last reply.
func (n *followedNamespace) do(lines ...string) (reply any) {
	n.t.Helper()
	c, err := n.source.Dial(n.t.Context())
	cluster.Must(n.t, err)
	defer c.Close()
	for _, line := range lines {
		if reply, err = c.Do(n.t.Context(), strings.Fields(line)...); err != nil {
			n.t.Fatalf("%.100s: %v", line, err)
		}
	}
	return reply
}

// run runs a new Follower with Finish.
func (n *followedNamespace) run(options ...func(*follow.Follower)) error {
	log := slog.New(slog.NewTextHandler(n.t.Output(), nil))
	n.follower = &follow.Follower{Dial: n.source.Dial, Target: &n.target, Finish: true, RefuseImporting: true, Log: log, Now: time.Now}
	for _, option := range options {
		option(n.follower)
	}
	ctx, cancel := context.WithTimeout(n.t.Context(), 5*time.Minute)
	defer cancel()
	err := n.follower.Run(ctx)
	n.target.afterWrite = nil
	return err
}

func (n *followedNamespace) runFails(want error) {
	n.t.Helper()
	if err := n.run(); !errors.Is(err, want) {
		n.t.Fatalf("the follower returns %v, want %v", err, want)
	}
}

// after calls fn once, when the next run has written a key.
func (n *followedNamespace) after(key string, fn func() error) {
	n.target.afterWrite = func(written string) error {
		if written != key {
			return nil
		}
		n.target.afterWrite = nil
		return fn()
	}
}

// finish runs a Follower to its end, and compares the target with the source's databases 0 to 2.
func (n *followedNamespace) finish(options ...func(*follow.Follower)) follow.Progress {
	n.t.Helper()
	cluster.Must(n.t, n.run(options...))
	want := map[string]string{}
	for db := range 3 {
		selectDB := fmt.Sprint("SELECT ", db)
		for _, key := range n.do(selectDB, "KEYS *").([]any) {
			dump := n.do(selectDB, fmt.Sprintf("DUMP %s", key)).([]byte)
			want[fmt.Sprintf("%d %s", db, key)] = string(dump[1 : len(dump)-10])
		}
	}
	if !maps.Equal(n.target.values, want) {
		n.t.Fatalf("the target has %.20q, want %.20q", n.target.values, want)
	}
	return n.follower.Progress()
}

// finishWith is like finish, and checks how much was copied.
func (n *followedNamespace) finishWith(values int64, resyncs int) {
	n.t.Helper()
	if p := n.finish(); p.Values != values || p.Resyncs != resyncs {
		n.t.Errorf("got %+v, want %d values and %d resyncs", p, values, resyncs)
	}
}
