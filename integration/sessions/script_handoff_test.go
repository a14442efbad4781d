package sessions

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// scriptSite is a cluster of two groups, with namespaces that begin in the first.
type scriptSite struct {
	*cluster.Cluster
	t       *testing.T
	meta    *cluster.Process
	primary *cluster.Process   // Of the first group, at the start.
	others  []*cluster.Process // The other nodes of the first group.
	pools   []*scriptPool
}

func newScriptSite(t *testing.T, c *cluster.Cluster) *scriptSite {
	first := c.Groups[0]
	at := first.AwaitInSync()
	return &scriptSite{Cluster: c, t: t, meta: c.Metas[0], primary: first.Nodes[at], others: slices.Concat(first.Nodes[:at], first.Nodes[at+1:])}
}

func startScriptSite(t *testing.T) *scriptSite {
	return newScriptSite(t, cluster.Start(t, cluster.Shape{Groups: []int{3, 2}}))
}

func (s *scriptSite) switchOver(p *cluster.Process) {
	s.meta.SwitchOverWithRetries(cluster.FlagValue(p.Args, "--node-id"))
}

func (s *scriptSite) moveAll(group int) {
	for _, pool := range s.pools {
		s.meta.MustCLI("ns", "move", pool.name, "--to", strconv.Itoa(group))
	}
}

func (s *scriptSite) splitAll(shards int, groups ...uint32) {
	for _, pool := range s.pools {
		s.meta.Reshard(pool.name, shards, groups...)
	}
}

// scriptPool is an application's connections to one address, in a namespace of its own.
type scriptPool struct {
	t                 *testing.T
	name, addr, token string
	loader, sibling   cluster.Session
}

func (s *scriptSite) addPool(name, addr string) *scriptPool {
	pool := &scriptPool{t: s.t, name: name, addr: addr, token: s.Groups[0].CreateNamespace(name)}
	pool.loader = pool.connect()
	pool.sibling = pool.connect()
	s.pools = append(s.pools, pool)
	return pool
}

func (p *scriptPool) connect() cluster.Session {
	return cluster.OpenSession(p.t, &cluster.Process{RESPAddr: p.addr}, p.token)
}

// source returns a script that only this pool has. It writes, and returns its label.
func (p *scriptPool) source(label string) string {
	return fmt.Sprintf("redis.call('incr', KEYS[1]) return '%s' -- %s", label, p.name)
}

func (p *scriptPool) sha(label string) string {
	return fmt.Sprintf("%x", sha1.Sum([]byte(p.source(label)))) //nolint:gosec // As above.
}

func (p *scriptPool) load(s cluster.Session, label string) {
	s.Expect("SCRIPT LOAD "+strconv.Quote(p.source(label)), p.sha(label))
}

// expectCall calls a script in two transactions, whose keys are in different halves of the slots.
func (p *scriptPool) expectCall(s cluster.Session, label, want string) {
	p.t.Helper()
	for _, tag := range []string{"{a}", "{b}"} {
		s.SendInline("MULTI\r\nSET " + tag + "paid 1\r\nEVALSHA " + p.sha(label) + " 1 " + tag + "orders\r\nEXEC\r\n")
		s.RequireNext("OK", "QUEUED", "QUEUED")
		if got := s.Next(); !strings.HasPrefix(got, "OK "+want) {
			p.t.Errorf("%s: the script %q: got %q, want %q", p.name, label, got, want)
		}
	}
}

// scriptChange changes the node that executes a namespace's commands.
type scriptChange struct {
	first, second func(*scriptSite)
	regions       bool // The cluster has a standby region.
	stopsPrimary  bool
}

func scriptChanges() map[string]scriptChange {
	return map[string]scriptChange{
		"move": {first: func(s *scriptSite) { s.moveAll(2) }, second: func(s *scriptSite) { s.moveAll(1) }},
		"switchover": {
			first: func(s *scriptSite) { s.switchOver(s.others[0]) }, second: func(s *scriptSite) { s.switchOver(s.primary) },
		},
		"split away":     {first: func(s *scriptSite) { s.splitAll(2, 2) }, second: func(s *scriptSite) { s.splitAll(4, 1) }},
		"split in place": {first: func(s *scriptSite) { s.splitAll(2, 1, 2) }, second: func(s *scriptSite) { s.switchOver(s.others[1]) }},
		"drain": {
			first:  func(s *scriptSite) { s.moveAll(2) },
			second: func(s *scriptSite) { s.meta.MustCLI("group", "evacuate", "2") },
		},
		"shutdown": {stopsPrimary: true, first: func(s *scriptSite) { s.primary.Stop() }, second: func(s *scriptSite) { s.moveAll(2) }},
		"several in a row": {
			first: func(s *scriptSite) {
				s.switchOver(s.others[0])
				s.switchOver(s.others[1])
				s.moveAll(2)
			},
			second: func(s *scriptSite) {
				s.moveAll(1)
				s.switchOver(s.primary)
			},
		},
		"restore in place": {first: (*scriptSite).restoreAll, second: (*scriptSite).restoreAll},
		"region switch": {
			regions: true,
			first:   func(s *scriptSite) { s.switchRegion("west") },
			second:  func(s *scriptSite) { s.switchRegion("east") },
		},
	}
}

