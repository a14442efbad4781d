package layout

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

// rules lists the checks of the repository. A failure is reported under the rule's name.
var rules = []struct {
	name  string
	check func(*tree) []string
}{
	{"import directions", checkImports},
	{"subjects", checkSubjects},
	{"banned imports", checkBannedImports},
	{"top-level folders", checkFolders},
	{"file sizes", checkFileSizes},
	{"function sizes", checkFuncSizes},
	{"names", checkNames},
	{"command facts", checkCommandFacts},
	{"format versions", checkFormatVersions},
	{"determinism", checkDeterminism},
	{"comments", checkComments},
	{"pages", checkPages},
	{"links", checkLinks},
	{"mentions", checkMentions},
	{"test names", checkTestNames},
	{"module", checkModule},
	{"real clock", checkRealClock},
	{"background work", checkBackgroundWork},
	{"semaphores", checkSemaphores},
}

// readRepository parses the repository once for all tests, which must not change the result.
var readRepository = sync.OnceValues(func() (*tree, error) { return readTree(os.DirFS("../..")) })

func TestLayout(t *testing.T) {
	tree, err := readRepository()
	if err != nil {
		t.Fatal(err)
	}
	if len(tree.sources) == 0 {
		t.Fatal("no Go files found")
	}
	for _, r := range rules {
		t.Run(r.name, func(t *testing.T) {
			for _, bad := range r.check(tree) {
				t.Error(bad)
			}
		})
	}
}

