package migration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// kvrocksPair starts a real Kvrocks with the namespace acme, its replica, and an Atoll server. replicated is the value of
// repl-namespace-enabled.
func kvrocksPair(t *testing.T, replicated string) (primary, replica *kvrockstest.Instance, server *cluster.Process) {
	t.Parallel()
	primary = kvrockstest.StartReal(t, kvrockstest.Options{Password: "admin", Config: map[string]string{"repl-namespace-enabled": replicated}})
	primary.DoLines("admin", "NAMESPACE ADD acme ta", "SET k default")
	primary.DoLines("ta", "SET k 007", "SET gone 1", "BITFIELD counter SET u8 0 1")
	replica = kvrockstest.StartReal(t, kvrockstest.Options{Password: "admin", Config: map[string]string{
		"repl-namespace-enabled": replicated, "masterauth": "admin", "slaveof": strings.Replace(primary.Addr(), ":", " ", 1),
	}})
	server = cluster.StartServer(t)
	primary.DoLines("admin", "SET last 1")
	awaitKvrocksReply(server, replica.Addr(), "admin", "1", "EXISTS", "last")
	return primary, replica, server
}

// awaitKvrocksReply waits until the reply of the server at addr contains want.
func awaitKvrocksReply(server *cluster.Process, addr, token, want string, command ...any) {
	server.T.Helper()
	source := &cluster.Process{T: server.T, RESPAddr: addr}
	server.RetryUntil("beside a source that answers "+want, func(ctx context.Context) error {
		got, err := source.Do(ctx, token, command...)
		if err == nil && !strings.Contains(fmt.Sprint(got), want) {
			return fmt.Errorf("%v answers %v", command, got)
		}
		return err
	})
}

// TestKvrocksReplica imports from a replica. A replica that has lost its primary looks idle, and the import must not
// finish with its stale data.
func TestKvrocksReplica(t *testing.T) {
	sizetest.LongOnly(t)
	primary, replica, server := kvrocksPair(t, "yes")
	source := "kvrocks://:admin@" + replica.Addr()
	run := startImport(t, server, source)
	run.await("all namespaces are copied")
	primary.DoLines("admin", "NAMESPACE ADD late tl")
	primary.DoLines("tl", "SET k late")
	awaitKvrocksReply(server, server.RESPAddr, "tl", "late", "GET", "k")

	replica.DoLines("admin", "CONFIG SET masterauth wrong")
	primary.DoLines("admin", "CLIENT KILL TYPE slave")
	awaitKvrocksReply(server, replica.Addr(), "admin", "master_link_status:down", "INFO", "replication")
	primary.DoLines("ta", "SET k 008", "DEL gone")
	startImport(t, server, source, "--finish").expect(1, "not connected to its primary")
	run.await("not connected to its primary")
	run.kill()

	replica.DoLines("admin", "CONFIG SET masterauth admin")
	awaitKvrocksReply(server, replica.Addr(), "ta", "008", "GET", "k")
	startImport(t, server, source, "--finish", "--verify").expect(0, "go on", "BITFIELD", "0 differ")
	server.Answers("ta", "MGET k gone", "[008 <nil>]")
}

// By default a Kvrocks replica has the keys of its primary's namespaces, but doesn't list those namespaces.
func TestKvrocksReplicaWithoutNamespaces(t *testing.T) {
	sizetest.LongOnly(t)
	_, replica, server := kvrocksPair(t, "no")
	source := "kvrocks://:admin@" + replica.Addr()
	startImport(t, server, source, "--finish", "--verify").expect(1, "repl-namespace-enabled", "--map")
	replica.DoLines("admin", "NAMESPACE ADD acme ta")
	startImport(t, server, source, "--finish", "--map", "acme=acme").expect(0, "Not selected: any namespaces that only the primary lists")
	server.Answers("ta", "GET k", "007")
}
