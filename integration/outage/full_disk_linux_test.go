package outage

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	mathrand "math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/sandbox"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	// recoveryBound is the time within which a full disk must take writes again, once a tenth of its data is removed.
	recoveryBound = time.Minute
	itemBytes     = 2000
	pipelineItems = 100
)

// removal is a way to store items and to remove a tenth of them. In its commands, $i is the item's number, $h a hash of it,
// $k a long name, $d its last digit, and $v a random value. $w is a slightly shorter value, and $x one for a long name.
type removal struct {
	name     string
	add      string
	each     string // Sent for every tenth item.
	once     string // Sent once instead.
	apart    bool   // Every tenth item belongs to another namespace, which gets the command once, or else is purged.
	restarts bool   // The server is killed after the removal.
}

func removals() []removal {
	return []removal{
		{name: "del", add: "SET $h $v", each: "DEL $h"},
		{name: "del-ordered", add: "SET $i $v", each: "DEL $i"},
		{name: "del-and-restart", add: "SET $h $v", each: "DEL $h", restarts: true},
		{name: "expire", add: "SET $h $v", each: "EXPIRE $h 5"},
		{name: "overwrite", add: "SET $h $v", each: "SET $h small"},
		{name: "script", add: "SET $h $v", each: "EVAL return(redis.call('unlink',KEYS[1])) 1 $h"},
		{name: "hdel", add: "HSET hash $h $v", each: "HDEL hash $h"},
		{name: "hexpire", add: "HSET hash $h $v", each: "HEXPIRE hash 5 FIELDS 1 $h"},
		{name: "lpop", add: "RPUSH list $v", each: "LPOP list"},
		{name: "del-hash", add: "HSET hash$d $h $v", once: "DEL hash0"},
		{name: "xtrim", add: "XADD stream$d * field $v", once: "XTRIM stream0 MAXLEN 1"},
		{name: "flushall", add: "SET $h $v", once: "FLUSHALL", apart: true},
		{name: "purge", add: "SET $h $v", apart: true},
	}
}

func itemCommand(template string, item int) (args []any) {
	for word := range strings.FieldsSeq(template) {
		switch word {
		case "$i":
			args = append(args, fmt.Sprintf("%09d", item))
		case "$h":
			args = append(args, fmt.Sprintf("%08x", uint32(item)*2654435761))
		case "$k":
			name := make([]byte, itemBytes/2)
			_, _ = mathrand.NewChaCha8(sha256.Sum256(strconv.AppendInt(nil, int64(item), 10))).Read(name) // It never fails.
			args = append(args, name)
		case "$v":
			args = append(args, randomValue(itemBytes))
		case "$w":
			args = append(args, randomValue(itemBytes-1))
		case "$x":
			args = append(args, randomValue(itemBytes/2))
		default:
			args = append(args, strings.Replace(word, "$d", strconv.Itoa(item%10), 1))
		}
	}
	return args
}

func randomValue(bytes int) []byte {
	value := make([]byte, bytes)
	rand.Read(value)
	return value
}

// TestFullDisk fills a real file system through a server with default settings.
// Status must name the tenant that has filled it, and no write of its neighbour may fail. After the tenant has removed a tenth of its data,
// in each way of removals, half of that must fit again within recoveryBound.
func TestFullDisk(t *testing.T) {
	needOneVolume(t)
	for _, r := range removals() {
		t.Run(r.name, func(t *testing.T) {
			onOneVolume(t, "2G", nil, func(b *bed, server *node) { r.run(b, server, workload.Async) })
		})
	}
}

func needOneVolume(t *testing.T) {
	if !*outages {
		t.Skip("-outages runs it")
	}
	cluster.NeedProgram(t, "ip")
	needVolumes(t)
}

// onOneVolume runs a test in a sandbox, with one server that has a volume of its own.
func onOneVolume(t *testing.T, size string, flags []string, test func(b *bed, server *node)) {
	if !sandbox.Enter(t, func() string { return programtest.Path(t) }) {
		return
	}
	mustRun(t, "ip", "link", "set", "lo", "up")
	volume := newVolumeOf(t, size)
	server := &node{Process: cluster.NewProcess(t, "server"), id: "server", volume: volume}
	server.Dir = filepath.Join(volume.dir, "server")
	server.TokenDir = server.Dir
	server.Args = append(server.Args, flags...)
	server.Start()
	server.WaitReady()
	b := &bed{t: t, layout: servers, metas: []*node{server}}
	defer b.copyLogs()
	test(b, server)
}

// fullDisks fills the equal disks of a group. That is no reason for a switchover.
func fullDisks(b *bed) {
	primary := b.settle(primaryFirst)[0]
	revision, _ := b.logGroupChanges(0)
	removals()[0].run(b, primary, workload.Replicated)
	b.awaitInSync()
	if _, changes := b.logGroupChanges(revision); changes > 0 {
		b.t.Errorf("the primary has changed %d times", changes)
	}
}

