package released

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// format3Writes returns a write of each data type that needs format version 3.
func format3Writes() [][]any {
	return [][]any{{"JSON.SET", "document", "$", `{"a":1}`}, {"BF.ADD", "filter", "item"}}
}

// refusesFormat3 checks that groups, eviction policies and the new data types are refused while the upgrade waits for some nodes.
// at is an upgraded metadata node.
func (m *mixed) refusesFormat3(at *cluster.Process, waitsFor []string) {
	m.t.Helper()
	for _, command := range []string{"ns create cache", "ns update tenant"} {
		_, stderr, err := at.CLI(strings.Fields(command + " --eviction allkeys-lru --limit keys=100")...)
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || !strings.Contains(stderr, "it waits for "+strings.Join(waitsFor, ", ")) {
			m.t.Errorf("%s with an eviction policy: %v, %q", command, err, stderr)
		}
	}
	for _, command := range []string{"group create", "ns update tenant --cluster-mode on"} {
		if _, stderr, err := at.CLI(strings.Fields(command)...); err == nil || !strings.Contains(stderr, "it waits for "+strings.Join(waitsFor, ", ")) {
			m.t.Errorf("%s: %v, %q", command, err, stderr)
		}
	}
	// This may warn about a data node that is down.
	if _, stderr, err := at.CLI("ns", "update", "tenant", "--eviction", "noeviction"); err != nil {
		m.t.Errorf("the default policy needs no upgrade: %v, %q", err, stderr)
	}
	for i, d := range m.data {
		for _, write := range format3Writes() {
			var err error
			cluster.WaitFor(m.t, func() bool {
				_, err = d.Do(m.t.Context(), m.token, write...)
				return !betweenPrimaries(err)
			})
			if err == nil || !strings.Contains(err.Error(), "every node of the cluster runs this version") && !strings.HasPrefix(err.Error(), "ERR unknown command") {
				m.t.Errorf("%s on data-%d, before all nodes know the type: %v", write[0], i, err)
			}
		}
	}
}

// offersFormat3 checks that they work through every data node once the upgrade is complete.
func (m *mixed) offersFormat3() {
	m.t.Helper()
	const keysMax = 100
	token := m.create(m.meta[0], "cache").Token.Secret
	m.meta[0].MustCLI("ns", "update", "cache", "--eviction", "allkeys-lru", "--limit", fmt.Sprint("keys=", keysMax), "--wait", "60s")
	for i, d := range m.data {
		c := d.Redis(token)
		for key := range 3 * keysMax {
			if err := c.Set(m.t.Context(), fmt.Sprint(i, ":", key), "v", 0).Err(); err != nil {
				m.t.Fatalf("a write to a full cache through data-%d: %v", i, err)
			}
		}
		d.RetryUntil("having evicted", func(ctx context.Context) error {
			keys, err := c.DBSize(ctx).Result()
			if err == nil && (keys == 0 || keys > keysMax) {
				err = fmt.Errorf("the cache has %d keys", keys)
			}
			return err
		})
		for _, write := range format3Writes() {
			if _, err := d.Do(m.t.Context(), m.token, write...); err != nil {
				m.t.Errorf("%s on data-%d: %v", write[0], i, err)
			}
		}
	}
	// The upgraded cluster is group 1, and can get a second group.
	admin := m.meta[0].Admin()
	tenant, err := admin.Namespace(m.t.Context(), "tenant")
	cluster.Must(m.t, err)
	second, err := admin.CreateGroup(m.t.Context(), adminapi.CreateGroup{})
	cluster.Must(m.t, err)
	if tenant.Group != 1 || second.Group.ID != 2 {
		m.t.Errorf("the tenant is in group %d, and the new group is %d", tenant.Group, second.Group.ID)
	}
}