// TestRulesCanFail violates each rule in a small in-memory tree, to prove that the rule detects violations.
func TestRulesCanFail(t *testing.T) {
	file := func(pkg, rest string) string { return "// Package doc.\npackage " + pkg + "\n" + rest }
	imports := func(pkg, path string) string { return file(pkg, "import _ \""+path+"\"\n") }
	ours := func(pkg, folder string) string { return imports(pkg, modulePath+"/"+folder) }
	long := func(lines int) string { return file("a", "func f() {\n"+strings.Repeat("\n", lines-2)+"}\n") }

	tests := []struct {
		rule string
		path string
		text string
		want string // part of the one message; empty when the file is fine
	}{
		{"command facts", "datanode/command/a.go", file("command", `func f() { _ = p.cmd.Name == "exec" }`), "command's name"},
		{"command facts", "datanode/command/a.go", file("command", `func f() { switch cmd.full { case "script|load": } }`), "command's name"},
		{"command facts", "datanode/command/a.go", file("command", `func f() { strings.HasPrefix(cmd.full, "import|") }`), "command's name"},
		{"command facts", "datanode/command/a.go", file("command", `func f() { is(args[0], "quit") }`), "command's name"},
		{"command facts", "datanode/command/a.go", file("command", `func f() { _ = s.kind != sessionRouted }`), "session's kind"},
		{"command facts", "datanode/command/a.go", file("command", `func f() { is(args[1], "async") }`), ""},
		{"import directions", "rpc/a.go", ours("rpc", "raftfsm"), "rpc may not import raftfsm"},
		{"import directions", "raftfsm/a.go", ours("raftfsm", "metadata/watch"), "raftfsm may not import metadata/watch"},
		{"import directions", "raftfsm/a.go", ours("raftfsm", "rpc/atollpb"), ""},
		{"import directions", "metadata/admin/a.go", ours("admin", "metadata"), "may not import metadata"},
		{"import directions", "metadata/a.go", ours("metadata", "datanode"), "metadata may not import datanode"},
		{"import directions", "metadata/a_test.go", ours("metadata", "datanode"), "metadata may not import datanode"},
		{"import directions", "datanode/a.go", ours("datanode", "raftfsm"), "datanode may not import raftfsm"},
		{"import directions", "datanode/replication/a.go", ours("replication", "metadata"), "may not import metadata"},
		{"import directions", "datanode/store/a.go", ours("store", "datanode/datatype"), "may not import datanode/datatype"},
		{"import directions", "datanode/datatype/a.go", ours("datatype", "datanode/command"), "may not import datanode/command"},
		{"import directions", "datanode/command/family/a.go", ours("family", "datanode/command"), "may not import datanode/command"},
		{"import directions", "datanode/command/family/a.go", ours("family", "datanode/tenant"), "may not import datanode/tenant"},
		{"import directions", "datanode/replog/a.go", ours("replog", "datanode/store"), "may not import datanode/store"},
		{"import directions", "datanode/tenant/a.go", ours("tenant", "datanode/store"), "may not import datanode/store"},
		{"import directions", "datanode/membership/a.go", ours("membership", "datanode/replication"), "may not import datanode/replication"},
		{"import directions", "datanode/relay/a.go", ours("relay", "datanode/command"), "may not import datanode/command"},
		{"import directions", "datanode/resp/a.go", ours("resp", "datanode/replication"), "may not import datanode/replication"},
		{"import directions", "datanode/resp/a.go", ours("resp", "datanode/command"), ""},
		{"import directions", "datanode/extra/a.go", file("extra", ""), "no place for a package in datanode/extra"},
		{"import directions", "cmd/atoll/a.go", ours("main", "datanode/store"), "cmd/atoll may not import datanode/store"},
		{"import directions", "cmd/atoll/a.go", ours("main", "datanode"), ""},
		{"import directions", "raftfsm/a.go", ours("raftfsm", "internal/base/retry"), ""},
		{"import directions", "internal/base/retry/a.go", ours("retry", "datanode"), "internal/base/retry may not import datanode"},
		{"import directions", "datanode/store/storetest/a.go", ours("storetest", "datanode/replog"), ""},
		{"import directions", "datanode/store/storetest/a.go", ours("storetest", "raftfsm"), "may not import raftfsm"},
		{"import directions", "datanode/a.go", ours("datanode", "datanode/store/storetest"), "storetest is for tests"},
		{"import directions", "datanode/a_test.go", ours("datanode", "datanode/store/storetest"), ""},
		{"import directions", "datanode/a.go", ours("datanode", "integration"), "datanode may not import integration"},
		{"import directions", "internal/extra/a.go", file("extra", ""), "no place for a package in internal/extra"},
		{"import directions", "datanode/internal/extra/a.go", file("extra", ""), "no place for a package in datanode/internal/extra"},
		{"import directions", "datanode/internal/peer/extra/a.go", ours("extra", "datanode/internal/peer/multiplex"), ""},
		{"import directions", "internal/cluster/region/a.go", ours("region", "internal/base/retry"), ""},
		{"import directions", "internal/base/retry/a.go", ours("retry", "internal/cluster/region"), "may not import internal/cluster/region"},
		{"import directions", "rpc/a.go", ours("rpc", "rpc/mtls"), "rpc may not import rpc/mtls"},
		{"import directions", "metadata/a.go", ours("metadata", "internal/follow"), "metadata may not import internal/follow"},

		{"subjects", "internal/base/retry/a.go", file("retry", ""), "internal/base: the subject has no doc.go"},
		{"subjects", "internal/base/doc.go", file("base", ""), ""},

		{"banned imports", "datanode/store/a.go", imports("store", "github.com/hashicorp/raft"), "never links raft"},
		{"banned imports", "metadata/watch/a_test.go", imports("watch", "github.com/cockroachdb/pebble/v2"), "never links Pebble"},
		{"banned imports", "raftfsm/a.go", imports("raftfsm", "math/rand/v2"), "deterministic"},
		{"banned imports", "raftfsm/a_test.go", imports("raftfsm", "math/rand/v2"), ""},
		{"banned imports", "rpc/group/a.go", imports("group", "math/rand/v2"), "deterministic"},
		{"banned imports", "rpc/grouptest/a.go", imports("grouptest", "math/rand/v2"), ""},
		{"banned imports", "cmd/atoll/a.go", imports("main", "log"), "handed in"},
		{"banned imports", "cmd/atoll/a.go", imports("main", "log/slog"), ""},

		{"top-level folders", "pkg/a.go", file("pkg", ""), "pkg/: not one"},
		{"top-level folders", "deploy/a.go", file("deploy", ""), ""},
		{"top-level folders", "docs/a.md", "", ""},

		{"file sizes", "rpc/a.go", file("a", strings.Repeat("\n", fileLinesMax-1)), "601 lines, above 600"},
		{"file sizes", "rpc/a.go", file("a", strings.Repeat("\n", fileLinesMax-2)), ""},
		{"file sizes", "rpc/a_test.go", file("a", strings.Repeat("\n", testLinesMax-1)), "901 lines, above 900"},
		{"file sizes", "rpc/a.go", "// Code generated by x. DO NOT EDIT.\n" + file("a", strings.Repeat("\n", fileLinesMax)), ""},

		{"function sizes", "rpc/a.go", long(funcLinesMax + 1), "f has 71 lines, above 70"},
		{"function sizes", "rpc/a.go", long(funcLinesMax), ""},
		{"function sizes", "rpc/a.go", long(funcLinesMax+1) + strings.Repeat("func _() {}\n", 33), ""},
		{"function sizes", "rpc/a.go", long(funcLinesMax+1) + strings.Repeat("func _() {}\n", 32), "f has 71 lines"},

		{"names", "rpc/a.go", file("helpers", ""), "package helpers doesn't name a job"},
		{"names", "rpc/a.go", file("a", "func init() {}\n"), "has an init function"},
		{"names", "rpc/a.go", file("a", "type x int\nfunc (x) init() {}\n"), ""},

		{"format versions", "raftfsm/a.go", file("raftfsm", "var x = t.Format() < 3\n"), "internal/feature"},
		{"format versions", "datanode/a.go", file("datanode", "var x = v.FormatVersion() >= zonesFormat\n"), "internal/feature"},
		{"format versions", "metadata/a.go", file("metadata", "var x = rpc.FormatZones <= c.GetFormatVersion()\n"), "internal/feature"},
		{"format versions", "raftfsm/a.go", file("raftfsm", "var x = t.Format() < rpc.FormatNewest || t.Format() < c.Version\n"), ""},
		{"format versions", "raftfsm/a_test.go", file("raftfsm", "var x = t.Format() < 3\n"), ""},

		{"determinism", "raftfsm/a.go", file("raftfsm", "func f() { go f() }\n"), "starts a goroutine"},
		{"determinism", "raftfsm/a.go", file("raftfsm", "import \"time\"\nvar x = time.Now()\n"), "reads a clock"},
		{"determinism", "rpc/group/a.go", file("group", "func f() { go f() }\n"), "starts a goroutine"},
		{"determinism", "metadata/a.go", file("metadata", "import \"time\"\nvar x = time.Now()\n"), ""},

		{"comments", "rpc/a.go", "package rpc\n", "rpc: no package comment"},

		{"pages", "README.md", strings.Repeat("\n", readmeLinesMax+1), "lines, above"},
		{"pages", "README.md", strings.Repeat("\n", readmeLinesMax), ""},
		{"pages", indexPage, strings.Repeat("a\n", manualWordsMax), ""},
		{"pages", indexPage, strings.Repeat("a\n", manualWordsMax+1), "the manual has"},
		{"pages", "docs/reference/more/a.md", strings.Repeat("a\n", referenceWordsMax+1), "the reference has"},
		{"pages", "rpc/DESIGN.md", strings.Repeat("a\n", markdownWordsMax), ""},
		{"pages", "rpc/DESIGN.md", strings.Repeat("a\n", markdownWordsMax+1), "all Markdown has"},
		{"pages", "docs/reference/a.md", "", "doesn't link to docs/reference/a.md"},
		{"pages", "docs/contributing/a.md", strings.Repeat("a\n", manualWordsMax+1), ""},

		{"links", "docs/a.md", "See [b](b.md).", "docs/b.md: no such file"},
		{"links", "docs/a.md", "See [b]( ../../b.md \"B\").", "../b.md: no such file"},
		{"links", "docs/a.md", "[b]: b.md", "docs/b.md: no such file"},
		{"links", "docs/a.md", "# One `--two`, (three)!\n[x](#one---two-three) [y](../docs/a.md#one---two-three) [z](../docs)", ""},
		{"links", "docs/a.md", "# One\n## One\n[x](#one-1)", ""},
		{"links", "docs/a.md", `<a id="one"></a><a id="two"></a> [x](#two) [y](#three)`, "no heading #three"},
		{"links", "docs/a.md", "# One\n[x](#one-1)", "no heading #one-1 in docs/a.md"},
		{"links", "docs/a.md", "# One\n```sh\n# two\n```\n[x](#two)", "no heading #two"},
		{"links", "docs/a.md", "[x](https://example.com/a.md#b) `[y](b.md)`\n```\n[z](b.md)\n```\n", ""},

		{"mentions", "rpc/a.go", file("a", `const c = "see GONE.md"`), "GONE.md: no such file"},
		{"mentions", "rpc/a.go", file("a", "// See docs/gone.md.\n"), "docs/gone.md: no such file"},
		{"mentions", "rpc/a.go", file("a", "// See Parquet's BloomFilter.md.\n"), ""},
		{"mentions", "deploy/a.yml", "runbook_url: " + repositoryURL + "docs/gone.md#a", "links docs/gone.md: no such file"},

		{"test names", "docs/a.md", "`TestGone` checks it.", "there is no TestGone"},
		{"test names", "docs/a.md", "Tests check it.", ""},

		{"module", "go.mod", "module a\n\nreplace b => ../b\n", "keeps go install from working"},
		{"module", "go.mod", "module a\n\nrequire b v1.0.0\n", ""},
	}
	for i, tt := range tests {
		t.Run(fmt.Sprintf("%d %s", i, tt.rule), func(t *testing.T) {
			tree, err := readTree(fstest.MapFS{tt.path: {Data: []byte(tt.text)}})
			if err != nil {
				t.Fatal(err)
			}
			var bad []string
			for _, r := range rules {
				if r.name == tt.rule {
					bad = r.check(tree)
				}
			}
			switch {
			case tt.want == "" && len(bad) != 0:
				t.Errorf("found %q in a file that is fine", bad)
			case tt.want != "" && (len(bad) != 1 || !strings.Contains(bad[0], tt.want)):
				t.Errorf("found %q, want one message with %q", bad, tt.want)
			}
		})
	}
}

// TestLinkedPackages checks the transitive dependencies of the data plane and the control plane, not only their direct imports.
func TestLinkedPackages(t *testing.T) {
	t.Parallel()
	for folder, never := range map[string][]string{
		"datanode": {"github.com/hashicorp/raft", modulePath + "/metadata", modulePath + "/raftfsm"},
		"metadata": {"github.com/cockroachdb/pebble", modulePath + "/datanode"},
	} {
		t.Run(folder, func(t *testing.T) {
			for _, dep := range dependencies(t, modulePath+"/"+folder+"/...") {
				if slices.ContainsFunc(never, func(n string) bool { return dep == n || strings.HasPrefix(dep, n+"/") }) {
					t.Errorf("links %s", dep)
				}
			}
		})
	}
	t.Run("finds what is linked", func(t *testing.T) {
		deps := dependencies(t, modulePath+"/rpc/atollpb")
		if !strings.Contains(strings.Join(deps, "\n"), "google.golang.org/protobuf/proto") {
			t.Errorf("the dependencies of rpc/atollpb lack protobuf: %d found", len(deps))
		}
	})
}

func dependencies(t *testing.T, pattern string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", pattern)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, stderr.String())
	}
	return strings.Fields(string(out))
}
