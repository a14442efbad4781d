package regions

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const standbyRoundTrip = 80 * time.Millisecond

// awaitReplyMatch repeats a command until its reply matches the pattern.
func awaitReplyMatch(p *cluster.Process, token, pattern string, args ...any) {
	p.T.Helper()
	want := regexp.MustCompile(pattern)
	p.RetryUntil("answering with "+pattern, func(ctx context.Context) error {
		reply, err := p.Do(ctx, token, args...)
		if err == nil && !want.MatchString(fmt.Sprint(reply)) {
			return fmt.Errorf("%v returns %v", args, reply)
		}
		return err
	})
}

// expectReplyMatch runs a command once. Its reply or error must match the pattern.
func expectReplyMatch(p *cluster.Process, token, pattern string, args ...any) {
	p.T.Helper()
	reply, err := p.Do(p.T.Context(), token, args...)
	if err != nil {
		reply = err
	}
	if !regexp.MustCompile(pattern).MatchString(fmt.Sprint(reply)) {
		p.T.Errorf("%v on %s returns %v, want %s", args, p.Computer.Name, reply, pattern)
	}
}

// eastPrimaryIndex waits until all active nodes of the first group are in sync.
func eastPrimaryIndex(r *cluster.Regions) int {
	g := r.Groups[0]
	return g.Await("having its active nodes in sync", func(s adminapi.GroupStatus) bool { return len(s.InSync) == len(g.Nodes) })
}

func TestStandbyDelaysNothing(t *testing.T) {
	for _, size := range []int{1, 2} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := cluster.StartEast(t, cluster.Shape{Groups: []int{size}})
				r.West = r.DeclareRegion("far", cluster.Shape{Groups: []int{2}})
				r.Delay(standbyRoundTrip)
				r.West.Start()
				r.West.WaitReady()
				token := r.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Durability: "replicated"})
				primary := r.East.Data()[eastPrimaryIndex(r)]
				client := primary.Redis(token)
				value := strings.Repeat("x", 100<<10)
				for _, manner := range []machinetest.Manner{machinetest.Works, machinetest.Slow, machinetest.Hangs} {
					cluster.SetLinks(r.East.All(), r.West.All(), manner)
					for range 60 {
						began := time.Now()
						cluster.Must(t, client.Set(t.Context(), "key", value, 0).Err())
						cluster.Must(t, client.Publish(t.Context(), "channel", "message").Err())
						if took := time.Since(began); took > standbyRoundTrip/2 {
							t.Fatalf("link %v: a write took %s of simulated time", manner, took)
						}
						time.Sleep(100 * time.Millisecond)
					}
				}
				began := time.Now()
				r.East.Kill()
				r.East.Start()
				awaitReplyMatch(primary, token, "OK", "SET", "key", "after")
				if took := time.Since(began); took > 10*time.Second {
					t.Errorf("a restart without the standbys took %s of simulated time", took)
				}
				r.Heal()
				awaitReplyMatch(r.West.Data()[0], token, "after", "GETRANGE", "key", 0, 9)
			})
		})
	}
}

func TestStandbyIsHiddenFromActiveClients(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := cluster.StartRegions(t, cluster.Shape{Groups: []int{1}})
		plain := r.Metas[0].CreateNamespace("plain")
		slots := r.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: "slots", ClusterMode: true})
		primary, standby := r.East.Data()[0], r.West.Data()[0]
		admin := primary.AdminToken()
		host, port, _ := strings.Cut(standby.RESPAddr, ":")
		expectReplyMatch(primary, plain, "^0$", "WAIT", 1, 500)
		expectReplyMatch(primary, plain, ` 0\]$`, "WAITAOF", 0, 1, 500)
		expectReplyMatch(primary, plain, "connected_slaves:0", "INFO", "replication")
		expectReplyMatch(primary, plain, `^\[\]$`, "SENTINEL", "REPLICAS", "plain")
		expectReplyMatch(standby, plain, port, "SENTINEL", "REPLICAS", "plain")
		expectReplyMatch(primary, slots, "cluster_known_nodes:1", "CLUSTER", "INFO")
		expectReplyMatch(standby, slots, port+"@0 myself,slave ", "CLUSTER", "NODES")
		expectReplyMatch(primary, admin, "requires connected replicas", "FAILOVER")
		expectReplyMatch(primary, admin, "standby region", "FAILOVER", "TO", host, port)
	})
}