func (s *scriptSite) switchRegion(name string) {
	if _, stderr, err := s.meta.CLI("region", "switch", name); err != nil {
		s.t.Fatalf("switch to %s: %v\n%s", name, err, stderr)
	}
}

func (s *scriptSite) restoreAll() {
	s.primary.WaitLog("made a scheduled save")
	at := cluster.MomentBetween().Format(time.RFC3339Nano)
	for _, pool := range s.pools {
		s.meta.MustCLI("ns", "restore", pool.name, "--at", at)
	}
}

// On every route, all connections of a pool keep the scripts that one of them has loaded, and none that one has flushed.
func TestScriptsFollowTheirNamespace(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for name, change := range scriptChanges() {
		t.Run(name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "move")
			t.Parallel()
			simulation.Run(t, func(t *testing.T) { testScriptChange(t, change) })
		})
	}
}

func testScriptChange(t *testing.T, change scriptChange) {
	var s *scriptSite
	if change.regions {
		regions := cluster.StartRegions(t, cluster.Shape{Groups: []int{2, 2}})
		s = newScriptSite(t, regions.Cluster)
		s.addPool("standby", regions.West.Groups[0][1].RESPAddr)
	} else {
		s = startScriptSite(t)
	}
	for i, node := range slices.Concat(s.Groups[0].Nodes, s.Groups[1].Nodes) {
		if node != s.primary || !change.stopsPrimary {
			s.addPool(fmt.Sprint("direct-", i), node.RESPAddr)
			s.addPool(fmt.Sprint("balanced-", i), node.BalancerAddr)
		}
	}
	idle := make(map[*scriptPool]cluster.Session) // These sleep through both changes.
	for _, pool := range s.pools {
		idle[pool] = pool.connect()
		pool.load(pool.loader, "loaded")
		pool.loader.Expect("EVAL "+strconv.Quote(pool.source("sent"))+" 1 k", "sent")
	}
	change.first(s)
	for i, pool := range s.pools {
		for _, session := range []cluster.Session{pool.connect(), pool.sibling, pool.loader} {
			pool.expectCall(session, "loaded", "loaded")
			pool.expectCall(session, "sent", "sent")
		}
		neighbour := s.pools[(i+1)%len(s.pools)]
		pool.sibling.Expect("SCRIPT EXISTS "+neighbour.sha("loaded"), "0", "SCRIPT FLUSH", "OK")
		pool.load(pool.sibling, "later")
		pool.sibling.Close()
	}
	change.second(s)
	for _, pool := range s.pools {
		for _, session := range []cluster.Session{pool.connect(), idle[pool], pool.loader} {
			pool.expectCall(session, "later", "later")
			pool.expectCall(session, "loaded", "-NOSCRIPT")
			pool.expectCall(session, "sent", "-NOSCRIPT")
		}
	}
}

// After a switchover, a proxy's old connections are on the former primary, and its new ones on the successor.
func TestScriptsLoadedAfterSwitchover(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := startScriptSite(t)
		pool := s.addPool("proxied", s.Groups[1].Nodes[0].RESPAddr)
		s.switchOver(s.others[0])
		s.Groups[0].AwaitInSync()
		added := pool.connect()
		pool.load(added, "new")
		pool.expectCall(pool.sibling, "new", "new")
		pool.load(pool.loader, "old")
		pool.expectCall(added, "old", "old")
	})
}

// One connection keeps loading new scripts, and another calls each of them at once.
func TestScriptsLoadedDuringChanges(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := startScriptSite(t)
		s.addPool("balanced", s.others[1].BalancerAddr)
		s.addPool("replica", s.others[1].RESPAddr)
		s.addPool("proxied", s.Groups[1].Nodes[1].RESPAddr)
		var stopped atomic.Bool
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stopped.Store(true)
		for _, pool := range s.pools {
			clients.Go(func() {
				for i := 0; !stopped.Load(); i++ {
					label := fmt.Sprint("script-", i)
					pool.load(pool.loader, label)
					pool.sibling.Expect("EVALSHA "+pool.sha(label)+" 1 k", label)
					cluster.Pace()
				}
			})
		}
		s.switchOver(s.others[0])
		s.moveAll(2)
		s.moveAll(1)
		s.switchOver(s.primary)
		s.splitAll(2, 2)
	})
}

