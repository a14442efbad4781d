package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Requests for the data of a sharded namespace. A command goes to the home group, which routes it like a client's. The other
// requests are sent to single shards, and their results are merged here. A scan visits the shards in the order of their slots, and
// its cursor is a shard's id, a dot, and the cursor within that shard.

const (
	shardRequestsMax = 8   // How many shards one request asks at a time.
	pageKeys         = 50  // A page takes keys from further shards until it has this many.
	largestKeysMax   = 20  // The length of the merged list of the largest keys.
	slowEntriesMax   = 128 // The length of the merged slow log.
)

// shardAccess is a request for a namespace's data.
type shardAccess struct {
	shards  []placement.Shard
	request *atollpb.AccessRequest
	send    func(placement.Shard, *atollpb.AccessRequest) ([]byte, *problem)
}

// sendToShards is like sendToPrimary, for a namespace with any number of shards.
func (a *api) sendToShards(ctx context.Context, state *raftfsm.State, n *atollpb.Namespace, r *atollpb.AccessRequest) ([]byte, *problem) {
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutScale.Scale(accessWait))
	defer cancel()
	x := &shardAccess{placement.ActiveShards(n), r, func(s placement.Shard, r *atollpb.AccessRequest) ([]byte, *problem) {
		return a.sendToPrimary(ctx, state, s, r)
	}}
	if !placement.Sharded(n) {
		return x.send(x.shards[0], r)
	}
	switch r.Op {
	case atollpb.AccessOp_ACCESS_OP_GET_KEY:
		slot := hashslot.Of(r.Subject)
		s := x.shards[slices.IndexFunc(x.shards, func(s placement.Shard) bool { return s.Slots.Contains(slot) })]
		pinned := proto.CloneOf(r)
		pinned.ShardId = uint64(s.ID)
		return x.send(s, pinned)
	case atollpb.AccessOp_ACCESS_OP_LIST_KEYS:
		return asJSON(x.listKeys())
	case atollpb.AccessOp_ACCESS_OP_COUNT_KEYS, atollpb.AccessOp_ACCESS_OP_DELETE_KEYS:
		return asJSON(x.countOrDeleteKeys())
	case atollpb.AccessOp_ACCESS_OP_LARGEST_KEYS:
		return asJSON(x.largestKeys())
	case atollpb.AccessOp_ACCESS_OP_SLOWLOG, atollpb.AccessOp_ACCESS_OP_SLOWLOG_ARGUMENTS:
		return asJSON(x.slowLog())
	}
	return x.send(x.shards[0], r)
}

func asJSON[T any](record T, p *problem) ([]byte, *problem) {
	b, _ := json.Marshal(record) // Its parts were decoded from JSON.
	return b, p
}

// askShards sends the request to shards, and fails if any of them does. The first continues from a cursor, and alone applies the
// namespace's limits. Otherwise a namespace with many shards and a low rate could never complete a request.
func askShards[T any](x *shardAccess, shards []placement.Shard, after string) ([]T, *problem) {
	results, problems := make([]T, len(shards)), make([]*problem, len(shards))
	ask := func(i int, after string) {
		r := proto.CloneOf(x.request)
		r.ShardId, r.After, r.Admitted = uint64(shards[i].ID), after, i > 0
		var result []byte
		if result, problems[i] = x.send(shards[i], r); problems[i] == nil && json.Unmarshal(result, &results[i]) != nil {
			problems[i] = newProblem(adminapi.CodeIndeterminate, "the answer of shard %d is malformed", shards[i].ID)
		}
	}
	if ask(0, after); problems[0] != nil {
		return results, problems[0]
	}
	limit := make(chan struct{}, shardRequestsMax)
	var all sync.WaitGroup
	for i := 1; i < len(shards); i++ {
		limit <- struct{}{}
		all.Go(func() {
			defer func() { <-limit }()
			ask(i, "")
		})
	}
	all.Wait()
	return results, cmp.Or(problems...)
}

