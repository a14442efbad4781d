package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

// mirrorTimeout is short, so that a node that hangs doesn't keep a Mirror from the others.
const mirrorTimeout = 2 * time.Second

var errNewEpoch = errors.New("the epoch has changed while the values were fetched")

// Mirror keeps a copy of a tenant's keys by the feed of changed keys, as docs/reference/changes.md describes.
type Mirror struct {
	Tenant *Tenant

	shards map[string]shardCopy // By the shard's id.
}

// shardCopy is a Mirror's copy of one shard. The zero value has yet to scan it.
type shardCopy struct {
	cursor string
	head   string // A cursor that covers all fetched values.
	dumps  map[dbKey]string
}

type dbKey struct{ db, key string }

// Run updates the copy through the endpoints in rotation, until ctx ends.
func (m *Mirror) Run(ctx context.Context, endpoints []Endpoint, pause time.Duration) {
	for i := 0; retry.Sleep(ctx, pause); i++ {
		_ = m.update(endpoints[i%len(endpoints)]) // Faults make updates fail. Check requires a success.
	}
}

// Check updates the copy, and compares it with a fresh scan. It allows up to limit for late writes and lagging replicas.
func (m *Mirror) Check(e Endpoint, limit time.Duration) []Violation {
	err := Within(limit, func() error {
		fresh := Mirror{Tenant: m.Tenant}
		if err := errors.Join(m.update(e), fresh.update(e)); err != nil {
			return err
		}
		for id, shard := range fresh.shards {
			copied := m.shards[id].dumps
			for _, k := range slices.AppendSeq(slices.Collect(maps.Keys(copied)), maps.Keys(shard.dumps)) {
				if copied[k] != shard.dumps[k] {
					return fmt.Errorf("%v is %.100q instead of %.100q", k, copied[k], shard.dumps[k])
				}
			}
		}
		return nil
	})
	if err != nil {
		return []Violation{{Feed, fmt.Sprintf("the copy of %s by CHANGES: %v", m.Tenant.Name, err)}}
	}
	return nil
}

func (m *Mirror) update(e Endpoint) error {
	c, err := connect(e, m.Tenant.Token, mirrorTimeout)
	if err != nil {
		return err
	}
	defer c.close()
	shards, err := c.do(command{"NAMESPACE", "SHARDS"})
	if err != nil {
		return err
	}
	if m.shards == nil {
		m.shards = map[string]shardCopy{}
	}
	for _, shard := range shards.List {
		id := shard.List[0].Text
		if len(shards.List) > 1 {
			if _, err := c.do(command{"NAMESPACE", "PIN", id}); err != nil {
				return err
			}
		}
		next, err := m.shards[id].updated(c)
		if errorCode(err) == "RESYNC" {
			next, err = shardCopy{}.updated(c)
		}
		if err != nil {
			return err
		}
		m.shards[id] = next
	}
	return nil
}

// updated returns a newer copy, and leaves s as it is.
func (s shardCopy) updated(c *conn) (next shardCopy, err error) {
	before, err := c.do(command{"CHANGES", "HEAD"})
	if err != nil {
		return next, err
	}
	next = shardCopy{cursor: before.List[0].Text, dumps: map[dbKey]string{}}
	maps.Copy(next.dumps, s.dumps)
	databases := []string{"0", fixedDB, churnDB}
	var keys []dbKey
	if s.cursor != "" {
		pages, err := c.doAll(command{"CHANGES", "READ", s.head, "COUNT", "1"}, command{"CHANGES", "READ", s.cursor})
		if err != nil {
			return next, err
		}
		next.cursor = pages[1].List[0].Text
		databases = nil
		for _, change := range pages[1].List[2].List {
			db, key := change.List[0].Text, change.List[1]
			if key.Kind == '_' {
				databases = append(databases, db)
			} else {
				keys = append(keys, dbKey{db, key.Text})
			}
		}
	}
	if err := next.fetch(c, databases, keys); err != nil {
		return next, err
	}
	after, err := c.do(command{"CHANGES", "HEAD"})
	if err != nil {
		return next, err
	}
	if after.List[1].Text != before.List[1].Text {
		return next, errNewEpoch
	}
	next.head = after.List[0].Text
	return next, nil
}

// fetch replaces whole databases and single keys by their present values. A missing key has an empty dump.
func (s shardCopy) fetch(c *conn, databases []string, keys []dbKey) error {
	for _, db := range databases {
		replies, err := c.doAll(command{"SELECT", db}, command{"KEYS", "*"})
		if err != nil {
			return err
		}
		maps.DeleteFunc(s.dumps, func(k dbKey, _ string) bool { return k.db == db })
		for _, key := range texts(replies[1]) {
			keys = append(keys, dbKey{db, key})
		}
	}
	var commands []command
	for _, k := range keys {
		commands = append(commands, command{"SELECT", k.db}, command{"DUMP", k.key})
	}
	replies, err := c.doAll(commands...)
	for i, k := range keys {
		s.dumps[k] = replies[2*i+1].Text
	}
	return err
}
