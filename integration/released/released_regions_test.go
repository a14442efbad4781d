package released

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// revokedInTheEast is a token that the region east revokes without contact with the west.
const revokedInTheEast = "a-token-that-the-east-revokes"

// startRegions starts one server in each of two regions, whose name is also its id. East must be the active one. With the cluster secret,
// a node replaces its recorded certificate once that has expired.
func startRegions(t *testing.T, program, dir string) (east, west *cluster.Process) {
	t.Helper()
	prepare := func(name string, args ...string) *cluster.Process {
		p := serverIn(t, program, filepath.Join(dir, name), args...)
		p.Args = append(p.Args, "--node-id", name, "--region", name, "--zone", name+"-a", "--cluster-secret", cluster.DeclaredSecret, "--timeout-scale", "3")
		p.TokenDir = filepath.Join(dir, "east")
		return p
	}
	east = prepare("east", "--bootstrap-expect", "1")
	west = prepare("west")
	for _, p := range []*cluster.Process{east, west} {
		p.Args = append(p.Args, "--join", east.ClusterAddr)
		sound(p)
		p.Restart()
	}
	awaitStandby(east)
	return east, west
}

func regionOf(p *cluster.Process) string { return cluster.FlagValue(p.Args, "--region") }

// awaitStandby waits until a server's region is active, and the other one follows it.
func awaitStandby(active *cluster.Process) {
	active.T.Helper()
	follows := func(r adminapi.Region) bool {
		if r.Role != adminapi.RegionStandby || len(r.SilentNodes) > 0 {
			return false
		}
		return r.LagMs != nil && r.Groups[0].State == adminapi.RegionGroupFollowing
	}
	admin := active.Admin()
	active.RetryUntil("followed by a standby", func(ctx context.Context) error {
		list, err := admin.Regions(ctx)
		if err == nil && (list.Active != regionOf(active) || !slices.ContainsFunc(list.Regions, follows)) {
			return fmt.Errorf("the regions are %+v", list)
		}
		return err
	})
}

func switchTo(p *cluster.Process) {
	p.T.Helper()
	runUntilAccepted(p, "region switch "+regionOf(p))
	awaitStandby(p)
}

// writeRegions makes the data directories of two regions after a promotion, a failback and a switch back. The regions take turns to
// run, as if their link were cut, so that the east has lost writes from before and after the recorded moment.
func writeRegions(t *testing.T, _ release, old, out string) {
	dir := filepath.Join(out, "regions")
	east, west := startRegions(t, old, dir)
	createNamespace(east, "acme")
	token := east.CreateToken("acme", revokedInTheEast)
	mustDo(east, "acme", "MSET", "k", "common", "common", 1)
	awaitValue(west, "acme", "k", "common")
	awaitScheduledSave(t, east)
	awaitScheduledSave(t, west)

	west.Stop()
	mustDo(east, "acme", "SET", "k", "lost")
	createNamespace(east, "lost")
	_, err := east.Admin().RevokeToken(t.Context(), "acme", token)
	cluster.Must(t, err)
	east.Kill()

	west.Start()
	awaitValue(west, "acme", "k", "common")
	runUntilAccepted(west, "region promote --accept-loss")
	mustDo(west, "acme", "MSET", "k", "promoted", "order", 1)
	recordMoment(t, dir)
	mustDo(west, "acme", "SET", "order", 2)
	west.Stop()

	east.Restart()
	mustDo(east, "acme", "SET", "later", "lost")
	west.Restart()
	awaitValue(east, "acme", "k", "promoted")
	switchTo(east)
	mustDo(east, "acme", "SET", "after", "the switch")
	awaitValue(west, "acme", "after", "the switch")
	west.Stop()
	east.Stop()
}

// openRegions reads both regions and what the promotion has lost. It then switches regions, and restores a lost write.
func openRegions(t *testing.T, _ release, program, dir string) []string {
	east, west := startRegions(t, program, dir)
	keys := keysIn(t, east, "acme")
	if copied := keysIn(t, west, "acme"); !slices.Equal(copied, keys) {
		t.Errorf("the standby has %q, and the active region %q", copied, keys)
	}
	lines := responsesOf(t, west, "/v1/audit", "/v1/regions/lost-changes")
	lost, err := east.Admin().LostWritesWithValues(t.Context(), "east", "acme", "", 100)
	cluster.Must(t, err)
	for _, key := range lost.Keys {
		lines = append(lines, fmt.Sprintf("lost %s = %s", key.Key, key.Value))
	}
	for _, p := range []*cluster.Process{east, west} {
		if _, err := p.Do(t.Context(), revokedInTheEast, "GET", "k"); !redis.HasErrorPrefix(err, "WRONGPASS") {
			t.Errorf("the revoked token in the %s: %v", regionOf(p), err)
		}
	}

	if program == "" {
		awaitNewestFormat(west)
	}
	switchTo(west)
	runUntilAccepted(west, "lost restore east --namespace acme --overwrite")
	awaitValue(east, "acme", "later", "lost")
	return append(lines, keys...)
}
