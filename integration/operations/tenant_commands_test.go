package operations

import (
	"context"
	"fmt"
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

func (b *browsed) run(line string) adminapi.Reply {
	b.Helper()
	reply, err := b.api.RunCommand(b.Context(), b.name, adminapi.RunCommand{Command: line})
	if err != nil {
		b.Fatalf("%s: %v", line, err)
	}
	return reply
}

// expect runs a command, and checks that its reply's kind and text begin with want.
func (b *browsed) expect(line, want string) {
	b.Helper()
	if got := showReply(b.run(line)); !strings.HasPrefix(got, want) {
		b.Errorf("%s: got %.200q, want %q", line, got, want)
	}
}

func showReply(r adminapi.Reply) string {
	parts := []string{r.Kind}
	if r.Value != nil {
		parts = append(parts, r.Value.Text)
	}
	for _, item := range r.Items {
		parts = append(parts, "("+showReply(item)+")")
	}
	if r.More > 0 {
		parts = append(parts, fmt.Sprintf("+%d", r.More))
	}
	return strings.Join(parts, " ")
}

// as returns the namespace as a new token of it sees it.
func (b *browsed) as(p *cluster.Process, role string) *browsed {
	b.Helper()
	made, err := b.api.CreateToken(b.Context(), b.name, adminapi.CreateToken{Role: role})
	cluster.Must(b.T, err)
	api, err := cluster.NewAdminClient(p.HTTPAddr, made.Token.Secret)
	cluster.Must(b.T, err)
	b.Cleanup(api.Close)
	return &browsed{b.T, b.name, api, b.redis, b.own}
}

func TestRunCommand(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p := cluster.StartServer(t)
		for name, test := range map[string]func(*browsed, *cluster.Process){
			"replies": runReplies, "every": runEveryCommand, "roles": runWithRoles, "limits": runWithLimits, "audit": runAudited, "slow": runSlowly,
		} {
			t.Run(name, func(t *testing.T) { test(newBrowsed(t, p, name), p) })
		}
	})
}

func runReplies(b *browsed, _ *cluster.Process) {
	b.expect(`set "a b" "\xff\n<i>"`, "status OK")
	b.expect(`MGET 'a b' none`, "array (string \\xff\n<i>) (null)")
	b.expect(`STRLEN "a b"`, "number 5")
	b.expect(`NOPE x`, "error ERR unknown command 'NOPE'")
	b.expect(`CLIENT`, "error ERR wrong number of arguments")
	b.expect(`BLPOP none 0`, "null")
	b.expect(`XREAD BLOCK 0 STREAMS none $`, "null")
	for _, line := range []string{
		"SUBSCRIBE c", "MONITOR", "MULTI", "WATCH k", "AUTH x", "HELLO 3", "SELECT 1", "SYNC", "CLIENT TRACKING ON", "CLIENT REPLY OFF", "CLIENT PAUSE 1000",
		"WAIT 5 0", "RESET", "QUIT", "IMPORT BEGIN", "CONFIG SET notify-keyspace-events KEA", "SHUTDOWN", "NAMESPACE GET *",
	} {
		if got := showReply(b.run(line)); !strings.HasPrefix(got, "error") || !strings.Contains(got, "is not available in the admin API") {
			b.Errorf("%s: %s", line, got)
		}
	}
	for line, want := range map[string]string{`GET "a`: "quote", " ": "empty", "DEL a\x00b": "zero byte"} {
		_, err := b.api.RunCommand(b.Context(), b.name, adminapi.RunCommand{Command: line})
		cluster.WantProblem(b.T, err, adminapi.CodeInvalid, want)
	}

	b.fill("k", 5000)
	if r := b.run("KEYS k*"); len(r.Items) != 999 || r.More != 4001 {
		b.Errorf("KEYS has %d items and %d more", len(r.Items), r.More)
	}
	b.do("SETRANGE", "big", 5<<20, "x")
	if r := b.run("MGET big big big big big big"); len(r.Items) != 4 || r.More != 2 || len(r.Items[0].Value.Text) != 4*16<<10 || r.Items[0].Value.Bytes != 5<<20+1 {
		b.Errorf("MGET has %d items and %d more", len(r.Items), r.More)
	}
	b.expect("MGET big big big big big big big", "error LIMIT reply: the reply is larger than 32 MiB")
	deep := showReply(b.run(`EVAL "local t = {1} for i = 1, 50 do t = {t, 2} end return {t, 'end'}" 0`))
	if strings.Count(deep, "array") != 17 || !strings.HasSuffix(deep, "(string end)") {
		b.Errorf("a deep reply is %s", deep)
	}
}

