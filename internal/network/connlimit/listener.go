package connlimit

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"sync"
)

// tenantConnsMax is the most connections that one tenant keeps on a Listener, if a quarter of the listener's limit isn't
// less.
const tenantConnsMax = 64

// tenantWaitersMax is the most connections that HoldWaiting holds for one tenant, so that a few tenants don't use up its share.
const tenantWaitersMax = 4

// Listener bounds the open connections of a net.Listener.
//
// A listener that merely stopped accepting at its limit would let anyone lock out all others with idle connections. So
// a new connection displaces the one that has been idle longest. A connection is idle unless it is held, which a server
// does while it works on a request whose sender it has authenticated. Only if all are held is the new one closed.
type Listener struct {
	net.Listener
	max int

	mu       sync.Mutex
	open     int
	idle     list.List      // Of *conn, the longest idle first.
	byTenant map[uint64]int // Open connections by the tenant of their latest request.

	waiters         int // The holds of HoldWaiting.
	waitersByTenant map[uint64]int
}

// conn is a connection of a Listener, whose mutex guards the fields.
type conn struct {
	net.Conn
	listener *Listener
	counted  bool          // False once it is closed or exempt.
	entry    *list.Element // In Listener.idle, unless holds is positive.
	holds    int           // HTTP/2 has several requests at once.
	tenant   uint64        // 0 unless its latest request was a tenant's.
}

// Listen returns a listener that has at most max connections of l open.
func Listen(l net.Listener, max int) *Listener {
	return &Listener{Listener: l, max: max, byTenant: map[uint64]int{}, waitersByTenant: map[uint64]int{}}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		socket, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c := l.admit(socket); c != nil {
			return c, nil
		}
		_ = socket.Close() // Nothing was read or written.
	}
}

func (l *Listener) admit(socket net.Conn) *conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open >= l.max && !l.closeLongestIdle(func(*conn) bool { return true }) {
		return nil
	}
	c := &conn{Conn: socket, listener: l, counted: true}
	c.entry = l.idle.PushBack(c)
	l.open++
	return c
}

// closeLongestIdle closes the matching connection that has been idle longest, and reports whether there was one.
func (l *Listener) closeLongestIdle(match func(*conn) bool) bool {
	for e := l.idle.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*conn); match(c) {
			l.forget(c)
			_ = c.Conn.Close() // Its server notices, and closes it again.
			return true
		}
	}
	return false
}

// forget stops counting c.
func (l *Listener) forget(c *conn) {
	if c.counted {
		c.counted = false
		l.open--
		l.idle.Remove(c.entry) // This does nothing if c is held.
		l.assignToTenant(c, 0)
	}
}

// assignToTenant counts c for a tenant, or for none if that is 0.
func (l *Listener) assignToTenant(c *conn, tenant uint64) {
	if c.tenant != 0 {
		if l.byTenant[c.tenant]--; l.byTenant[c.tenant] == 0 {
			delete(l.byTenant, c.tenant)
		}
	}
	if c.tenant = tenant; tenant != 0 {
		l.byTenant[tenant]++
	}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	Exempt(c)
	return c.Conn.Close()
}

// NetConn returns the socket.
func (c *conn) NetConn() net.Conn { return c.Conn }

// CloseWrite shuts down the sending side. net/http does that before it closes a connection with unread input, so that
// the client still gets the response.
func (c *conn) CloseWrite() error {
	if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return nil
}

// Exempt takes a connection out of its Listener's limit for good. It does nothing if nc isn't from a Listener.
func Exempt(nc net.Conn) {
	if c, ok := nc.(*conn); ok {
		c.listener.mu.Lock()
		defer c.listener.mu.Unlock()
		c.listener.forget(c)
	}
}

type connKey struct{}

// ConnContext is the ConnContext of an http.Server whose handlers call Hold.
func ConnContext(ctx context.Context, nc net.Conn) context.Context {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	return context.WithValue(ctx, connKey{}, nc)
}

// Max returns the limit of the Listener through which an HTTP request has come. limited is false if there is none.
func Max(ctx context.Context) (connections int, limited bool) {
	c, limited := ctx.Value(connKey{}).(*conn)
	if !limited {
		return 0, false
	}
	return c.listener.max, true
}

// Sender describes who has sent a request.
type Sender struct {
	Tenant     uint64 // The id of the sender's namespace, or 0 if the sender is no tenant.
	Privileged bool   // The sender may use the last eighth of the connections, which all others must leave free.
}

// Hold keeps the connection of an HTTP request from being displaced until release is called. A tenant with too many
// connections loses its own idle ones.
//
// The request must be refused if ok is false: its connection has been displaced, or too many are held. The caller must
// bound the requests of tenants, for which it can use Max. Hold does nothing for a request that didn't come through a Listener.
func Hold(ctx context.Context, from Sender) (release func(), ok bool) {
	c, limited := ctx.Value(connKey{}).(*conn)
	if !limited {
		return func() {}, true
	}
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hold(c, from) {
		return nil, false
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.release(c)
	}, true
}

// HoldWaiting is like Hold, for a tenant's request that waits for its turn. Such requests hold at most a quarter of the connections.
// Beyond that, or beyond tenantWaitersMax, the request may still wait, but its connection can be displaced.
func HoldWaiting(ctx context.Context, tenant uint64) (release func()) {
	c, limited := ctx.Value(connKey{}).(*conn)
	if !limited {
		return func() {}
	}
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiters >= l.max/4 || l.waitersByTenant[tenant] >= tenantWaitersMax {
		return func() {}
	}
	if !l.hold(c, Sender{Tenant: tenant}) {
		return func() {}
	}
	l.waiters++
	l.waitersByTenant[tenant]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.waiters--
		l.waitersByTenant[tenant]--
		if l.waitersByTenant[tenant] == 0 {
			delete(l.waitersByTenant, tenant)
		}
		l.release(c)
	}
}

// hold adds a hold to c, and reports whether it could. The caller holds the mutex.
func (l *Listener) hold(c *conn, from Sender) (ok bool) {
	if !c.counted {
		return false
	}
	if held := l.open - l.idle.Len(); !from.Privileged && c.holds == 0 && held >= l.max-l.max/8 {
		return false
	}
	c.holds++
	l.idle.Remove(c.entry)
	l.assignToTenant(c, from.Tenant)
	if l.byTenant[from.Tenant] > min(tenantConnsMax, l.max/4) {
		l.closeLongestIdle(func(other *conn) bool { return other.tenant == from.Tenant })
	}
	return true
}

// release undoes hold. The caller holds the mutex.
func (l *Listener) release(c *conn) {
	c.holds--
	if c.holds == 0 && c.counted {
		c.entry = l.idle.PushBack(c)
	}
}
