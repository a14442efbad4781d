package proxyproto

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	// lookupEvery is the pause between two lookups of a host name. A balancer that restarts with a new address is
	// refused until the next one.
	lookupEvery   = 500 * time.Millisecond
	lookupTimeout = 2 * time.Second
)

// Lookup resolves a host name. It has the signature of net.Resolver.LookupNetIP.
type Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

// Trust is the set of peers whose headers are accepted. It is safe for concurrent use.
type Trust struct {
	ranges []netip.Prefix
	hosts  []*host
	lookup Lookup
}

// host is an entry that is a host name.
type host struct {
	name  string
	addrs atomic.Pointer[[]netip.Addr] // The last answer, sorted. Nil until the first lookup has ended.
}

// NewTrust parses the entries of the setting trusted-proxies: IP addresses, CIDR ranges and host names. A host name
// matches nothing until Resolve or Run has looked it up.
func NewTrust(entries []string, lookup Lookup) (*Trust, error) {
	t := &Trust{lookup: lookup}
	for _, entry := range entries {
		if prefix, ok := parseRange(entry); ok {
			t.ranges = append(t.ranges, prefix)
		} else if isHostName(entry) {
			t.hosts = append(t.hosts, &host{name: entry})
		} else {
			return nil, fmt.Errorf("trusted-proxies: %q is not an IP address, a CIDR range or a host name", entry)
		}
	}
	return t, nil
}

// parseRange parses a CIDR range or a single address. An IPv4-mapped range becomes the IPv4 range.
func parseRange(entry string) (netip.Prefix, bool) {
	if ip, err := netip.ParseAddr(entry); err == nil {
		entry = fmt.Sprintf("%s/%d", entry, ip.BitLen())
	}
	prefix, err := netip.ParsePrefix(entry)
	if prefix.Addr().Is4In6() {
		prefix = netip.PrefixFrom(prefix.Addr().Unmap(), prefix.Bits()-96)
	}
	return prefix, err == nil && prefix.IsValid()
}

// isHostName reports whether name is a DNS name. It allows underscores, which the names of containers may have. A name
// whose last label is a number is a mistyped IP address.
func isHostName(name string) bool {
	labels := strings.Split(strings.TrimSuffix(strings.ToLower(name), "."), ".")
	for _, label := range labels {
		if label == "" || len(label) > 63 || label[0] == '-' || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return false
		}
	}
	return len(name) <= 254 && strings.Trim(labels[len(labels)-1], "0123456789-") != ""
}

// Contains reports whether ip is a trusted proxy. It never waits for a lookup.
func (t *Trust) Contains(ip netip.Addr) bool {
	ip = canonical(ip)
	return slices.ContainsFunc(t.ranges, func(p netip.Prefix) bool { return p.Contains(ip) }) ||
		slices.ContainsFunc(t.hosts, func(h *host) bool {
			addrs := h.addrs.Load()
			return addrs != nil && slices.Contains(*addrs, ip)
		})
}

func canonical(ip netip.Addr) netip.Addr { return ip.Unmap().WithZone("") }

// Resolve looks each host name up once. A server calls it before it accepts connections, so that it doesn't take a
// balancer on its own host for a local client.
func (t *Trust) Resolve(ctx context.Context, log *slog.Logger) {
	var wg sync.WaitGroup
	for _, h := range t.hosts {
		wg.Go(func() { h.refresh(ctx, t.lookup, log) })
	}
	wg.Wait()
}

// Run keeps the addresses of the host names current until ctx ends. Each name has its own goroutine, so that a slow
// lookup doesn't delay the others. Without host names, Run returns at once.
func (t *Trust) Run(ctx context.Context, log *slog.Logger) {
	var wg sync.WaitGroup
	for _, h := range t.hosts {
		wg.Go(func() {
			for ok := true; ok; ok = retry.Sleep(ctx, lookupEvery) {
				h.refresh(ctx, t.lookup, log)
			}
		})
	}
	wg.Wait()
}

// refresh looks the name up once, and logs a change. A name that doesn't exist loses its addresses, because another
// host may get them. Any other failure keeps the last answer, so that a DNS outage doesn't lock clients out.
func (h *host) refresh(ctx context.Context, lookup Lookup, log *slog.Logger) {
	bounded, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	answer, err := lookup(bounded, "ip", h.name)
	last := h.addrs.Load()
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	if gone := ok && dnsErr.IsNotFound; ctx.Err() != nil || err != nil && !gone && last != nil {
		return
	}
	var addrs []netip.Addr
	for _, ip := range answer {
		addrs = append(addrs, canonical(ip))
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	h.addrs.Store(&addrs)
	switch {
	case last != nil && slices.Equal(*last, addrs):
	case err != nil:
		log.Warn("a name in trusted-proxies does not resolve, and is not trusted until it does", "name", h.name, "err", err)
	default:
		log.Info("a name in trusted-proxies has new addresses", "name", h.name, "addrs", addrs)
	}
}
