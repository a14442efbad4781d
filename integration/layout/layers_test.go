package layout

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// layer is a subject (a folder directly below an internal folder), or a released package, with the folders of this module that it may import. A trailing "/..."
// includes subfolders.
type layer struct {
	folder string
	may    []string
}

// layers lists the subjects and the released packages from the bottom up. A layer may only import layers that come before it, so no
// two import each other. Of those, it may import the ones that its row names, and any in the top-level internal folder. The packages
// of one layer may import each other. A package that belongs to no layer is a violation.
var layers = []layer{
	// What both planes share.
	{"internal/base/...", nil},
	{"internal/feature/...", nil},
	{"internal/host/...", nil},
	{"internal/redis/...", nil},
	{"internal/access/...", nil},
	{"rpc/...", nil},
	{"internal/testkit/...", []string{"rpc/..."}},
	{"internal/network/...", []string{"rpc/..."}},
	{"rpc/mtls/...", []string{"rpc/..."}},
	{"internal/cluster/...", []string{"rpc/..."}},
	{"internal/admin/...", []string{"rpc/..."}},

	// The control plane.
	{"raftfsm/...", []string{"rpc/..."}},
	{"metadata/internal/voting/...", []string{"rpc/..."}},
	{"metadata/consensus/...", []string{"rpc/...", "raftfsm", "metadata/internal/voting/..."}},
	{"metadata/watch/...", []string{"rpc/...", "raftfsm", "metadata/consensus"}},
	{"metadata/internal/usage/...", []string{"rpc/..."}},
	{"metadata/internal/tenancy/...", []string{"rpc/...", "raftfsm"}},
	{"metadata/internal/leadership/...", []string{"raftfsm"}},
	{"metadata/control/...", []string{
		"rpc/...", "raftfsm", "metadata/consensus", "metadata/internal/usage/...", "metadata/internal/tenancy/...", "metadata/internal/leadership",
	}},
	{"metadata/internal/recovery/...", []string{
		"rpc/...", "raftfsm", "metadata/consensus", "metadata/watch", "metadata/internal/leadership", "metadata/control",
	}},
	{"metadata/internal/region/...", []string{
		"rpc/...", "raftfsm", "metadata/internal/voting/...", "metadata/consensus", "metadata/internal/usage/pastusage",
		"metadata/internal/leadership", "metadata/control", "metadata/internal/recovery/...",
	}},
	{"metadata/internal/diagnosis/...", []string{
		"rpc/...", "raftfsm", "metadata/internal/usage/...", "metadata/control", "metadata/internal/region/...",
	}},
	{"metadata/internal/signin/...", []string{"rpc/..."}},
	{"metadata/admin/...", []string{
		"rpc/...", "raftfsm", "metadata/consensus", "metadata/internal/usage/...", "metadata/internal/tenancy/...", "metadata/control",
		"metadata/internal/region/...", "metadata/internal/signin/...",
	}},
	{"metadata/internal/console/...", []string{ // It is only a client of the admin API.
		"rpc/adminapi", "rpc/audit", "rpc/atollpb", "metadata/internal/diagnosis/subject", "metadata/internal/diagnosis/trouble",
	}},
	{"metadata", []string{"rpc/...", "raftfsm", "metadata/..."}},

	// The data plane's storage and data types.
	{"datanode/diskfile/...", []string{"rpc/..."}},
	{"datanode/internal/limit/...", nil},
	{"datanode/internal/value/...", []string{"datanode/internal/limit/..."}},
	{"datanode/rdb/...", []string{"datanode/internal/value/..."}},
	{"datanode/replog/...", []string{"rpc/...", "datanode/diskfile"}},
	{"datanode/store/prefetch/...", nil},
	{"datanode/internal/storage/...", []string{"datanode/store/prefetch"}},
	{"datanode/store/internal/txn/...", []string{"datanode/internal/limit/..."}},
	{"datanode/store/internal/cache/...", []string{"datanode/store/prefetch", "datanode/store/internal/txn/..."}},
	{"datanode/store/internal/disk/...", []string{"datanode/diskfile", "datanode/replog"}},
	{"datanode/store/internal/background/...", nil},
	{"datanode/store/fence/...", nil},
	{"datanode/store/writebuffer/...", []string{"datanode/store/prefetch"}},
	{"datanode/store", []string{
		"datanode/diskfile", "datanode/internal/limit/...", "datanode/replog", "datanode/store/...", "datanode/internal/storage/...",
	}},
	{"datanode/internal/timeseries/...", []string{"datanode/rdb", "datanode/internal/storage/...", "datanode/store"}},
	{"datanode/datatype/...", []string{
		"datanode/internal/limit/...", "datanode/internal/value/...", "datanode/rdb", "datanode/internal/storage/...", "datanode/store",
		"datanode/internal/timeseries/...",
	}},
	{"datanode/internal/search/...", []string{
		"datanode/internal/value/...", "datanode/rdb", "datanode/internal/storage/...", "datanode/store", "datanode/datatype",
	}},

	// A data node's place in its cluster.
	{"datanode/internal/peer/...", []string{"rpc/..."}},
	{"datanode/tenant/...", []string{"rpc/...", "datanode/diskfile", "datanode/internal/peer/..."}},
	{"datanode/membership/...", []string{"rpc/...", "datanode/internal/peer/...", "datanode/tenant"}},
	{"datanode/relay/...", []string{"rpc/...", "datanode/internal/peer/...", "datanode/tenant"}},
	{"datanode/internal/recovery/...", []string{
		"rpc/...", "datanode/diskfile", "datanode/internal/limit/...", "datanode/replog", "datanode/store",
		"datanode/tenant",
	}},
	{"datanode/internal/region/...", []string{
		"rpc/...", "datanode/diskfile", "datanode/replog", "datanode/tenant", "datanode/membership", "datanode/internal/recovery/...",
	}},
	{"datanode/internal/replica/...", []string{"rpc/..."}},
	{"datanode/internal/shard/...", []string{"rpc/...", "datanode/replog", "datanode/store", "datanode/internal/peer/...", "datanode/tenant"}},
	{"datanode/lost/...", []string{
		"rpc/...", "datanode/diskfile", "datanode/internal/limit/...", "datanode/replog", "datanode/store", "datanode/internal/peer/...",
		"datanode/tenant", "datanode/internal/recovery/...",
	}},
	{"datanode/replication/...", []string{
		"rpc/...", "datanode/diskfile", "datanode/internal/limit/...", "datanode/replog", "datanode/store", "datanode/internal/peer/...",
		"datanode/tenant", "datanode/internal/recovery/...", "datanode/internal/region/...", "datanode/internal/replica/...",
		"datanode/lost",
	}},
	{"datanode/restore/...", []string{
		"rpc/...", "datanode/internal/limit/...", "datanode/store", "datanode/datatype", "datanode/internal/search/...", "datanode/tenant",
		"datanode/internal/recovery/...",
	}},
	{"datanode/backup/...", []string{"rpc/...", "datanode/replog"}},
	{"datanode/internal/backupjob/...", []string{
		"rpc/...", "datanode/internal/limit/...", "datanode/replog", "datanode/internal/storage/...", "datanode/store",
		"datanode/internal/peer/...", "datanode/tenant", "datanode/membership", "datanode/internal/recovery/...", "datanode/replication",
		"datanode/backup", "datanode/internal/search/...",
	}},

	// Commands. No row before that of datanode/command knows a session or the executor.
	{"datanode/command/family/...", []string{ // It has no access to other tenants.
		"datanode/internal/limit/...", "datanode/internal/value/...", "datanode/store", "datanode/internal/timeseries/...",
		"datanode/datatype",
	}},
	{"datanode/script/lua/...", nil}, // It is independent of Atoll.
	{"datanode/script", []string{
		"datanode/internal/limit/...", "datanode/datatype", "datanode/internal/peer/...", "datanode/command/family", "datanode/script/lua",
	}},
	{"datanode/internal/scripting/...", []string{"rpc/...", "datanode/internal/peer/...", "datanode/tenant", "datanode/script"}},
	{"datanode/command/internal/wire/...", []string{"datanode/command/family"}},
	{"datanode/command/internal/admission/...", []string{
		"rpc/...", "datanode/internal/limit/...", "datanode/internal/storage/...", "datanode/store", "datanode/tenant",
		"datanode/internal/shard/...", "datanode/command/family",
	}},
	{"datanode/command/internal/notify/...", []string{
		"rpc/...", "datanode/internal/limit/...", "datanode/store", "datanode/datatype", "datanode/tenant", "datanode/command/family",
		"datanode/command/internal/wire/...",
	}},
	{"datanode/command/internal/handler/...", []string{
		"rpc/...", "datanode/internal/limit/...", "datanode/internal/value/...", "datanode/rdb", "datanode/replog",
		"datanode/internal/storage/...", "datanode/store", "datanode/internal/timeseries/...", "datanode/datatype",
		"datanode/internal/search/...", "datanode/tenant", "datanode/command/family", "datanode/script",
		"datanode/command/internal/wire/...",
	}},
	{"datanode/command/internal/failover/...", []string{
		"rpc/...", "datanode/store", "datanode/tenant", "datanode/internal/region/...", "datanode/command/family",
		"datanode/command/internal/wire/...",
	}},
	{"datanode/command/internal/shard/...", []string{
		"rpc/...", "datanode/store", "datanode/datatype", "datanode/internal/peer/...", "datanode/tenant", "datanode/command/family",
		"datanode/script", "datanode/command/internal/admission/...", "datanode/command/internal/notify/...",
		"datanode/command/internal/failover/...",
	}},
	{"datanode/command/internal/observe/...", []string{
		"rpc/...", "datanode/internal/limit/...", "datanode/store", "datanode/datatype", "datanode/tenant", "datanode/internal/region/...",
		"datanode/internal/shard/...", "datanode/command/family", "datanode/command/internal/wire/...",
		"datanode/command/internal/notify/...", "datanode/command/internal/handler/...", "datanode/command/internal/shard/...",
	}},
	{"datanode/command", []string{
		"rpc/...", "datanode/internal/limit/...", "datanode/rdb", "datanode/internal/storage/...", "datanode/store", "datanode/datatype",
		"datanode/internal/search/...", "datanode/internal/peer/...", "datanode/tenant", "datanode/internal/region/...",
		"datanode/internal/replica/...", "datanode/command/...", "datanode/script", "datanode/internal/scripting/...",
	}},
	{"datanode/command/internal/oracle/...", nil}, // It has only tests.
	{"datanode/internal/forwarding/...", []string{"rpc/...", "datanode/internal/peer/...", "datanode/tenant", "datanode/command"}},
	{"datanode/resp/...", []string{
		"rpc/...", "datanode/internal/limit/...", "datanode/internal/peer/...", "datanode/tenant", "datanode/command",
		"datanode/internal/forwarding/...",
	}},

	// Imports and exports, which are clients of both their source and their target.
	{"datanode/internal/verify/...", []string{"datanode/internal/timeseries/..."}},
	{"datanode/importer/...", []string{
		"datanode/internal/value/...", "datanode/rdb", "datanode/internal/timeseries/...", "datanode/datatype",
		"datanode/internal/search/...", "datanode/command/family", "datanode/internal/scripting/...", "datanode/internal/verify/...",
	}},
	{"internal/follow/...", []string{"datanode/importer/..."}},
	{"datanode/internal/exporter/...", []string{
		"datanode/rdb", "datanode/internal/timeseries/...", "datanode/datatype", "datanode/internal/search/...",
		"datanode/internal/scripting/...", "datanode/internal/verify/...", "datanode/importer/...",
	}},

	// The data node, the program and its tests.
	{"datanode", []string{"rpc/...", "datanode/..."}},
	{"cmd/...", []string{"rpc/...", "metadata", "datanode", "datanode/importer/...", "datanode/rdb"}},
	{"deploy/internal/imagefile/...", nil},
	{"integration/...", []string{"rpc/...", "raftfsm", "metadata/...", "datanode/...", "cmd/atoll/atolltest", "cmd/atoll/loadgen"}},
}

