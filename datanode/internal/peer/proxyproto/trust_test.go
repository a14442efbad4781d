package proxyproto

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestTrustedRanges(t *testing.T) {
	trust, err := NewTrust([]string{"192.0.2.7", "198.51.100.9/24", "2001:db8::/64", "::ffff:203.0.113.0/126", "fe80::1"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for ip, want := range map[string]bool{
		"192.0.2.7": true, "::ffff:192.0.2.7": true, "192.0.2.6": false, "198.51.100.200": true, "2001:db8::1": true, "2001:db8:1::1": false,
		"203.0.113.3": true, "203.0.113.4": false, "fe80::1%eth0": true, "127.0.0.1": false,
	} {
		if got := trust.Contains(netip.MustParseAddr(ip)); got != want {
			t.Errorf("%s: got %v", ip, got)
		}
	}
}

func TestInvalidEntries(t *testing.T) {
	for _, entry := range []string{
		"", "192.0.2.300", "192.0.2", "192.0.2.1-9", "192.0.2.0/33", "192.0.2.7:6379", "lb:6379", "*", "a..b", "a b", "-a", "[::1]", "fe80::1%eth0",
		"::ffff:0.0.0.0/90", strings.Repeat("a", 64), strings.Repeat("a.", 130),
	} {
		if _, err := NewTrust([]string{"lb", entry}, nil); err == nil || !strings.HasPrefix(err.Error(), fmt.Sprintf("trusted-proxies: %q", entry)) {
			t.Errorf("%q: %v", entry, err)
		}
	}
	if _, err := NewTrust([]string{"lb", "atoll_lb_1", "LB-0.example.com."}, nil); err != nil {
		t.Error(err)
	}
}

func TestTrustFollowsNames(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var mu sync.Mutex
		var state string // An address of lb, or how its lookup fails.
		trust, err := NewTrust([]string{"stuck", "lb"}, func(ctx context.Context, _, name string) ([]netip.Addr, error) {
			mu.Lock()
			now := state
			mu.Unlock()
			switch {
			case name == "stuck" || now == "timeout":
				<-ctx.Done()
				return nil, &net.DNSError{IsTimeout: true}
			case now == "" || now == "gone":
				return nil, &net.DNSError{IsNotFound: true}
			}
			return []netip.Addr{netip.MustParseAddr("::ffff:" + now)}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		var wg sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		wg.Go(func() { trust.Run(ctx, slog.New(slog.NewTextHandler(&log, nil))) })
		time.Sleep(time.Second)
		for _, step := range []struct {
			state, trusted string
			after          time.Duration
		}{
			{"192.0.2.1", "192.0.2.1", time.Second}, {"192.0.2.2", "192.0.2.2", time.Second}, {"timeout", "192.0.2.2", time.Minute},
			{"gone", "", 3 * time.Second}, {"192.0.2.1", "192.0.2.1", time.Second},
		} {
			mu.Lock()
			state = step.state
			mu.Unlock()
			time.Sleep(step.after)
			for _, ip := range []string{"192.0.2.1", "192.0.2.2"} {
				if got := trust.Contains(netip.MustParseAddr(ip)); got != (ip == step.trusted) {
					t.Errorf("after %s, Contains(%s) is %v", step.state, ip, got)
				}
			}
		}
		cancel()
		wg.Wait()
		if text := log.String(); strings.Count(text, "does not resolve") != 3 || strings.Count(text, "new addresses") != 3 {
			t.Errorf("want one line for each change, got\n%s", text)
		}
	})
}
