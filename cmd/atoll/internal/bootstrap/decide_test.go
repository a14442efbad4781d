package bootstrap

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// answersOf builds the answers of the peers a, b and c from one word each.
func answersOf(words string) (list []answer) {
	for i, word := range strings.Fields(words) {
		id := string(rune('a' + i))
		a := answer{addr: id, BootstrapResponse: &atollpb.BootstrapResponse{NodeId: id, ProcessId: id, Expect: 3, Peers: []string{"a", "b", "c"}}}
		switch word {
		case "empty":
		case "down":
			a = answer{addr: id, err: errors.New("no such host")}
		case "secret":
			a = answer{addr: id, err: mtls.ErrOtherSecret}
		case "expect5":
			a.Expect = 5
		case "X5":
			a.ClusterId, a.Expect = "X", 5
		case "expect0":
			a.Expect = 0
		case "standby":
			a.Expect = 0
			a.Region = "west"
		case "west":
			a.Region = "west"
		case "list":
			a.Peers = []string{"b", "d", "e"}
		case "alias":
			a.NodeId, a.ProcessId = "a", "a"
		case "twin":
			a.ProcessId = "another process"
		default:
			a.ClusterId = word
		}
		list = append(list, a)
	}
	return list
}

func (d decision) String() string {
	switch {
	case d.found:
		return "found"
	case d.fatal != nil:
		return "exit: " + d.fatal.Error()
	case d.wait != nil:
		return "wait: " + d.wait.Error()
	}
	return "join " + strings.Join(d.members, ",")
}

func TestDecide(t *testing.T) {
	for _, c := range []struct{ node, cluster, answers, verb, detail string }{
		{"a", "", "empty empty empty", "found", ""},
		{"b", "", "empty empty empty", "wait", `node "a" at a is about to create`},
		{"a", "", "empty down down", "wait", "b: no such host; c: no such host"},
		{"a", "", "empty empty down", "wait", "c: no such host"},
		{"a", "", "empty empty X", "join c", ""},
		{"a", "", "empty down X", "join c", ""},
		{"a", "", "empty X X", "join b,c", ""},
		{"a", "", "empty X Y", "wait", "more than one cluster"},
		{"a", "", "empty secret X", "join c", ""},
		{"a", "", "empty secret empty", "wait", "b: the other node has a different cluster-secret"},
		{"a", "", "empty secret secret", "exit", "cluster-secret"},
		{"a", "", "empty empty expect5", "wait", "its bootstrap-expect is 5, and this node's is 3"},
		{"a", "", "empty expect5 expect5", "exit", "bootstrap-expect"},
		{"a", "", "empty X5 X5", "join b,c", ""},
		{"a", "", "empty empty expect0", "wait", "c has no bootstrap-expect"},
		{"a", "", "standby empty empty", "wait", `node "b" at b is about to create`},
		{"b", "", "standby empty empty", "found", ""},
		{"a", "", "standby standby standby", "wait", "a has no bootstrap-expect"},
		{"a", "", "west empty empty", "wait", "set it only in the region that is to be active"},
		{"a", "", "west west expect0", "wait", "c has no bootstrap-expect"},
		{"a", "", "west west west", "found", ""},
		{"a", "", "west down X", "join c", ""},
		{"a", "", "empty list empty", "wait", "its --join is b,d,e"},
		{"a", "", "empty alias empty", "wait", `a and b both have the node-id "a"`},
		{"a", "", "twin empty empty", "wait", "about to create"},
		{"a", "X", "X empty empty", "wait", "no other node in --join knows"},
		{"a", "X", "X X down", "join b", ""},
		{"a", "X", "X Y down", "wait", "more than one cluster"},
		{"a", "X", "X Y Y", "exit", "--data-dir: the directory belongs to cluster X"},
		{"data", "X", "empty empty empty", "wait", "no other node in --join knows"},
	} {
		s := self{processID: c.node, clusterID: c.cluster, peers: []string{"a", "b", "c"}, expect: 3}
		got := s.decideNextStep(answersOf(c.answers)).String()
		if verb, detail, _ := strings.Cut(got, ": "); verb != c.verb || !strings.Contains(detail, c.detail) {
			t.Errorf("node %s of cluster %q hears %q: got %q, want %s with %q", c.node, c.cluster, c.answers, got, c.verb, c.detail)
		}
	}
}

// TestOneFounder lets each node decide, while names resolve to any node or not at all, and differently for each node.
// At most one may found a cluster, and none if any node has one.
func TestOneFounder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		words := rapid.SliceOfN(rapid.SampledFrom([]string{"empty", "empty", "empty", "X"}), 3, 3).Draw(t, "nodes")
		nodes, founders := answersOf(strings.Join(words, " ")+" down"), 0
		for _, node := range nodes[:3] {
			heard := rapid.Permutation(nodes[:3]).Draw(t, "resolved")
			if i := rapid.IntRange(0, 5).Draw(t, "stale"); i < 3 {
				heard[i] = rapid.SampledFrom(nodes).Draw(t, "instead")
			}
			if (self{processID: node.ProcessId, clusterID: node.ClusterId, peers: node.Peers, expect: 3}).decideNextStep(heard).found {
				founders++
			}
		}
		if founders > 1 || founders > 0 && strings.Contains(fmt.Sprint(words), "X") {
			t.Fatalf("%d nodes found a cluster", founders)
		}
	})
}