// matches reports whether folder matches pattern. A pattern that ends in "/..." also matches subfolders.
func matches(pattern, folder string) bool {
	if base, ok := strings.CutSuffix(pattern, "/..."); ok {
		return folder == base || strings.HasPrefix(folder, base+"/")
	}
	return folder == pattern
}

func matchesAny(patterns []string, folder string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, folder) })
}

// layerOf returns the index in layers of the most specific row that matches a folder, or -1.
func layerOf(folder string) int {
	best := -1
	for i, l := range layers {
		if matches(l.folder, folder) && (best < 0 || len(l.folder) > len(layers[best].folder)) {
			best = i
		}
	}
	return best
}

// isSupport reports whether a package exists only for tests: it is named like net/http/httptest, compares replies with
// those of a real Redis, or is a harness of the integration tests.
func isSupport(folder string) bool {
	return strings.HasSuffix(folder, "test") || folder == "datanode/command/compare" || strings.HasPrefix(folder, "integration/internal/")
}

// checkImports enforces the import directions in layers.
func checkImports(t *tree) (bad []string) {
	for _, s := range t.sources {
		support := isSupport(s.folder)
		if layerOf(s.folder) < 0 && !support {
			bad = append(bad, fmt.Sprintf("%s: the layout has no place for a package in %s", s.name, s.folder))
			continue
		}
		testCode := s.test || support
		for _, p := range s.imports() {
			folder, ok := strings.CutPrefix(p, modulePath+"/")
			switch {
			case !ok:
			case !testCode && isSupport(folder):
				bad = append(bad, fmt.Sprintf("%s: %s is for tests", s.name, folder))
			case testCode && matchesAny(testMay(s.folder), folder):
			case !mayImport(s.folder, folder):
				bad = append(bad, fmt.Sprintf("%s: %s may not import %s", s.name, s.folder, folder))
			}
		}
	}
	return bad
}

