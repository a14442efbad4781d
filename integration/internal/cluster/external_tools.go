package cluster

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/porttest"
)

// ClientWait bounds one run of a client program.
const ClientWait = 2 * time.Minute

// Need skips the test if err says that a tool is missing. It fails the test instead if ATOLL_REQUIRE names the tool.
func Need(t *testing.T, tool string, err error) {
	t.Helper()
	if err == nil {
		return
	}
	failRequired(t, tool, err)
	t.Skipf("needs %s, which is missing: %v", tool, err)
}

func failRequired(t *testing.T, tool string, err error) {
	t.Helper()
	if slices.Contains(strings.FieldsFunc(os.Getenv("ATOLL_REQUIRE"), func(r rune) bool { return r == ',' || r == ' ' }), tool) {
		t.Fatalf("ATOLL_REQUIRE names %s, which is missing: %v", tool, err)
	}
}

// Has runs the probe command, and reports whether the tool is installed. Unlike NeedProbe, it doesn't skip the test if
// the tool is missing.
func Has(t *testing.T, tool string, probe ...string) bool {
	t.Helper()
	err := exec.Command(probe[0], probe[1:]...).Run()
	if err != nil {
		failRequired(t, tool, err)
		t.Logf("without %s, which is missing: %v", tool, err)
	}
	return err == nil
}

// NeedProgram skips the test if the program is not in PATH. It fails the test instead if ATOLL_REQUIRE names the
// program.
func NeedProgram(t *testing.T, name string) {
	t.Helper()
	_, err := exec.LookPath(name)
	Need(t, name, err)
}

// NeedProbe skips the test if a library is missing, or fails the test if ATOLL_REQUIRE names the library. The probe is
// a command that succeeds if the library is installed.
func NeedProbe(t *testing.T, tool string, env []string, probe ...string) {
	t.Helper()
	cmd := exec.Command(probe[0], probe[1:]...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	Need(t, tool, err)
}

// StartRedis starts program, such as redis-server, without persistence and waits until it answers. The returned
// function kills it, and so does the test's cleanup.
func StartRedis(t *testing.T, program string, args ...string) (addr string, stop func()) {
	t.Helper()
	addr = porttest.Addr(t)
	stop = StartRedisAt(t, program, addr, args...)
	WaitFor(t, func() bool {
		c, err := DialRaw(addr)
		if err != nil {
			return false
		}
		defer c.Close()
		_, err = c.Do("PING")
		return err == nil
	})
	return addr, stop
}

// StartRedisAt is like StartRedis for a given address, but doesn't wait.
func StartRedisAt(t *testing.T, program, addr string, args ...string) (stop func()) {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	args = append([]string{"--bind", host, "--port", port, "--save", "", "--appendonly", "no", "--dir", t.TempDir()}, args...)
	cmd := exec.Command(program, args...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stopped := false
	stop = func() {
		if !stopped {
			stopped = true
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // The error only says that it was killed.
		}
	}
	t.Cleanup(stop)
	return stop
}

// Docker runs a docker command and returns its output.
func Docker(t *testing.T, args ...string) (string, error) {
	out, err := exec.CommandContext(t.Context(), "docker", args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("docker %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// MustDocker is like Docker, but fails the test on an error.
func MustDocker(t *testing.T, args ...string) string {
	t.Helper()
	out, err := Docker(t, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// BuildImage builds the image NAME:test and returns NAME. The test's cleanup removes the image and the container of
// that name. The caller must be a package directly below integration.
func BuildImage(t *testing.T) (name string) {
	t.Helper()
	NeedProgram(t, "docker")
	Need(t, "docker", exec.Command("docker", "info").Run())
	name = fmt.Sprintf("atoll-image-%d", os.Getpid())
	if out, err := exec.Command("../../deploy/image", name+":test").CombinedOutput(); err != nil {
		t.Fatalf("build the image: %v\n%s", err, out)
	}
	t.Cleanup(func() {
		_ = exec.Command("docker", "rm", "-f", "-v", name).Run() // The container may not exist.
		if out, err := exec.Command("docker", "rmi", "-f", name+":test").CombinedOutput(); err != nil {
			t.Errorf("remove the image: %v\n%s", err, out)
		}
	})
	return name
}
