package sessions

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// hotKeysDuring calls work in the middle of a count. It relies on the simulation's clock.
func hotKeysDuring(t *testing.T, api *adminapi.Client, name string, duration time.Duration, work func()) (hot adminapi.HotKeys) {
	t.Helper()
	var err error
	var request sync.WaitGroup
	request.Go(func() { hot, err = api.HotKeys(t.Context(), name, duration) })
	time.Sleep(200 * time.Millisecond)
	work()
	request.Wait()
	cluster.Must(t, err)
	return hot
}

func TestHotKeysInCluster(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 2)
		sharded := newRoutedNamespace(t, groups, "sharded")
		plain := *sharded
		plain.name = "plain"
		plain.token = groups[0].CreateNamespace("plain")
		for _, n := range []*routedNamespace{sharded, &plain} {
			for _, group := range groups {
				for _, node := range group.Nodes {
					checkHotKeysThrough(n, node)
				}
			}
		}

		meta := groups[0].Meta
		moved := hotKeysDuring(t, meta.Admin(), "plain", 10*time.Second, func() { meta.MustCLI("ns", "move", "plain", "--to", "2") })
		if !strings.Contains(moved.Warning(), groups[1].IDs[0]+" began to serve") {
			t.Errorf("after a move: %+v", moved)
		}

		replica := 1 - groups[1].AwaitInSync()
		groups[1].Nodes[replica].Signal(syscall.SIGSTOP)
		defer groups[1].Nodes[replica].Signal(syscall.SIGCONT)
		for token, want := range map[string]string{meta.AdminToken(): "node " + groups[1].IDs[replica], sharded.token: "a data node"} {
			_, stderr, err := meta.CLI("ns", "hot-keys", "sharded", "--token", token)
			if cluster.ExitCode(err) != 5 || !strings.Contains(stderr, want+" is down") {
				t.Errorf("with a hanging replica: %v: %s", err, stderr)
			}
		}
	})
}

// checkHotKeysThrough checks that each command counts once, whether the node executes, forwards, routes or hands it off.
func checkHotKeysThrough(n *routedNamespace, node *cluster.Process) {
	s, blocked := cluster.OpenSession(n.t, node, n.token), cluster.OpenSession(n.t, node, n.token)
	hot := hotKeysDuring(n.t, n.meta.Admin(), n.name, 2*time.Second, func() {
		blocked.SendInline(n.tags.Replace("BLPOP {far}queue 0\r\n"))
		time.Sleep(200 * time.Millisecond)
		commands := []string{
			"SET {near}a 1", "SET {beside}a 1", "SET {far}a 1", "GET {far}a", "MGET {near}a {beside}a {far}a", "RPUSH {far}queue 1",
			"WATCH {far}multi", "MULTI", "INCR {far}multi", "GET {far}multi", "EXEC", "MULTI", "GET {near}multi", "EXEC",
			`EVAL "for i = 1, 3000 do redis.call('GET', KEYS[1]) end redis.call('INCR', KEYS[1] .. 2)" 1 {far}script`,
			"SELECT 5", "SET {far}a 1",
		}
		s.SendInline(n.tags.Replace(strings.Join(commands, "\r\n") + "\r\n"))
		for range commands {
			s.Next()
		}
		blocked.Next()
	})
	got, want := map[string]bool{}, map[string]bool{}
	for _, key := range hot.Keys {
		got[fmt.Sprintf("%d:%s=%d/%d", key.DB, key.Name.Text, key.Reads, key.Writes)] = true
	}
	for key := range strings.FieldsSeq("0:{near}a=1/1 0:{beside}a=1/1 0:{far}a=2/1 0:{far}queue=0/2 0:{far}multi=1/1 0:{near}multi=1/0 " +
		"0:{far}script=3000/0 0:{far}script2=0/1 5:{far}a=0/1") {
		want[n.tags.Replace(key)] = true
	}
	if !maps.Equal(got, want) || hot.Warning() != "" {
		n.t.Errorf("%s through %s: %s\ngot  %v\nwant %v", n.name, node.HTTPAddr, hot.Warning(), got, want)
	}
}
