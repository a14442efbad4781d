package migration

import (
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// An import connects again after its namespace was renamed, and after another namespace has taken the name. Its data,
// its settings and the revocation of its token must all go to the first namespace.
func TestRenameDuringImport(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "redis-server")
	t.Parallel()
	t.Run("with its token", func(t *testing.T) { renameDuringImport(t, false) })
	t.Run("after its token was revoked", func(t *testing.T) { renameDuringImport(t, true) })
}

func renameDuringImport(t *testing.T, revoke bool) {
	t.Parallel()
	addr, _ := cluster.StartRedis(t, "redis-server", "--repl-diskless-sync-delay", "600", "--dir", t.TempDir(),
		"--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru")
	source, server := redisAt(t, addr), cluster.StartServer(t)
	mustDo(t, source, "SET key value")
	token := server.CreateNamespace("acme")
	run := startImport(t, server, addr, "--into", "acme", "--finish")
	cluster.WaitFor(t, func() bool {
		return strings.Contains(source.Info(t.Context(), "replication").Val(), "connected_slaves:1")
	})

	server.MustCLI("ns", "rename", "acme", "renamed")
	other := server.CreateNamespace("acme")
	if revoke {
		found := regexp.MustCompile(`(tok_\w+).*atoll import`).FindStringSubmatch(server.MustCLI("token", "list", "renamed"))
		server.MustCLI("token", "revoke", "renamed", found[1])
	}
	server.Kill()
	server.Restart()
	mustDo(t, source, "CONFIG SET repl-diskless-sync-delay 0")
	run.expect(0, "are carried over: renamed now deletes keys")
	cluster.AnswersWith(t, server.Redis(other), "0", "DBSIZE")
	cluster.AnswersWith(t, server.Redis(token), "value", "GET", "key")
	if tokens := server.MustCLI("token", "list", "renamed"); strings.Contains(tokens, "atoll import") {
		t.Errorf("the temporary token is still valid:\n%s", tokens)
	}
}
