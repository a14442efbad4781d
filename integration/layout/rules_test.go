package layout

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

const (
	modulePath = "github.com/atolldb/atoll"

	fileLinesMax     = 600 // of a source file
	testLinesMax     = 900 // of a test file
	funcLinesMax     = 70
	longFuncsPercent = 3 // functions longer than funcLinesMax must stay below this percentage
)

// layer lists the folders of this module that the packages in one folder may import. A trailing "/..." includes subfolders.
type layer struct {
	folder string
	may    []string
}

// layers lists what each package may import, from the bottom up. Every package may also import the top-level
// internal folder. A package of this module that no row names is a violation by itself.
var layers = []layer{
	{"internal/follow", []string{"datanode/importer", "datanode/importer/scan"}},
	{"internal/placement/...", []string{"rpc/..."}},
	{"internal/audittext", []string{"rpc/audit"}},
	{"internal/nodedrain", []string{"rpc/adminapi"}},
	{"internal/directrpc", []string{"rpc/..."}},
	{"internal/failback", []string{"rpc/atollpb"}},
	{"internal/lineage/...", []string{"rpc/..."}},
	{"internal/region/...", []string{"rpc/..."}},
	{"internal/retention", []string{"rpc/atomicfile", "rpc/bubbletest", "rpc/seedtest"}},
	{"internal/setting", []string{"rpc/adminapi", "rpc/atollpb", "rpc/keyevent"}},
	{"internal/shardcheck", []string{"rpc/adminapi"}},
	{"internal/oidctest", []string{"rpc/porttest"}},
	{"internal/sampletest", []string{"rpc/seedtest"}},
	{"internal/...", nil},
	{"rpc/...", []string{"rpc/..."}},
	{"raftfsm/internal/tables", nil},
	{"raftfsm", []string{"rpc/...", "raftfsm/internal/tables"}},

	{"metadata/internal/hosttest", []string{"rpc", "rpc/porttest"}},
	{"metadata/internal/fence", []string{"rpc/atollpb"}},
	{"metadata/internal/suffrage", nil},
	{"metadata/consensus", []string{"metadata/internal/suffrage", "raftfsm", "rpc/...", "metadata/internal/fence"}},
	{"metadata/internal/succession", []string{"raftfsm", "rpc/...", "metadata/consensus", "metadata/internal/fence"}},
	{"metadata/watch", []string{"raftfsm", "rpc/...", "metadata/consensus"}},
	{"metadata/internal/history", []string{"rpc/..."}},
	{"metadata/internal/nameindex", []string{"raftfsm", "rpc/..."}},
	{"metadata/internal/pressure", []string{"rpc/..."}},
	{"metadata/control", []string{"raftfsm", "rpc/...", "metadata/consensus", "metadata/internal/history", "metadata/internal/nameindex", "metadata/internal/pressure"}},
	{"metadata/internal/balance", nil},
	{"metadata/internal/signin", []string{"rpc/adminapi", "rpc/atollpb"}},
	{"metadata/internal/tenantaudit", []string{"raftfsm", "rpc/..."}},
	{"metadata/internal/pastname", []string{"raftfsm", "rpc/..."}},
	{"metadata/internal/promotion", []string{"raftfsm", "rpc/...", "metadata/consensus", "metadata/control", "metadata/internal/succession", "metadata/internal/witness"}},
	{"metadata/admin", []string{"metadata/internal/regionstatus", "metadata/internal/promotion", "metadata/internal/pastname", "metadata/internal/tenantaudit", "raftfsm", "rpc/...", "metadata/consensus", "metadata/control", "metadata/internal/history", "metadata/internal/nameindex", "metadata/internal/balance", "metadata/internal/signin", "metadata/internal/pressure"}},
	{"metadata/internal/branchdiff", []string{"rpc/atollpb"}},
	{"metadata/internal/lockout", []string{"raftfsm", "rpc/atollpb"}},
	{"metadata/internal/lostchange", []string{"metadata/internal/lockout", "raftfsm", "rpc/...", "metadata/consensus", "metadata/internal/branchdiff", "metadata/internal/witness"}},
	{"metadata/internal/witness", []string{"metadata/internal/branchdiff", "raftfsm", "rpc/...", "metadata/consensus", "metadata/control", "metadata/watch"}},
	{"metadata/internal/regionswitch", []string{"raftfsm", "rpc/...", "metadata/consensus", "metadata/control", "metadata/internal/suffrage"}},
	{"metadata/internal/regionstatus", []string{"raftfsm", "rpc/...", "metadata/control"}},
	{"metadata/internal/diagnosis", []string{"metadata/internal/lockout", "metadata/internal/regionstatus", "raftfsm", "rpc/...", "metadata/control", "metadata/internal/pressure"}},
	{"metadata/internal/console", []string{"rpc/adminapi", "rpc/audit", "rpc/atollpb"}}, // only a client of the admin API
	{"metadata", []string{"raftfsm", "rpc/...", "metadata/..."}},

	{"datanode/diskfile", []string{"rpc/atomicfile"}},
	{"datanode/internal/machinefs", nil},
	{"datanode/internal/yield", nil},
	{"datanode/internal/refusal", nil},
	{"datanode/internal/budget", nil},
	{"datanode/internal/work", nil},
	{"datanode/internal/attempt", nil},
	{"datanode/internal/trim", nil},
	{"datanode/internal/semaphore", nil},
	{"datanode/internal/bufferpool", nil},
	{"datanode/replog", []string{"datanode/diskfile", "rpc/group"}},
	{"datanode/internal/lzf", []string{"datanode/internal/work"}},
	{"datanode/rdb", []string{"datanode/internal/lzf"}},
	{"datanode/internal/metaroute", []string{"rpc/..."}},
	{"datanode/internal/standby", []string{"rpc/...", "datanode/diskfile", "datanode/replog", "datanode/tenant"}},
	{"datanode/internal/lag", []string{"rpc", "rpc/group"}},
	{"datanode/internal/readbarrier", []string{"rpc/atollpb"}},
	{"datanode/internal/regionfence", []string{"datanode/diskfile", "datanode/tenant", "rpc/atollpb"}},
	{"datanode/internal/job", nil},
	{"datanode/internal/diskuse", nil},
	{"datanode/internal/recipient", []string{"rpc"}},
	{"datanode/store/fence", nil},
	{"datanode/store/prefetch", nil},
	{"datanode/internal/evict", []string{"datanode/store/prefetch"}},
	{"datanode/store/writebuffer", []string{"datanode/store/prefetch"}},
	{"datanode/store/internal/arena", []string{"datanode/internal/bufferpool"}},
	{"datanode/store/internal/writeindex", nil},
	{"datanode/store/internal/loan", nil},
	{"datanode/internal/liverows", nil},
	{"datanode/store/internal/failures", nil},
	{"datanode/store/internal/slotcache", []string{"datanode/store/internal/loan"}},
	{"datanode/store/internal/changelist", nil},
	{"datanode/store/internal/duequeue", nil},
	{"datanode/store/internal/listcache", []string{"datanode/store/internal/loan"}},
	{"datanode/store/internal/rangecache", []string{"datanode/store/internal/loan"}},
	{"datanode/store/internal/diskread", nil},
	{"datanode/store/internal/blockmap", []string{"datanode/store/internal/loan"}},
	{"datanode/store/internal/compaction", nil},
	{"datanode/store/internal/diskshare", nil},
	{"datanode/store/internal/pacer", nil},
	{"datanode/store/internal/rowcache", []string{"datanode/store/internal/arena", "datanode/store/prefetch"}},
	{"datanode/store/internal/pebblecheck", []string{"datanode/replog", "datanode/diskfile"}},
	{"datanode/store", []string{"datanode/internal/semaphore", "datanode/internal/liverows", "datanode/internal/diskuse", "datanode/internal/trim", "datanode/internal/work", "datanode/internal/yield", "datanode/internal/budget", "datanode/internal/evict", "datanode/store/...", "datanode/replog", "datanode/diskfile"}},
	{"datanode/internal/shardwatch", []string{"datanode/tenant", "datanode/store"}},
	{"datanode/internal/offline", []string{"datanode/internal/machinefs", "datanode/internal/search/index", "datanode/store"}},
	{"datanode/internal/generation", []string{"datanode/store", "datanode/replog", "datanode/diskfile"}},
	{"datanode/internal/jsondoc", []string{"datanode/internal/work"}},
	{"datanode/internal/jsonpath", []string{"datanode/internal/jsondoc"}},
	{"datanode/internal/tdigest", nil},
	{"datanode/internal/timeseries/...", []string{"datanode/internal/trim", "datanode/internal/timeseries/...", "datanode/rdb", "datanode/store"}},
	{"datanode/datatype", []string{"datanode/internal/lzf", "datanode/internal/trim", "datanode/internal/work", "datanode/internal/tdigest", "datanode/internal/timeseries/...", "datanode/internal/jsondoc", "datanode/rdb", "datanode/store", "datanode/replog"}},
	{"datanode/internal/search/exchange", []string{"datanode/internal/search/schema", "datanode/rdb"}},
	{"datanode/internal/search/...", []string{"datanode/internal/search/...", "datanode/internal/liverows", "datanode/internal/budget", "datanode/internal/jsondoc", "datanode/internal/jsonpath", "datanode/datatype", "datanode/store"}},
	{"datanode/script/lua/...", []string{"datanode/script/lua/..."}}, // independent of Atoll
	{"datanode/internal/scriptcopy", nil},
	{"datanode/internal/scriptsync", []string{"rpc/...", "datanode/internal/recipient", "datanode/internal/scriptcopy", "datanode/script", "datanode/tenant"}},
	{"datanode/script", []string{"datanode/internal/scriptcopy", "datanode/internal/work", "datanode/internal/attempt", "datanode/internal/budget", "datanode/script/lua", "datanode/command/family", "datanode/datatype"}},
	{"datanode/tenant", []string{"datanode/internal/metaroute", "rpc/...", "datanode/diskfile"}},
	{"datanode/internal/viewtrust", []string{"rpc/atollpb", "datanode/tenant"}},
	{"datanode/membership", []string{"datanode/internal/metaroute", "rpc/...", "datanode/tenant"}},
	{"datanode/internal/adoption", []string{"rpc/...", "datanode/internal/viewtrust", "datanode/membership", "datanode/tenant"}},
	{"datanode/relay", []string{"rpc/...", "datanode/internal/recipient", "datanode/tenant"}},
	{"datanode/internal/timeline", []string{"rpc/...", "datanode/tenant"}},
	{"datanode/internal/save", []string{
		"rpc/atollpb", "rpc/group",
		"datanode/internal/timeline", "rpc/atomicfile", "datanode/internal/generation", "datanode/internal/job", "datanode/tenant", "datanode/store", "datanode/replog", "datanode/diskfile",
	}},
	{"datanode/lost", []string{"rpc/...", "datanode/internal/recipient", "datanode/internal/save", "datanode/internal/job", "datanode/tenant", "datanode/store", "datanode/replog", "datanode/diskfile"}},
	{"datanode/internal/exporter", []string{"datanode/internal/library", "datanode/importer", "datanode/importer/scan", "datanode/internal/timeseries/...", "datanode/internal/search/exchange", "datanode/rdb", "datanode/datatype"}},
	{"datanode/importer/internal/commandkeys", []string{"datanode/command/family"}},
	{"datanode/importer/internal/seriesinfo", []string{"datanode/internal/timeseries/..."}},
	{"datanode/importer", []string{"datanode/importer/internal/seriesinfo", "datanode/internal/timeseries/...", "datanode/importer/internal/commandkeys", "datanode/internal/jsondoc", "datanode/internal/search", "datanode/internal/search/analysis", "datanode/internal/search/exchange", "datanode/rdb", "datanode/datatype"}}, // a client of both source and target
	{"datanode/internal/library", []string{"datanode/script"}},
	{"datanode/importer/scan", []string{"datanode/importer/internal/commandkeys", "datanode/importer/internal/seriesinfo", "datanode/internal/timeseries/...", "datanode/importer", "datanode/internal/library", "datanode/rdb", "datanode/datatype"}},
	{"datanode/importer/kvrocks", []string{"datanode/importer", "datanode/importer/scan"}},
	{"datanode/replication", []string{
		"datanode/internal/refusal", "datanode/internal/standby", "datanode/internal/lag", "datanode/internal/readbarrier", "rpc/...", "datanode/internal/recipient", "datanode/lost", "datanode/internal/save", "datanode/internal/generation", "datanode/tenant", "datanode/store", "datanode/replog", "datanode/diskfile",
	}},
	{"datanode/backup", []string{"rpc/atomicfile", "rpc/place", "datanode/replog"}},
	// Command families have no access to sessions, store handles or other tenants.
	{"datanode/command/family", []string{"datanode/internal/attempt", "datanode/internal/work", "datanode/internal/tdigest", "datanode/internal/timeseries/...", "datanode/internal/budget", "datanode/internal/jsondoc", "datanode/internal/jsonpath", "datanode/datatype", "datanode/store"}},
	{"datanode/command/internal/blocking", []string{"datanode/internal/work", "datanode/command/family", "datanode/store"}},
	{"datanode/command/internal/searchcmd", []string{"datanode/internal/search/...", "datanode/internal/budget", "datanode/internal/jsondoc", "datanode/command/family", "datanode/datatype", "datanode/store"}},
	{"datanode/command/internal/ratelimit", []string{"datanode/tenant"}},
	{"datanode/command/internal/outage", []string{"rpc/atollpb"}},
	{"datanode/command/internal/longscript", []string{"datanode/command/family", "datanode/internal/budget", "datanode/store"}},
	{"datanode/command/internal/arg", nil},
	{"datanode/command/internal/aggregate", []string{"datanode/command/family"}},
	{"datanode/command/internal/acluser", []string{"rpc/atollpb", "datanode/command/internal/aggregate", "datanode/command/family", "datanode/datatype", "datanode/tenant"}},
	{"datanode/command/internal/clientfilter", []string{"datanode/command/internal/acluser", "datanode/command/internal/arg", "datanode/command/family", "datanode/datatype", "datanode/store", "datanode/tenant"}},
	{"datanode/command/internal/pause", nil},
	{"datanode/command/internal/position", []string{"rpc/atollpb", "datanode/store"}},
	{"datanode/command/internal/functions", []string{"datanode/command/internal/aggregate", "datanode/command/internal/arg", "datanode/command/internal/reference", "datanode/command/family", "datanode/datatype", "datanode/script", "datanode/store"}},
	{"datanode/command/internal/rdbexport", []string{"datanode/internal/search/...", "datanode/command/family", "datanode/rdb", "datanode/datatype", "datanode/store"}},
	{"datanode/command/internal/changefeed", []string{"datanode/command/internal/arg", "datanode/command/family", "datanode/datatype", "datanode/replog", "datanode/store"}},
	{"datanode/command/internal/topology", []string{"datanode/internal/standby", "datanode/tenant", "rpc/atollpb"}},
	{"datanode/command/internal/slotspan", []string{"datanode/command/family"}},
	{"datanode/command/internal/slotmap", []string{"datanode/command/internal/topology", "datanode/command/family", "datanode/datatype"}},
	{"datanode/command/internal/substitute", nil},
	{"datanode/command/internal/shardrefusal", []string{"rpc/adminapi", "rpc/atollpb"}},
	{"datanode/command/internal/clustercmd", []string{"datanode/command/internal/slotmap", "datanode/command/internal/topology", "datanode/command/family"}},
	{"datanode/command/internal/namespacecmd", []string{"rpc/keyevent", "datanode/command/family", "datanode/tenant"}},
	{"datanode/command/internal/nodestatus", []string{"datanode/internal/standby", "rpc/atollpb", "datanode/command/internal/arg", "datanode/command/internal/substitute", "datanode/command/internal/topology", "datanode/command/family", "datanode/tenant"}},
	{"datanode/command/internal/sentinel", []string{"rpc/atollpb", "datanode/command/internal/topology", "datanode/command/family", "datanode/tenant"}},
	{"datanode/command/internal/eviction", []string{"datanode/internal/shardwatch", "datanode/internal/work", "rpc/atollpb", "datanode/internal/evict", "datanode/tenant", "datanode/store"}},
	{"datanode/command/internal/reference", []string{"datanode/command/internal/aggregate", "datanode/command/internal/arg", "datanode/command/family", "datanode/datatype"}},
	{"datanode/command/internal/browse", []string{"rpc/adminapi", "datanode/internal/timeseries", "datanode/internal/jsondoc", "datanode/datatype", "datanode/store"}},
	{"datanode/command/internal/config", []string{"rpc", "datanode/internal/budget", "datanode/internal/evict", "rpc/keyevent", "datanode/command/family", "datanode/datatype", "datanode/store"}},
	{"datanode/command/internal/flushaudit", []string{"rpc/atollpb"}},
	{"datanode/command/internal/hotkeys", []string{"rpc/adminapi", "datanode/command/family", "datanode/command/internal/browse"}},
	{"datanode/command/internal/permission", []string{"datanode/command/family"}},
	{"datanode/command/internal/slowlog", []string{"datanode/command/family"}},
	{"datanode/command/internal/latency", []string{"datanode/command/family"}},
	{"datanode/command/internal/stats", []string{"datanode/command/internal/latency", "datanode/command/family", "datanode/datatype", "datanode/store"}},
	{"datanode/command/internal/metrics", []string{"datanode/internal/shardwatch", "rpc/metric", "datanode/command/internal/stats", "datanode/command/family", "datanode/tenant", "datanode/store"}},
	{"datanode/command/internal/exectime", []string{"datanode/command/internal/stats", "datanode/internal/work"}},
	{"datanode/command/internal/usagereport", []string{"datanode/command/internal/shardrefusal", "rpc/atollpb", "datanode/command/internal/exectime", "datanode/command/internal/stats", "datanode/tenant", "datanode/store"}},
	{"datanode/command/internal/info", []string{"datanode/internal/standby", "datanode/command/internal/arg", "rpc/atollpb", "datanode/command/internal/stats", "datanode/command/family", "datanode/tenant", "datanode/datatype", "datanode/store"}},
	// The parts that send out-of-band messages know neither sessions nor the executor.
	{"datanode/command/internal/push", []string{"datanode/command/family"}},
	{"datanode/command/internal/redact", nil},
	{"datanode/command/internal/monitor", []string{"datanode/command/internal/push", "datanode/command/internal/redact", "datanode/tenant"}},
	{"datanode/command/internal/pubsub", []string{
		"datanode/internal/work", "rpc/...", "datanode/command/internal/push", "datanode/command/family", "datanode/internal/budget", "datanode/tenant", "datanode/datatype", "datanode/store",
	}},
	{"datanode/command/internal/tracking", []string{"rpc/atollpb", "datanode/command/internal/aggregate", "datanode/command/internal/arg", "datanode/command/internal/push", "datanode/command/family", "datanode/datatype", "datanode/store"}},
	{"datanode/command/internal/route", []string{
		"rpc/atollpb", "datanode/command/internal/tracking", "datanode/command/family", "datanode/internal/multiplex", "datanode/script", "datanode/tenant", "datanode/store",
		"datanode/command/internal/permission",
	}},
	{"datanode/command", []string{
		"datanode/internal/standby", "datanode/internal/work", "datanode/internal/attempt", "datanode/internal/readbarrier", "datanode/internal/scriptsync", "datanode/command/internal/...", "datanode/internal/multiplex", "datanode/internal/writestream", "datanode/internal/refusal", "datanode/internal/search", "datanode/internal/search/index", "datanode/internal/search/settings",
		"rpc/...", "datanode/internal/budget", "datanode/internal/evict", "datanode/rdb", "datanode/command/family", "datanode/command/internal/reference", "datanode/script",
		"datanode/internal/semaphore", "datanode/tenant", "datanode/datatype", "datanode/store", "datanode/replog",
	}},
	{"datanode/internal/writestream", []string{"rpc/atollpb", "datanode/internal/multiplex"}},
	{"datanode/internal/forward", []string{"rpc/...", "datanode/internal/handoff", "datanode/internal/multiplex", "datanode/internal/writestream", "datanode/internal/recipient", "datanode/command", "datanode/tenant"}},
	{"datanode/internal/multiplex", nil},
	{"datanode/internal/proxyproto", nil},
	{"datanode/internal/handoff", []string{"rpc/...", "datanode/internal/writestream", "datanode/internal/multiplex", "datanode/internal/recipient", "datanode/command", "datanode/tenant"}},
	{"datanode/resp", []string{
		"rpc/...", "datanode/internal/handoff", "datanode/internal/multiplex", "datanode/internal/writestream", "datanode/internal/proxyproto", "datanode/internal/yield", "datanode/command/...", "datanode/tenant", "datanode/datatype",
		"datanode/store", "datanode/replog", "datanode/internal/bufferpool",
	}},
	{"datanode/internal/move", []string{"rpc/...", "datanode/internal/recipient", "datanode/tenant", "datanode/store", "datanode/replog"}},
	{"datanode/restore", []string{"rpc/...", "datanode/internal/search", "datanode/internal/search/index", "datanode/internal/refusal", "datanode/internal/save", "datanode/internal/job", "datanode/datatype", "datanode/store", "datanode/tenant"}},
	{"datanode/internal/backupjob", []string{
		"datanode/internal/timeline",
		"rpc/...", "datanode/internal/recipient", "datanode/backup", "datanode/internal/job", "datanode/internal/machinefs", "datanode/internal/offline", "datanode/internal/save", "datanode/membership",
		"datanode/replication", "datanode/tenant", "datanode/store", "datanode/replog",
	}},
	{"datanode", []string{"rpc/...", "datanode/..."}},

	{"cmd/...", []string{"cmd/...", "metadata", "datanode", "datanode/importer/...", "datanode/rdb", "rpc/..."}},
	{"integration/...", []string{"integration/...", "cmd/atoll/atolltest", "cmd/atoll/loadgen", "raftfsm", "rpc/...", "metadata/...", "datanode/..."}},
}