// Every listed command works in a session without a connection.
func runEveryCommand(b *browsed, p *cluster.Process) {
	sizetest.MediumOrLong(b.T)
	list, err := b.api.Commands(b.Context(), b.name)
	if err != nil || len(list.Commands) < 300 || !slices.Contains(list.Commands, adminapi.CommandHelp{Name: "MEMORY USAGE", Arguments: "key [SAMPLES count]"}) {
		b.Fatalf("%d commands: %v", len(list.Commands), err)
	}
	for _, c := range list.Commands {
		for args := ""; len(args) < 20; args += " 1" {
			got := showReply(b.run(c.Name + args))
			if strings.Contains(got, "not available in the admin API") || strings.Contains(got, "internal error") {
				b.Errorf("%s%s: %s", c.Name, args, got)
			}
			if !strings.HasPrefix(got, "error ERR wrong number") {
				break
			}
		}
	}
	if log := p.Log(); strings.Contains(log, "panic") {
		b.Error(cluster.Tail(log))
	}
}

func runWithRoles(b *browsed, p *cluster.Process) {
	other := newBrowsed(b.T, p, "other")
	other.do("SET", "secret", "theirs")
	writer, reader := b.as(p, "read-write"), b.as(p, "read-only")
	writer.expect("SET k v", "status OK")
	writer.expect("KEYS *", "array (string k)")
	writer.expect("GET secret", "null")
	reader.expect("GET k", "string v")
	for _, line := range []string{"DEL k", "FLUSHALL", "PUBLISH c m", "SLOWLOG RESET", `EVAL "return redis.call('DEL', 'k')" 0`} {
		reader.expect(line, "error")
	}
	_, err := reader.api.DeleteKeysPage(b.Context(), b.name, adminapi.DeleteKeys{Prefix: "k"})
	cluster.WantProblem(b.T, err, adminapi.CodeForbidden, "")
	b.do("GET", "k")
	list, err := reader.api.Commands(b.Context(), b.name)
	has := func(name string) bool {
		return slices.ContainsFunc(list.Commands, func(c adminapi.CommandHelp) bool { return c.Name == name })
	}
	if err != nil || !has("GET") || has("SET") || has("SUBSCRIBE") {
		b.Errorf("a reader has %d commands: %v", len(list.Commands), err)
	}

	// In the default namespace too, an admin gets only a tenant's view.
	home := &browsed{T: b.T, name: "default", api: b.api}
	home.expect("SET home 1", "status OK")
	if clients := showReply(home.run("CLIENT LIST")); clients != "string " {
		b.Errorf("CLIENT LIST shows %s", clients)
	}
}

func runWithLimits(b *browsed, _ *cluster.Process) {
	b.fill("k", 3)
	remove := func() error {
		_, err := b.api.DeleteKeysPage(b.Context(), b.name, adminapi.DeleteKeys{Prefix: "k"})
		return err
	}
	b.update(adminapi.UpdateNamespace{Limits: map[string]*adminapi.SetLimit{"keys": {Hard: 3}}})
	b.expect("SET new v", "error LIMIT keys")
	b.update(adminapi.UpdateNamespace{ReadOnly: new(true)})
	b.expect("DEL k000000", "error NSREADONLY")
	cluster.WantProblem(b.T, remove(), adminapi.CodePrecondition, "nothing was written")
	b.update(adminapi.UpdateNamespace{ReadOnly: new(false), Suspended: new(true)})
	cluster.WantProblem(b.T, remove(), adminapi.CodePrecondition, "suspended")

	// A step of deleting is admitted as a whole, although it has two commands.
	b.update(adminapi.UpdateNamespace{Suspended: new(false), Limits: map[string]*adminapi.SetLimit{"commands_per_second": {Hard: 1}}})
	cluster.Must(b.T, remove())
	// One reply exhausts this rate for most of a minute.
	b.update(adminapi.UpdateNamespace{Limits: map[string]*adminapi.SetLimit{"commands_per_second": nil, "out_bytes_per_second": {Hard: 1}}})
	_, err := b.own.LargestKeys(b.Context(), b.name, 0)
	cluster.Must(b.T, err)
	_, err = b.own.Keys(b.Context(), b.name, adminapi.KeyQuery{})
	cluster.WantProblem(b.T, err, adminapi.CodeTooMuch, "limit of reply bytes per second")
	_, err = b.api.Keys(b.Context(), b.name, adminapi.KeyQuery{}) // An admin's reads are exempt.
	cluster.Must(b.T, err)
	_, err = b.api.SlowLog(b.Context(), b.name)
	cluster.Must(b.T, err)
}

