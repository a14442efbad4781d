package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// A replica in cluster mode redirects each data command without keys, unless clients address it to one node.
func TestClusterReplicaRedirectsCommandsWithoutKeys(t *testing.T) {
	const moved = "-MOVED 0 " + nodeA + "\r\n"
	perNode := exectest.Line("dbsize keys randomkey scan flushall flushdb swapdb unflush function import")
	c := clusterNode(t, nodeB, 1)
	for _, l := range exectest.Leaves() {
		flags := l.Spec.Flags
		keyless := !l.Spec.Keys.MayHaveKeys() || flags&family.FlagScript != 0
		if !keyless || flags&(family.FlagReadOnly|family.FlagWrite) == 0 || l.Spec.Scope != family.ScopeTenant {
			continue
		}
		args := exectest.Line(strings.ReplaceAll(l.String(), "|", " "))
		for !l.Spec.ArityOK(len(args)) {
			args = append(args, "0")
		}
		for _, mode := range []string{"READWRITE", "READONLY"} {
			want := !slices.Contains(perNode, args[0]) && (mode == "READWRITE" || flags&family.FlagWrite != 0)
			for _, lines := range [][][]string{{{mode}, args}, {{mode}, {"MULTI"}, args, {"EXEC"}}} {
				if got := c.Bench.Pipeline(t, c.Session, lines...); strings.Contains(got, moved) != want {
					t.Errorf("%q: got %q, want a redirection: %t", lines, got, want)
				}
			}
		}
	}
}