// isSupport reports whether a package exists only for tests: it is named like net/http/httptest, compares replies with
// those of a real Redis, or is a harness of the integration tests.
func isSupport(folder string) bool {
	return strings.HasSuffix(folder, "test") || folder == "datanode/command/compare" || strings.HasPrefix(folder, "integration/internal/")
}

// topFolders are the folders that the root of the repository may have, beside dot-folders.
var topFolders = []string{"cmd", "rpc", "raftfsm", "metadata", "datanode", "deploy", "docs", "integration", "internal"}

// bannedNames are package names that say nothing about a job.
var bannedNames = []string{"util", "utils", "common", "helper", "helpers", "types", "misc", "shared"}

// bannedImport forbids imports of a package and its subpackages in one folder tree. The folder "." means the whole repository.
type bannedImport struct {
	folder string
	path   string
	why    string
	tests  bool // also applies to test files
}

var bannedImports = []bannedImport{
	{"datanode", "github.com/hashicorp/raft", "the data plane never links raft", true},
	{"datanode", "github.com/hashicorp/raft-boltdb", "the data plane never links raft", true},
	{"metadata", "github.com/cockroachdb/pebble", "the control plane never links Pebble", true},
	{"metadata", modulePath + "/internal/follow", "it would link the data plane", true},
	{"raftfsm", "math/rand", "the state machine is deterministic", false},
	{"raftfsm", "crypto/rand", "the state machine is deterministic", false},
	{"raftfsm", "net", "the state machine has no network", false},
	{"raftfsm", "os", "the state machine has no environment", false},
	{"raftfsm", "github.com/hashicorp/raft", "the state machine knows no consensus", true},
	{"rpc/group", "math/rand", "the decisions are deterministic", false},
	{"rpc/group", "crypto/rand", "the decisions are deterministic", false},
	{"rpc/group", "net", "the decisions have no network", false},
	{"rpc/group", "os", "the decisions have no environment", false},
	{"datanode", "testing/synctest", "bubbletest.Run keeps the race detector from crashing", true},
	{"metadata", "testing/synctest", "bubbletest.Run keeps the race detector from crashing", true},
	{".", "io/ioutil", "deprecated: use io and os", true},
	{".", "github.com/pkg/errors", "wrap with %w", true},
	{".", "log", "a *slog.Logger is handed in", true},
}