// The audit log names the kind of access, and has no text that the caller has chosen.
func runAudited(b *browsed, _ *cluster.Process) {
	b.run("flushall")
	b.run("my-password")
	b.run("slowlog len")
	b.keys(adminapi.KeyQuery{Prefix: "my-key"})
	_, err := b.api.SlowLog(b.Context(), b.name)
	cluster.Must(b.T, err)
	records, err := b.api.Audit(b.Context(), adminapi.AuditFilter{Namespace: b.name, Action: "access-data"})
	cluster.Must(b.T, err)
	var got []string
	for _, r := range records {
		got = append(got, r.Changes[0].After)
	}
	if want := []string{"run FLUSHALL", "run unknown command", "run SLOWLOG LEN", "read keys"}; !slices.Equal(got, want) {
		b.Errorf("the audit log has %q", got)
	}
}

func runSlowly(b *browsed, p *cluster.Process) {
	cluster.Must(b.T, p.Redis(p.AdminToken()).ConfigSet(b.Context(), "slowlog-log-slower-than", "0").Err())
	b.do("MEMORY", "DOCTOR")
	b.do("SET", "k\x00", "secret")
	plain, err := b.api.SlowLog(b.Context(), b.name)
	cluster.Must(b.T, err)
	full, err := b.as(p, "read-only").api.SlowLogWithArguments(b.Context(), b.name)
	cluster.Must(b.T, err)
	if e := plain.Entries; plain.ThresholdUs != 0 || e[0].Command != "SET" || e[0].Arguments != nil || e[1].Command != "MEMORY DOCTOR" {
		b.Errorf("the slow log is %+v", plain)
	}
	if e := full.Entries; len(e) != len(plain.Entries) || !slices.Equal(e[0].Arguments, []string{`k\x00`, "secret"}) || e[1].Arguments != nil {
		b.Errorf("with arguments, the slow log is %+v", full)
	}
}

// Past usage includes latency and execution time. This needs a real process, because both are zero in a simulation.
func TestPastUsageHasTimes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	p := cluster.StartServer(t)
	b := newBrowsed(t, p, "acme")
	b.fill("k", 2)
	pastUsage := func(ctx context.Context) (adminapi.History, error) { return b.api.UsageHistory(ctx, b.name) }
	cluster.AwaitAccepted(p, "having the command's time", pastUsage, func(h adminapi.History) bool {
		return slices.ContainsFunc(h.Points, func(p adminapi.HistoryPoint) bool { return p.LatencyUs > 0 && p.ExecutionMsPerSecond > 0 })
	})
}

// Requests and cursors follow a namespace to another group, and say plainly when its node is down.
func TestBrowseAcrossGroups(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta := groups[0].Meta
		b := &browsed{T: t, name: "acme", api: meta.Admin(), redis: groups[0].Primary().Redis(groups[0].CreateNamespace("acme"))}
		tenant := b.as(meta, "read-write")
		b.fill("k", 60)
		first, err := b.api.Keys(t.Context(), b.name, adminapi.KeyQuery{})
		cluster.Must(t, err)

		acknowledged := 0
		stop := cluster.RepeatEach(t, func() {
			reply, err := b.api.RunCommand(t.Context(), b.name, adminapi.RunCommand{DB: 1, Command: "INCR n"})
			if reply.Kind == adminapi.ReplyNumber {
				acknowledged++
			} else {
				cluster.WantProblem(t, err, adminapi.CodeUnavailable, "")
			}
		})
		meta.MoveAndWait(b.name, 2)
		stop()
		want := fmt.Sprint(acknowledged)
		if n, err := b.api.KeyValue(t.Context(), b.name, 1, "n", ""); err != nil || n.Text.Text != want {
			t.Errorf("after %s increments: %+v, %v", want, n.Text, err)
		}
		if rest, _ := b.keys(adminapi.KeyQuery{After: first.Next}); len(rest) != 10 {
			t.Errorf("after the move, the second page has %d keys", len(rest))
		}

		owner := groups[1].Primary()
		id := meta.AwaitNodeID(owner)
		owner.Computer.Disk.Writes.Set(machinetest.Hangs)
		time.AfterFunc(100*time.Millisecond, owner.Kill)
		_, err = b.api.RunCommand(t.Context(), b.name, adminapi.RunCommand{Command: "INCR n"})
		cluster.WantProblem(t, err, adminapi.CodeIndeterminate, "may or may not")
		_, err = b.api.Keys(t.Context(), b.name, adminapi.KeyQuery{})
		cluster.WantProblem(t, err, adminapi.CodeUnavailable, fmt.Sprintf("data node %q is down", id))
		_, err = tenant.api.DeleteKeysPage(t.Context(), b.name, adminapi.DeleteKeys{Prefix: "k"})
		cluster.WantProblem(t, err, adminapi.CodeUnavailable, "the namespace's data node is down or not answering, so the request was not executed")
	})
}
