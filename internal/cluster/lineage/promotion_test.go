package lineage_test

import (
	"testing"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
)

func TestPromoted(t *testing.T) {
	for _, c := range []struct {
		name, earlier, later string
		promoted             bool
		ofDataNode           lineage.Relation
	}{
		{"a standby", "a1-10", "a1-10 M50-60", true, lineage.Superseding},
		{"the old region went on", "a1-20 b22-30", "a1-10 M50-60", true, lineage.Superseding},
		{"uncommitted entries were salvaged", "a1-10 b12-30", "a1-12 M50-60", true, lineage.Superseding},
		{"two promotions were missed", "a1-20", "a1-10 M50-60 N90-95", true, lineage.Superseding},
		{"independent promotions", "a1-12 M50-60", "a1-10 N90-95", true, lineage.Superseding},
		{"the old region passed the beginning", "a1-55", "a1-10 M50-60", true, lineage.Forked},
		{"a recovery has followed", "a1-20", "a1-10 M50-60 P70-80", true, lineage.Superseding},
		{"a recovery in the promoted log", "a1-10 M50-60", "a1-10 M50-60 V70-80", false, lineage.Superseding},
		{"a restore has followed", "a1-20", "a1-10 M50-60 R70-80", false, lineage.Superseding},
		{"locked out by a restore", "a1-20", "a1-10 R30-40 M50-60", false, lineage.Superseding},
		{"a restored cluster", "a1-10 R30-45", "a1-10 R30-40 M50-60", true, lineage.Superseding},
	} {
		earlier, later := lineagetest.Claim(c.earlier), lineage.Brief(lineagetest.Claim(c.later))
		if lineage.Promoted(later, earlier) != c.promoted || lineage.Promoted(earlier, later) {
			t.Errorf("%s: want promoted %v, in one direction", c.name, c.promoted)
		}
		if got := lineage.Compare(earlier, later); got != c.ofDataNode || !lineage.Prevails(later, earlier) {
			t.Errorf("%s: a data node's relation is %s, want %s", c.name, got, c.ofDataNode)
		}
		earlier.Voter = true
		if got := lineage.Compare(earlier, later); got != lineage.Superseding {
			t.Errorf("%s: a metadata node's relation is %s", c.name, got)
		}
	}
}

func TestIDsAcrossPromotion(t *testing.T) {
	old, promoted := lineagetest.Claim("a1-10 b12-30"), lineagetest.Claim("a1-12 M50-60")
	for id, want := range map[uint64]bool{10: true, 12: false, 13: true, 55: true} {
		if lineage.SameIDs(old, promoted, id) != want {
			t.Errorf("id %d: want %v", id, want)
		}
	}
}

func TestRegionsNeverBeginInTheSameBlock(t *testing.T) {
	const gap = 10_000_000
	for regions := 1; regions <= 4; regions++ {
		owners := map[uint64]int{}
		for _, highest := range []uint64{0, 7, gap - 1, gap, 3*gap + 5} {
			for rank := range regions {
				revision := lineage.PromotionRevision(highest, rank, regions)
				owner, taken := owners[revision/gap]
				if revision < highest+gap || taken && owner != rank {
					t.Errorf("region %d of %d begins at %d after %d", rank, regions, revision, highest)
				}
				owners[revision/gap] = rank
			}
		}
	}
}
