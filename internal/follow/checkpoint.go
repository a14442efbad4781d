package follow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/redis/hashslot"
)

const databases = 16

// dbSet is a set of database numbers.
type dbSet uint16

func (s *dbSet) has(db int) bool { return *s&(1<<db) != 0 }
func (s *dbSet) add(db int)      { *s |= 1 << db }
func (s *dbSet) remove(db int)   { *s &^= 1 << db }

// checkpoint is what a target stores so that a Follower can resume.
type checkpoint struct {
	source string // See Identify.
	// session is random, and new after each Target.Open. Cursors are opaque, so only the sequence numbers of one session tell
	// which of two checkpoints is older.
	session   string
	sequence  uint64
	positions []position
}

// position is the state of the copy of one shard.
type position struct {
	slots      hashslot.Range
	incomplete dbSet  // These databases must be pruned and scanned.
	cursor     string // In the other databases, the target has all changes before this cursor.
	head       string // In the other databases, the target has no change from after this cursor.
}

const (
	headerFormat   = "v1 %s %s %d"
	positionFormat = "%d-%d %x %s %s"
)

func (c checkpoint) String() string {
	parts := []string{fmt.Sprintf(headerFormat, c.source, c.session, c.sequence)}
	for _, p := range c.positions {
		parts = append(parts, fmt.Sprintf(positionFormat, p.slots.First, p.slots.Last, p.incomplete, p.cursor, p.head))
	}
	return strings.Join(parts, ";")
}

func parseCheckpoint(text string) (c checkpoint, valid bool) {
	parts := strings.Split(text, ";")
	if _, err := fmt.Sscanf(parts[0], headerFormat, &c.source, &c.session, &c.sequence); err != nil {
		return checkpoint{}, false
	}
	for _, part := range parts[1:] {
		var p position
		if _, err := fmt.Sscanf(part, positionFormat, &p.slots.First, &p.slots.Last, &p.incomplete, &p.cursor, &p.head); err != nil {
			return checkpoint{}, false
		}
		c.positions = append(c.positions, p)
	}
	return c, true
}

// SourceOf returns the result of Identify for the namespace that a checkpoint belongs to, or "" if the text is no checkpoint.
// It ignores any lines after the first.
func SourceOf(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	c, _ := parseCheckpoint(line)
	return c.source
}

// isPartialCopy reports whether the checkpoint in the first line of a text was stored during a full copy.
func isPartialCopy(text string) bool {
	line, _, _ := strings.Cut(text, "\n")
	c, _ := parseCheckpoint(line)
	return slices.ContainsFunc(c.positions, func(p position) bool { return p.incomplete != 0 })
}

// usableCheckpoints parses the checkpoints of a target's parts, and returns the distinct ones, oldest first. It returns none
// unless all belong to the source and to one session.
func usableCheckpoints(texts []string, source string) (all []checkpoint) {
	for _, text := range slices.Compact(slices.Sorted(slices.Values(texts))) {
		c, valid := parseCheckpoint(text)
		all = append(all, c)
		if !valid || c.source != source || c.session != all[0].session {
			return nil
		}
	}
	slices.SortFunc(all, func(a, b checkpoint) int { return cmp.Compare(a.sequence, b.sequence) })
	return all
}

// positionsOf returns a shard's position in each checkpoint, or none if any checkpoint lacks the shard.
func positionsOf(all []checkpoint, slots hashslot.Range) (positions []position) {
	for _, c := range all {
		i := slices.IndexFunc(c.positions, func(p position) bool { return p.slots == slots })
		if i < 0 {
			return nil
		}
		positions = append(positions, c.positions[i])
	}
	return positions
}