// mayImport reports whether layers lets the package in one folder import that in another.
func mayImport(from, to string) bool {
	own := layerOf(from)
	other := layerOf(to)
	switch {
	case own < 0 || other < 0 || other > own:
		return false
	case other == own:
		return true
	}
	return matches("internal/...", to) || matchesAny(layers[own].may, to)
}

// testMay lists what the tests of a folder may import beyond their layer's row: the shared packages, and all of their own plane.
// The data plane's tests may not import the control plane, nor vice versa.
func testMay(folder string) []string {
	shared := []string{"internal/...", "rpc/..."}
	plane, _, _ := strings.Cut(folder, "/")
	switch plane {
	case "metadata":
		return append(shared, "metadata/...", "raftfsm")
	case "datanode":
		return append(shared, "datanode/...", "integration/movetest") // It runs the control plane in another process.
	case "integration":
		return append(shared, "datanode/command/compare")
	}
	return shared
}

// checkSubjects requires that a folder directly below an internal folder has a package comment of its own, which says what
// belongs in it.
func checkSubjects(t *tree) (bad []string) {
	described := map[string]bool{}
	for _, s := range t.sources {
		if !s.test && s.file.Doc != nil {
			described[s.folder] = true
		}
	}
	for _, s := range t.sources {
		for folder := s.folder; folder != "."; folder = path.Dir(folder) {
			if path.Base(path.Dir(folder)) == "internal" && !described[folder] {
				bad = append(bad, folder+": the subject has no doc.go")
			}
		}
	}
	slices.Sort(bad)
	return slices.Compact(bad)
}
