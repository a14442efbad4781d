package outage

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var diskScale = flag.Int("disk.scale", 4, "divides the volume of 2 GiB and the default sizes in TestDiskHolders")

// fillWay is a way to fill a disk. The commands are those of a removal.
type fillWay struct {
	name     string
	add, del string
	shards   uint32
	then     string // Sent for one item after the other once the filler is refused, for thenTime.
}

const thenTime = 20 * time.Second

func fillWays() []fillWay {
	return []fillWay{
		{name: "scattered", add: "SET $h $v", del: "DEL $h"},
		{name: "ordered", add: "SET $i $v", del: "DEL $i"},
		{name: "shards", add: "SET $h $v", del: "DEL $h", shards: 64},
		{name: "expiry", add: "SET $k $x", del: "DEL $k", then: "EXPIRE $k 86400"},
		{name: "shrinking", add: "SET $h $v", del: "DEL $h", then: "SET $h $w"},
	}
}

// spaceHolder keeps space from being freed. begin is called once the filler has a quarter of the volume. It returns a check for the
// time at which the filler has finished, which gets the summary of the problem.
type spaceHolder struct {
	name  string
	begin func(d *sharedDisk) (check func(summary string))
}

func spaceHolders() []spaceHolder {
	return []spaceHolder{
		{"undo", (*sharedDisk).holdUndoData},
		{"early-save", (*sharedDisk).holdEarlySave},
		{"late-save", (*sharedDisk).holdLateSave},
		{"export", (*sharedDisk).holdExport},
	}
}

// sharedDisk is a server on a small volume. It always has the holders that come with the default settings: its log and a scheduled save.
type sharedDisk struct {
	*filler
	server      *node
	holderToken string
}

// scaled converts MiB at the default settings to bytes.
func scaled(mib int) int { return mib << 20 / *diskScale }

func onScaledVolume(t *testing.T, test func(b *bed, server *node)) {
	size := func(mib int) string { return fmt.Sprint(scaled(mib)>>20, "MiB") }
	flags := []string{"--disk-reserve", size(256), "--write-buffer", size(64), "--log-segment", size(64), "--log-retain", size(1024)}
	onOneVolume(t, strings.TrimSuffix(size(2048), "iB"), flags, test)
}

// TestDiskHolders pairs each way to fill a real file system with each holder of space.
// What TestFullDisk requires must hold here too. Status must also name a save that holds space, and the neighbour must still be able to
// undo its flush.
func TestDiskHolders(t *testing.T) {
	needOneVolume(t)
	for _, way := range fillWays() {
		for _, holder := range spaceHolders() {
			t.Run(way.name+","+holder.name, func(t *testing.T) {
				onScaledVolume(t, func(b *bed, server *node) { newSharedDisk(b, server, way).run(way, holder) })
			})
		}
	}
}

func newSharedDisk(b *bed, server *node, way fillWay) *sharedDisk {
	client := server.client(server.CreateNamespaceWith(adminapi.CreateNamespace{Name: "filler", Shards: way.shards}))
	f := &filler{removal: removal{add: way.add, each: way.del}, bed: b, most: client, tenth: client}
	return &sharedDisk{filler: f, server: server, holderToken: server.CreateNamespace("holder")}
}

func (d *sharedDisk) run(way fillWay, holder spaceHolder) {
	b := d.bed
	neighbour := d.server.client(d.server.CreateNamespace("neighbour"))
	b.must(neighbour.Set(b.t.Context(), "flushed", randomValue(40_000), 0).Err())
	b.must(neighbour.FlushAll(b.t.Context()).Err())
	stopNeighbour := b.startNeighbour(neighbour)
	defer stopNeighbour()
	d.addUpTo(scaled(512))
	check := holder.begin(d)

	summary := d.fill(d.server).Summary
	d.requireNoSpareLog()
	share := regexp.MustCompile(`has caused (\d+)%`).FindStringSubmatch(summary)
	if percent, _ := strconv.Atoi(share[1]); percent < 60 {
		b.t.Errorf("status blames the filler for only %d%%", percent)
	}
	if way.then != "" {
		d.sendForAll(way.then)
	}
	check(summary)

	removing := time.Now()
	d.removeTenth()
	d.writeAgain(removing)
	stopNeighbour()
	if _, stderr, err := d.server.CLI("ns", "unflush", "neighbour"); err != nil {
		b.t.Fatalf("undo the neighbour's flush: %v: %s", err, stderr)
	}
	b.must(neighbour.Get(b.t.Context(), "flushed").Err())
}

// requireNoSpareLog checks that the log has no more than the write buffers need.
func (d *sharedDisk) requireNoSpareLog() {
	segments, err := filepath.Glob(filepath.Join(d.server.Dir, "data", "generations", "*", "log", "*.log"))
	d.bed.must(err)
	bytes := 0
	for _, path := range segments {
		if info, err := os.Stat(path); err == nil { // The segment may have been deleted since.
			bytes += int(info.Size())
		}
	}
	if bytes == 0 || bytes > scaled(256) {
		d.bed.t.Errorf("the filler is refused while the log has %d bytes", bytes)
	}
}

func (d *sharedDisk) addUpTo(bytes int) {
	for d.items*itemBytes < bytes {
		if !d.addItems() {
			d.bed.t.Fatalf("the filler is refused with %d MiB", d.items*itemBytes>>20)
		}
	}
}

