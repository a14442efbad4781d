package cli

import (
	"runtime/debug"
	"testing"
)

func TestCommitOf(t *testing.T) {
	for _, c := range []struct{ module, revision, want string }{
		{"v0.0.0-20261226103835-db3825e01234+dirty", "db3825e0123456789", "db3825e0123456789"},
		{"v0.0.0-20261226103835-db3825e01234", "", "db3825e01234"},
		{"v0.2.1-0.20261226103835-db3825e01234", "", "db3825e01234"},
		{"v0.2.0", "", "v0.2.0"},
		{"(devel)", "", ""},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: c.module}}
		if c.revision != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: c.revision}}
		}
		if got := commitOf(info); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