func TestStandbyServesWhileCut(t *testing.T) {
	for _, servers := range []bool{false, true} {
		t.Run(fmt.Sprint("servers=", servers), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := cluster.StartEast(t, cluster.Shape{Groups: []int{1}, Metas: 3, Servers: servers})
				primary, standby := r.East.Data()[eastPrimaryIndex(r)], r.West.Data()[0]
				admin := primary.AdminToken()
				tokens := map[string]string{}
				for _, name := range []string{"acme", "bravo", "cobalt"} {
					tokens[name] = r.Metas[0].CreateNamespace(name)
					expectReplyMatch(primary, tokens[name], "OK", "SET", "name", name)
				}
				checkFirstAnswers := func() {
					awaitReplyMatch(standby, admin, "", "DBSIZE")
					for name, token := range tokens {
						expectReplyMatch(standby, token, "^"+name+"$", "GET", "name")
						expectReplyMatch(standby, admin, name, "NAMESPACE", "GET", "*")
					}
				}
				checkLag := func(seconds string) {
					expectReplyMatch(primary, admin, `standby0:.*,lag=`+seconds+`\r`, "INFO", "replication")
					expectReplyMatch(standby, tokens["acme"], `standby_lag_seconds:`+seconds+`\r`, "INFO", "replication")
				}
				r.Delay(standbyRoundTrip)
				r.West.Start()
				checkFirstAnswers()
				r.West.WaitReady()
				time.Sleep(10 * time.Second)
				checkLag("0")

				r.Cut()
				time.Sleep(20 * time.Second)
				checkLag("20")
				r.West.Kill()
				r.West.Start()
				checkFirstAnswers()
				checkLag(`2\d`)

				r.Heal()
				awaitReplyMatch(standby, admin, "standby_lag_seconds:0", "INFO", "replication")
			})
		})
	}
}

func TestStandbyOutageNeedsNoFullSync(t *testing.T) {
	sizetest.LongOnly(t)
	simulation.Run(t, func(t *testing.T) {
		r := cluster.StartRegions(t, cluster.Shape{Groups: []int{2}, Args: []string{"--log-retain", "1MiB", "--log-segment", "1MiB", "--disk-reserve", "64MiB"}})
		r.Delay(standbyRoundTrip)
		token := r.Metas[0].CreateNamespace("acme")
		admin := r.Metas[0].AdminToken()
		standby := r.West.Data()[0]
		writeDuringOutage := func(mark string) {
			r.Cut()
			primary := r.East.Data()[eastPrimaryIndex(r)]
			for range 24 {
				expectReplyMatch(primary, token, "OK", "SET", "large", strings.Repeat("x", 512<<10))
			}
			expectReplyMatch(primary, token, "OK", "SET", "mark", mark)
			time.Sleep(30 * time.Second) // The streams end, and retention runs.
		}
		writeDuringOutage("first")
		successor := 1 - eastPrimaryIndex(r)
		primary := r.East.Data()[successor]
		primary.Kill()
		primary.Start()
		primary.WaitProbe("/readyz", "ok")
		time.Sleep(5 * time.Second)
		expectReplyMatch(r.East.Data()[1-successor], admin, "OK", "FAILOVER")
		awaitReplyMatch(primary, admin, `standby0:.*state=absent,lag=[34]\d`, "INFO", "replication")
		r.East.Kill()
		r.East.Start()
		r.East.WaitReady()
		time.Sleep(10 * time.Second)
		primary = r.East.Data()[eastPrimaryIndex(r)]
		r.Heal()
		awaitReplyMatch(standby, admin, "master_link_status:up", "INFO", "replication")
		began := time.Now()
		awaitReplyMatch(standby, token, "first", "GET", "mark")
		t.Logf("12 MiB took %s", time.Since(began))
		expectReplyMatch(primary, admin, "sync_full:0", "INFO", "stats")

		writeDuringOutage("second")
		primary.Computer.Disk.SetFreeBytes(96 << 20)
		awaitReplyMatch(primary, admin, "standby0:.*state=needs_full_sync", "INFO", "replication")
		expectReplyMatch(primary, token, "OK", "SET", "mark", "third")
		primary.Computer.Disk.SetUsedPercent(10)
		r.Heal()
		awaitReplyMatch(standby, token, "third", "GET", "mark")
	})
}

