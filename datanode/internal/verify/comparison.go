package verify

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

// Database is a database of the source together with its copy.
type Database interface {
	// ScanSource calls visit with pages of the source's keys, until there is an error. visit calls the other methods.
	ScanSource(ctx context.Context, visit func(keys []string) error) error
	// ScanCopy is like ScanSource, for the copy's keys.
	ScanCopy(ctx context.Context, visit func(keys []string) error) error
	// AbsentFromSource returns those of the keys that the source lacks.
	AbsentFromSource(ctx context.Context, keys []string) ([]string, error)
	// CompareKeys reads the keys on both sides, and applies Diff to each.
	CompareKeys(ctx context.Context, keys []string) (Findings, error)
}

// Findings is the result of comparing some keys once.
type Findings struct {
	Differences map[string]Difference // By key.
	// Skipped counts the keys that aren't part of the source, such as those that another node of its cluster serves.
	Skipped int
}

const (
	// PageKeys is the most keys that a recheck passes to CompareKeys at a time.
	PageKeys = 500

	rechecks     = 3
	recheckPause = time.Second
	suspectsMax  = 100_000 // So many suspects are rechecked without waiting for the end of the scans.
)

// Comparison compares one database with its copy.
type Comparison struct {
	Database Database
	// AtRest means that no writes are on their way to the copy. One recheck is then enough, for the keys that have just expired.
	AtRest bool
	// SourceEmpty means that the source is known to have no keys. It isn't read, and each key of the copy is reported.
	SourceEmpty bool
	// Count is called with the number of the source's keys in each page that has been compared.
	Count func(keys int64)
	// Report is called for each key that differs. The suspects that were rechecked together are reported in the order of their keys.
	Report func(key string, d Difference)

	suspects map[string]Difference
}

// Run performs the comparison. After an error, the differences that were reported are incomplete.
func (c *Comparison) Run(ctx context.Context) error {
	if c.SourceEmpty {
		return c.reportAllOfCopy(ctx)
	}
	c.suspects = map[string]Difference{}
	if err := c.Database.ScanSource(ctx, func(keys []string) error { return c.visitSourceKeys(ctx, keys) }); err != nil {
		return err
	}
	if err := c.Database.ScanCopy(ctx, func(keys []string) error { return c.visitCopyKeys(ctx, keys) }); err != nil {
		return err
	}
	return c.settleSuspects(ctx)
}

func (c *Comparison) reportAllOfCopy(ctx context.Context) error {
	return c.Database.ScanCopy(ctx, func(keys []string) error {
		for _, key := range keys {
			c.Report(key, Difference{Kind: KeyExtra})
		}
		return nil
	})
}

func (c *Comparison) visitSourceKeys(ctx context.Context, keys []string) error {
	compared, err := c.findSuspects(ctx, keys)
	if err != nil {
		return err
	}
	c.Count(int64(compared))
	return c.boundSuspects(ctx)
}

func (c *Comparison) visitCopyKeys(ctx context.Context, keys []string) error {
	absent, err := c.Database.AbsentFromSource(ctx, keys)
	if err != nil {
		return err
	}
	if _, err := c.findSuspects(ctx, absent); err != nil {
		return err
	}
	return c.boundSuspects(ctx)
}

// findSuspects compares keys, and adds those that differ to the suspects. It reports an unreadable key at once, since waiting
// for the copy wouldn't change that.
func (c *Comparison) findSuspects(ctx context.Context, keys []string) (compared int, err error) {
	if len(keys) == 0 {
		return 0, nil
	}
	found, err := c.Database.CompareKeys(ctx, keys)
	if err != nil {
		return 0, err
	}
	for _, key := range keys {
		d, differs := found.Differences[key]
		switch {
		case !differs:
		case d.Kind == Unreadable:
			c.Report(key, d)
		default:
			c.suspects[key] = d
		}
	}
	return len(keys) - found.Skipped, nil
}

func (c *Comparison) boundSuspects(ctx context.Context) error {
	if len(c.suspects) < suspectsMax {
		return nil
	}
	return c.settleSuspects(ctx)
}

// settleSuspects reports the suspects that differ in every recheck, and forgets all suspects.
func (c *Comparison) settleSuspects(ctx context.Context) error {
	tries := rechecks
	if c.AtRest {
		tries = 1
	}
	for ; tries > 0 && len(c.suspects) > 0; tries-- {
		if !retry.Sleep(ctx, recheckPause) {
			return context.Cause(ctx)
		}
		keys := slices.Sorted(maps.Keys(c.suspects))
		clear(c.suspects)
		for page := range slices.Chunk(keys, PageKeys) {
			if _, err := c.findSuspects(ctx, page); err != nil {
				return err
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(c.suspects)) {
		c.Report(key, c.suspects[key])
	}
	clear(c.suspects)
	return nil
}
