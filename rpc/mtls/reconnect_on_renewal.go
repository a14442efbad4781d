package mtls

import (
	"crypto/sha256"
	"maps"
	"slices"
	"sync"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/resolver"
)

// redialers is a gRPC resolver builder that makes clients reconnect when this process's certificate or trusted CAs
// change. To gRPC, the change looks like a new address: new calls use a new connection, and running calls finish on the
// old one. So no new call runs on a connection that is about to be closed because the server's CA was replaced.
type redialers struct {
	i *Identity

	mu   sync.Mutex
	list map[*redialer]struct{}
}

// Scheme implements resolver.Builder. As with gRPC's own passthrough resolver, a target is a plain address.
func (*redialers) Scheme() string { return "passthrough" }

// Build implements resolver.Builder.
func (r *redialers) Build(target resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	d := &redialer{r, target.Endpoint(), cc}
	r.mu.Lock()
	if r.list == nil {
		r.list = map[*redialer]struct{}{}
	}
	r.list[d] = struct{}{}
	r.mu.Unlock()
	d.redial()
	return d, nil
}

// redial makes every client reconnect.
func (r *redialers) redial() {
	r.mu.Lock()
	all := slices.Collect(maps.Keys(r.list))
	r.mu.Unlock()
	for _, d := range all {
		d.redial()
	}
}

// redialer is the resolver of one gRPC client.
type redialer struct {
	of   *redialers
	addr string
	cc   resolver.ClientConn
}

// certKey is the key of an address attribute that holds the hash of the certificate file. A new hash makes gRPC treat
// the address as new.
type certKey struct{}

func (d *redialer) redial() {
	var by [sha256.Size]byte
	if m := d.of.i.current.Load(); m != nil {
		by = sha256.Sum256(m.pem)
	}
	// UpdateState fails only if the client is closed or gRPC can't use the state, which is a single address.
	_ = d.cc.UpdateState(resolver.State{Addresses: []resolver.Address{{Addr: d.addr, Attributes: attributes.New(certKey{}, by)}}})
}

// ResolveNow implements resolver.Resolver.
func (d *redialer) ResolveNow(resolver.ResolveNowOptions) {}

// Close implements resolver.Resolver.
func (d *redialer) Close() {
	d.of.mu.Lock()
	delete(d.of.list, d)
	d.of.mu.Unlock()
}
