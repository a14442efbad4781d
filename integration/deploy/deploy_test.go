package deploy

import (
	"context"
	"flag"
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

var testPackage = flag.Bool("package", false, "build the Debian package and look into it")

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

// TestNotify plays systemd, and expects the notifications READY and STOPPING.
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
	s := cluster.StartServer(t)
	if got := hear(); got != "READY=1" {
		t.Errorf("it said %q", got)
	}
	s.Stop()
	if got := hear(); got != "STOPPING=1" {
		t.Errorf("it said %q", got)
	}
}

// TestPackage builds and unpacks the Debian package, and runs its binary with the packaged configuration files.
func TestPackage(t *testing.T) {
	if !*testPackage {
		t.Skip("the package is built with -package")
	}
	cluster.NeedProgram(t, "dpkg-deb")
	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "../../deploy/package/build", dir).CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	packages, err := filepath.Glob(filepath.Join(dir, "atoll_*_amd64.deb"))
	if err != nil || len(packages) != 1 {
		t.Fatalf("packages %q, %v", packages, err)
	}
	root := filepath.Join(dir, "root")
	if out, err := exec.Command("dpkg-deb", "-R", packages[0], root).CombinedOutput(); err != nil {
		t.Fatalf("unpack: %v\n%s", err, out)
	}
	for _, script := range []string{"postinst", "prerm", "postrm"} {
		if out, err := exec.Command("sh", "-n", filepath.Join(root, "DEBIAN", script)).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", script, err, out)
		}
	}
	// TestPackageLinks follows the links in what this script copies.
	manual := filepath.Join(dir, "manual")
	if out, err := exec.Command("../../deploy/package/manual", manual).CombinedOutput(); err != nil {
		t.Fatalf("manual: %v\n%s", err, out)
	}
	if out, err := exec.Command("diff", "-r", "-x", "copyright", manual, filepath.Join(root, "usr/share/doc/atoll")).CombinedOutput(); err != nil {
		t.Errorf("the package's manual differs: %v\n%s", err, out)
	}
	for _, kind := range []string{"server", "meta", "data"} {
		for _, path := range []string{"lib/systemd/system/atoll-" + kind + ".service", "usr/share/man/man1/atoll-" + kind + ".1.gz"} {
			if _, err := os.Stat(filepath.Join(root, path)); err != nil {
				t.Error(err)
			}
		}
		out, err := exec.Command(filepath.Join(root, "usr/bin/atoll"), "config", "--changed", "--config", filepath.Join(root, "etc/atoll", kind+".yaml")).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "/var/lib/atoll/"+kind) {
			t.Errorf("%s.yaml: %v\n%s", kind, err, out)
		}
	}
}
