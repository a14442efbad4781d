package stats

import (
	"sync/atomic"
	"time"
)

// FamiliesMax is the maximum number of command families, which are the groups of COMMAND DOCS.
const FamiliesMax = 24

// durationBounds are the upper bounds of the histogram buckets for command durations. One more bucket counts all longer
// durations.
var durationBounds = [...]time.Duration{
	50 * time.Microsecond, 200 * time.Microsecond, time.Millisecond, 5 * time.Millisecond, 20 * time.Millisecond, 100 * time.Millisecond, time.Second,
}

// familyTimes is the duration histogram for one command family of a namespace.
type familyTimes struct {
	buckets [len(durationBounds) + 1]atomic.Uint64
	nanos   atomic.Uint64
}

// recordFamilyLatency counts n commands of a family. took is their total time.
func (ns *Namespace) recordFamilyLatency(family, n int, took time.Duration) {
	f := loadOrCreate(&ns.families[family])
	each, i := took/time.Duration(n), 0
	for i < len(durationBounds) && each > durationBounds[i] {
		i++
	}
	f.buckets[i].Add(uint64(n))
	f.nanos.Add(uint64(max(0, took)))
}

// Calls returns the number of commands in the duration histograms of all families.
func (ns *Namespace) Calls() (n uint64) {
	for i := range ns.families {
		if f := ns.families[i].Load(); f != nil {
			for k := range f.buckets {
				n += f.buckets[k].Load()
			}
		}
	}
	return n
}

// Durations is a snapshot of the duration histogram of a command family.
type Durations struct {
	buckets [len(durationBounds) + 1]uint64
	Nanos   uint64 // The total time.
}

// Calls returns the number of commands.
func (d *Durations) Calls() (n uint64) {
	for _, b := range d.buckets {
		n += b
	}
	return n
}

// Cumulative maps the upper bound of each bucket, in seconds, to the number of commands that took at most that long.
func (d *Durations) Cumulative() map[float64]uint64 {
	within, n := make(map[float64]uint64, len(durationBounds)), uint64(0)
	for i, bound := range durationBounds {
		n += d.buckets[i]
		within[bound.Seconds()] = n
	}
	return within
}

// Totals is a snapshot of what one namespace has done since the node started, or a sum of such snapshots.
type Totals struct {
	Counts
	Families [FamiliesMax]Durations // Indexed by CommandID.Family.
}

// Totals returns the namespace's totals, which Reset doesn't change.
func (ns *Namespace) Totals() *Totals {
	t := new(Totals)
	ns.readTotals(t)
	return t
}

// readTotals stores the namespace's totals in t, which must be zero.
func (ns *Namespace) readTotals(t *Totals) {
	t.Counts = ns.snapshot()
	for i := range ns.families {
		if f := ns.families[i].Load(); f != nil {
			for k := range f.buckets {
				t.Families[i].buckets[k] = f.buckets[k].Load()
			}
			t.Families[i].Nanos = f.nanos.Load()
		}
	}
}

// Add adds o to t.
func (t *Totals) Add(o *Totals) { t.add(o, plus) }

// Subtract subtracts o from t, modulo 2^64.
func (t *Totals) Subtract(o *Totals) { t.add(o, minus) }

func (t *Totals) add(o *Totals, sign uint64) {
	t.Counts.add(&o.Counts, sign)
	for i := range o.Families {
		add(t.Families[i].buckets[:], o.Families[i].buckets[:], sign)
		t.Families[i].Nanos += sign * o.Families[i].Nanos
	}
}
