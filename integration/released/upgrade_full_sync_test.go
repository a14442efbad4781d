package released

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var upgradeKeys = flag.Int("upgrade.keys", 500_000, "the number of keys in TestUpgradeThenFullSync")

// loadedTenant is a namespace whose keys are key:0, key:1 and so on.
type loadedTenant struct {
	name, token string
	keys        int
}

// A release stores 500,000 keys in 17 namespaces. After the upgrade, a new replica has them all from its first answer (P1).
func TestUpgradeThenFullSync(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released program")
	}
	forEachWayBack(t, upgradeThenFullSync)
}

func upgradeThenFullSync(t *testing.T, r release) {
	const namespaces = 17
	old := r.build(t)
	m := newMixed(t, old, r.format)
	var tenants []loadedTenant
	for i := range namespaces {
		name := fmt.Sprintf("tenant-%02d", i)
		tenant := loadedTenant{name: name, token: m.create(m.meta[0], name).Token.Secret, keys: *upgradeKeys/namespaces + i}
		tenant.load(t, m.data[0])
		tenants = append(tenants, tenant)
	}
	for _, p := range slices.Concat(m.data, m.meta) {
		m.upgrade(p)
	}
	m.finish(old)

	replica := cluster.NewProcess(t, "data", "--join", m.meta[0].ClusterAddr)
	replica.Start()
	client := firstSession(t, replica, m.meta[0].AdminToken())
	defer client.Close()
	listed, err := client.Do("NAMESPACE", "GET", "*")
	cluster.Must(t, err)
	expect := func(want string, args ...string) {
		t.Helper()
		if got, err := client.Do(args...); err != nil || got[0] != want {
			t.Errorf("%s: %q, want %q: %v", args[0], got, want, err)
		}
	}
	for _, tenant := range tenants {
		if !slices.Contains(listed, tenant.name) {
			t.Errorf("%s is not among %q", tenant.name, listed)
		}
		expect("OK", "AUTH", tenant.token)
		expect(strconv.Itoa(tenant.keys), "DBSIZE")
		expect(tenant.value(tenant.keys-1), "GET", fmt.Sprint("key:", tenant.keys-1))
	}
	for _, tenant := range tenants {
		expect("OK", "AUTH", tenant.token)
		tenant.checkAllValues(t, client)
	}
}

func (l loadedTenant) checkAllValues(t *testing.T, client *cluster.RawClient) {
	t.Helper()
	command := []string{"MGET"}
	var want []string
	for key := range l.keys {
		command = append(command, fmt.Sprint("key:", key))
		want = append(want, l.value(key))
	}
	if got, err := client.Do(command...); err != nil || !slices.Equal(got, want) {
		t.Errorf("the %d values of %s differ from the %d that were written: %v", len(got), l.name, len(want), err)
	}
}

func (l loadedTenant) value(key int) string { return fmt.Sprintf("%s/%064d", l.name, key) }

func (l loadedTenant) load(t *testing.T, p *cluster.Process) {
	t.Helper()
	var pairs []string
	for key := range l.keys {
		pairs = append(pairs, fmt.Sprint("key:", key), l.value(key))
	}
	client := p.Redis(l.token)
	for batch := range slices.Chunk(pairs, 1000) {
		p.RetryUntil("writing", func(ctx context.Context) error { return client.MSet(ctx, batch).Err() })
	}
}

// firstSession polls a starting node without a pause, and returns the first connection whose AUTH isn't answered with LOADING.
func firstSession(t *testing.T, p *cluster.Process, token string) *cluster.RawClient {
	t.Helper()
	var client *cluster.RawClient
	p.RetryUntil("listening", func(context.Context) (err error) {
		client, err = cluster.DialRaw(p.RESPAddr)
		return err
	})
	for deadline := time.Now().Add(cluster.ReadyWait); time.Now().Before(deadline); {
		reply, err := client.Do("AUTH", token)
		switch {
		case err != nil: // The node closes connections that take too long to authenticate.
			client.Close()
			client, err = cluster.DialRaw(p.RESPAddr)
			cluster.Must(t, err)
		case reply[0] == "OK":
			return client
		case !strings.HasPrefix(reply[0], "-LOADING "):
			t.Fatalf("the first answer to AUTH is %q", reply)
		}
	}
	t.Fatal("the node is still loading")
	return nil
}
