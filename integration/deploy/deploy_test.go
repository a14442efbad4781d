package deploy

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestUnits lets systemd verify the units and rate their sandboxing.
func TestUnits(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProgram(t, "systemd-analyze")
	const worst = 15 // highest exposure score allowed, of 100
	for _, kind := range []string{"server", "meta", "data"} {
		data, err := os.ReadFile("../../deploy/systemd/atoll-" + kind + ".service")
		if err != nil {
			t.Fatal(err)
		}
		// The program and its manual aren't installed here.
		text := strings.Replace(string(data), "/usr/bin/atoll "+kind+" --config /etc/atoll/"+kind+".yaml", "/bin/true", 1)
		text = strings.Replace(text, " man:atoll-"+kind+"(1)", "", 1)
		path := filepath.Join(t.TempDir(), "atoll-"+kind+".service")
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(text, "ExecStart=/bin/true\n") {
			t.Errorf("%s starts something else", kind)
		}
		if kind != "meta" && !strings.Contains(text, "\nReadWritePaths=-/var/backups -/mnt ") {
			t.Errorf("%s can't write backups under ProtectSystem=strict", kind)
		}
		if out, err := exec.Command("systemd-analyze", "verify", path).CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("verify %s: %v\n%s", kind, err, out)
		}
		if out, err := exec.Command("systemd-analyze", "security", "--offline=true", fmt.Sprintf("--threshold=%d", worst), path).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", kind, err, out)
		}
	}
}

// TestNotify plays systemd, and expects the notifications READY and STOPPING. A script may use a single server as soon as
// `systemctl start` has returned.
func TestNotify(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	hear := func() string {
		b := make([]byte, 512)
		if err := conn.SetReadDeadline(time.Now().Add(cluster.ReadyWait)); err != nil {
			t.Fatal(err)
		}
		n, err := conn.Read(b)
		if err != nil {
			t.Fatal(err)
		}
		return string(b[:n])
	}
	t.Setenv("NOTIFY_SOCKET", path)
	s := cluster.NewProcess(t, "server")
	s.Start()
	if got := hear(); got != "READY=1" {
		t.Errorf("it said %q", got)
	}
	if _, err := os.Stat(filepath.Join(s.Dir, "admin-token")); err != nil {
		t.Errorf("it is ready without an admin token: %v", err)
	}
	if _, err := s.Do(t.Context(), "", "SET", "k", "v"); err != nil {
		t.Errorf("it is ready, but a write fails: %v", err)
	}
	s.Stop()
	if got := hear(); got != "STOPPING=1" {
		t.Errorf("it said %q", got)
	}
}
