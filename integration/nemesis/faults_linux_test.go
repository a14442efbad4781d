package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// trouble is a fault in progress, with its target and duration.
type trouble struct {
	*cluster
	ctx    context.Context // ends when the round's fault phase is over
	rng    *rand.Rand
	victim int // number of the target machine, usually the primary's
	long   time.Duration
}

// fault breaks something, waits, and repairs it. Overlapping faults may leave damage, which heal repairs at the end of the round.
type fault struct {
	name  string
	disk  bool // the fault loses data on a disk; a round has at most one such fault
	begin func(*trouble)
}

const (
	skew     = "start a node with another time"
	lostTail = "let the primary write alone, then stop its machine's processes"

	failoverTime = 7 * time.Second // enough to elect a metadata leader, and then a primary
)

var faults = []fault{
	{"kill the data node", false, func(f *trouble) {
		f.nodeOn(f.data).kill()
		f.wait()
		f.nodeOn(f.data).start()
	}},
	{"kill the data node and start it at once", false, func(f *trouble) {
		f.nodeOn(f.data).kill()
		f.nodeOn(f.data).start()
	}},
	{"stop the data node", false, func(f *trouble) { f.pause(f.nodeOn(f.data)) }},
	{"stop the data node for moments", false, func(f *trouble) {
		for range 20 {
			f.nodeOn(f.data).signal(syscall.SIGSTOP)
			retry.Sleep(f.ctx, time.Duration(f.rng.IntN(400))*time.Millisecond)
			f.nodeOn(f.data).signal(syscall.SIGCONT)
			retry.Sleep(f.ctx, time.Duration(f.rng.IntN(100))*time.Millisecond)
		}
	}},
	{"stop the metadata node", false, func(f *trouble) { f.pause(f.nodeOn(f.meta)) }},
	{"stop the metadata leader and the data node", false, func(f *trouble) { f.pause(f.leader(), f.nodeOn(f.data)) }},
	{lostTail, false, func(f *trouble) {
		f.each(func(other int) { f.cut(f.victim, other) })
		retry.Sleep(f.ctx, time.Duration(200+f.rng.IntN(1000))*time.Millisecond)
		f.long = max(f.long, failoverTime)
		f.pause(f.processes()...)
		f.back() // only now, or the kernel would retransmit the last writes before the failover
	}},
	{"kill the metadata leader and the data node", false, func(f *trouble) {
		leader := f.leader()
		leader.kill()
		f.nodeOn(f.data).kill()
		f.wait()
		leader.start()
		f.nodeOn(f.data).start()
	}},
	{"lose the machine", false, func(f *trouble) {
		f.gone()
		f.wait()
		f.boot()
	}},
	{"cut the machine off, except for clients", false, func(f *trouble) {
		f.each(func(other int) { f.cut(f.victim, other); f.cut(other, f.victim) })
		f.wait()
		f.back()
	}},
	{"cut the machine off", false, func(f *trouble) {
		f.alone()
		f.wait()
		f.back()
	}},
	{"lose what the machine sends", false, func(f *trouble) {
		f.each(func(other int) { f.cut(f.victim, other) })
		f.wait()
		f.back()
	}},
	{"lose what is sent to the machine", false, func(f *trouble) {
		f.each(func(other int) { f.cut(other, f.victim) })
		f.wait()
		f.back()
	}},
	{"cut the machine off from one other", false, func(f *trouble) {
		other := f.victim%size + 1
		f.cut(f.victim, other)
		f.cut(other, f.victim)
		f.wait()
		f.reconnect(f.victim, other)
		f.reconnect(other, f.victim)
	}},
	{"make the machine's network slow and lossy", false, func(f *trouble) {
		l := link{loss: f.rng.Float64() / 5, delay: time.Duration(f.rng.IntN(100)) * time.Millisecond, jitter: time.Duration(1+f.rng.IntN(100)) * time.Millisecond}
		f.each(func(other int) { f.net.set(f.victim, other, l); f.net.set(other, f.victim, l) })
		f.wait()
		f.back()
	}},
	{"fill the disk", false, func(f *trouble) {
		if err := fill(f.machines[f.victim-1].disk); err != nil {
			f.t.Error(err)
		}
		f.wait()
		f.free(f.victim)
	}},
	{"make the data node's disk slow", false, func(f *trouble) {
		f.nodeOn(f.data).disk.delay.Store(int64(5*time.Millisecond) + f.rng.Int64N(int64(time.Second)))
		f.wait()
		f.nodeOn(f.data).disk.delay.Store(0)
	}},
	{"cut the machine's power", true, func(f *trouble) {
		f.gone()
		f.nodeOn(f.data).whileDead(func() {
			f.losePages()
			f.machines[f.victim-1].newBoot()
		})
		f.wait()
		f.boot()
	}},
	{"lose written pages without a reboot", true, func(f *trouble) {
		f.nodeOn(f.data).whileDead(f.losePages)
		f.nodeOn(f.data).start()
	}},
	{skew, false, func(f *trouble) {
		p := f.processes()[f.rng.IntN(len(f.processes()))]
		seconds := []int{2, 60, 3600}[f.rng.IntN(3)] * (1 - 2*f.rng.IntN(2))
		f.t.Logf("%s starts with a clock that is off by %ds", p.id(), seconds)
		p.kill()
		p.next(fmt.Sprint(clockOffset, "=", seconds))
		p.start()
	}},
	{"restart all nodes, one after the other", false, func(f *trouble) {
		for _, p := range slices.Concat(f.data, f.meta) {
			p.stop()
			p.start()
			retry.Sleep(f.ctx, time.Second)
		}
	}},
	{"move the primary", false, func(f *trouble) {
		target := f.members(groupOf(f.victim))[f.rng.IntN(size)].id()
		_ = f.admins.Try(f.ctx, func(ctx context.Context, a *adminapi.Client) error { // may be refused
			_, err := a.Promote(ctx, groupOf(f.victim), adminapi.Promote{Target: target})
			return err
		})
	}},
	{"wipe the data node's disk", true, func(f *trouble) {
		p := f.nodeOn(f.data)
		p.whileDead(func() {
			if err := os.RemoveAll(p.dir()); err != nil {
				f.t.Error(err)
			}
		})
		f.wait()
		p.whileDead(func() { f.invite(p) })
		p.start()
	}},
}