// A standby has entries that the only active node loses in a power cut. That must not halt the group.
func TestStandbyAheadAfterPowerCut(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := cluster.StartRegions(t, cluster.Shape{Groups: []int{1}})
		token := r.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Durability: "async"})
		primary, standby := r.East.Data()[0], r.West.Data()[0]
		for i := range 3 {
			expectReplyMatch(primary, token, "OK", "SET", "key", strings.Repeat("x", 100_000))
			awaitReplyMatch(standby, token, "^100000$", "STRLEN", "key")
			primary.CutPower()
			primary.Start()
			value := fmt.Sprint("after-", i)
			awaitReplyMatch(primary, token, "OK", "SET", "key", value)
			awaitReplyMatch(standby, token, value, "GETRANGE", "key", 0, 9)
		}
	})
}

func TestStandbyRemembersReachedTime(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := cluster.StartRegions(t, cluster.Shape{Groups: []int{1}})
		time.Sleep(time.Minute) // The last entry is now much older than the last heartbeat.
		r.East.Kill()
		lostAt := time.Now()
		time.Sleep(30 * time.Second)
		standby := r.West.Data()[0]
		standby.CutPower()
		standby.Start()
		awaitReplyMatch(standby, standby.AdminToken(), "", "DBSIZE")
		plan, err := r.West.Metas[0].Admin().PromoteRegion(t.Context(), adminapi.PromoteRegion{DryRun: true})
		cluster.Must(t, err)
		reached := plan.Groups[0].ReachedAt
		if reached == nil || reached.After(lostAt) || lostAt.Sub(*reached) > time.Second {
			t.Errorf("the standby has reached %v, and the primary was lost at %v: %+v", reached, lostAt, plan)
		}
	})
}

// The standby hears only from a primary that was replaced, and so lacks the successor's writes.
func TestStandbyOfDeposedPrimaryLags(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := cluster.StartRegions(t, cluster.Shape{Groups: []int{3}})
		deposed := r.East.Data()[eastPrimaryIndex(r)]
		admin := deposed.AdminToken()
		time.Sleep(10 * time.Second) // Failover is armed by now.
		others := slices.DeleteFunc(r.East.All(), func(p *cluster.Process) bool { return p == deposed })
		cluster.SetLinks(others, append(r.West.All(), deposed), machinetest.Hangs)
		awaitReplyMatch(others[1], admin, "OK", "SET", "key", "missed")
		missedAt := time.Now()
		time.Sleep(20 * time.Second)
		expectReplyMatch(r.West.Data()[0], admin, `standby_lag_seconds:[2-9]\d`, "INFO", "replication")

		r.East.Kill()
		time.Sleep(30 * time.Second)
		plan, err := r.West.Metas[0].Admin().PromoteRegion(t.Context(), adminapi.PromoteRegion{DryRun: true})
		cluster.Must(t, err)
		reached := plan.Groups[0].ReachedAt
		if reached == nil || reached.After(missedAt) {
			t.Errorf("the standby has reached %v, but lacks a write of %v", reached, missedAt)
		}
	})
}
