package nemesis

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/integration/internal/sandbox"
)

// mtu is large so that most replies fit into one packet, which keeps forwarding cheap.
const mtu = 65000

// clients is the machine number of the test process. The cluster's machines are numbered from 1.
const clients = 0

func addressOf(machine int) string { return fmt.Sprintf("10.77.0.%d", machine+1) }

// link describes the faults applied to packets from one machine to another.
type link struct {
	cut    bool
	loss   float64 // fraction of packets dropped
	delay  time.Duration
	jitter time.Duration // maximum extra delay; packets are not reordered
}

// network routes packets between machines. Each machine has a TUN device. The test reads each packet from the sender's device, and writes
// it to the destination's device.
type network struct {
	devices []*os.File
	links   [][]atomic.Pointer[link]
	late    [][]chan packet
	readers sync.WaitGroup
	done    chan struct{}
}

type packet struct {
	data []byte
	at   time.Time
}

// newNetwork creates a TUN device for the test process and for each machine, and starts routing between them.
func newNetwork(t testing.TB, machines []*machine) *network {
	t.Helper()
	n := &network{done: make(chan struct{})}
	own, err := openDevice(clients)
	if err != nil {
		t.Fatal(err)
	}
	n.devices = append(n.devices, own)
	for _, m := range machines {
		var device *os.File
		m.do(func() error {
			device, err = openDevice(m.number)
			return err
		})
		n.devices = append(n.devices, device)
	}
	n.links = make([][]atomic.Pointer[link], len(n.devices))
	n.late = make([][]chan packet, len(n.devices))
	for from := range n.devices {
		n.links[from] = make([]atomic.Pointer[link], len(n.devices))
		n.late[from] = make([]chan packet, len(n.devices))
		for to := range n.devices {
			n.links[from][to].Store(&link{})
			n.late[from][to] = make(chan packet, 10000)
			n.readers.Go(func() { n.deliver(from, to) })
		}
	}
	for from := range n.devices {
		n.readers.Go(func() { n.forward(from) })
	}
	t.Cleanup(func() {
		close(n.done)
		for _, d := range n.devices {
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		}
		n.readers.Wait()
	})
	return n
}

// forward routes the packets that one machine sends, and applies the link's faults.
func (n *network) forward(from int) {
	buffer := make([]byte, 1<<16)
	for {
		size, err := n.devices[from].Read(buffer)
		if err != nil {
			return // closed
		}
		p := buffer[:size]
		const ipv4, header = 4, 20
		if size < header || p[0]>>4 != ipv4 {
			continue
		}
		to := int(p[19]) - 1 // the last byte of the destination
		if to < 0 || to >= len(n.devices) {
			continue
		}
		l := n.links[from][to].Load()
		if l.cut || l.loss > 0 && rand.Float64() < l.loss {
			continue
		}
		queue := n.late[from][to]
		if l.delay == 0 && len(queue) == 0 {
			n.write(to, p)
			continue
		}
		at := time.Now().Add(l.delay)
		if l.jitter > 0 {
			at = at.Add(rand.N(l.jitter))
		}
		select {
		case queue <- packet{append([]byte(nil), p...), at}:
		default: // a full queue drops packets, as in a router
		}
	}
}

// deliver sends a link's delayed packets when they are due.
func (n *network) deliver(from, to int) {
	for {
		select {
		case <-n.done:
			return
		case p := <-n.late[from][to]:
			select {
			case <-n.done:
				return
			case <-time.After(time.Until(p.at)):
			}
			if !n.links[from][to].Load().cut {
				n.write(to, p.data)
			}
		}
	}
}

// write delivers a packet to a machine. A failed write counts as packet loss.
func (n *network) write(to int, p []byte) { _, _ = n.devices[to].Write(p) }

// set changes the link from one machine to another, in that direction only.
func (n *network) set(from, to int, l link) { n.links[from][to].Store(&l) }

// heal clears the faults of all links.
func (n *network) heal() {
	for from := range n.links {
		for to := range n.links[from] {
			n.set(from, to, link{})
		}
	}
}

// openDevice creates and configures a TUN device in the calling thread's network namespace. The returned file carries its packets.
func openDevice(machine int) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	device := "wire"
	if err := changeDevice(fd, unix.TUNSETIFF, device, func(r *unix.Ifreq) error {
		r.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		return nil
	}); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	address := []byte{10, 77, 0, byte(machine + 1)}
	up := func(r *unix.Ifreq) error { r.SetUint16(unix.IFF_UP | unix.IFF_RUNNING); return nil }
	number := func(v uint32) func(*unix.Ifreq) error {
		return func(r *unix.Ifreq) error { r.SetUint32(v); return nil }
	}
	err = errors.Join(
		changeDevice(socket, unix.SIOCSIFFLAGS, "lo", up),
		changeDevice(socket, unix.SIOCSIFMTU, device, number(mtu)),
		changeDevice(socket, unix.SIOCSIFTXQLEN, device, number(10000)),
		changeDevice(socket, unix.SIOCSIFADDR, device, func(r *unix.Ifreq) error { return r.SetInet4Addr(address) }),
		changeDevice(socket, unix.SIOCSIFNETMASK, device, func(r *unix.Ifreq) error { return r.SetInet4Addr([]byte{255, 255, 255, 0}) }),
		changeDevice(socket, unix.SIOCSIFFLAGS, device, up),
		unix.Close(socket),
	)
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), device), nil
}

func changeDevice(fd int, request uint, device string, set func(*unix.Ifreq) error) error {
	r, err := unix.NewIfreq(device)
	if err == nil {
		err = set(r)
	}
	if err == nil {
		err = unix.IoctlIfreq(fd, request, r)
	}
	if err != nil {
		return fmt.Errorf("network device %s, request %#x: %w", device, request, err)
	}
	return nil
}

// machine has its own network and mount namespaces. They belong to one OS thread, which starts the machine's processes.
type machine struct {
	t      testing.TB
	number int
	disk   string // a directory with a tmpfs mount
	boot   string // file that the machine's processes read as the kernel's boot id
	thread *sandbox.Thread
}

const bootFile = "/proc/sys/kernel/random/boot_id"

func newMachine(t testing.TB, number int) *machine {
	t.Helper()
	m := &machine{t: t, number: number, disk: t.TempDir(), boot: t.TempDir() + "/boot_id"}
	if err := unix.Mount("disk", m.disk, "tmpfs", 0, fmt.Sprint("size=", diskSize)); err != nil {
		t.Fatal(err)
	}
	m.newBoot()
	t.Cleanup(func() {
		if err := unix.Unmount(m.disk, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	m.thread = sandbox.NewThread(t, unix.CLONE_NEWNET|unix.CLONE_NEWNS)
	m.do(func() error {
		return errors.Join(
			unix.Mount("none", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""),
			unix.Mount(m.boot, bootFile, "", unix.MS_BIND, ""),
		)
	})
	return m
}

// do runs a function on the machine's thread.
func (m *machine) do(f func() error) {
	m.t.Helper()
	if err := m.thread.Do(f); err != nil {
		m.t.Fatal(err)
	}
}

// newBoot gives the machine another boot id, as a power cut does.
func (m *machine) newBoot() {
	id := fmt.Sprintf("%08x-0000-4000-8000-%012x\n", rand.Uint32(), rand.Uint64N(1<<48))
	if err := os.WriteFile(m.boot, []byte(id), 0o600); err != nil {
		m.t.Fatal(err)
	}
}