// sendForAll sends a command for one item after the other, for thenTime, and returns how many pipelines met a full disk.
func (d *sharedDisk) sendForAll(command string) (refused int) {
	ctx := d.bed.t.Context()
	item := 0
	for began := time.Now(); time.Since(began) < thenTime; {
		pipeline := d.most.Pipeline()
		for range pipelineItems {
			pipeline.Do(ctx, itemCommand(command, item%d.items)...)
			item++
		}
		_, err := pipeline.Exec(ctx)
		if redis.HasErrorPrefix(err, "MISCONF") {
			refused++
			time.Sleep(10 * time.Millisecond)
		} else {
			d.bed.must(err)
		}
	}
	d.bed.logf("%q was sent %d times, and %d pipelines were refused", command, item, refused)
	return refused
}

// loadHolder writes to the namespace "holder", and returns its client.
func (d *sharedDisk) loadHolder(bytes int) *redis.Client {
	const valueBytes = 100_000
	client := d.server.client(d.holderToken)
	for i := range bytes / valueBytes {
		d.bed.must(client.Set(d.bed.t.Context(), strconv.Itoa(i), randomValue(valueBytes), 0).Err())
	}
	return client
}

func (d *sharedDisk) holdUndoData() (check func(string)) {
	for range 20 {
		d.bed.must(d.loadHolder(scaled(20)).FlushAll(d.bed.t.Context()).Err())
	}
	return func(summary string) {
		if strings.Contains(summary, "flushed data") {
			d.bed.t.Error("the filler is refused while undo data is kept")
		}
	}
}

func (d *sharedDisk) save() {
	d.bed.must(d.server.client(d.server.AdminToken()).Save(d.bed.t.Context()).Err())
}

// holdEarlySave makes a save that stays. Enough items follow it for a tenth to be freed.
func (d *sharedDisk) holdEarlySave() (check func(string)) {
	d.save()
	d.saved = d.items
	return d.requireSaveIsNamed
}

// holdLateSave makes a save when there is no room left for a second copy of the items. Nothing can be freed until it is removed.
func (d *sharedDisk) holdLateSave() (check func(string)) {
	d.addUpTo(scaled(1024))
	d.save()
	return func(summary string) {
		d.requireSaveIsNamed(summary)
		saves, err := filepath.Glob(filepath.Join(d.server.Dir, "data", "saves", "2*"))
		if err != nil || len(saves) != 1 {
			d.bed.t.Fatalf("the saves: %v, %v", saves, err)
		}
		d.bed.must(os.RemoveAll(saves[0]))
		time.Sleep(2 * time.Second) // The store looks for saves once a second.
	}
}

func (d *sharedDisk) requireSaveIsNamed(summary string) {
	if !strings.Contains(summary, "saves (") {
		d.bed.t.Error("status doesn't name the save")
	}
}

// holdExport reads a SYNC at 100 KB/s.
func (d *sharedDisk) holdExport() (check func(string)) {
	d.loadHolder(23 << 20)
	conn, err := net.Dial("tcp", d.server.RESPAddr)
	d.bed.must(err)
	_, err = fmt.Fprintf(conn, "AUTH %s\r\nSYNC\r\n", d.holderToken)
	d.bed.must(err)
	d.bed.background(func(ctx context.Context) {
		defer conn.Close()
		for ctx.Err() == nil {
			if _, err := io.CopyN(io.Discard, conn, 10_000); err != nil {
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	return func(summary string) {
		if strings.Contains(summary, "an export") {
			d.bed.t.Error("the filler is refused while an export holds space")
		}
	}
}

// TestOverwritesBesideAnExport has a tenant that only overwrites its keys, on a volume without room for a second copy of them.
// A slow export must not get its writes refused.
func TestOverwritesBesideAnExport(t *testing.T) {
	needOneVolume(t)
	onScaledVolume(t, func(b *bed, server *node) {
		way := fillWays()[0]
		d := newSharedDisk(b, server, way)
		d.addUpTo(scaled(800))
		d.holdExport()
		if refused := d.sendForAll(way.add); refused > 0 {
			t.Errorf("%d pipelines were refused", refused)
		}
	})
}

// TestStartWithoutSpace restarts a server while another program takes every free byte.
// It must start with all its keys each time, and take writes once there is space again.
func TestStartWithoutSpace(t *testing.T) {
	needOneVolume(t)
	for name, stop := range map[string]func(*cluster.Process){"stopped": (*cluster.Process).Stop, "killed": (*cluster.Process).Kill} {
		t.Run(name, func(t *testing.T) {
			onOneVolume(t, "1G", nil, func(b *bed, server *node) {
				d := newSharedDisk(b, server, fillWays()[0])
				d.addUpTo(100 << 20) // More than one write buffer.
				other := filepath.Join(server.volume.dir, "other")
				for range 3 {
					stop(server.Process)
					takeAllSpace(t, other)
					server.Start()
					b.must(workload.Within(cluster.ReadyWait, d.checkItemCount))
				}
				b.must(os.Remove(other))
				b.must(workload.Within(recoveryBound, func() error { return d.most.Set(t.Context(), "k", "v", 0).Err() }))
			})
		})
	}
}

func (d *sharedDisk) checkItemCount() error {
	keys, err := d.most.DBSize(d.bed.t.Context()).Result()
	if err == nil && keys != int64(d.items) {
		return fmt.Errorf("%d keys of %d are there", keys, d.items)
	}
	return err
}

// takeAllSpace extends a file until not even one more block fits.
func takeAllSpace(t *testing.T, path string) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	cluster.Must(t, err)
	defer file.Close()
	for bytes := 1 << 20; bytes >= 1<<10; {
		_, err := file.Write(make([]byte, bytes))
		if errors.Is(err, syscall.ENOSPC) {
			bytes /= 2
			err = file.Sync() // That releases the blocks which ext4 has reserved but doesn't need.
		}
		cluster.Must(t, err)
	}
}
