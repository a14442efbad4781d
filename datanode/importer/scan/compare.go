package scan

import (
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Comparison compares a source with a namespace by reading each key on both sides with the commands of its type. Types that the import converts
// are compared in their converted form.
type Comparison struct {
	// Keys counts the source's keys, and Different the keys that differ.
	importer.Verified
	// First holds the first differences.
	First []importer.Difference
	// IgnoreUnreadable ignores keys that the source has no command to read, because the import has already reported
	// them as left out.
	IgnoreUnreadable bool

	garbled map[dbKey]string // See Reader.garbled. It outlasts a failed Add, which the caller repeats.
}

const (
	differencesMax = 100    // limit of Comparison.First
	suspectsMax    = 10_000 // keys that are compared again; any further ones count as different at once
	// Writes may still be in flight to the namespace, so keys that differ are compared again a few times.
	recheckTimes = 3
	recheckEvery = time.Second
	// expirySlack is the tolerance for expiry times if the source only supports relative ones (PTTL).
	expirySlack = 5 * time.Second
)

// digest summarizes a key's value for comparison. The zero value means that the key doesn't exist.
type digest struct {
	exists, unreadable bool
	form               byte
	sum                uint64
	expireMS           int64
	reason             string // why a key is unreadable, unless it is because of its type
	// sortedInts marks sorted integers, whose form and sum are those of a set. A set in the target equals the source's sorted
	// integers, because earlier imports have stored them so, but not the other way around.
	sortedInts bool
}

// side is either the source or the target of a comparison. It receives the values that its Reader reads, and stores
// their digests.
type side struct {
	Reader
	seed    maphash.Seed
	digests map[string]digest
}

func newSide(c *importer.Conn, seed maphash.Seed) *side {
	s := &side{seed: seed}
	s.Reader = Reader{Conn: c, Target: s, Now: time.Now, canonical: true, Left: func(l Left) error {
		if l.As == "" && l.Type != pendingEntries && l.Type != fieldExpiriesLeft && !l.Estimated {
			s.digests[l.Key] = digest{unreadable: true, reason: l.Reason}
		} else if l.Type == keytype.SortedInt.Name() { // Load follows.
			s.digests[l.Key] = digest{sortedInts: true}
		}
		return nil
	}}
	return s
}

func (s *side) Load(_ context.Context, v *importer.Value) error {
	key := string(v.Key)
	s.digests[key] = digest{exists: true, sortedInts: s.digests[key].sortedInts, form: v.Form, sum: maphash.Bytes(s.seed, v.Body), expireMS: v.ExpireMS}
	return nil
}

func (s *side) Apply(_ context.Context, _ bool, deletes ...importer.Command) error {
	s.digests[string(deletes[0].Args[1])] = digest{}
	return nil
}

// comparer compares one database.
type comparer struct {
	*Comparison
	db       int
	source   *side
	shards   []importer.Shard
	targets  []*side // One for each shard.
	suspects []importer.Difference
}

// CompareDatabase compares the source's database number db with the target's database number to. The connection source must already
// have selected db. If the source is a cluster node, keys that belong to other nodes are ignored.
func (c *Comparison) CompareDatabase(ctx context.Context, source *importer.Conn, db int, t *importer.Target, to int) error {
	shards, err := importer.ListShards(ctx, t.DialReader)
	if err != nil {
		return err
	}
	seed := maphash.MakeSeed()
	if c.garbled == nil {
		c.garbled = map[dbKey]string{}
	}
	result := *c // Work on a copy, so that c is unchanged after an error and the caller can retry.
	x := &comparer{Comparison: &result, db: db, source: newSide(source, seed), shards: shards}
	x.source.DB, x.source.garbled = db, c.garbled
	for i, shard := range shards {
		target, err := shard.Dial(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = target.Close() }()
		if err := selectDB(ctx, target, to); err != nil {
			return err
		}
		format, err := importer.FormatVersion(ctx, target)
		if err != nil {
			return err
		}
		x.targets = append(x.targets, newSide(target, seed))
		for _, s := range []*side{x.source, x.targets[i]} {
			s.Modules, s.Series = format >= keytype.JSON.MinFormatVersion(), format >= keytype.TimeSeries.MinFormatVersion()
		}
		// The target is known to be Atoll. A shard would refuse the key that detectServerKind asks about.
		x.targets[i].strict, x.targets[i].probed = true, true
	}
	err = x.source.walk(ctx, func(keys []string) error {
		err := x.compare(ctx, keys)
		x.Keys += int64(len(x.source.digests))
		return err
	})
	for i := 0; err == nil && i < len(x.targets); i++ {
		err = x.targets[i].walk(ctx, func(keys []string) error {
			absent, err := x.source.missingKeys(ctx, keys)
			if err != nil {
				return err
			}
			return x.compare(ctx, absent)
		})
	}
	for try := 0; err == nil && try < recheckTimes && len(x.suspects) > 0; try++ {
		var keys []string
		for _, d := range x.suspects {
			keys = append(keys, d.Key)
		}
		if x.suspects, err = nil, Wait(ctx, recheckEvery); err == nil {
			err = x.compare(ctx, slices.Compact(slices.Sorted(slices.Values(keys))))
		}
	}
	if err != nil {
		return err
	}
	for _, d := range x.suspects {
		x.reportDifference(d)
	}
	*c = result
	return nil
}

func (x *comparer) compare(ctx context.Context, keys []string) error {
	x.source.digests = map[string]digest{}
	if err := x.source.CopyKeys(ctx, keys); err != nil {
		return err
	}
	keys = slices.DeleteFunc(keys, func(key string) bool { _, served := x.source.digests[key]; return !served })
	found := map[string]digest{}
	for i, target := range x.targets {
		target.digests, target.noPending = found, x.source.noPending
		if err := target.CopyKeys(ctx, x.shards[i].OwnKeys(keys)); err != nil {
			return err
		}
	}
	for _, key := range keys {
		want, got := x.source.digests[key], found[key]
		want.sortedInts = want.sortedInts && got.sortedInts
		if gap := time.Duration(want.expireMS-got.expireMS) * time.Millisecond; x.source.Relative && gap.Abs() < expirySlack {
			got.expireMS = want.expireMS
		}
		d := importer.Difference{DB: x.db, Key: key, What: describe(want, got)}
		switch {
		case want == got, want.unreadable && !got.exists && x.IgnoreUnreadable:
		case want.unreadable, len(x.suspects) == suspectsMax:
			x.reportDifference(d)
		default:
			x.suspects = append(x.suspects, d)
		}
	}
	return nil
}

// describe says how two digests differ, with %s for the namespace's name.
func describe(want, got digest) string {
	switch {
	case want.reason != "":
		return "it can't be read for %s: " + strings.ReplaceAll(want.reason, "%", "%%")
	case want.unreadable:
		return "its type can't be imported into %s"
	case !got.exists:
		return "it is missing in %s"
	case !want.exists:
		return "%s has it, and the source doesn't"
	case want.form == got.form && want.sum == got.sum && want.sortedInts == got.sortedInts:
		return "it has a different expiry in %s"
	}
	return "it has a different value in %s"
}

func (c *Comparison) reportDifference(d importer.Difference) {
	if c.Different++; len(c.First) < differencesMax {
		c.First = append(c.First, d)
	}
}
