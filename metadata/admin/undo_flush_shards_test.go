package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestMergeFlushes(t *testing.T) {
	halves := hashslot.All().Divide(2)
	shards := []placement.Shard{{ID: 7, Slots: halves[0]}, {ID: 8, Slots: halves[1]}}
	has := func(id, undoes uint64, slots uint32, keys ...uint64) []*atollpb.Flushed {
		f := &atollpb.Flushed{Flush: id, Undoes: undoes, Slots: slots}
		for db, n := range keys {
			f.Databases = append(f.Databases, &atollpb.FlushedDatabase{Db: uint32(db), Keys: n})
		}
		return []*atollpb.Flushed{f}
	}
	const all, lacks = hashslot.Count, "shard 8 no longer retains its data, or was not flushed"
	for _, tt := range []struct {
		name string
		a, b []*atollpb.Flushed
		want string // The number, the databases, the slots, the undo's number, and what is missing.
	}{
		{"complete", has(1, 0, all, 2, 0), has(1, 0, all, 3, 0), "1 [{0 5 0}] 0 1024 "},
		{"nothing deleted", has(1, 0, all, 0), has(1, 0, all, 0), ""},
		{"from before a split", has(1, 0, 0, 2), has(1, 0, 0, 0), "1 [{0 2 0}] 0 1024 "},
		{"of one group", has(1, 0, all/2, 2), nil, "1 [{0 2 0}] 8192 1024 "},
		{"a shard is missing", has(1, 0, all, 0), nil, "1 [] 0 1024 " + lacks},
		{"a child is missing", has(1, 0, 0, 2), nil, "1 [{0 2 0}] 0 1024 " + lacks},
		{"a database is missing", has(1, 0, all, 2, 0), has(1, 0, all, 3), "1 [{0 5 0}] 0 1024 " + lacks},
		{"half undone", has(2, 1, all, 9), has(1, 0, all, 3), "1 [{0 3 0}] 0 2 "},
		{"undone", has(2, 1, all, 9), has(2, 1, all, 0), "2 [{0 9 0}] 0 1024 "},
	} {
		var got strings.Builder
		for _, f := range mergeFlushes(shards, [][]*atollpb.Flushed{tt.a, tt.b}) {
			undo, _ := f.undoIdentity(shards, f.ID, 0)
			fmt.Fprint(&got, f.ID, f.Databases, f.Slots, undo, " ", f.Incomplete)
		}
		if got.String() != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got.String(), tt.want)
		}
	}
}
