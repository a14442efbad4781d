package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// For every memory budget, the derived sizes and the overhead must fit, and explicitly set sizes must not change.
func TestMemoryShares(t *testing.T) {
	for _, tt := range []struct {
		args string
		want string // block-cache, row-cache, write-buffer, client-memory, memory-limit
	}{
		{"", "256MiB 512MiB 64MiB 1GiB 0"}, // the defaults
		{"--memory=256MiB", "41MiB 58MiB 8MiB 41MiB 230MiB"},
		{"--memory=512MiB", "89MiB 125MiB 17MiB 89MiB 460MiB"},
		{"--memory=2GiB", "396MiB 555MiB 79MiB 396MiB 1843MiB"},
		{"--memory=64GiB", "14681MiB 20554MiB 1GiB 14681MiB 58982MiB"},
		{"--memory=64TiB", "1TiB 1TiB 1GiB 15099430MiB 60397977MiB"},
		{"--memory=2GiB --row-cache=64MiB", "585MiB 64MiB 117MiB 585MiB 1843MiB"},
		{"--memory=2GiB --write-buffer=64MiB --memory-limit=1GiB", "410MiB 574MiB 64MiB 410MiB 1GiB"},
		{"--memory=512MiB --block-cache=8MiB --row-cache=1MiB --write-buffer=1MiB --client-memory=16MiB", "8MiB 1MiB 1MiB 16MiB 460MiB"},
	} {
		c, err := load(t, "", nil, strings.Fields(tt.args)...)
		if err != nil {
			t.Errorf("%s: %v", tt.args, err)
			continue
		}
		var got []string
		for _, s := range c.Settings(false) {
			if !slices.Contains([]string{"block-cache", "row-cache", "write-buffer", "client-memory", "memory-limit"}, s.Key) {
				continue
			}
			got = append(got, s.Value)
			from := "default"
			switch {
			case strings.Contains(tt.args, "--"+s.Key+"="):
				from = "--" + s.Key
			case tt.args != "":
				from = MemoryKey
			}
			if s.From != from {
				t.Errorf("%s: %s is from %s, want %s", tt.args, s.Key, s.From, from)
			}
		}
		if all := strings.Join(got, " "); !strings.HasPrefix(all, tt.want) {
			t.Errorf("%s: %s, want %s", tt.args, all, tt.want)
		}
		if memory := c.Int(MemoryKey); memory > 0 && CacheMemory(c)+c.Int("client-memory")+ProcessOverhead(memory) > SoftLimit(memory) {
			t.Errorf("%s: the shares are more than that", tt.args)
		}
		if memory, most := c.Int(MemoryKey), CommandMemory(c); (most > 0) != (memory > 0) || memory > 0 && CacheMemory(c)+most+ProcessOverhead(memory) > memory {
			t.Errorf("%s: with full caches and %d bytes that commands hold it is more than that", tt.args, most)
		}
	}
}

// The error for a budget that is too small must name the exact minimum.
func TestTooLittleMemory(t *testing.T) {
	least := regexp.MustCompile(`set at least (\d+)MiB, or 0`)
	for _, others := range []string{"", " --block-cache=1GiB", " --write-buffer=256MiB --row-cache=1MiB", " --block-cache=1GiB --row-cache=1MiB --write-buffer=1MiB --client-memory=16MiB"} {
		_, err := load(t, "", nil, strings.Fields("--memory=100MiB"+others)...)
		if err == nil || !strings.HasPrefix(err.Error(), "--memory (ATOLL_MEMORY): 100MiB is not enough memory") {
			t.Errorf("100MiB%s: %v", others, err)
			continue
		}
		m := least.FindStringSubmatch(err.Error())
		if m == nil {
			t.Errorf("%v: no least", err)
			continue
		}
		if _, err := load(t, "", nil, strings.Fields("--memory="+m[1]+"MiB"+others)...); err != nil {
			t.Errorf("the least%s: %v", others, err)
		}
		var n int
		if _, err := fmt.Sscan(m[1], &n); err != nil {
			t.Fatal(err)
		}
		if _, err := load(t, "", nil, strings.Fields(fmt.Sprintf("--memory=%dMiB%s", n-1, others))...); err == nil {
			t.Errorf("less than the least%s was taken", others)
		}
	}
	if _, err := load(t, "memory: 1MiB", nil); err == nil || !strings.Contains(err.Error(), "config file") || !strings.Contains(err.Error(), "memory: 1MiB is not enough memory") {
		t.Errorf("of a file: %v", err)
	}
}
