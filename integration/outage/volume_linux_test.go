package outage

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// freezeScript freezes the file system of descriptor 3 until its standard input ends, or for three minutes at most.
//
// A process that writes to a frozen file system can't be killed, and keeps it mounted. The thaw therefore must not depend on the test's
// cleanup. The script outlives a killed test, whose end closes the pipe. Once the script and the nodes have exited, the kernel removes
// the sandbox's mounts and releases the loop device.
const freezeScript = `
trap '' HUP INT QUIT TERM PIPE
fsfreeze --freeze /proc/self/fd/3 || exit
echo frozen
read -r -t 180
fsfreeze --unfreeze /proc/self/fd/3`

// volume is an ext4 image that is mounted in the sandbox.
type volume struct {
	t          *testing.T
	image, dir string
}

func needVolumes(t *testing.T) {
	for _, tool := range []string{"bash", "mount", "mkfs.ext4", "fsfreeze"} {
		cluster.NeedProgram(t, tool)
	}
	cluster.Need(t, "loop-devices", unix.Access("/dev/loop-control", unix.W_OK))
}

func newVolume(t *testing.T) *volume { return newVolumeOf(t, "2G") }

func newVolumeOf(t *testing.T, size string) *volume {
	v := &volume{t: t, image: filepath.Join(t.TempDir(), "image"), dir: t.TempDir()}
	mustRun(t, "mkfs.ext4", "-q", v.image, size) // The file is sparse.
	mustRun(t, "mount", "-o", "loop", v.image, v.dir)
	t.Cleanup(func() { cluster.Must(t, unix.Unmount(v.dir, unix.MNT_DETACH)) })
	return v
}

// checkOnImage returns an error unless a directory is on a loop device whose file is the given image.
func checkOnImage(dir *os.File, image string) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return err
	}
	backing, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		return fmt.Errorf("%s is not on a loop device: %w", dir.Name(), err)
	}
	image, err = filepath.EvalSymlinks(image)
	if err != nil {
		return err
	}
	if strings.TrimSpace(string(backing)) != image {
		return fmt.Errorf("%s is on the image %q, want %q", dir.Name(), backing, image)
	}
	return nil
}

// freeze makes every write to the volume wait. It freezes the very descriptor that it has checked, and so no other file system.
func (v *volume) freeze() (thaw func()) {
	dir, err := os.Open(v.dir)
	cluster.Must(v.t, err)
	defer dir.Close()
	cluster.Must(v.t, checkOnImage(dir, v.image))

	script := exec.Command("bash", "-c", freezeScript)
	script.ExtraFiles = []*os.File{dir}
	script.Stderr = os.Stderr
	script.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // A signal to the test's process group must not reach it.
	input, err := script.StdinPipe()
	cluster.Must(v.t, err)
	output, err := script.StdoutPipe()
	cluster.Must(v.t, err)
	cluster.Must(v.t, script.Start())
	thaw = sync.OnceFunc(func() {
		if err := errors.Join(input.Close(), script.Wait()); err != nil {
			v.t.Errorf("thaw %s: %v", v.dir, err)
		}
	})
	v.t.Cleanup(thaw)
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		v.t.Fatalf("freeze %s: %v", v.dir, err)
	}
	return thaw
}

func TestPlainDirectoryIsNoVolume(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	cluster.Must(t, err)
	defer dir.Close()
	image := filepath.Join(dir.Name(), "image")
	cluster.Must(t, os.WriteFile(image, nil, 0o600))
	if checkOnImage(dir, image) == nil {
		t.Error("the check accepts a directory on which nothing is mounted")
	}
}
