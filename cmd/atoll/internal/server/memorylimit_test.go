package server

import (
	"testing"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// The soft memory limit is the sum of the configured sizes, unless the operator or the container sets another.
func TestMemoryLimit(t *testing.T) {
	keys := []string{"block-cache", "row-cache", "write-buffer", "client-memory", "memory-limit"}
	for _, c := range []struct {
		args       []string
		environ    []string
		container  int64
		want, heap int64 // heap applies if Pebble allocates through cgo.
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
		config.AddFlags(flags, keys)
		if err := flags.Parse(c.args); err != nil {
			t.Fatal(err)
		}
		conf, err := config.Load(flags, c.environ)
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

func TestDirectReadsAbove(t *testing.T) {
	for _, c := range []struct {
		args            []string
		available, want int64
	}{
		{[]string{"--memory=1000MiB"}, 1000 << 20, 4 * 100 << 20},
		{[]string{"--memory=1000MiB"}, 10_000 << 20, 4 * 9100 << 20},
		{[]string{"--memory=1000MiB"}, 0, 0},
		{[]string{"--memory=1000MiB", "--direct-reads=off"}, 1000 << 20, 0},
		{[]string{"--direct-reads=on"}, 0, 1},
	} {
		flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
		config.AddFlags(flags, config.DataKeys())
		if err := flags.Parse(c.args); err != nil {
			t.Fatal(err)
		}
		conf, err := config.Load(flags, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := directReadsAbove(conf, c.available); got != c.want {
			t.Errorf("%v with %d MiB: %d, want %d", c.args, c.available>>20, got, c.want)
		}
	}
}
