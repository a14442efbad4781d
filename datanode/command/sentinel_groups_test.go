package command_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// TestSentinelPerGroup checks that a client with a token is told the group that owns its namespace, also after a
// failover there and after a move, and that other clients learn nothing of that group.
func TestSentinelPerGroup(t *testing.T) {
	b := commandtest.New(t)
	install := func(f *atollpb.ViewFrame) { b.Executor.HandleTopologyChanges(b.InstallView(t, f)) }
	install(withSecondGroup(exectest.GroupOf(101, nodeA, nodeA, nodeB), 2))
	client := func(secret string) *exectest.MemoryServer {
		c := exectest.ConnectFrom(t, b, "192.0.2.9:1", true)
		if secret != "" {
			same(t, c, "AUTH "+secret, "OK")
		}
		return c
	}
	a := client(commandtest.AReadSecret)
	same(t, a, "SENTINEL get-master-addr-by-name x", "array of 2\n  \"10.0.2.1\"\n  \"6379\"")
	if got := exectest.Answer(t, a, "SENTINEL", "replicas", "x").List; len(got) != 1 || got[0].List[3].Text != "10.0.2.2" || got[0].List[9].Text != "slave" {
		t.Errorf("replicas: %v", got)
	}
	if got := exectest.Answer(t, a, "SENTINEL", "sentinels", "x").List; len(got) != 2 || got[0].List[3].Text != "10.0.2.1" || got[1].List[3].Text != "10.0.2.2" {
		t.Errorf("sentinels: %v", got)
	}
	others := []*exectest.MemoryServer{client(""), client(commandtest.BWriteSecret)}
	for _, c := range others {
		same(t, c, "SENTINEL get-master-addr-by-name a", "array of 2\n  \"10.0.0.1\"\n  \"6379\"")
		exectest.Answer(t, c, "SUBSCRIBE", "+switch-master")
	}
	exectest.Answer(t, a, "SUBSCRIBE", "+switch-master")

	failedOver := withSecondGroup(exectest.GroupOf(102, nodeA, nodeA, nodeB), 2)
	failedOver.Groups[1].Primary, failedOver.Groups[1].Replicas = "r2", []string{"p2"}
	moved := withSecondGroup(exectest.GroupOf(103, nodeA, nodeA, nodeB), 1)
	moved.Groups[1] = failedOver.Groups[1]
	for _, step := range []struct {
		view *atollpb.ViewFrame
		want string
	}{
		{failedOver, "x 10.0.2.1 6379 10.0.2.2 6379"},
		{moved, "x 10.0.2.2 6379 10.0.0.1 6379"},
		{withSecondGroup(exectest.GroupOf(104, nodeA, nodeA, nodeB), 1), ""}, // The former owner fails over again.
	} {
		install(step.view)
		if got := heard(a.Session); !strings.Contains(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("revision %d: the namespace is told %q, want %q", step.view.GetRevision(), got, step.want)
		}
		for _, c := range others {
			if got := heard(c.Session); got != "" {
				t.Errorf("revision %d: another client is told %q", step.view.GetRevision(), got)
			}
		}
	}
}
