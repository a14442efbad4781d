package outage

import (
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// distantLink delays the packets between two hosts. It relays them between TUN devices, since many kernels lack netem.
type distantLink struct {
	delay time.Duration
	cut   atomic.Bool
}

type delayedPacket struct {
	data []byte
	due  time.Time
}

func newDistantLink(t *testing.T, a, b *host, roundTrip time.Duration) *distantLink {
	link := &distantLink{delay: roundTrip / 2}
	ends := []*os.File{a.openTunnelTo(b), b.openTunnelTo(a)}
	var relays sync.WaitGroup
	for i := range ends {
		inFlight := make(chan delayedPacket, 1<<16)
		relays.Go(func() { link.receive(ends[i], inFlight) })
		relays.Go(func() {
			for packet := range inFlight {
				time.Sleep(time.Until(packet.due))
				_, _ = ends[1-i].Write(packet.data) // TCP repeats a lost packet.
			}
		})
	}
	t.Cleanup(func() {
		cluster.Must(t, errors.Join(ends[0].Close(), ends[1].Close()))
		relays.Wait()
	})
	return link
}

func (l *distantLink) receive(end *os.File, inFlight chan<- delayedPacket) {
	defer close(inFlight)
	buffer := make([]byte, 1<<16)
	for {
		size, err := end.Read(buffer)
		if err != nil {
			return
		}
		if !l.cut.Load() {
			inFlight <- delayedPacket{slices.Clone(buffer[:size]), time.Now().Add(l.delay)}
		}
	}
}

// openTunnelTo returns the device that gets the host's packets for another host.
func (h *host) openTunnelTo(other *host) *os.File {
	const device = "distant"
	var fd int
	cluster.Need(h.t, "tun-devices", h.thread.Do(func() error {
		request, err := unix.NewIfreq(device)
		if err != nil {
			return err
		}
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		return unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}))
	h.run("ip", "link", "set", device, "mtu", "9000", "txqueuelen", "10000", "up")
	h.run("ip", "address", "add", h.ip, "peer", other.ip, "dev", device)
	return os.NewFile(uintptr(fd), device)
}
