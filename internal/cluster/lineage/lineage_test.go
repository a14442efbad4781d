package lineage_test

import (
	"testing"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
)

func TestCompare(t *testing.T) {
	opposite := map[lineage.Relation]lineage.Relation{
		lineage.Ahead: lineage.Behind, lineage.FarAhead: lineage.Behind, lineage.Forked: lineage.Forked, lineage.Superseding: lineage.Superseded,
	}
	for _, c := range []struct {
		name, older, newer string
		olderIsVoter       bool
		want               lineage.Relation
	}{
		{"lag", "a1-10", "a1-20", false, lineage.Ahead},
		{"lag over an election", "a1-10", "a1-10 b12-20", false, lineage.Ahead},
		{"lag beyond the listed segments", "a1-10", "c30-40", false, lineage.FarAhead},
		{"copy from the middle of a term", "a1-10 b12-15", "a1-20", false, lineage.Forked},
		{"equal revisions", "a1-10 b12-20", "a1-20", false, lineage.Forked},
		{"overtaken", "a1-10 b12-99", "a1-11", false, lineage.Forked},
		{"copy of a stopped node", "a1-10 c12-99", "a1-10 b12-20", false, lineage.Forked},
		{"restore", "a1-20", "a1-10 R21-30", false, lineage.Superseding},
		{"restore with a low floor", "a1-21", "a1-10 R21-30", false, lineage.Forked},
		{"the old service passes the floor", "a1-99", "a1-10 R21-30", true, lineage.Superseding},
		{"second restore of a newer backup", "a1-10 R50-60", "a1-20 S70-80", false, lineage.Superseding},
		{"second restore with the same floor", "a1-10 R50-60", "a1-10 S50-55", true, lineage.Superseding},
		{"restore of the other branch", "a1-20", "a1-10 b12-15 R50-60", false, lineage.Forked},
		{"recovery", "a1-10 b12-30", "a1-20 V50-60", false, lineage.Superseding},
		{"partial recovery", "a1-10 b12-30", "a1-20 P50-60", false, lineage.Superseding},
		{"a recovery has missed the newest node", "a1-20 P50-60", "a1-25", false, lineage.Forked},
		{"a second recovery has decided against it", "a1-25", "a1-20 P50-60 V70-80", false, lineage.Superseding},
	} {
		older, newer := lineagetest.Claim(c.older), lineagetest.Claim(c.newer)
		older.Voter = c.olderIsVoter
		if got, back := lineage.Compare(older, newer), lineage.Compare(newer, older); got != c.want || back != opposite[c.want] {
			t.Errorf("%s: the relations are %s and %s, want %s", c.name, got, back, c.want)
		}
		if lineage.Prevails(older, newer) || lineage.Prevails(newer, older) == (c.want == lineage.FarAhead) {
			t.Errorf("%s: the wrong state prevails", c.name)
		}
		older.Segments = nil
		newer.Segments = nil
		if got := lineage.Compare(older, newer); got != lineage.Unknown {
			t.Errorf("%s: below format version 5, the relation is %s", c.name, got)
		}
	}
}
