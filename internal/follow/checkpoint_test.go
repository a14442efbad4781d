package follow

import (
	"reflect"
	"testing"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/testkit/maintest"
)

func TestMain(m *testing.M) { maintest.Run(m) }

func TestPositionsOfSeveralParts(t *testing.T) {
	const older, newer = "v1 acme s 9;0-16383 0 c9 h9", "v1 acme s 10;0-16383 8001 c10 h10"
	positions := func(texts ...string) []position { return positionsOf(usableCheckpoints(texts, "acme"), hashslot.All()) }
	want := []position{{hashslot.All(), 0, "c9", "h9"}, {hashslot.All(), 0x8001, "c10", "h10"}}
	if got := positions(newer, older, newer); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for name, other := range map[string]string{
		"missing":         "",
		"truncated":       "v1 acme s 10;0-16383 0 c",
		"another source":  "v1 beta s 10;0-16383 0 c h",
		"another session": "v1 acme t 10;0-16383 0 c h",
		"other shards":    "v1 acme s 10;0-8191 0 c h;8192-16383 0 c h",
		"a later version": "v2 acme s 10;0-16383 0 c h",
	} {
		if got := positions(older, other); got != nil {
			t.Errorf("%s: got %v, want a full copy", name, got)
		}
	}
}

func FuzzCheckpoint(f *testing.F) {
	f.Add("v1 acme s 10;0-8191 ffff c h;8192-16383 0 c h")
	f.Fuzz(func(t *testing.T, text string) {
		first, valid := parseCheckpoint(text)
		if second, _ := parseCheckpoint(first.String()); valid && !reflect.DeepEqual(first, second) {
			t.Errorf("%v is read back as %v", first, second)
		}
	})
}
