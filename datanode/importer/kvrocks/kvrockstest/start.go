package kvrockstest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/host/machine"
)

// programVariable is the environment variable with the path of a real Kvrocks executable.
const programVariable = "ATOLL_KVROCKS"

// Options configure a test server. They apply to both the real Kvrocks and the in-process stand-in.
type Options struct {
	Password string            // requirepass; namespaces can only be added if there is one
	Without  []string          // commands that are switched off, to imitate an old version
	Config   map[string]string // further lines of kvrocks.conf
	Machine  machine.Machine   // runs the stand-in and its clients; a real server needs the zero value
}

// Instance is a running Kvrocks server, either real or the in-process stand-in. It is stopped when the test ends.
type Instance struct {
	tb      testing.TB
	addr    string
	standIn *Server // nil for a real server
	dir     string
	options Options
	stop    func()
	primary *Instance // nil unless the server is a replica
}

// Start starts the real server if ATOLL_KVROCKS names its program, and the stand-in otherwise.
func Start(tb testing.TB, o Options) *Instance {
	tb.Helper()
	if !UsesReal() {
		return StartStandIn(tb, o)
	}
	return StartReal(tb, o)
}

// UsesReal reports whether Start starts a real server.
func UsesReal() bool { return os.Getenv(programVariable) != "" || required() }

// StartStandIn starts the stand-in, whatever the environment says.
func StartStandIn(tb testing.TB, o Options) *Instance {
	tb.Helper()
	s := newOn(tb, o.Machine)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Password, s.settings = o.Password, o.Config
	if o.Config["hash-encoding-mode"] != "" {
		maps.Copy(s.table, fieldExpiryCommands())
	}
	for _, name := range o.Without {
		delete(s.table, strings.ToLower(name))
	}
	return &Instance{tb: tb, addr: s.Addr(), standIn: s, options: o}
}

func required() bool {
	return slices.Contains(strings.FieldsFunc(os.Getenv("ATOLL_REQUIRE"), func(r rune) bool { return r == ',' || r == ' ' }), "kvrocks")
}

// StartReal starts the real server. Without ATOLL_KVROCKS it skips the test, or fails it if ATOLL_REQUIRE names kvrocks.
func StartReal(tb testing.TB, o Options) *Instance {
	tb.Helper()
	if os.Getenv(programVariable) == "" {
		if required() {
			tb.Fatalf("ATOLL_REQUIRE names kvrocks, and %s is not set", programVariable)
		}
		tb.Skipf("%s does not name a Kvrocks program", programVariable)
	}
	k := &Instance{tb: tb, dir: tb.TempDir(), options: o, stop: func() {}}
	tb.Cleanup(func() { k.stop() })
	l, err := net.Listen("tcp", "127.0.0.1:0") // Kvrocks can't choose a free port itself
	if err != nil {
		tb.Fatal(err)
	}
	k.addr = l.Addr().String()
	_, port, _ := net.SplitHostPort(k.addr)
	lines := []string{"bind 127.0.0.1", "port " + port, "dir " + k.dir, "log-dir stdout", "workers 2", "rocksdb.block_cache_size 64"}
	if o.Password != "" {
		lines = append(lines, "requirepass "+o.Password)
	}
	for _, name := range o.Without {
		lines = append(lines, "rename-command "+name+` ""`)
	}
	for name, value := range o.Config {
		lines = append(lines, name+" "+value)
	}
	if err := errors.Join(l.Close(), os.WriteFile(filepath.Join(k.dir, "kvrocks.conf"), []byte(strings.Join(lines, "\n")+"\n"), 0o600)); err != nil {
		tb.Fatal(err)
	}
	k.startProcess()
	return k
}

// startProcess starts the real server's process, and waits until it takes connections.
func (k *Instance) startProcess() {
	k.tb.Helper()
	log := filepath.Join(k.dir, "output")
	// Kill the server when the test process ends, even in a crash: cat returns when its stdin pipe closes, and the
	// shell then runs kill.
	cmd := exec.Command("sh", "-c", `"$0" -c "$1" >"$2" 2>&1 & cat; kill -9 $!; wait`, os.Getenv(programVariable), filepath.Join(k.dir, "kvrocks.conf"), log)
	alive, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		k.tb.Fatal(err)
	}
	k.stop = func() {
		_ = alive.Close()
		_ = cmd.Wait() // The error only says that the server was killed.
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		c, err := k.Dial(k.tb.Context(), k.options.Password)
		if err == nil {
			_ = c.Close()
			return
		}
		if time.Now().After(deadline) {
			output, _ := os.ReadFile(log)
			k.tb.Fatalf("Kvrocks doesn't start: %v\n%s", err, output)
		}
	}
}

// Addr returns host:port.
func (k *Instance) Addr() string { return k.addr }

// Real reports whether the server is a real Kvrocks.
func (k *Instance) Real() bool { return k.standIn == nil }

// HasCommand reports whether the server has a command, which older versions lack. If not, it records a skipped subtest with the
// command's name. The command is sent without arguments.
func (k *Instance) HasCommand(t *testing.T, command string) bool {
	t.Helper()
	_, err := k.do(k.options.Password, [][]string{{command}})
	if importer.UnknownCommand(err) {
		t.Run(command, func(t *testing.T) { t.Skipf("this Kvrocks has no %s", command) })
	}
	return !importer.UnknownCommand(err)
}

// Restart kills the server, and starts it again with its data.
func (k *Instance) Restart() {
	k.tb.Helper()
	if k.Real() {
		k.stop()
		k.startProcess()
		return
	}
	k.standIn.mu.Lock()
	k.standIn.process++
	k.standIn.mu.Unlock()
	k.standIn.CloseConnections()
}

// Dial connects, and logs in unless the token is empty.
func (k *Instance) Dial(ctx context.Context, token string) (*importer.Conn, error) {
	a := importer.Address{Network: "tcp", Host: k.addr, Password: token, Machine: k.options.Machine}
	return a.Dial(ctx)
}

// Do sends commands on a new connection, and returns the last reply. An error reply fails the test. It may be called from any goroutine.
func (k *Instance) Do(token string, commands ...[]string) any {
	k.tb.Helper()
	v, err := k.do(token, commands)
	if err != nil {
		k.tb.Errorf("Kvrocks: %v", err)
	}
	return v
}

func (k *Instance) do(token string, commands [][]string) (last any, err error) {
	c, err := k.Dial(context.Background(), token)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	for some := range slices.Chunk(commands, 500) {
		for _, words := range some {
			if err := c.Send(words...); err != nil {
				return nil, err
			}
		}
		if err := c.W.Flush(); err != nil {
			return nil, err
		}
		for _, words := range some {
			if last, err = c.ReadReply(); err != nil {
				return nil, fmt.Errorf("%.100q: %w", words, err)
			}
		}
	}
	return last, nil
}

// DoLines is Do for commands whose words are separated by spaces.
func (k *Instance) DoLines(token string, lines ...string) any {
	k.tb.Helper()
	commands := make([][]string, len(lines))
	for i, line := range lines {
		commands[i] = strings.Fields(line)
	}
	return k.Do(token, commands...)
}
