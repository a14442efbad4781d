package faults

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
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// increments is the number of durable writes that the older copies lack.
const increments = 20

// scenario is a cluster of one group for a test with a fixed course.
type scenario struct {
	*testbed
	data []*node // The first primary, and then its replicas.
}

// runScenario runs body in a simulation of its own. Only the long tier runs a scenario that is not a sample.
func runScenario(t *testing.T, name string, l layout, sample bool, body func(*scenario)) {
	t.Run(name, func(t *testing.T) {
		sizetest.MediumOrLong(t)
		if !sample && !sizetest.Long(t) {
			t.Skip("only in the long tier")
		}
		t.Parallel()
		simulation.Run(t, func(t *testing.T) {
			s := &scenario{testbed: startTestbed(t, schedule{layout: l, groups: 1})}
			primary, _ := s.primaryAndLeader(1)
			s.data = []*node{primary}
			for _, n := range s.nodes {
				if n.group != 0 && n != primary {
					s.data = append(s.data, n)
				}
			}
			body(s)
		})
	})
}

// do sends one command of a tenant.
func (s *scenario) do(n *node, tenant workload.Durability, args ...any) (string, error) {
	reply, err := n.Do(s.t.Context(), s.load.Tenants[tenant].Token, args...)
	return fmt.Sprint(reply), err
}

// awaitProblem waits until status has a problem whose code, subject and summary match an expression.
func (s *scenario) awaitProblem(expression string) (found adminapi.ClusterProblem) {
	s.t.Helper()
	cluster.Must(s.t, s.admin.Retry(honestyBound, func(ctx context.Context, client *adminapi.Client) error {
		diagnosis, err := client.Problems(ctx)
		if err != nil {
			return err
		}
		for _, found = range diagnosis.Problems {
			if regexp.MustCompile(expression).MatchString(found.Code + " " + found.Subject + ": " + found.Summary) {
				return nil
			}
		}
		return fmt.Errorf("status lacks %q: %v", expression, diagnosis.Problems)
	}))
	return found
}

// runAdvice runs the forced failover that a problem recommends.
func (s *scenario) runAdvice(action string) {
	s.t.Helper()
	_, leader := s.primaryAndLeader(1)
	command := regexp.MustCompile(`group set-primary [^;]*`).FindString(action)
	if _, stderr, err := leader.CLI(strings.Fields(command)...); err != nil {
		s.t.Fatalf("atoll %s: %v: %s", command, err, stderr)
	}
}

// loseIncrements increments a durable counter, stops all data nodes, and gives the older ones a copy from before the increments.
func (s *scenario) loseIncrements(count int, stop func(*node), older ...*node) {
	time.Sleep(leadIn)
	for _, n := range older {
		n.olderFiles = s.t.TempDir()
		n.CopyFiles(n.olderFiles)
	}
	for range count {
		_, err := s.do(s.data[0], workload.Durable, "INCR", "counter")
		cluster.Must(s.t, err)
	}
	time.Sleep(briefTime)
	for _, n := range slices.Backward(s.data) {
		stop(n)
	}
	for _, n := range older {
		n.restoreFiles()
	}
}

// requireCounter waits until the group accepts durable writes, and checks the counter through a write.
func (s *scenario) requireCounter(via *node, want int) {
	s.t.Helper()
	var got string
	cluster.Must(s.t, workload.Within(writeBound, func() (err error) {
		got, err = s.do(via, workload.Durable, "INCRBY", "counter", 0)
		return err
	}))
	if got != fmt.Sprint(want) {
		s.t.Fatalf("the counter is %s, want %d", got, want)
	}
}

func (s *scenario) requireNoWrites(nodes ...*node) {
	s.t.Helper()
	for _, n := range nodes {
		if _, err := s.do(n, workload.Async, "SET", "early", 1); err == nil {
			s.t.Fatalf("%s has accepted a write", n.id)
		}
	}
}

// TestOneOlderDisk starts the node with the older disk first, and the others one by one.
func TestOneOlderDisk(t *testing.T) {
	for _, l := range []layout{separateNodes, servers} {
		for _, order := range [][3]int{{0, 1, 2}, {1, 0, 2}, {1, 2, 0}} {
			for rebooted := range 1 << groupSize { // One bit for each node, in the order of their starts.
				sample := l == separateNodes && order[0] == 0 && (rebooted == 0 || rebooted == 0b110) || l == servers && order[2] == 0 && rebooted == 0
				runScenario(t, fmt.Sprintf("%s,order%d%d%d,rebooted%03b", l, order[0], order[1], order[2], rebooted), l, sample, func(s *scenario) {
					nodes := []*node{s.data[order[0]], s.data[order[1]], s.data[order[2]]}
					s.loseIncrements(increments, func(n *node) {
						if rebooted>>slices.Index(nodes, n)&1 == 1 {
							n.CutPower()
						} else {
							n.Kill()
						}
					}, nodes[0])
					nodes[0].Start()
					time.Sleep(3 * workload.FailoverAfter)
					s.requireNoWrites(nodes[0])
					nodes[1].Start()
					if rebooted&0b011 == 0 {
						s.requireCounter(nodes[0], increments)
					} else {
						s.awaitProblem("no_primary .*start .*" + nodes[2].id)
					}
					nodes[2].Start()
					s.requireCounter(nodes[0], increments)
					cluster.Must(s.t, s.awaitHealth())
				})
			}
		}
	}
}

