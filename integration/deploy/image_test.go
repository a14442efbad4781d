package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// TestImage runs the image with only a published port, as docs/install.md shows. A client from outside needs a token,
// and a client on the container's loopback interface doesn't.
func TestImage(t *testing.T) {
	if !*testCompose {
		t.Skip("containers are started with -compose")
	}
	name := cluster.BuildImage(t)
	must := func(args ...string) string {
		t.Helper()
		return cluster.MustDocker(t, args...)
	}
	addr := porttest.Addr(t)
	must("run", "-d", "--name", name, "-p", addr+":6379", name+":test")
	cluster.WaitFor(t, func() bool {
		_, err := cluster.Docker(t, "exec", name, "/atoll", "health", "--writes")
		return err == nil
	})

	client := func(token string) *redis.Client {
		c := redis.NewClient(&redis.Options{Addr: addr, Password: token, MaxRetries: -1, Protocol: 3, DisableIdentity: true})
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	if err := client("").Set(t.Context(), "k", "v", 0).Err(); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
		t.Errorf("without a token, from outside: %v", err)
	}
	var created adminapi.CreatedNamespace
	if err := json.Unmarshal([]byte(must("exec", name, "/atoll", "ns", "create", "acme", "-o", "json")), &created); err != nil {
		t.Fatal(err)
	}
	if err := client(created.Token.Secret).Set(t.Context(), "k", "v", 0).Err(); err != nil {
		t.Errorf("with a token, from outside: %v", err)
	}
	// Without the data directory, atoll cli has no token either.
	if out := must("run", "--rm", "--network", "container:"+name, name+":test", "cli", "SET", "k", "v"); !strings.Contains(out, "OK") {
		t.Errorf("without a token, on the container's loopback: %s", out)
	}
	if log := must("logs", name); !strings.Contains(log, "/atoll ns create NAME") {
		t.Errorf("the log doesn't say how to get a token:\n%s", log)
	}
}

// TestImageHasTheBinarysArchitecture builds an image of a binary for another architecture than this machine's.
func TestImageHasTheBinarysArchitecture(t *testing.T) {
	if !*testCompose {
		t.Skip("images are built with -compose")
	}
	arch, dir := "arm64", t.TempDir()
	if runtime.GOARCH == arch {
		arch = "amd64"
	}
	source, binary, tag := filepath.Join(dir, "main.go"), filepath.Join(dir, "main"), fmt.Sprintf("atoll-arch-%d:test", os.Getpid())
	cluster.Must(t, os.WriteFile(source, []byte("package main\n\nfunc main() {}\n"), 0o600))
	build := exec.Command("go", "build", "-o", binary, source)
	build.Env = append(os.Environ(), "GOOS=linux", "GOARCH="+arch)
	// The option is one that only docker build knows.
	for _, cmd := range []*exec.Cmd{build, exec.Command("../../deploy/image", tag, binary, "--no-cache")} {
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, out)
		}
	}
	defer cluster.MustDocker(t, "rmi", tag)
	if got := strings.TrimSpace(cluster.MustDocker(t, "inspect", "-f", "{{.Architecture}}", tag)); got != arch {
		t.Errorf("the image is for %s, and its binary for %s", got, arch)
	}
}