// source is one parsed Go file.
type source struct {
	name      string // path in the repository
	folder    string
	test      bool
	generated bool
	lines     int
	file      *ast.File
	fset      *token.FileSet
}

// tree is the parsed repository that the rules check.
type tree struct {
	root    fs.FS
	folders []string // at the root
	sources []source
	pages   map[string][]byte // Markdown files

	deployment map[string][]byte // the other files below deploy/
}

// runtimeFolders hold what a server or the compose cluster writes when it runs in a checkout.
var runtimeFolders = []string{"atoll-data", "atoll-data-2", "deploy/compose/backups", "deploy/compose/keys", "deploy/compose/join"}

// readTree parses every Go file of a repository, and reads its Markdown and deployment files. Data directories, testdata and
// dot-folders are skipped.
func readTree(root fs.FS) (*tree, error) {
	t := &tree{root: root, pages: map[string][]byte{}, deployment: map[string][]byte{}}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := path.Base(name)
		if d.IsDir() {
			if name == "." {
				return nil
			}
			if strings.HasPrefix(base, ".") || base == "testdata" || slices.Contains(runtimeFolders, name) {
				return fs.SkipDir
			}
			if !strings.Contains(name, "/") {
				t.folders = append(t.folders, name)
			}
			return nil
		}
		deployment := strings.HasPrefix(name, "deploy/") && path.Ext(base) != ".md" && path.Ext(base) != ".go"
		if path.Ext(base) != ".md" && path.Ext(base) != ".go" && !deployment {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		if deployment {
			t.deployment[name] = text
			return nil
		}
		if path.Ext(base) == ".md" {
			t.pages[name] = text
			return nil
		}
		s, err := parseSource(name, text)
		if err != nil {
			return err
		}
		t.sources = append(t.sources, s)
		return nil
	})
	return t, err
}

