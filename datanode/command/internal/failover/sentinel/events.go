package sentinel

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// IsEventChannel reports whether a channel or pattern is one of Sentinel's that clients subscribe to.
func IsEventChannel(name string) bool {
	name, either := strings.CutPrefix(name, "[-+]")
	if !either {
		name = strings.TrimLeft(name, "+-")
	}
	switch name {
	case "switch-master", "slave", "sdown", "odown", "sentinel", "reboot", "replica-reconf-done", "slave-reconf-done", "failover-end", "reset-master", "tilt":
		return true
	}
	return false
}

// addresses holds the client addresses of a group's nodes.
type addresses struct {
	primary  string
	replicas []string
	down     []string          // The replicas that are down.
	tls      map[string]string // The nodes' addresses for clients with TLS, by their other address.
}

// overTLS returns the addresses as a client with TLS sees them.
func (p *addresses) overTLS() *addresses {
	translate := func(plain []string) (list []string) {
		for _, address := range plain {
			list = append(list, p.tls[address])
		}
		return list
	}
	return &addresses{primary: p.tls[p.primary], replicas: translate(p.replicas), down: translate(p.down)}
}

func (p *addresses) equal(other *addresses) bool {
	return p.primary == other.primary && slices.Equal(p.replicas, other.replicas) && slices.Equal(p.down, other.down)
}

// differsFrom reports whether there is a change to announce, which needs a primary before and after it.
func (p *addresses) differsFrom(old *addresses) bool {
	return p.primary != "" && old.primary != "" && !p.equal(old)
}

func addressesOf(v *tenant.View, group *atollpb.Group, status *topology.Status) addresses {
	primary := v.Node(group.GetPrimary())
	p := addresses{primary: topology.ClientAddress(primary, false)}
	p.tls = map[string]string{p.primary: topology.ClientAddress(primary, true)}
	for _, n := range status.DescribeIn(v, group, false).Replicas {
		p.tls[n.Address()] = topology.ClientAddress(v.Node(n.ID), true)
		p.replicas = append(p.replicas, n.Address())
		if n.Down() {
			p.down = append(p.down, n.Address())
		}
	}
	return p
}

// event is a pub/sub message that a Redis Sentinel would publish.
type event struct{ channel, text string }

// eventsSince returns the Sentinel events for the change from old to p. name is the master name to put into the events.
func (p *addresses) eventsSince(old *addresses, name string) (list []event) {
	replica := func(channel, address string) {
		list = append(list, event{channel, "slave " + address + " " + eventAddress(address) + " @ " + name + " " + eventAddress(p.primary)})
	}
	moved := old.primary != p.primary
	if moved {
		list = append(list, event{"+switch-master", name + " " + eventAddress(old.primary) + " " + eventAddress(p.primary)})
	}
	for _, address := range p.replicas {
		switch down, was := slices.Contains(p.down, address), slices.Contains(old.down, address); {
		case moved || !slices.Contains(old.replicas, address):
			replica("+slave", address)
		case down && !was:
			replica("+sdown", address)
		case was && !down:
			replica("-sdown", address)
		}
	}
	for _, address := range old.replicas {
		if address != p.primary && !slices.Contains(p.replicas, address) {
			replica("+sdown", address)
		}
	}
	return list
}

// eventAddress formats an address as "host port", as Sentinel events do.
func eventAddress(address string) string {
	host, port := topology.SplitAddress(address)
	return host + " " + port
}
