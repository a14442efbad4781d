package backup

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// Groups share a destination and its claim, but each lists and prunes only its own objects.
func TestGroupsShareADestination(t *testing.T) {
	each(t, func(t *testing.T, root *Repo) {
		ctx := t.Context()
		repos := map[uint32]*Repo{}
		for _, group := range []uint32{1, 2, 20} {
			repos[group] = &Repo{
				Storage: ForGroup(root.Storage, group), Cluster: "c", Key: root.Key, Pause: root.Pause, Stall: Stall,
				Now: func() time.Time { return time.Now().Add(grace + time.Hour) },
			}
		}
		if err := repos[2].CheckMayWrite(ctx); !errors.Is(err, ErrUnclaimed) {
			t.Fatalf("before the claim: %v", err)
		}
		must(t, repos[2].Claim(ctx, "c"))
		for group, r := range repos {
			for i := range 2 {
				run(t, r, int(group)*10+i, fakeSave(t, int(group)*30+i+1))
			}
		}
		if groups, err := repos[1].OtherGroups(ctx); err != nil || !slices.Equal(groups, []uint32{2, 20}) {
			t.Errorf("the other groups are %v, %v", groups, err)
		}
		objects := func(group uint32) (names []string) {
			for _, dir := range []string{manifestsDir, tablesDir, savesDir} {
				found, err := repos[group].objects(ctx, dir)
				must(t, err)
				names = append(names, slices.Sorted(maps.Keys(found))...)
			}
			return names
		}
		for _, group := range []uint32{1, 2, 20} {
			before := map[uint32][]string{1: objects(1), 2: objects(2), 20: objects(20)}
			gone, err := repos[group].Prune(ctx, Keep{Last: 1})
			if err != nil || len(gone) != 1 {
				t.Fatalf("group %d has pruned %v, %v", group, gone, err)
			}
			for other, was := range before {
				if now := objects(other); slices.Equal(now, was) == (other == group) {
					t.Errorf("pruning group %d took the objects of group %d from\n%s\nto\n%s", group, other, strings.Join(was, "\n"), strings.Join(now, "\n"))
				}
			}
		}
	})
}
