package migration

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// copyTarget is the server into which one tenant is copied.
type copyTarget interface {
	// startCopy starts the export or the import, with more flags.
	startCopy(flags ...string) *backgroundImport
	// client returns a new client of a database.
	client(db int) *redis.Client
	// loseWrites fails over to a replica that lacks what arrives during the call of write.
	loseWrites(write func())
	// finish makes the source read-only, and completes the copy.
	finish()
}

func databaseClient(t *testing.T, addr, password string, db int) *redis.Client {
	client := cluster.NewRedis(&redis.Options{
		Addr: addr, Password: password, DB: db, Protocol: 2, MaxRetries: -1, DisableIdentity: true, ReadTimeout: cluster.ReadyWait,
	})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// redisCopy is a redis-server whose address passes to its replica in a failover, as a hosted service's does.
type redisCopy struct {
	tenant      *copiedTenant
	addr        string
	killPrimary func()
}

func startRedisCopy(tenant *copiedTenant) copyTarget {
	addr, kill := cluster.StartRedis(tenant.T, "redis-server", "--repl-diskless-sync", "no")
	return &redisCopy{tenant: tenant, addr: addr, killPrimary: kill}
}

func (r *redisCopy) startCopy(flags ...string) *backgroundImport {
	args := []string{r.tenant.name, "--to", "redis://" + r.addr}
	return startExport(r.tenant.T, r.tenant.entry, append(args, flags...)...)
}

func (r *redisCopy) client(db int) *redis.Client { return databaseClient(r.tenant.T, r.addr, "", db) }

func (r *redisCopy) loseWrites(write func()) {
	t := r.tenant.T
	host, port, err := net.SplitHostPort(r.addr)
	cluster.Must(t, err)
	addr, kill := cluster.StartRedis(t, "redis-server", "--replicaof", host, port)
	replica := redisAt(t, addr)
	cluster.WaitFor(t, func() bool {
		return strings.Contains(replica.Info(t.Context(), "replication").Val(), "master_link_status:up")
	})
	mustDo(t, replica, "REPLICAOF NO ONE")
	write()
	r.killPrimary()
	r.killPrimary = kill
	mustDo(t, replica, "CONFIG SET port "+port)
}

// finish runs beside the export that follows, or after a kill of it, or after a kill of an earlier --finish too.
func (r *redisCopy) finish() {
	kills := r.tenant.rng.IntN(3)
	if kills > 0 {
		r.tenant.kill()
	}
	if kills > 1 {
		first := r.startCopy("--finish")
		time.Sleep(time.Duration(r.tenant.rng.IntN(300)) * time.Millisecond) // Any moment must do.
		first.kill()
	}
	r.startCopy("--finish").expect(0, "Nothing is missing")
	if kills == 0 {
		r.tenant.command.expect(0)
	}
}

// atollCopy is a namespace in a cluster of its own.
type atollCopy struct {
	tenant  *copiedTenant
	group   *cluster.Group
	gateway *cluster.Process
	token   string
}

func startAtollCopy(tenant *copiedTenant) copyTarget {
	groups := cluster.StartGroups(tenant.T, 2, 1)
	group := groups[0]
	group.Update(adminapi.UpdateGroup{Failover: new(false), MinInSync: 1})
	token := group.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "copy", Group: group.ID, Shards: 1 + tenant.rng.Uint32N(2)})
	return &atollCopy{tenant: tenant, group: group, gateway: groups[1].Nodes[0], token: token}
}

func (a *atollCopy) startCopy(flags ...string) *backgroundImport {
	args := []string{"redis://:" + a.tenant.token + "@" + a.tenant.entry.RESPAddr, "--into", "copy"}
	return startImport(a.tenant.T, a.gateway, append(args, flags...)...)
}

func (a *atollCopy) client(db int) *redis.Client {
	return databaseClient(a.tenant.T, a.gateway.RESPAddr, a.token, db)
}

// loseWrites ends the import, which can't tell lost writes from a takeover by another import.
func (a *atollCopy) loseWrites(write func()) {
	failOverToOutdatedReplica(a.group, write)
	cluster.WaitFor(a.tenant.T, a.tenant.command.ended)
	a.tenant.command.expect(1, "repeat the command")
	a.tenant.command = nil
}

func (a *atollCopy) finish() {
	a.tenant.kill()
	last := a.startCopy("--finish")
	a.tenant.operate("ns", "read-only", a.tenant.name, "on")
	last.expect(0, "Nothing is missing")
}
