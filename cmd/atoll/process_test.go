package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// TestMemoryLimit: what the parts may take is the whole's bound, unless an operator says otherwise.
func TestMemoryLimit(t *testing.T) {
	keys := []string{"block-cache", "row-cache", "write-buffer", "client-memory", "memory-limit"}
	for _, c := range []struct {
		args       []string
		environ    []string
		container  int64
		want, heap int64 // heap: where Pebble has its memory from C
	}{
		{[]string{"--block-cache=8MiB", "--row-cache=1MiB", "--write-buffer=1MiB", "--client-memory=16MiB"}, nil, 0, (8 + 1 + 3 + 16 + 768 + 256) << 20, (1 + 3 + 16 + 768 + 256) << 20},
		{[]string{"--memory-limit=3GiB"}, []string{"PATH=x"}, 0, 3 << 30, (3<<10 - 256) << 20},
		{[]string{"--memory-limit=400MiB"}, nil, 0, 400 << 20, (400 - 256) << 20},
		{[]string{"--memory-limit=300MiB"}, nil, 0, 300 << 20, 75 << 20},
		{[]string{"--memory-limit=3GiB"}, []string{"GOMEMLIMIT=1GiB"}, 1 << 30, 0, 0},
		{nil, nil, 1000 << 20, 900 << 20, (900 - 256) << 20},
		{[]string{"--memory-limit=400MiB"}, nil, 1000 << 20, 400 << 20, (400 - 256) << 20},
		{[]string{"--block-cache=8MiB", "--row-cache=1MiB", "--write-buffer=1MiB", "--client-memory=16MiB"}, nil, 2000 << 20, (8 + 1 + 3 + 16 + 768 + 256) << 20, (1 + 3 + 16 + 768 + 256) << 20},
	} {
		flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
		addFlags(flags, keys)
		if err := flags.Parse(c.args); err != nil {
			t.Fatal(err)
		}
		conf, err := loadConfig(flags, c.environ)
		if err != nil {
			t.Fatal(err)
		}
		if got := memoryLimit(conf, c.environ, true, c.container); got != c.want {
			t.Errorf("%v: %d, want %d", c.args, got, c.want)
		}
		if got := memoryLimit(conf, c.environ, false, c.container); c.want > 0 && got != c.container/10*9 {
			t.Errorf("of a metadata node alone: %d in a container of %d", got, c.container)
		}
		heap := c.heap
		if !pebbleInC {
			heap = c.want
		}
		if got := heapLimit(conf, c.want); got != heap {
			t.Errorf("%v: %d for the heap, want %d", c.args, got, heap)
		}
	}
}

func TestProfiles(t *testing.T) {
	if _, err := listenProfiles(t.Context(), "0.0.0.0:0"); err == nil || !strings.Contains(err.Error(), "--pprof-addr (ATOLL_PPROF_ADDR)") {
		t.Errorf("profiles for everybody: %v", err)
	}
	l, err := listenProfiles(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- serveProfiles(ctx, l) }()
	client := &http.Client{Transport: new(http.Transport)}
	r, err := client.Get("http://" + l.Addr().String() + "/debug/pprof/heap?debug=1")
	if err != nil {
		t.Fatal(err)
	}
	if r.StatusCode != http.StatusOK {
		t.Errorf("%s", r.Status)
	}
	_, err = io.Copy(io.Discard, r.Body) // else the server would still write when the test ends
	if err := errors.Join(err, r.Body.Close()); err != nil {
		t.Error(err)
	}
	client.CloseIdleConnections()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