// TestBestLogJoinsLate lets the metadata leader reach the node with the longest log before that node has joined. The third stays down.
func TestBestLogJoinsLate(t *testing.T) {
	runScenario(t, "replica", separateNodes, true, func(s *scenario) {
		s.loseIncrements(increments, (*node).Kill, s.data[0])
		setLinks := func(manner machinetest.Manner) {
			for _, n := range s.nodes {
				if n.Kind == "meta" {
					s.data[1].LinkTo(n.Process).Set(manner)
				}
			}
		}
		setLinks(machinetest.Refuses)
		s.data[0].Start()
		s.data[1].Start()
		time.Sleep(2 * workload.FailoverAfter)
		setLinks(machinetest.Works)
		s.requireCounter(s.data[0], increments)
	})
}

// TestTwoOlderDisks lets two older nodes serve before the third returns.
func TestTwoOlderDisks(t *testing.T) {
	for _, tt := range []struct {
		name           string
		witness, count int
		reboot, giveUp bool
	}{
		{name: "replica", witness: 2, count: increments},
		{name: "primary", witness: 0, count: increments},
		{name: "one-write", witness: 2, count: 1},
		{name: "rebooted", witness: 2, count: increments, reboot: true},
		{name: "given-up", witness: 2, count: increments, giveUp: true},
	} {
		runScenario(t, tt.name, separateNodes, tt.name == "replica" || tt.reboot, func(s *scenario) {
			witness := s.data[tt.witness]
			older := slices.Delete(slices.Clone(s.data), tt.witness, tt.witness+1)
			s.loseIncrements(tt.count, func(n *node) {
				if !tt.reboot {
					n.Kill()
					return
				}
				n.CutPower()
				time.Sleep(workload.FailoverAfter) // The witness leaves the in-sync set.
			}, older...)
			for _, n := range older {
				n.Start()
			}
			s.requireCounter(older[0], 0)

			witness.Start()
			s.awaitProblem("newer_data .*" + witness.id)
			witness.Kill() // The group stays stopped without the witness, and under another metadata leader.
			primary, leader := s.primaryAndLeader(1)
			leader.Kill()
			leader.Start()
			time.Sleep(honestyBound)
			s.requireNoWrites(older...)
			witness.Start()
			time.Sleep(workload.FailoverAfter)

			action := s.awaitProblem("newer_data").Action
			if tt.giveUp {
				s.runAdvice(strings.Replace(action, witness.id, primary.id, 1))
				s.requireCounter(witness, 0)
				s.awaitProblem("lost_writes node " + witness.id)
			} else {
				s.runAdvice(action)
				s.requireCounter(older[0], tt.count)
			}
			cluster.Must(s.t, s.awaitHealth())
		})
	}
}

// TestOverrideTheWait follows the advice of status when only one node returns.
func TestOverrideTheWait(t *testing.T) {
	for i, name := range []string{"primary", "replica"} {
		runScenario(t, name, separateNodes, i == 0, func(s *scenario) {
			s.loseIncrements(increments, (*node).Kill)
			s.data[i].Start()
			time.Sleep(leadIn)
			if got, err := s.do(s.data[i], workload.Durable, "GET", "counter"); err == nil && got != fmt.Sprint(increments) {
				s.t.Errorf("the counter is read as %s", got)
			}
			list, err := s.data[i].Do(s.t.Context(), cluster.DeclaredAdminToken, "NAMESPACE", "GET", "*")
			if !strings.Contains(fmt.Sprint(list), "durable") {
				s.t.Errorf("the node lists the namespaces %v; error: %v", list, err)
			}
			s.runAdvice(s.awaitProblem("no_primary .*older copy: start one of .*" + s.data[2].id).Action)
			_, err = s.do(s.data[i], workload.Async, "SET", "alone", 1)
			cluster.Must(s.t, err)
			s.data[2].Start()
			s.requireCounter(s.data[i], increments)
		})
	}
}

// reuseIndexes gives the primary a disk from when it was the only node. It can't know better without the metadata service, which stays
// down, and writes more than the replicas have.
func reuseIndexes(t *testing.T) (g *cluster.Group, token string) {
	g = cluster.StartGroup(t, 1)
	token = g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "orders", Durability: "durable"})
	first := g.Nodes[0]
	increment := func(key string, count int) {
		for range count {
			_, err := first.Do(t.Context(), token, "INCR", key)
			cluster.Must(t, err)
		}
	}
	older := t.TempDir()
	first.CopyFiles(older)
	g.Join()
	g.Join()
	g.AwaitInSync()
	increment("counter", increments)
	g.Meta.Kill()
	first.Kill()
	first.RestoreFiles(older)
	first.Restart()
	increment("other", 2*increments)
	first.Kill() // The next process writes nothing, and must still distrust the log.
	first.Restart()
	return g, token
}

func TestOlderThanTheReplicas(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g, token := reuseIndexes(t)
		g.Meta.Start()
		time.Sleep(writeBound)
		g.AwaitInSync()
		if got, err := g.Nodes[1].Do(t.Context(), token, "INCR", "counter"); got != int64(increments+1) {
			t.Errorf("the counter is %v; error: %v", got, err)
		}
		g.Nodes[0].WaitLog("this node has writes that the cluster lost")
	})
}

// Both sides have acknowledged writes, and no running process vouches for either. So the operator must choose.
func TestOlderThanRestartedReplicas(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g, _ := reuseIndexes(t)
		requireStatus := func(text string) {
			time.Sleep(honestyBound)
			if status, _, _ := g.Meta.CLI("status"); !strings.Contains(status, text) {
				t.Errorf("status lacks %q:\n%s", text, status)
			}
		}
		g.Nodes[1].Kill()
		g.Nodes[2].Kill()
		g.Meta.Start()
		requireStatus("has written to a disk that may be an older copy")
		g.Nodes[1].Start()
		g.Nodes[2].Start()
		requireStatus("newer_data")
	})
}
