package deploy

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// bootstrapDebian makes an image of a minimal Debian with systemd, of this machine's release and from its mirror. It returns the
// image's name.
func bootstrapDebian(t *testing.T) string {
	needDocker(t)
	cluster.NeedProgram(t, "debootstrap")
	if os.Getuid() != 0 {
		cluster.Need(t, "debootstrap", errors.New("it must run as root"))
	}
	release := outputOf(t, ".", "sh", "-c", ". /etc/os-release && echo $VERSION_CODENAME")
	mirrors := outputOf(t, ".", "apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian", "Codename: "+release, "Component: main")
	if mirrors == "" {
		cluster.Need(t, "debootstrap", fmt.Errorf("apt knows no mirror of Debian %s: run apt-get update", release))
	}

	// debootstrap mounts /proc in the root. A mount namespace keeps that from outliving it.
	root := t.TempDir()
	cluster.Must(t, os.Chmod(root, 0o755))
	outputOf(t, ".", "unshare", "--mount", "debootstrap", "--variant=minbase", "--include=systemd,adduser", release, root, strings.Fields(mirrors)[0])
	image := fmt.Sprintf("atoll-debian-%d:test", os.Getpid())
	outputOf(t, root, "bash", "-o", "pipefail", "-c", "tar -c --exclude='*.deb' . | docker import - "+image)
	t.Cleanup(func() { outputOf(t, ".", "docker", "rmi", image) })
	return image
}

// debian is a container without a network, which has a package in /root/atoll.deb.
type debian struct {
	t         *testing.T
	container string
}

// startDebian starts a container with the given arguments of docker run.
func startDebian(t *testing.T, deb string, args ...string) debian {
	run := append([]string{"run", "-d", "--network", "none", "-e", "DEBIAN_FRONTEND=noninteractive"}, args...)
	d := debian{t: t, container: outputOf(t, ".", "docker", run...)}
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := d.try("journalctl --no-pager -n 100") // Without systemd, there is no journal.
			t.Logf("the container's output:\n%s\nits journal:\n%s", outputOf(t, ".", "docker", "logs", d.container), journal)
		}
		outputOf(t, ".", "docker", "rm", "-f", "-v", d.container)
	})
	cluster.MustDocker(t, "cp", deb, d.container+":/root/atoll.deb")
	return d
}

// boot makes the container's own control groups writable, and starts systemd. The container ends by itself if the test is killed.
const boot = `
for mount in $(findmnt -n -l -o TARGET -t cgroup,cgroup2); do mount -o remount,bind,rw $mount; done
(sleep 1h; systemctl exit) &
exec /lib/systemd/systemd
`

// bootDebian starts a container that runs systemd. It is not privileged. The units' sandboxes need SYS_ADMIN to mount, and
// SYS_PTRACE to set up PrivateUsers under ProtectProc.
func bootDebian(t *testing.T, image, deb string) debian {
	d := startDebian(t, deb, "-t", "-e", "container=docker", "--cap-add", "SYS_ADMIN", "--cap-add", "SYS_PTRACE",
		"--security-opt", "apparmor=unconfined", "--cgroupns", "private", "--tmpfs", "/run", image, "sh", "-ec", boot)
	d.await("systemctl is-active multi-user.target", "active")
	return d
}

// try runs a shell script as root, and returns its trimmed standard output.
func (d debian) try(script string) (string, error) {
	cmd := exec.Command("docker", "exec", d.container, "timeout", "5m", "sh", "-ec", script)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// run is like try, but the script has to succeed.
func (d debian) run(script string) string {
	d.t.Helper()
	out, err := d.try(script)
	cluster.Must(d.t, err)
	return out
}

func (d debian) expect(script, want string) {
	d.t.Helper()
	if got := d.run(script); got != want {
		d.t.Fatalf("%s prints %q, want %q", script, got, want)
	}
}

// await repeats a script until it succeeds and prints want.
func (d debian) await(script, want string) {
	d.t.Helper()
	deadline := time.Now().Add(2 * cluster.ReadyWait)
	for {
		got, err := d.try(script)
		if err == nil && got == want {
			return
		}
		if time.Now().After(deadline) {
			d.t.Fatalf("%s prints %q, want %q: %v", script, got, want, err)
		}
		time.Sleep(250 * time.Millisecond)
	}
}