// filler writes items until it is refused.
type filler struct {
	removal
	bed         *bed
	most, tenth *redis.Client
	items       int // The number of the next item.
	saved       int // The items before this number are in a save, so removing them frees nothing.
}

// addItems sends one pipeline, and reports whether all of it was accepted.
func (f *filler) addItems() bool {
	ctx := f.bed.t.Context()
	most := f.most.Pipeline()
	tenth := most
	if f.tenth != f.most {
		tenth = f.tenth.Pipeline()
	}
	for item := f.items; item < f.items+pipelineItems; item++ {
		if item%10 == 0 {
			tenth.Do(ctx, itemCommand(f.add, item)...)
		} else {
			most.Do(ctx, itemCommand(f.add, item)...)
		}
	}
	for _, pipeline := range []redis.Pipeliner{most, tenth} {
		_, err := pipeline.Exec(ctx)
		if redis.HasErrorPrefix(err, "MISCONF") {
			time.Sleep(100 * time.Millisecond)
			return false
		}
		f.bed.must(err)
	}
	f.items += pipelineItems
	return true
}

func (f *filler) removeTenth() {
	ctx := f.bed.t.Context()
	switch {
	case f.once != "":
		f.bed.must(f.tenth.Do(ctx, itemCommand(f.once, 0)...).Err())
	case f.apart:
		f.bed.metas[0].MustCLI("ns", "delete", "tenth", "--now", "--yes")
	default:
		var commands [][]any
		for item := f.saved; item < f.items; item += (f.items - f.saved) / (f.items / 10) {
			commands = append(commands, itemCommand(f.each, item))
		}
		for batch := range slices.Chunk(commands, pipelineItems) {
			f.sendRemovals(batch)
		}
	}
	f.tenth = f.most
}

// sendRemovals sends one pipeline. Beside a save, removals may be refused until the earlier ones have freed space.
func (f *filler) sendRemovals(commands [][]any) {
	ctx := f.bed.t.Context()
	send := func() error {
		pipeline := f.tenth.Pipeline()
		for _, command := range commands {
			pipeline.Do(ctx, command...)
		}
		_, err := pipeline.Exec(ctx)
		return err
	}
	if f.saved > 0 {
		f.bed.must(workload.Within(recoveryBound, send))
	} else {
		f.bed.must(send())
	}
}

func (r removal) run(b *bed, primary *node, durability workload.Durability) {
	f := &filler{removal: r, bed: b, most: primary.client(b.createNamespace("filler", durability))}
	f.tenth = f.most
	if r.apart {
		f.tenth = primary.client(b.createNamespace("tenth", durability))
	}
	stopNeighbour := b.startNeighbour(primary.client(b.createNamespace("neighbour", durability)))
	defer stopNeighbour()
	f.fill(primary)

	f.removeTenth()
	removed := time.Now()
	b.logf("a tenth is removed")
	if r.restarts {
		stopNeighbour()
		primary.killAndStart()
		primary.WaitReady()
	}
	f.writeAgain(removed)
}

// fill adds items until the filler has been refused for some seconds, and returns what status says about that.
func (f *filler) fill(primary *node) adminapi.ClusterProblem {
	for accepted := time.Now(); time.Since(accepted) < 5*time.Second; {
		if f.addItems() {
			accepted = time.Now()
		}
	}
	f.bed.logf("the disk is full with %d MiB", f.items*itemBytes>>20)
	return f.bed.awaitProblem(primary, func(p adminapi.ClusterProblem) bool {
		return p.Code == "disk_full" && strings.Contains(p.Summary, `namespace "filler" has caused`)
	})
}

// writeAgain checks the recovery after removeTenth. A few accepted writes would prove little, so half of the removed data must fit.
func (f *filler) writeAgain(removed time.Time) {
	want := f.items + f.items/20
	for f.items < want && time.Since(removed) <= recoveryBound {
		f.addItems()
	}
	f.bed.checkBound("half of that is written again", time.Since(removed), recoveryBound)
}

// startNeighbour writes small keys, of which none may fail.
func (b *bed) startNeighbour(client *redis.Client) (stop func()) {
	return b.background(func(ctx context.Context) {
		var longest time.Duration
		for key := 0; ctx.Err() == nil; key++ {
			began := time.Now()
			if err := client.Set(context.WithoutCancel(ctx), strconv.Itoa(key), "value", 0).Err(); err != nil {
				b.t.Errorf("the neighbour's write: %v", err)
				return
			}
			longest = max(longest, time.Since(began))
			time.Sleep(10 * time.Millisecond)
		}
		b.logf("the neighbour's longest wait was %v", longest)
	})
}
