package oracle

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/porttest"
)

// startRedis starts a redis-server at addr and returns a connection to it. The server exits when this process does, because cat returns
// when its pipe is closed.
func startRedis(t *testing.T, addr string, args ...string) compare.Conn {
	t.Helper()
	program := compare.Require(t, "redis-server")
	host, port, _ := net.SplitHostPort(addr)
	args = append(args, "--port", port, "--bind", host, "--dir", t.TempDir(), "--save", "")
	cmd := exec.Command("sh", append([]string{"-c", `"$0" "$@" >/dev/null & cat; kill $!; wait`, program}, args...)...)
	alive, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = alive.Close()
		_ = cmd.Wait()
	})
	var c net.Conn
	exectest.Eventually(t, "a server at "+addr, func() bool {
		c, err = net.Dial("tcp", addr)
		return err == nil
	})
	t.Cleanup(func() { _ = c.Close() })
	return compare.NewConn(c)
}

// sentinelOver starts a Sentinel that monitors the primary at the given address.
func sentinelOver(t *testing.T, primary string) compare.Conn {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "sentinel.conf")
	host, port, _ := net.SplitHostPort(primary)
	if err := os.WriteFile(conf, fmt.Appendf(nil, "sentinel monitor mymaster %s %s 2\n", host, port), 0o600); err != nil {
		t.Fatal(err)
	}
	return startRedis(t, porttest.Addr(t), conf, "--sentinel")
}

// made lists the fields whose values differ between servers, such as times and IDs.
var made = strings.Fields(`runid link-pending-commands last-ok-ping-reply last-ping-reply last-ping-sent link-refcount down-after-milliseconds info-refresh role-reported-time
	master-link-down-time slave-repl-offset last-hello-message voted-leader voted-leader-epoch`)

// masked returns a SENTINEL reply with * as the value of each field in made.
func masked(v compare.Value) compare.Value {
	v.List = slices.Clone(v.List)
	for i := range v.List {
		if i > 0 && v.List[i-1].Kind == '$' && slices.Contains(made, v.List[i-1].Text) {
			v.List[i].Text = "*"
		} else {
			v.List[i] = masked(v.List[i])
		}
	}
	return v
}

// TestOracleOfSentinel compares SENTINEL, ROLE, INFO replication and the errors of FAILOVER with a Redis deployment of a primary, a replica
// and two Sentinels.
func TestOracleOfSentinel(t *testing.T) {
	sizetest.LongOnly(t)
	primary, replica := porttest.Addr(t), porttest.Addr(t)
	redisPrimary := startRedis(t, primary)
	host, port, _ := net.SplitHostPort(primary)
	redisReplica := startRedis(t, replica, "--replicaof", host+" "+port)
	exectest.Eventually(t, "replica", func() bool { return strings.Contains(exectest.Answer(t, redisReplica, "ROLE").String(), "connected") })
	redis := sentinelOver(t, primary)
	sentinelOver(t, primary)
	exectest.Eventually(t, "second Sentinel", func() bool { return len(exectest.Answer(t, redis, "SENTINEL", "SENTINELS", "mymaster").List) == 1 })
	exectest.Eventually(t, "replica at the Sentinel", func() bool {
		list := exectest.Answer(t, redis, "SENTINEL", "REPLICAS", "mymaster").List
		return len(list) == 1 && strings.Contains(list[0].String(), `"ok"`)
	})

	b := commandtest.New(t)
	b.Node.OnFacts = func(f *command.Facts) {
		f.Followers = []command.FollowerFacts{{NodeID: "node at " + replica, RESPAddr: replica}}
		f.Roster = []*atollpb.RosterEntry{{NodeId: commandtest.NodeID, Serving: true}, {NodeId: "node at " + replica, Serving: true}}
	}
	b.InstallView(t, exectest.GroupOf(101, primary, primary, replica))
	atoll := exectest.ConnectFrom(t, b, "192.0.2.9:1", true)
	for _, hello := range []string{"2", "3"} {
		exectest.Answer(t, redis, "HELLO", hello)
		exectest.Answer(t, atoll, "HELLO", hello)
		for _, line := range []string{
			"SENTINEL MASTERS", "SENTINEL MASTER mymaster", "SENTINEL REPLICAS mymaster", "SENTINEL SLAVES mymaster", "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster",
			"SENTINEL", "SENTINEL foo", "SENTINEL MASTER", "SENTINEL MASTERS x", "SENTINEL REPLICAS", "ROLE", "PING", "CLIENT SETNAME x", "GET k", "SUBSCRIBE",
		} {
			want, got := masked(exectest.Answer(t, redis, strings.Fields(line)...)), masked(exectest.Answer(t, atoll, strings.Fields(line)...))
			if got.String() != want.String() {
				t.Errorf("%s in RESP%s: got\n%s\nwant\n%s", line, hello, got, want)
			}
		}
		want, got := exectest.Answer(t, redis, "SENTINEL", "SENTINELS", "mymaster"), exectest.Answer(t, atoll, "SENTINEL", "SENTINELS", "mymaster")
		if w, g := fieldNames(want.List[0]), fieldNames(got.List[0]); w != g {
			t.Errorf("SENTINEL SENTINELS in RESP%s has %s, want %s", hello, g, w)
		}
	}
	t.Run("roles", func(t *testing.T) { compareRoles(t, b, primary, redisPrimary, redisReplica) })
}

