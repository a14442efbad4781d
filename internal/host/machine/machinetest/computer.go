// Package machinetest simulates computers, their disks and the network between them, for tests in a testing/synctest bubble.
// Each Process offers a machine.Machine to the code that it runs.
package machinetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Computer is one simulated computer.
type Computer struct {
	Name string
	Disk Disk

	// Processor can hang, as after SIGSTOP, or be slow. Goroutines can't be suspended, so each one stops at its next use of the
	// network or the disk, and timers still fire meanwhile.
	Processor Part

	// Log is whatever reads the stderr of the computer's processes (see Process.LogOutput). If it fails, writes return EIO. If it
	// refuses, they return EPIPE, as from a closed pipe.
	Log Part

	network *Network

	mu        sync.Mutex
	boots     int
	bootTime  time.Time
	on        bool
	processes []*Process // Started since the last boot.
}

// NewComputer adds a computer to the network, and turns it on. Names must differ.
func (n *Network) NewComputer(name string) *Computer {
	c := &Computer{Name: name, network: n}
	c.PowerOn()
	return c
}

// PowerOn boots the computer, unless it is on.
func (c *Computer) PowerOn() {
	c.mu.Lock()
	if !c.on {
		c.on = true
		c.boots++
		c.bootTime = time.Now()
	}
	c.mu.Unlock()
	c.network.applyChange()
}

// CutPower ends all processes without a notice to their peers. Each file loses a random number of the last writes that were not fsynced.
func (c *Computer) CutPower(random *rand.Rand) error {
	c.mu.Lock()
	c.on = false
	processes := slices.Clone(c.processes)
	c.processes = nil
	c.mu.Unlock()
	c.network.applyChange()
	for _, p := range processes {
		p.Kill()
	}
	return c.Disk.cache.lose(random)
}

func (c *Computer) isOn() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.on
}

// NewProcess creates a process. It first turns the computer on, if necessary.
func (c *Computer) NewProcess() *Process {
	c.PowerOn()
	c.mu.Lock()
	defer c.mu.Unlock()
	p := newProcess(c, fmt.Sprintf("%s-boot-%d", c.Name, c.boots), c.bootTime)
	c.processes = append(c.processes, p)
	return p
}