func parseSource(name string, text []byte) (source, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, text, parser.ParseComments)
	if err != nil {
		return source{}, err
	}
	return source{
		name:      name,
		folder:    path.Dir(name),
		test:      strings.HasSuffix(name, "_test.go"),
		generated: ast.IsGenerated(file),
		lines:     bytes.Count(text, []byte("\n")),
		file:      file,
		fset:      fset,
	}, nil
}

// matches reports whether folder matches pattern. A pattern that ends in "/..." also matches subfolders.
func matches(pattern, folder string) bool {
	if base, ok := strings.CutSuffix(pattern, "/..."); ok {
		return folder == base || strings.HasPrefix(folder, base+"/")
	}
	return folder == pattern
}

func layerOf(folder string) (layer, bool) {
	i := slices.IndexFunc(layers, func(l layer) bool { return matches(l.folder, folder) })
	if i < 0 {
		return layer{}, false
	}
	return layers[i], true
}

// imports yields the import paths of a file.
func (s source) imports() []string {
	var paths []string
	for _, spec := range s.file.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue // unreachable: the parser accepted the literal
		}
		paths = append(paths, p)
	}
	return paths
}

// checkImports enforces the import directions in layers. Tests may import any package of their own plane, but the data plane's tests may
// not import the control plane, nor vice versa.
func checkImports(t *tree) (bad []string) {
	for _, s := range t.sources {
		support := isSupport(s.folder)
		own, ok := layerOf(s.folder)
		if !ok && !support {
			bad = append(bad, fmt.Sprintf("%s: the layout has no place for a package in %s", s.name, s.folder))
			continue
		}
		for _, p := range s.imports() {
			folder, ok := strings.CutPrefix(p, modulePath+"/")
			if !ok {
				continue
			}
			may := append(slices.Clone(own.may), "internal/...") // helpers that both planes share
			if !s.test && !support && isSupport(folder) {
				bad = append(bad, fmt.Sprintf("%s: %s is for tests", s.name, folder))
				continue
			}
			if s.test || support {
				may = append(may, testMay(s.folder)...)
			}
			if folder != s.folder && !slices.ContainsFunc(may, func(m string) bool { return matches(m, folder) }) {
				bad = append(bad, fmt.Sprintf("%s: %s may not import %s", s.name, s.folder, folder))
			}
		}
	}
	return bad
}