func fieldNames(v compare.Value) string {
	var names []string
	for i := 0; i < len(v.List); i += 2 {
		names = append(names, v.List[i].Text)
	}
	return strings.Join(names, " ")
}

// compareRoles compares the node as a primary, as a connected replica, and as a replica that has lost its primary.
func compareRoles(t *testing.T, b *commandtest.Bench, primary string, redisPrimary, redisReplica compare.Conn) {
	admin := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AdminSecret)}
	tenant := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AReadSecret)}
	check := func(state string, redis compare.Conn) {
		t.Helper()
		for who, atoll := range map[string]compare.Conn{"an admin": admin, "a tenant": tenant} {
			want, got := offsetless(exectest.Answer(t, redis, "ROLE")), offsetless(exectest.Answer(t, atoll, "ROLE"))
			if len(want.List) > 3 && want.List[3].Text == "connecting" { // once a second, Redis dials a lost primary again
				want.List[3].Text = "connect"
			}
			if got.String() != want.String() {
				t.Errorf("ROLE of %s for %s: got\n%s\nwant\n%s", state, who, got, want)
			}
			want, got = exectest.Answer(t, redis, "INFO", "replication"), exectest.Answer(t, atoll, "INFO", "replication")
			if w, g := infoShape(want.Text), infoShape(got.Text); g != w {
				t.Errorf("INFO replication of %s for %s: got\n%s\nwant\n%s", state, who, g, w)
			}
		}
	}
	check("a primary", redisPrimary)
	for _, line := range []string{
		"FAILOVER x", "FAILOVER TIMEOUT 0", "FAILOVER TIMEOUT x", "FAILOVER TIMEOUT", "FAILOVER FORCE", "FAILOVER TO h 1 FORCE", "FAILOVER TIMEOUT 1 FORCE", "FAILOVER TO h x",
		"FAILOVER TO h", "FAILOVER TIMEOUT 1 TIMEOUT 2", "FAILOVER FORCE FORCE", "FAILOVER ABORT TO h 1",
	} {
		if want, got := exectest.Answer(t, redisPrimary, strings.Fields(line)...).String(), exectest.Answer(t, admin, strings.Fields(line)...).String(); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
	up, facts := true, b.Node.OnFacts
	b.Node.OnFacts = func(f *command.Facts) { f.SourceUp, f.Followers = up, nil }
	b.Node.SetReplica(true)
	check("a replica", redisReplica)
	gone := porttest.Addr(t)
	host, port, _ := net.SplitHostPort(gone)
	exectest.Answer(t, redisReplica, "REPLICAOF", host, port)
	exectest.Eventually(t, "replica without its primary", func() bool { return strings.Contains(exectest.Answer(t, redisReplica, "ROLE").String(), `"connect"`) })
	up = false
	b.InstallView(t, exectest.GroupOf(102, primary, gone, primary))
	check("a replica that has lost its primary", redisReplica)
	b.Node.OnFacts = facts
}

// offsetless masks the offsets in a ROLE reply, except for -1, which means that there is no offset.
func offsetless(v compare.Value) compare.Value {
	v.List = slices.Clone(v.List)
	last := len(v.List) - 1
	switch {
	case v.List[0].Text == "slave" && v.List[last].Text != "-1":
		v.List[last].Text = "*"
	case v.List[0].Text == "master":
		v.List[1].Text = "*"
		for i := range v.List[last].List {
			v.List[last].List[i].List[2].Text = "*"
		}
	}
	return v
}

// infoShape returns the field names of INFO replication, with the values of the fields that describe the topology.
func infoShape(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		switch name {
		case "role", "connected_slaves", "master_host", "master_port", "master_link_status", "master_sync_in_progress", "master_failover_state", "second_repl_offset":
		case "slave0":
			value = value[:strings.Index(value, ",offset")]
		default:
			value = ""
		}
		fmt.Fprintln(&b, name, value)
	}
	return b.String()
}
