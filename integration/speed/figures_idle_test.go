package speed

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"flag"
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var speedIdleConns = flag.Int("speed.idle-conns", 10_000, "idle connections whose memory is measured")

// idleKind is a way in which a connection is idle: after one command with its own key or channel.
type idleKind struct {
	name, label string
	command     func(name string) []string
	blocks, tls bool
}

func idleKinds() []idleKind {
	return []idleKind{
		{name: "blocked", label: "blocked in `BLPOP`", blocks: true, command: func(name string) []string { return []string{"BLPOP", name, "0"} }},
		{name: "subscribed", label: "subscribed to a channel", command: func(name string) []string { return []string{"SUBSCRIBE", name} }},
		{name: "tls", label: "with TLS, after one `GET`", tls: true, command: func(name string) []string { return []string{"GET", name} }},
	}
}

// idleLine is the resident memory that one idle connection adds, in KiB.
type idleLine struct {
	Atoll float64 `json:"atoll_kib"`
	Peer  float64 `json:"peer_kib"`
}

// measureIdle measures the memory of idle connections, each of which has its own key or channel.
//
// The figure is the growth of a new server's resident memory, after the connections have been idle for five times -speed.run. It
// includes garbage that the server has not returned to the kernel by then, and excludes the kernel's memory for the sockets. With
// -speed.beside, the other build takes the place of redis-server.
func measureIdle(t *testing.T) map[string]idleLine {
	lines := map[string]idleLine{}
	w := table(t, fmt.Sprint(*speedIdleConns, " connections\tatoll KiB each\tpeer KiB each\tratio"))
	clientsMax := strconv.Itoa(*speedIdleConns + 100)
	for _, kind := range idleKinds() {
		t.Run(kind.name, func(t *testing.T) {
			servers := setup{tls: kind.tls}
			_, atoll := servers.startAtoll(t, "", "--max-clients", clientsMax)
			var peer endpoint
			if *speedBeside != "" {
				_, peer = servers.startAtoll(t, *speedBeside, "--max-clients", clientsMax)
			} else {
				peer = servers.startRedis(t, *speedRedis, "--maxclients", clientsMax)
			}
			l := idleLine{Atoll: kind.measure(t, atoll), Peer: kind.measure(t, peer)}
			fmt.Fprintf(w, "%s\t%.1f\t%.1f\t%.2f\n", kind.name, l.Atoll, l.Peer, l.Atoll/l.Peer)
			lines[kind.name] = l
		})
	}
	return lines
}

// measure returns the KiB that each connection adds to a server.
func (k idleKind) measure(t *testing.T, server endpoint) float64 {
	control, err := cluster.DialRaw(server.addr)
	cluster.Must(t, err)
	defer control.Close()
	info := func(field string) string {
		reply, err := control.Do("INFO")
		cluster.Must(t, err)
		m := regexp.MustCompile(`\n` + field + `:(\d+)`).FindStringSubmatch(reply[0])
		if m == nil {
			t.Fatalf("INFO has no %s: %q", field, reply)
		}
		return m[1]
	}
	pid := info("process_id")
	before := kernelCount(t, pid, "status", "VmRSS:")
	for i := range *speedIdleConns {
		c, err := cluster.DialRaw(cmp.Or(server.tlsAddr, server.addr))
		cluster.Must(t, err)
		defer c.Close()
		if k.tls {
			c.Conn = tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
			c.Reader = bufio.NewReader(c.Conn)
		}
		cluster.Must(t, c.Send(k.command(fmt.Sprint("idle:", i))...))
		if !k.blocks {
			reply, err := c.Reply()
			if err != nil || reply[0][0] == '-' {
				t.Fatalf("connection %d: %q, %v", i, reply, err)
			}
		}
	}
	if k.blocks {
		cluster.WaitFor(t, func() bool { return info("blocked_clients") == strconv.Itoa(*speedIdleConns) })
	}
	time.Sleep(5 * *speedRun) // not for ordering: both servers shrink the buffers of idle connections
	return float64(kernelCount(t, pid, "status", "VmRSS:")-before) / float64(*speedIdleConns)
}
