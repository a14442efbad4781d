package released

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// Below format version 6 a move leaves scripts behind. It closes the connections that may rely on them, and no others.
func TestScriptsDuringHold(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	const source, sha = "return 1", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
	dir := t.TempDir()
	cluster.Must(t, cluster.Unpack(releases[len(releases)-1].file("save.tgz"), dir))
	p := cluster.NewProcess(t, "server", "--from", filepath.Join(dir, "save"), "--node-id", "only")
	p.Env = []string{holdVariable}
	p.Restart()
	expect := func(c *cluster.RawClient, want string, args ...string) {
		t.Helper()
		if reply, err := c.Do(args...); err != nil || !strings.HasPrefix(reply[0], want) {
			t.Fatalf("%s: got %q, %v; want %q", args, reply, err, want)
		}
	}
	expectClosed := func(c *cluster.RawClient) {
		t.Helper()
		if reply, err := c.Reply(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("the connection is not closed: %q, %v", reply, err)
		}
	}
	connect := func(token string) *cluster.RawClient {
		c, err := cluster.DialRaw(p.RESPAddr)
		cluster.Must(t, err)
		t.Cleanup(c.Close)
		expect(c, "OK", "AUTH", token)
		return c
	}
	loadsToken, sendsToken := p.CreateNamespace("loads"), p.CreateNamespace("sends")
	p.AddGroup(t, 1, nil)
	loader, sibling, sender := connect(loadsToken), connect(loadsToken), connect(sendsToken)
	expect(loader, sha, "SCRIPT", "LOAD", source)
	expect(sender, "1", "EVAL", source, "0")

	p.MustCLI("ns", "move", "loads", "--to", "2", "--force")
	expectClosed(loader)
	expectClosed(sibling)
	loader = connect(loadsToken)
	expect(loader, "-NOSCRIPT", "EVALSHA", sha, "0")
	expect(loader, sha, "SCRIPT", "LOAD", source)

	p.MustCLI("ns", "move", "sends", "--to", "2", "--force")
	expect(sender, "2", "EVAL", "return 2", "0")
	expect(sender, "OK", "MULTI")
	expect(sender, "QUEUED", "SET", "paid", "1")
	expect(sender, "QUEUED", "EVALSHA", sha, "0")
	expect(sender, "-EXECABORT", "EXEC")
	expectClosed(sender)
	expect(connect(sendsToken), "0", "EXISTS", "paid")

	p.MustCLI("upgrade", "finish", "--wait", "60s")
	p.MustCLI("ns", "move", "loads", "--to", "1", "--force")
	expect(loader, "1", "EVALSHA", sha, "0")
}
