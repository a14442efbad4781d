package speed

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

var (
	amplify       = flag.Bool("amplify", false, "run TestAmplify, which takes 3 to 4 minutes")
	amplifyFull   = flag.Bool("amplify.full", false, "TestAmplify sends every call from many connections too, which takes many minutes")
	amplifyMemory = flag.Int("amplify.memory", 256, "MiB of --memory in TestAmplify and TestAmplifySamples")
)

const (
	amplifyWide        = 2000 // repetitions of arguments in one call
	amplifyCalls       = 700  // calls in one transaction or script
	amplifyConnections = 4
	// slackMiB is the resident memory allowed beyond --memory. About half is for the binary's file-backed pages, which the kernel can drop,
	// and the rest for garbage that is not yet collected.
	slackMiB = 88
)

// cappedNode is a node with little memory, a tenant that sends amplifying commands, and a neighbour that must be served all the time.
type cappedNode struct {
	*cluster.Process
	token  string
	tenant *redis.Client
}

func startCapped(t *testing.T) *cappedNode {
	if runtime.GOOS != "linux" || programtest.Race() {
		t.Skip("the bound of resident memory holds on Linux, without the race detector")
	}
	t.Parallel()
	p := cluster.StartServer(t, "--memory", fmt.Sprint(*amplifyMemory, "MiB"), "--flush-grace", "0")
	n := &cappedNode{Process: p, token: p.CreateNamespace("greedy")}
	// The server may close the tenant's idle connections together with the greedy ones, so this client retries.
	n.tenant = p.Redis(n.token, func(o *redis.Options) { o.MaxRetries = 3 })
	neighbour := p.Redis(p.CreateNamespace("neighbour"))
	ctx, stop := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for ; ctx.Err() == nil; <-tick.C {
			if err := useNeighbour(neighbour); err != nil {
				t.Errorf("the neighbour is not served: %v", err)
				return
			}
		}
	})
	serving.Go(func() { killAbove(p, ctx, 4**amplifyMemory) })
	t.Cleanup(func() {
		stop()
		serving.Wait()
	})
	return n
}

// killAbove kills the process if its resident memory exceeds mib before ctx ends, so that a failing test can't exhaust the machine's
// memory.
func killAbove(p *cluster.Process, ctx context.Context, mib int) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		var size, pages int
		_, _ = fmt.Sscan(cluster.ReadText(fmt.Sprintf("/proc/%d/statm", p.PID())), &size, &pages) // pages stays 0 after the exit
		if pages*os.Getpagesize()>>20 > mib {
			p.T.Errorf("the node is killed, since it takes more than %d MiB", mib)
			_ = p.Cmd.Signal(os.Kill)
			return
		}
	}
}

// useNeighbour writes a value that is large enough to count against the memory budget, and reads it back with a script.
func useNeighbour(c *redis.Client) error {
	ctx, value := context.Background(), strings.Repeat("n", 100<<10)
	if err := c.Set(ctx, "k", value, 0).Err(); err != nil {
		return err
	}
	got, err := c.Eval(ctx, "return redis.call('GET', KEYS[1])", []string{"k"}).Text()
	if err == nil && got != value {
		return errors.New("it reads another value")
	}
	return err
}

// encodeCommands returns commands as a client sends them.
func encodeCommands(cmds ...[]string) []byte {
	var b []byte
	for _, args := range cmds {
		b = append(strconv.AppendInt(append(b, '*'), int64(len(args)), 10), "\r\n"...)
		for _, a := range args {
			b = append(strconv.AppendInt(append(b, '$'), int64(len(a)), 10), "\r\n"...)
			b = append(append(b, a...), "\r\n"...)
		}
	}
	return b
}

// exchange sends a request on a new connection, and returns the first and last error replies, concatenated. It discards all other replies.
func (n *cappedNode) exchange(token string, request []byte) (errs string, err error) {
	conn, err := net.DialTimeout("tcp", n.RESPAddr, cluster.ReadyWait)
	if err != nil {
		return "", err
	}
	var writing sync.WaitGroup
	defer writing.Wait()
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(5 * time.Minute))
	writing.Go(func() {
		parts := net.Buffers{encodeCommands([]string{"AUTH", token}), request, encodeCommands([]string{"QUIT"})}
		_, _ = parts.WriteTo(conn) // fails if the server closes the connection
	})
	var first, last string
	for r := bufio.NewReaderSize(conn, 256<<10); ; {
		line, err := r.ReadSlice('\n')
		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			return "", err
		}
		switch {
		case err != nil || bytes.HasPrefix(line, []byte("$EOF")) || bytes.HasPrefix(line, []byte("+FULLRESYNC")):
			return first + last, nil
		case line[0] == '-' && first == "":
			first = string(line)
		case line[0] == '-':
			last = string(line)
		case line[0] == '$' || line[0] == '=':
			if size, _ := strconv.Atoi(string(bytes.TrimSpace(line[1:]))); size >= 0 {
				_, _ = io.CopyN(io.Discard, r, int64(size)+2) // after an error the next read fails too
			}
		}
	}
}

