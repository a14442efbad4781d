package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// clusterSubscriber returns a session that has sent the commands, and reports whether the node has closed it.
func clusterSubscriber(t *testing.T, b *commandtest.Bench, lines ...string) (s *command.Session, closed func() bool) {
	t.Helper()
	ended := false
	s = b.Registry.Open(command.Peer{Remote: "192.0.2.1:1"}, 0, time.Now(), func() { ended = true })
	t.Cleanup(func() { b.Registry.Remove(s) })
	s.AllowHandoff()
	exectest.Expect(t, b, s, "AUTH "+commandtest.AWriteSecret, "+OK")
	for _, line := range lines {
		if got := b.Do(t, s, strings.Fields(line)...); got[0] == '-' {
			t.Fatalf("%s: %q", line, got)
		}
	}
	return s, func() bool { closing, _ := s.Closing(); return ended || closing }
}

func TestClusterModeChannelsOutsideShard(t *testing.T) {
	c, relayed := clusterNode(t, nodeA, 2), 0
	c.Bench.Node.OnPublish = func(*command.Message) { relayed++ }
	s, _ := clusterSubscriber(t, c.Bench, "SUBSCRIBE news", "PSUBSCRIBE n*")
	converse(t, c, otherPrimary, [][2]string{
		{"PUBLISH news one", "(integer) 2"}, {"MPUBLISH news a b", "(integer) 4"}, {"PUBSUB CHANNELS", "array of 1\n  \"news\""},
		{"MULTI", "OK"}, {"PUBLISH news two", "QUEUED"}, {"EXEC", "array of 1\n  (integer) 2"},
	})
	if got := heard(s); strings.Count(got, "one") != 2 || strings.Count(got, "two") != 2 || relayed != 4 {
		t.Errorf("%d messages were relayed, and the subscriber has heard %q", relayed, got)
	}
}

// Nodes of an earlier release relay nothing to other groups, so a subscriber there would hear nothing.
func TestClusterModeChannelsNeedTheFormatVersion(t *testing.T) {
	c, f := clusterNode(t, nodeA, 2), inClusterMode(withSecondGroup(exectest.GroupOf(102, nodeA, nodeA, nodeB), 2))
	f.Cluster.FormatVersion = feature.ClusterPubSub.Format() - 1
	c.Bench.InstallView(t, f)
	const moved = "(error) MOVED 0 " + nodeA
	converse(t, c, otherPrimary, [][2]string{{"SUBSCRIBE news", moved}, {"PUBLISH news m", moved}, {"PUBSUB NUMPAT", "(integer) 0"}})
}

// TestClusterModeSubscribersAtAChange checks which subscribers are closed when the namespace moves or leaves cluster mode.
func TestClusterModeSubscribersAtAChange(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, after uint32
		clusterMode   bool
		lines         []string
		closed        bool
	}{
		{"a move away", 1, 2, true, []string{"SUBSCRIBE news"}, false},
		{"a move away, subscribed in a transaction", 1, 2, true, []string{"MULTI", "PSUBSCRIBE n*", "EXEC"}, false},
		{"a move here", 2, 1, true, []string{"SUBSCRIBE news"}, false},
		{"a move away, with a shard channel", 1, 2, true, []string{"SUBSCRIBE news", "SSUBSCRIBE a"}, false},
		{"the mode ends in the owner", 1, 1, false, []string{"SUBSCRIBE news"}, false},
		{"the mode ends in another group", 2, 2, false, []string{"SUBSCRIBE news"}, true},
	} {
		b := clusterNode(t, nodeA, tt.before).Bench
		s, closed := clusterSubscriber(t, b, tt.lines...)
		f := withSecondGroup(exectest.GroupOf(102, nodeA, nodeA, nodeB), tt.after)
		if f.Namespaces[1].ClusterMode = tt.clusterMode; tt.before != tt.after {
			f.Namespaces[1].Placement = &atollpb.Placement{Owner: tt.after, PlacedBy: 102}
		}
		b.Executor.HandleNamespaceMoves(b.InstallView(t, f), nil, true)
		if !closed() {
			b.Do(t, s, "PING")
		}
		b.Executor.PublishLocally(&command.Message{Namespace: commandtest.AID, Channel: []byte("news"), Payload: []byte("later")})
		if got := heard(s); closed() != tt.closed || !tt.closed && (s.MustRelocate() || !strings.Contains(got, "later")) {
			t.Errorf("%s: closed is %v, and the subscriber has heard %q", tt.name, closed(), got)
		}
	}
}