// testMay lists what tests of a folder may import beyond their package's own layer.
func testMay(folder string) []string {
	plane, _, _ := strings.Cut(folder, "/")
	switch plane {
	case "metadata":
		return []string{"metadata/...", "raftfsm", "rpc/..."}
	case "datanode":
		return []string{"datanode/...", "rpc/...", "integration/movetest"} // It runs the control plane in another process.
	}
	return nil
}

func checkBannedImports(t *tree) (bad []string) {
	for _, s := range t.sources {
		for _, b := range bannedImports {
			if b.folder != "." && !matches(b.folder+"/...", s.folder) || s.test && !b.tests {
				continue
			}
			for _, p := range s.imports() {
				// The ban on "log" doesn't extend to its subpackages, such as "log/slog".
				if p == b.path || b.path != "log" && strings.HasPrefix(p, b.path+"/") {
					bad = append(bad, fmt.Sprintf("%s: imports %s: %s", s.name, p, b.why))
				}
			}
		}
	}
	return bad
}

func checkFolders(t *tree) (bad []string) {
	for _, f := range t.folders {
		if !slices.Contains(topFolders, f) {
			bad = append(bad, fmt.Sprintf("%s/: not one of the top-level folders", f))
		}
	}
	return bad
}

func checkFileSizes(t *tree) (bad []string) {
	for _, s := range t.sources {
		limit := fileLinesMax
		if s.test {
			limit = testLinesMax
		}
		if !s.generated && s.lines > limit {
			bad = append(bad, fmt.Sprintf("%s: %d lines, above %d", s.name, s.lines, limit))
		}
	}
	return bad
}