// refusesMemory reports whether errs says that a command was refused for lack of memory.
func refusesMemory(errs string) bool {
	return slices.ContainsFunc([]string{"LIMIT memory", "LIMIT reply", "LIMIT client-memory", "too large", "exceeds the memory limit"}, func(s string) bool { return strings.Contains(errs, s) })
}

// isInvalidCall reports whether errs says that a command had the wrong arguments or the wrong key.
func isInvalidCall(errs string) bool {
	return slices.ContainsFunc([]string{"syntax error", "wrong number", "WRONGTYPE", "ERR value is", "NOGROUP", "not valid", "Invalid stream ID",
		"Syntax error", "Bad arguments", "Unknown argument"}, func(s string) bool { return strings.Contains(errs, s) })
}

// stored returns the tenant's MEMORY STATS, as a fingerprint of its data.
func (n *cappedNode) stored(t *testing.T) string {
	stats, err := n.tenant.Do(t.Context(), "MEMORY", "STATS").Result()
	cluster.Must(t, err)
	return fmt.Sprint(stats)
}

// try runs setup, sends a request from the given number of connections at once, and checks the node. It returns the
// first connection's errors.
func (n *cappedNode) try(t *testing.T, name string, setup [][]string, request []byte, connections int) string {
	t.Helper()
	if !n.Running() {
		t.Skip("the node has ended in an earlier test")
	}
	n.RetryUntil(name+": the keys are made", func(context.Context) error { // This fails while closed connections still hold memory.
		errs, err := n.exchange(n.token, encodeCommands(append([][]string{{"FLUSHALL"}}, setup...)...))
		if errs != "" {
			return errors.New(errs)
		}
		return err
	})
	before, began := n.stored(t), time.Now()
	resetPeakMemory(n.Process)
	errs, failures := make([]string, connections), make([]error, connections)
	var all sync.WaitGroup
	for i := range connections {
		all.Go(func() { errs[i], failures[i] = n.exchange(n.token, request) })
	}
	all.Wait()
	if err := errors.Join(failures...); err != nil || !n.Running() {
		t.Fatalf("%s from %d connections: %v; the node runs: %v", name, connections, err, n.Running())
	}
	// The commands of closed connections keep running.
	n.RetryUntil(name+": the commands have ended", func(ctx context.Context) error {
		if connections == 1 {
			return nil
		}
		if clients := n.tenant.InfoMap(ctx, "clients").Item("Clients", "connected_clients"); clients != "1" {
			return fmt.Errorf("%q clients are connected", clients)
		}
		return nil
	})
	peak := int(memoryMiB(t, n.Process, "VmHWM:"))
	if testing.Verbose() {
		t.Logf("%s from %d: %d MiB, %d ms, %.70q", name, connections, peak, time.Since(began).Milliseconds(), errs[0])
	}
	if peak > *amplifyMemory+slackMiB {
		t.Errorf("%s from %d connections: the node took %d MiB, and has --memory %dMiB", name, connections, peak, *amplifyMemory)
	}
	if strings.Contains(errs[0], "MAYBE") {
		t.Errorf("%s answers %q", name, errs[0])
	}
	if connections == 1 && refusesMemory(errs[0]) && n.stored(t) != before {
		t.Errorf("%s has written something, and answers %q", name, errs[0])
	}
	return errs[0]
}

// released waits until the tenant has released all of its memory budget.
func (n *cappedNode) released(t *testing.T) {
	cluster.Must(t, n.tenant.ScriptFlush(t.Context()).Err())
	n.RetryUntil("the tenant's budget is free", func(ctx context.Context) error {
		// Usage may stay above 0, since the tenant's function libraries stay compiled.
		if used := n.tenant.InfoMap(ctx, "memory").Item("Memory", "memory_budget_used"); len(used) == 0 || len(used) > 5 {
			return fmt.Errorf("memory_budget_used is %q", used)
		}
		return nil
	})
}

