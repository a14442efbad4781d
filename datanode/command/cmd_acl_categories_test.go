package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// ACL CAT lists the categories of Redis 8, in its order, except those of the types that Atoll doesn't have.
func TestACLCategories(t *testing.T) {
	var got []string
	for _, category := range exectest.Answer(t, exectest.NewMemoryServer(t, datatype.DefaultLimits), "ACL", "CAT").List {
		got = append(got, category.Text)
	}
	want := strings.Fields("keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast slow blocking " +
		"dangerous connection transaction scripting bloom json")
	for _, m := range keytype.Modules() {
		if m.Group != "bloom" && m.Group != "json" {
			want = append(want, m.Group)
		}
	}
	want = append(want, "search")
	if !slices.Equal(got, want) {
		t.Errorf("ACL CAT lists %q, want %q", got, want)
	}
}
