package scan

import (
	"context"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/verify"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Comparison compares a source with a namespace by reading each key on both sides with the commands of its type. Types that the import converts
// are compared in their converted form.
type Comparison struct {
	// Keys counts the source's keys, and Different the keys and function libraries that differ.
	importer.Verified
	// First holds the first differences.
	First []importer.Difference
	// IgnoreUnreadable ignores keys that the source has no command to read, because the import has already reported
	// them as left out.
	IgnoreUnreadable bool

	garbled map[dbKey]string // See Reader.garbled. It outlasts a failed Add, which the caller repeats.
}

// differencesMax is the limit of Comparison.First.
const differencesMax = 100

// side is either the source or the target of a comparison. It receives the values that its Reader reads, and stores
// their fingerprints.
type side struct {
	Reader
	seed         maphash.Seed
	fingerprints map[string]verify.Fingerprint
}

func newSide(c *importer.Conn, seed maphash.Seed) *side {
	s := &side{seed: seed, fingerprints: map[string]verify.Fingerprint{}}
	s.Reader = Reader{Conn: c, Target: s, Now: time.Now, canonical: true, Left: func(l Left) error {
		if l.As == "" && l.Type != pendingEntries && l.Type != fieldExpiriesLeft && !l.Estimated {
			s.fingerprints[l.Key] = verify.Fingerprint{Unreadable: true, Reason: l.Reason}
		} else if l.Type == keytype.SortedInt.Name() { // Load follows, with a set.
			s.fingerprints[l.Key] = verify.Fingerprint{Type: l.Type}
		}
		return nil
	}}
	return s
}

// readKeys replaces s.fingerprints. It omits the keys that another node of a cluster serves, and those of an export.
func (s *side) readKeys(ctx context.Context, keys []string) error {
	clear(s.fingerprints)
	return s.CopyKeys(ctx, keys)
}

func (s *side) Load(_ context.Context, v *importer.Value) error {
	key := string(v.Key)
	f := verify.Fingerprint{Type: strconv.Itoa(int(v.Form)), Value: maphash.Bytes(s.seed, v.Body), ExpireMS: v.ExpireMS}
	if v.Form == rdb.TypeSet {
		f.Type = keytype.Set.Name()
	}
	if s.fingerprints[key].Type == keytype.SortedInt.Name() {
		f.Type = keytype.SortedInt.Name()
	}
	s.fingerprints[key] = f
	return nil
}

func (s *side) Apply(_ context.Context, _ bool, deletes ...importer.Command) error {
	s.fingerprints[string(deletes[0].Args[1])] = verify.Fingerprint{}
	return nil
}

// CompareDatabase compares the source's database number db with the target's database number to. The connection source must already
// have selected db. If the source is a cluster node, keys that belong to other nodes are ignored. A nil source stands for a
// database without keys.
func (c *Comparison) CompareDatabase(ctx context.Context, source *importer.Conn, db int, t *importer.Target, to int) error {
	if c.garbled == nil {
		c.garbled = map[dbKey]string{}
	}
	pair := &databasePair{source: newSide(source, maphash.MakeSeed()), ignoreUnreadable: c.IgnoreUnreadable}
	pair.source.DB = db
	pair.source.garbled = c.garbled
	defer pair.closeTargets()
	if err := pair.connectTargets(ctx, t, to); err != nil {
		return err
	}
	result := *c // Work on a copy, so that c is unchanged after an error and the caller can retry.
	run := verify.Comparison{
		Database:    pair,
		SourceEmpty: source == nil,
		Count:       func(keys int64) { result.Keys += keys },
		Report: func(key string, d verify.Difference) {
			result.addDifference(importer.Difference{DB: db, Key: key, What: describe(d)})
		},
	}
	if err := run.Run(ctx); err != nil {
		return err
	}
	*c = result
	return nil
}

func (c *Comparison) addDifference(d importer.Difference) {
	c.Different++
	if len(c.First) < differencesMax {
		c.First = append(c.First, d)
	}
}

// describe says how a key differs, with %s for the namespace's name.
func describe(d verify.Difference) string {
	switch d.Kind {
	case verify.Unreadable:
		if d.Reason == "" {
			return "its type can't be imported into %s"
		}
		return "it can't be read for %s: " + strings.ReplaceAll(d.Reason, "%", "%%")
	case verify.KeyMissing:
		return "it is missing in %s"
	case verify.KeyExtra:
		return "%s has it, and the source doesn't"
	case verify.ExpiriesDiffer:
		return "it has a different expiry in %s"
	}
	return "it has a different value in %s"
}

// databasePair is the verify.Database of a scan.
type databasePair struct {
	source           *side
	shards           []importer.Shard
	targets          []*side // One for each shard.
	ignoreUnreadable bool
}

func (p *databasePair) connectTargets(ctx context.Context, t *importer.Target, db int) (err error) {
	p.shards, err = importer.ListShards(ctx, t.DialReader)
	if err != nil {
		return err
	}
	for _, shard := range p.shards {
		conn, err := shard.Dial(ctx)
		if err != nil {
			return err
		}
		target := newSide(conn, p.source.seed)
		target.strict = true
		target.probed = true // The target is known to be Atoll. A shard would refuse the key that detectServerKind asks about.
		p.targets = append(p.targets, target)
		if err := selectDB(ctx, conn, db); err != nil {
			return err
		}
		format, err := importer.FormatVersion(ctx, conn)
		if err != nil {
			return err
		}
		for _, s := range []*side{p.source, target} {
			s.Modules = format >= keytype.JSON.MinFormatVersion()
			s.Series = format >= keytype.TimeSeries.MinFormatVersion()
		}
	}
	return nil
}

func (p *databasePair) closeTargets() {
	for _, target := range p.targets {
		_ = target.Conn.Close()
	}
}

func (p *databasePair) ScanSource(ctx context.Context, visit func(keys []string) error) error {
	return p.source.walk(ctx, visit)
}

func (p *databasePair) ScanCopy(ctx context.Context, visit func(keys []string) error) error {
	for _, target := range p.targets {
		err := target.walk(ctx, func(keys []string) error { return visit(slices.DeleteFunc(keys, importer.IsExportKey)) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *databasePair) AbsentFromSource(ctx context.Context, keys []string) ([]string, error) {
	return p.source.missingKeys(ctx, keys)
}

func (p *databasePair) CompareKeys(ctx context.Context, keys []string) (verify.Findings, error) {
	if err := p.source.readKeys(ctx, keys); err != nil {
		return verify.Findings{}, err
	}
	want := p.source.fingerprints
	served := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		_, read := want[key]
		return !read
	})
	found := verify.Findings{Differences: map[string]verify.Difference{}, Skipped: len(keys) - len(want)}
	// Earlier imports have stored sorted integers as sets.
	tolerance := verify.Tolerance{RelativeExpiries: p.source.Relative, SortedIntsAsSet: true, UnreadableLeftOut: p.ignoreUnreadable}
	for i, target := range p.targets {
		own := p.shards[i].OwnKeys(served)
		target.noPending = p.source.noPending
		if err := target.readKeys(ctx, own); err != nil {
			return found, err
		}
		for _, key := range own {
			if d, differs := verify.Diff(want[key], target.fingerprints[key], tolerance); differs {
				found.Differences[key] = d
			}
		}
	}
	return found, nil
}
