package faults

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// asyncSyncBound is the time within which an async write is fsynced. It allows for the duration of the fsync.
const asyncSyncBound = time.Second + 50*time.Millisecond

// diskRecord records when the tenants' writes reach a node's log. It sees the bytes that the simulated disk is given, and so doesn't
// depend on anything that the node says.
type diskRecord struct {
	mu        sync.Mutex
	writes    map[string]*logged // By id.
	fullSyncs []time.Time        // When the node has received a snapshot, which has writes in a form that the record doesn't see.
	installed time.Time          // When the last snapshot has replaced the node's data.
}

// logged says when one write has reached one disk. Later entries may repeat its id, so the times are the earliest.
type logged struct {
	written, synced time.Time
	present         bool // No fault has taken it from the disk since.
}

// watch records the writes to the logs below the node's directory.
func (d *diskRecord) watch(n *node) {
	d.writes = map[string]*logged{}
	n.Computer.Disk.OnWrite = func(name string, data []byte) func(int) {
		if !strings.HasPrefix(name, n.Dir) || filepath.Base(filepath.Dir(name)) != "log" {
			return nil
		}
		return d.recordWrite(data)
	}
}

func (d *diskRecord) recordWrite(data []byte) (settled func(durableBytes int)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ends := map[*logged]int{}
	for id, end := range workload.WriteIDs(data) {
		if d.writes[id] == nil {
			d.writes[id] = &logged{written: time.Now()}
		}
		if w := d.writes[id]; w.synced.IsZero() {
			w.present = true
			ends[w] = end
		}
	}
	return func(durableBytes int) {
		d.mu.Lock()
		defer d.mu.Unlock()
		for w, end := range ends {
			if !w.synced.IsZero() {
				continue
			}
			if end <= durableBytes {
				w.synced = time.Now()
			} else {
				w.present = false
			}
		}
	}
}

// erase records that the disk has lost the episode's writes.
func (d *diskRecord) erase() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, w := range d.writes {
		w.present = false
	}
}

func (d *diskRecord) noteFullSync() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fullSyncs = append(d.fullSyncs, time.Now())
}

func (d *diskRecord) noteInstall() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.installed = time.Now()
}

func (d *diskRecord) lastInstall() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.installed
}

func (d *diskRecord) hadFullSyncBetween(from, to time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.fullSyncs, func(t time.Time) bool { return t.After(from) && !t.After(to) })
}

func (d *diskRecord) find(id string) (w logged) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if found := d.writes[id]; found != nil {
		w = *found
	}
	return w
}

// collect adds the writes that are on the disk to a set. The filter accept gets the time at which each was written.
func (d *diskRecord) collect(ids map[string]bool, accept func(written time.Time) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, w := range d.writes {
		if w.present && accept(w.written) {
			ids[id] = true
		}
	}
}

// origin returns the record of a write on the node that has executed it.
func (b *testbed) origin(id string) (first logged) {
	for _, n := range b.nodes {
		w := n.disk.find(id)
		if !w.written.IsZero() && (first.written.IsZero() || w.written.Before(first.written)) {
			first = w
		}
	}
	return first
}

// copies is a number of disks that have a write.
type copies struct{ written, synced int }

// copiesAt counts the disks that had a write at a time.
func (r *episodeRun) copiesAt(p workload.Promise, at time.Time) (c copies) {
	reached := func(t time.Time) bool { return !t.IsZero() && !t.After(at) }
	for _, n := range append([]*node{r.bed.clone}, r.bed.nodes...) {
		if n == nil || n.region != r.bed.active && !r.changesRegion() {
			continue
		}
		w := n.disk.find(p.ID)
		unseen := n.disk.hadFullSyncBetween(p.Begun, at)
		if reached(w.written) || unseen {
			c.written++
		}
		if reached(w.synced) || unseen {
			c.synced++
		}
	}
	return c
}

// promised returns the number of copies that a reply stands for.
func (r *episodeRun) promised(p workload.Promise, durability workload.Durability, inSync int) (c copies) {
	c.written = 1
	if durability >= workload.Replicated {
		c.written = inSync
	}
	if durability == workload.Local || durability == workload.Durable {
		c.synced = c.written
	}
	if p.Waited {
		c.written = r.bed.groupSize
	}
	if p.Read && r.bed.hadReplacementBetween(p.Begun, p.Made) { // A new primary counts its dead predecessor as having fsynced the log.
		c.synced = min(c.synced, 1)
	}
	if p.Read && inSync < r.bed.groupSize && r.mayLeavePrimaryAlone() {
		c = copies{written: 1, synced: min(c.synced, 1)}
	}
	return c
}

// mayLeavePrimaryAlone reports whether a replica may be wiped while the other is away. An in-sync set of one commits its whole log.
func (e episode) mayLeavePrimaryAlone() bool {
	if !e.has("*,*,files,wiped") {
		return false
	}
	return e.losesRegionFiles() || len(e.harmful()) > 1
}

// keptInSyncSets reports whether every in-sync set has had its whole group throughout the episode. The cluster must have recovered.
func (r *episodeRun) keptInSyncSets() bool {
	cluster.Must(r.bed.t, r.bed.refreshRoles())
	return slices.EqualFunc(r.groupsBefore, r.bed.knownGroups(), func(before, after adminapi.Group) bool {
		return len(before.InSync) == r.bed.groupSize && before.ModifiedRevision == after.ModifiedRevision
	})
}

// checkPromises compares each reply of the episode with what the disks held when it arrived. A loss would show a broken promise only if
// the right faults followed within milliseconds.
func (r *episodeRun) checkPromises(keptInSyncSets bool) {
	for _, tenant := range r.bed.load.Tenants {
		for _, p := range tenant.Promises(r.monitor.began) {
			inSync := r.leastInSync()
			if keptInSyncSets || p.Made.Before(r.disturbed) {
				inSync = r.bed.groupSize
			}
			want := r.promised(p, tenant.Durability, inSync)
			if got := r.copiesAt(p, p.Made); got.written < want.written || got.synced < want.synced {
				r.bed.findings.addf(durability, "%v promises %+v copies of %s, and the disks had %+v", p.Request, want, p.ID, got)
			}
			deadline := p.Made.Add(asyncSyncBound)
			if deadline.Before(r.disturbed) && r.copiesAt(p, deadline).synced == 0 {
				r.bed.findings.addf(durability, "%v was not fsynced within %v", p.Request, asyncSyncBound)
			}
		}
	}
}