// position returns the index of the shard that the request's cursor names, and the cursor within that shard.
func (x *shardAccess) position() (index int, after string, p *problem) {
	if x.request.After == "" {
		return 0, "", nil
	}
	id, after, _ := strings.Cut(x.request.After, ".")
	if index = slices.IndexFunc(x.shards, func(s placement.Shard) bool { return fmt.Sprint(s.ID) == id }); index < 0 {
		p = newProblem(adminapi.CodeInvalid, "after: the cursor is invalid, or its shard has been split: start again from the first page")
	}
	return index, after, p
}

// cursorAfter returns the cursor that follows a result of the shard with this index, whose own cursor is next.
func (x *shardAccess) cursorAfter(index int, next string) string {
	if next == "" {
		index++
	}
	if index == len(x.shards) {
		return ""
	}
	return fmt.Sprintf("%d.%s", x.shards[index].ID, next)
}

func (x *shardAccess) countOrDeleteKeys() (step adminapi.KeyCount, p *problem) {
	index, after, p := x.position()
	if p != nil {
		return step, p
	}
	steps, p := askShards[adminapi.KeyCount](x, x.shards[index:index+1], after)
	steps[0].Next = x.cursorAfter(index, steps[0].Next)
	return steps[0], p
}

// listKeys asks every shard, since a page has the sizes of the databases.
func (x *shardAccess) listKeys() (list adminapi.KeyList, p *problem) {
	index, after, p := x.position()
	if p != nil {
		return list, p
	}
	pages, p := askShards[adminapi.KeyList](x, slices.Concat(x.shards[index:], x.shards[:index]), after)
	list = adminapi.KeyList{Keys: []adminapi.Key{}, Databases: []adminapi.Database{}, Restricted: pages[0].Restricted}
	for i, page := range pages[:len(pages)-index] {
		list.Keys, list.Folders = append(list.Keys, page.Keys...), append(list.Folders, page.Folders...)
		slices.SortFunc(list.Folders, func(a, b adminapi.Text) int { return strings.Compare(a.Text, b.Text) })
		list.Folders, list.Next = slices.Compact(list.Folders), x.cursorAfter(index+i, page.Next)
		if page.Next != "" || len(list.Keys)+len(list.Folders) >= pageKeys {
			break
		}
	}
	slices.SortFunc(list.Keys, func(a, b adminapi.Key) int { return strings.Compare(a.Name.Text, b.Name.Text) })
	sizes := map[uint32]uint64{}
	for _, page := range pages {
		for _, db := range page.Databases {
			sizes[db.DB] += db.Keys
		}
	}
	for _, db := range slices.Sorted(maps.Keys(sizes)) {
		list.Databases = append(list.Databases, adminapi.Database{DB: db, Keys: sizes[db]})
	}
	return list, p
}

func (x *shardAccess) largestKeys() (adminapi.LargestKeys, *problem) {
	samples, p := askShards[adminapi.LargestKeys](x, x.shards, "")
	all := samples[0]
	for _, s := range samples[1:] {
		all.Keys, all.Sampled, all.Total = append(all.Keys, s.Keys...), all.Sampled+s.Sampled, all.Total+s.Total
	}
	slices.SortStableFunc(all.Keys, func(a, b adminapi.Key) int { return cmp.Compare(b.Bytes, a.Bytes) })
	all.Keys = all.Keys[:min(len(all.Keys), largestKeysMax)]
	return all, p
}

// slowLog merges the slow logs of the groups' primaries.
func (x *shardAccess) slowLog() (adminapi.SlowLog, *problem) {
	var oneOfEachGroup []placement.Shard
	for _, s := range x.shards {
		if !slices.ContainsFunc(oneOfEachGroup, func(other placement.Shard) bool { return other.Owner() == s.Owner() }) {
			oneOfEachGroup = append(oneOfEachGroup, s)
		}
	}
	logs, p := askShards[adminapi.SlowLog](x, oneOfEachGroup, "")
	all := logs[0]
	for _, log := range logs[1:] {
		all.Entries = append(all.Entries, log.Entries...)
	}
	slices.SortStableFunc(all.Entries, func(a, b adminapi.SlowCommand) int { return b.At.Compare(a.At) })
	all.Entries = all.Entries[:min(len(all.Entries), slowEntriesMax)]
	return all, p
}
