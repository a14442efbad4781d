package monitor

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func newClient() *push.Client {
	node, account, memory, c := new(push.Node), new(push.Account), new(atomic.Int64), new(push.Client)
	memory.Store(1 << 30)
	node.Init(memory, time.Now)
	account.Init(node)
	c.OpenQueue(account)
	return c
}

func received(c *push.Client) string {
	out := family.NewReply(0)
	c.DrainAndPause(out)
	return string(out.Bytes())
}

func lineOf(g tenant.Grant, args ...[]byte) *Line {
	return NewLine(Caller{Grant: g, Namespace: "shop", Addr: "host:1"}, time.Unix(5, 0), "get", args)
}

func TestVisibility(t *testing.T) {
	a, b := tenant.Grant{NamespaceID: 1}, tenant.Grant{NamespaceID: 2}
	admin := tenant.Grant{NamespaceID: 1, Role: atollpb.Role_ROLE_ADMIN}
	const plain, named = `+5.000000 [0 host:1] "a\n\xff"` + "\r\n", `+5.000000 [0 shop host:1] "a\n\xff"` + "\r\n"
	var s Set
	c := newClient()
	s.Add(c, a)
	for _, row := range []struct {
		monitor, caller tenant.Grant
		want            string
	}{{a, a, plain}, {a, b, ""}, {b, b, plain}, {a, admin, ""}, {admin, b, named}, {admin, admin, named}, {tenant.Grant{}, tenant.Grant{}, ""}} {
		s.SetGrant(c, row.monitor)
		s.Send(lineOf(row.caller, []byte("a\n\xff")))
		if got := received(c); got != row.want || s.HasMonitorFor(&row.caller) != (got != "") {
			t.Errorf("%+v sees %q of %+v, want %q", row.monitor, got, row.caller, row.want)
		}
	}
	s.Remove(c)
	s.SetGrant(c, a)
	if s.Send(lineOf(a)); s.Active() || received(c) != "" {
		t.Error("a removed monitor is still there")
	}
}

// Every command asks whether it has a monitor, so the answer must not depend on the monitors of other namespaces.
func BenchmarkOtherNamespacesMonitors(b *testing.B) {
	var s Set
	for i := range uint64(100 * ClientsMax) {
		s.Add(newClient(), tenant.Grant{NamespaceID: 2 + i/ClientsMax, Role: atollpb.Role_ROLE_READ_ONLY})
	}
	caller := tenant.Grant{NamespaceID: 1, Role: atollpb.Role_ROLE_READ_ONLY}
	for b.Loop() {
		s.HasMonitorFor(&caller)
	}
}