// checkFuncSizes reports every long function if their share reaches longFuncsPercent, and none otherwise.
func checkFuncSizes(t *tree) (bad []string) {
	funcs := 0
	for _, s := range t.sources {
		if s.generated || s.test {
			continue
		}
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			funcs++
			from, to := s.fset.Position(f.Pos()).Line, s.fset.Position(f.End()).Line
			if lines := to - from + 1; lines > funcLinesMax {
				bad = append(bad, fmt.Sprintf("%s:%d: %s has %d lines, above %d", s.name, from, f.Name.Name, lines, funcLinesMax))
			}
		}
	}
	if len(bad)*100 < funcs*longFuncsPercent {
		return nil
	}
	return bad
}

// checkNames rejects init functions and the package names in bannedNames.
func checkNames(t *tree) (bad []string) {
	for _, s := range t.sources {
		if name := s.file.Name.Name; slices.Contains(bannedNames, strings.TrimSuffix(name, "_test")) {
			bad = append(bad, fmt.Sprintf("%s: package %s doesn't name a job", s.name, name))
		}
		if s.generated {
			continue
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
				bad = append(bad, fmt.Sprintf("%s: has an init function", s.name))
			}
		}
	}
	return bad
}

// deterministic are the folders whose functions give the same result for the same arguments.
var deterministic = []string{"raftfsm", "rpc/group", "internal/placement"}

// checkDeterminism rejects goroutines and clock reads in deterministic packages. They could make two replicas of the state machine diverge,
// or a simulation differ from the product.
func checkDeterminism(t *tree) (bad []string) {
	clock := []string{"Now", "Since", "Until", "After", "Tick", "NewTimer", "NewTicker", "AfterFunc", "Sleep"}
	for _, s := range t.sources {
		if !slices.Contains(deterministic, s.folder) || s.test || s.generated {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				bad = append(bad, fmt.Sprintf("%s: deterministic code starts a goroutine", s.fset.Position(n.Pos())))
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains(clock, n.Sel.Name) {
					bad = append(bad, fmt.Sprintf("%s: deterministic code reads a clock", s.fset.Position(n.Pos())))
				}
			}
			return true
		})
	}
	return bad
}

// checkComments requires a package comment in every package.
func checkComments(t *tree) (bad []string) {
	has := map[string]bool{}
	for _, s := range t.sources {
		if s.test {
			continue
		}
		has[s.folder] = has[s.folder] || s.generated || s.file.Doc != nil
	}
	for folder, ok := range has {
		if !ok {
			bad = append(bad, folder+": no package comment")
		}
	}
	slices.Sort(bad)
	return bad
}
