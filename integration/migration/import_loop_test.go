package migration

import (
	"testing"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Emptying the original would make the first import empty the copy too.
func TestImportLoopOfTwoImports(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		for _, spec := range []adminapi.CreateNamespace{{Name: "single"}, {Name: "sharded", Shards: 4}} {
			copied := newFollowedNamespace(t, server, server.CreateNamespaceWith(spec))
			run := startImport(t, server, n.url(), "--into", spec.Name)
			run.await("all is copied")
			back := importStarter(t, server, copied.url(), "--into", "acme", "--replace", "--finish")
			back().expect(1, "import holds the source")
			back("--scan").expect(1, "import holds the source")
			server.Answers(n.source.Password, "DBSIZE", "4")

			third := server.CreateNamespace(spec.Name + "-chain")
			startImport(t, server, copied.url(), "--into", spec.Name+"-chain", "--finish").expect(0)
			server.Answers(third, "DBSIZE", "4")

			run.kill()
			startImport(t, server, n.url(), "--into", spec.Name, "--finish").expect(0)
			back().expect(0, "Nothing is missing")
			server.Answers(n.source.Password, "DBSIZE", "4")
		}
	})
}

func TestImportLoopWithExportToAtoll(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		copied := newFollowedNamespace(t, server, server.CreateNamespace("copy"))
		run := startExport(t, server, "acme", "--to", copied.url())
		run.await(exportFollows)
		back := importStarter(t, server, copied.url(), "--into", "acme", "--replace", "--finish")
		back().expect(1, "still writing")
		run.kill()
		back().expect(0, "Nothing is missing")
		server.Answers(n.source.Password, "DBSIZE", "4")
	})
}

func TestImportLoopWithPartialExport(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		copied := newFollowedNamespace(t, server, server.CreateNamespace("copy"))
		server.MustCLI("ns", "update", "copy", "--limit", "keys=3", "--wait", "10s") // The export's own keys count too.
		startExport(t, server, "acme", "--to", copied.url()).expect(1, "LIMIT")
		back := importStarter(t, server, copied.url(), "--into", "acme", "--replace", "--finish")
		back().expect(1, "only a part of an export")
		server.Answers(n.source.Password, "DBSIZE", "4")
		copied.do("DEL " + importer.ExportKey)
		back().expect(0)
	})
}