// amplifyScript calls the command in ARGV[3] and onwards ARGV[1] times, and retains all replies. Each largeArg is replaced with ARGV[2]
// bytes.
const amplifyScript = `
local large, args, replies = string.rep('a', ARGV[2]), {}, {}
for i = 3, #ARGV do args[i-2] = ARGV[i] == '` + largeArg + `' and large or ARGV[i] end
for i = 1, ARGV[1] do replies[i] = redis.call(unpack(args)) end
return replies`

// amplifyCase is one way to send a command.
type amplifyCase struct {
	name    string
	request []byte
}

// amplifyCases returns the ways to send a command. narrow is the command with one repetition of its arguments, and wide with many.
func amplifyCases(narrow, wide []string, calls int) []amplifyCase {
	script := func(calls int, args []string) []byte {
		return encodeCommands(append([]string{"EVAL", amplifyScript, "0", strconv.Itoa(calls), strconv.Itoa(amplifyElement)}, args...))
	}
	multi := slices.Concat([][]string{{"MULTI"}}, slices.Repeat([][]string{narrow}, calls), [][]string{{"EXEC"}})
	cases := []amplifyCase{{"alone", encodeCommands(wide)}, {"in MULTI", encodeCommands(multi...)}, {"often in a script", script(calls, narrow)}}
	if len(wide) > len(narrow) {
		cases = append(cases, amplifyCase{"wide in a script", script(1, wide)})
	}
	return cases
}

// TestAmplify sends every command of the table with amplifying arguments: alone, in MULTI and in scripts. The node must stay within its
// memory and serve another tenant, and a refused command must write nothing. For each command, the last refused call is repeated from many
// connections.
func TestAmplify(t *testing.T) {
	if !*amplify && !*amplifyFull {
		t.Skip("needs -amplify: it takes minutes")
	}
	n := startCapped(t)
	cluster.Must(t, n.tenant.FunctionLoad(t.Context(), "#!lua name=l\nredis.register_function{function_name='amplify', callback=function(_, args) return args end, flags={'no-writes'}}").Err())
	values := amplifyValues()
	values["password"] = n.token
	for _, spec := range command.All() {
		if len(spec.Subs) == 0 || spec.ArityOK(1) {
			t.Run(spec.Name, func(t *testing.T) { n.amplify(t, []string{spec.Name}, spec, values) })
		}
		for _, sub := range spec.Subs {
			sub.Group = spec.Group
			t.Run(spec.Name+"|"+sub.Name, func(t *testing.T) { n.amplify(t, []string{spec.Name, sub.Name}, sub, values) })
		}
	}
	n.released(t)
}

func (n *cappedNode) amplify(t *testing.T, words []string, spec family.Spec, values map[string]string) {
	syntax, ok := amplifySyntax()[strings.Join(words, "|")]
	if !ok {
		syntax = spec.Args
	}
	setup, ok := amplifyFixture(t, words[0], spec.Group)
	if !ok {
		t.Fatalf("amplifyFixture has no key for the group %q", spec.Group)
	}
	call := func(repeats int) []string {
		a := amplifier{command: words[0], group: spec.Group, values: values, repeats: repeats}
		args, err := a.expand(syntax)
		cluster.Must(t, err)
		return slices.Concat(words, args)
	}
	calls := amplifyCalls
	if !*amplifyFull && (strings.Contains(syntax, "dest") || strings.Contains(syntax, "dst") || spec.Name == "append" || spec.Name == "pfselftest") {
		calls /= 20 // each takes milliseconds
	}
	cases := amplifyCases(call(1), call(amplifyWide), calls)
	var crowded []amplifyCase
	for i, c := range cases {
		errs := n.try(t, c.name, setup, c.request, 1)
		if i == 0 && isInvalidCall(errs) {
			t.Errorf("%q is no valid call, so it tests nothing: %s", call(1), errs)
		}
		if refusesMemory(errs) {
			crowded = []amplifyCase{c}
		}
	}
	connections := amplifyConnections
	if *amplifyFull {
		crowded, connections = cases, 4*amplifyConnections
	}
	for _, c := range crowded {
		n.try(t, c.name, setup, c.request, connections)
	}
}
