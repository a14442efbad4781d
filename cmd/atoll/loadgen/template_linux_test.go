package loadgen

import (
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
)

func TestPipelinedOperationsUseTheirOwnReplies(t *testing.T) {
	addr, got := serve(t, true, func(args []string) string { return "*1\r\n" + bulk("-"+args[1]) })
	w, err := Template{Text: "A %3b<own>; B <count:5> | C <reply:1>"}.Workload(1, 1)
	if err != nil {
		t.Fatal(err)
	}
	r := mustRun(t, &Load{Addr: addr, Conns: 1, Pipeline: 2, Requests: 3, Workload: w})
	const want = "[[A ;0] [B 5] [A ;1] [B 6] [C -5] [C -6] [A ;0] [B 7] [C -7]]"
	if fmt.Sprint(got()) != want || r.Requests != 3 || r.Errors != 0 {
		t.Errorf("%d operations with %d errors sent %v, want %s", r.Requests, r.Errors, got(), want)
	}
}

func TestTemplatesCountNestedErrors(t *testing.T) {
	addr, _ := serve(t, false, func([]string) string { return "*2\r\n" + bulk("-1") + "-ERR nested\r\n" })
	r := mustRun(t, &Load{Addr: addr, Conns: 1, Pipeline: 1, Requests: 1, Workload: named(t, "watch", 1)})
	if r.Error != "ERR nested" {
		t.Errorf("the first error is %q", r.Error)
	}
}

func TestInvalidTemplates(t *testing.T) {
	for _, text := range []string{"", "A |", "A <key", "A <>", "A <other>", "A <random:-1>", "A <script:0>", "A %x"} {
		if _, err := (Template{Text: text}).Workload(1, 1); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

type countingListener struct {
	net.Listener
	accepts atomic.Int64
}

func (l *countingListener) Accept() (net.Conn, error) {
	l.accepts.Add(1)
	return l.Listener.Accept()
}

func TestConnectOpensAConnectionPerOperation(t *testing.T) {
	const operations = 40
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener := &countingListener{Listener: inner}
	addr, got := serveOn(t, listener, false, func([]string) string { return "+OK\r\n" })
	mustRun(t, &Load{Addr: addr, Token: "secret", Conns: 2, Pipeline: 1, Requests: operations, Workload: named(t, "connect", 1)})
	if listener.accepts.Load() < operations || len(only(got(), "AUTH")) < operations || len(only(got(), "GET")) != operations {
		t.Errorf("%d connections sent %v", listener.accepts.Load(), got())
	}
}

// The fake server answers a SET only together with the WAIT that follows it, so the load ends only if both are one round trip.
func TestSetWait(t *testing.T) {
	const operations = 12
	for _, test := range []struct {
		reply  string
		errors int64
		text   string
	}{
		{":2", 0, ""},
		{":3", 0, ""},
		{":1", operations, `WAIT answered "1" instead of at least 2 replicas`},
		{"+OK", operations, `WAIT answered "+OK" instead of at least 2 replicas`},
		{"-ERR no", operations, "ERR no"},
	} {
		for _, pipeline := range []int{1, 3} {
			addr, got := serve(t, false, func(args []string) string {
				if args[0] == "SET" {
					return "+O"
				}
				if args[0] == "WAIT" {
					return "K\r\n" + test.reply + "\r\n"
				}
				return "+OK\r\n"
			})
			r := mustRun(t, &Load{Addr: addr, Conns: 1, Pipeline: pipeline, Requests: operations, Workload: named(t, "set-wait", 1)})
			if r.Requests != operations || r.Errors != test.errors || r.Error != test.text {
				t.Errorf("%s, pipeline %d: %d operations, and %d errors: %s", test.reply, pipeline, r.Requests, r.Errors, r.Error)
			}
			commands := got()
			if len(commands) != 2*operations || commands[0][1] != "key:000000000000" || !slices.Equal(commands[1], []string{"WAIT", "2", "0"}) {
				t.Errorf("the commands are %q", commands)
			}
		}
	}
}