// No session carries these scripts: their clients have gone, or are in cluster mode.
func TestScriptsFollowWithoutSessions(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := startScriptSite(t)
		for _, name := range []string{"plain", "cluster"} {
			token := s.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Group: 1, ClusterMode: name == "cluster"})
			pool := &scriptPool{t: t, name: name, addr: s.primary.RESPAddr, token: token}
			s.pools = append(s.pools, pool)
			session := pool.connect()
			pool.load(session, "loaded")
			session.Close()
		}
		time.Sleep(time.Minute) // The idle namespaces are packed.
		s.primary.Stop()
		s.moveAll(2)
		for _, pool := range s.pools {
			pool.addr = s.Groups[1].Primary().RESPAddr
			pool.expectCall(pool.connect(), "loaded", "loaded")
		}
	})
}

func TestLostScriptsCloseConnections(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for name, test := range map[string]func(*scriptSite){
		"crash": func(s *scriptSite) {
			lost := []*scriptPool{s.addPool("balanced", s.others[0].BalancerAddr), s.addPool("proxied", s.Groups[1].Nodes[0].RESPAddr)}
			kept := s.addPool("replica", s.others[0].RESPAddr)
			for _, pool := range s.pools {
				pool.load(pool.loader, "loaded")
			}
			s.Groups[0].KillPrimary(s.Groups[0].AwaitInSync())
			for _, pool := range lost {
				pool.loader.ExpectClosed()
				pool.sibling.ExpectClosed()
			}
			kept.expectCall(kept.sibling, "loaded", "loaded")
		},
		"crash after a move": func(s *scriptSite) {
			pool := s.addPool("idle", s.primary.RESPAddr)
			pool.load(pool.loader, "loaded")
			s.moveAll(2)
			pool.connect().Await("INFO clients", "connected_clients:3")
			s.Groups[1].Primary().Kill()
			pool.loader.ExpectClosed()
			pool.sibling.ExpectClosed()
		},
		"unreachable": testUnreachableScripts,
		"flush and crash": func(s *scriptSite) {
			pool := s.addPool("flushed", s.primary.BalancerAddr)
			pool.load(pool.loader, "loaded")
			s.switchOver(s.others[0])
			pool.loader.Expect("SCRIPT FLUSH", "OK")
			cluster.OpenSession(s.t, s.primary, pool.token).Await("SCRIPT EXISTS "+pool.sha("loaded"), "0")
			s.Groups[0].KillPrimary(s.Groups[0].AwaitInSync())
			pool.expectCall(pool.connect(), "loaded", "-NOSCRIPT")
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "crash")
			t.Parallel()
			simulation.Run(t, func(t *testing.T) { test(startScriptSite(t)) })
		})
	}
}

// The new owner cannot connect to the replica that has the sessions' scripts.
func testUnreachableScripts(s *scriptSite) {
	replica := s.others[0]
	loads, sends, without := s.addPool("loads", replica.RESPAddr), s.addPool("sends", replica.RESPAddr), s.addPool("without", replica.RESPAddr)
	loads.load(loads.loader, "loaded")
	sends.loader.Expect("EVAL_RO "+strconv.Quote(sends.source("sent"))+" 1 k", "not allowed") // Only the replica caches it.
	s.Groups[1].Primary().LinkTo(replica).Set(machinetest.Hangs)
	s.moveAll(2)
	loads.loader.ExpectClosed()
	loads.sibling.ExpectClosed()
	again := loads.connect()
	loads.load(again, "loaded")
	loads.expectCall(again, "loaded", "loaded")

	sends.loader.SendInline("MULTI\r\nSET paid 1\r\nEVALSHA " + sends.sha("sent") + " 1 orders\r\n")
	sends.loader.RequireNext("OK", "QUEUED", "QUEUED")
	sends.loader.Expect("EXEC", "-EXECABORT Transaction discarded because of: NOSCRIPT")
	sends.loader.ExpectClosed()
	sends.sibling.Expect("EXISTS paid", "0", "EVAL return(7) 0", "7", "PING", "PONG")
	without.expectCall(without.loader, "unknown", "-NOSCRIPT")
	without.loader.Expect("PING", "PONG")
}