// wait sleeps for the duration of the fault.
func (f *trouble) wait() {
	retry.Sleep(f.ctx, f.long)
}

// pause suspends processes with SIGSTOP for the duration of the fault.
func (f *trouble) pause(processes ...*process) {
	for _, p := range processes {
		p.signal(syscall.SIGSTOP)
	}
	f.wait()
	for _, p := range processes {
		p.signal(syscall.SIGCONT)
	}
}

func (f *trouble) nodeOn(list []*process) *process { return list[f.victim-1] }

// processes returns the nodes on the victim's machine.
func (f *trouble) processes() []*process {
	return slices.DeleteFunc(slices.Concat(f.meta, f.data), func(p *process) bool { return p.on.number != f.victim })
}

func (f *trouble) cut(from, to int)       { f.net.set(from, to, link{cut: true}) }
func (f *trouble) reconnect(from, to int) { f.net.set(from, to, link{}) }

// losePages discards data that the killed data node hasn't fsynced.
func (f *trouble) losePages() {
	p := f.nodeOn(f.data)
	files, bytes, err := p.disk.losePages(p.dir(), f.rng)
	if err != nil {
		f.t.Error(err)
	}
	f.t.Logf("%s lost %d bytes of %d files", p.id(), bytes, files)
}

// alone partitions the machine from the other machines and from the clients.
func (f *trouble) alone() {
	f.each(func(other int) { f.cut(f.victim, other); f.cut(other, f.victim) }, clients)
}

// gone simulates a lost machine: its nodes are killed and its packets dropped, so connections time out instead of being refused.
func (f *trouble) gone() {
	f.alone()
	for _, p := range f.processes() {
		p.kill()
	}
}

// boot brings a lost machine back.
func (f *trouble) boot() {
	f.back()
	for _, p := range f.processes() {
		p.start()
	}
}

// back restores the machine's links to the other machines and to the clients.
func (f *trouble) back() {
	f.each(func(other int) { f.reconnect(f.victim, other); f.reconnect(other, f.victim) }, clients)
}

// each calls call for every machine except the victim, and then for the machines in more.
func (f *trouble) each(call func(other int), more ...int) {
	for _, m := range f.machines {
		if m.number != f.victim {
			call(m.number)
		}
	}
	for _, m := range more {
		call(m)
	}
}

// leader returns the metadata leader's process, or the first metadata node if no leader is known.
func (c *cluster) leader() *process {
	leader := c.meta[0]
	_ = c.admins.Try(c.t.Context(), func(ctx context.Context, a *adminapi.Client) error {
		out, err := a.Cluster(ctx)
		if i := slices.IndexFunc(c.meta, func(p *process) bool { return p.id() == out.LeaderID }); i >= 0 {
			leader = c.meta[i]
		}
		return err
	})
	return leader
}

// invite creates a join token for the node, as an operator would, so that the node can join with an empty disk.
func (c *cluster) invite(p *process) {
	in := adminapi.CreateInvite{Role: p.kind, NodeID: p.id()}
	if group := groupOf(p.on.number); group > 1 {
		in.Group = group
	}
	if err := c.within(readyWait, func(ctx context.Context) error {
		return c.admins.Try(ctx, func(ctx context.Context, a *adminapi.Client) error {
			out, err := a.CreateInvite(ctx, in)
			if err == nil {
				p.mu.Lock()
				p.token = out.JoinToken
				p.mu.Unlock()
			}
			return err
		})
	}); err != nil {
		c.t.Errorf("invite %s: %v", p.id(), err)
	}
}

const filler = "filler"

// fill writes a file that takes all free space on a disk.
func fill(disk string) error {
	f, err := os.OpenFile(filepath.Join(disk, filler), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("fill a disk: %w", err)
	}
	defer f.Close()
	for block := make([]byte, 1<<20); len(block) > 0; {
		if _, err := f.Write(block); err != nil {
			block = block[:len(block)/2]
		}
	}
	return nil
}

func (c *cluster) free(machine int) {
	if err := os.Remove(filepath.Join(c.machines[machine-1].disk, filler)); err != nil && !os.IsNotExist(err) {
		c.t.Error(err)
	}
}

// heal repairs the links, frees the disks, and resumes or restarts every process.
func (c *cluster) heal() {
	c.net.heal()
	for _, m := range c.machines {
		c.free(m.number)
	}
	for _, p := range slices.Concat(c.meta, c.data) {
		p.disk.delay.Store(0)
		p.signal(syscall.SIGCONT)
		p.start()
	}
}
