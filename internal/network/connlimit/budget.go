// Package connlimit keeps a process within its limit on open files. A Budget divides that limit among the listeners and
// the store, and a Listener enforces one share of it.
//
// Without it, the clients of one port could use up the descriptors. Every other port would then refuse its clients, and
// the process ends when the store can't open a file.
package connlimit

import (
	"fmt"
	"math"
	"syscall"
)

// Budget is the number of file descriptors that each part of a process may use. What is left over is for the log,
// saves, backups and authenticated connections between nodes.
type Budget struct {
	Files      int // The process's limit, of which the others are shares.
	Clients    int // Redis connections, on all ports together.
	Tables     int // Open sstables, of all stores together.
	HTTP       int // Connections to the admin API and the console.
	Handshakes int // Connections to the cluster port that haven't completed their TLS handshake.
	Monitoring int // Connections to each of the ports for metrics, probes and profiles.
}

// Redis clients get all but an eighth of the descriptors. The rest is at least reservedMin, unless that is more than
// half of all, and at most reservedMax.
const (
	reservedMin = 4096 + 512
	reservedMax = 16384
	tablesMax   = 4096
)

// Current returns the budget for this process's limit on open files.
func Current() (Budget, error) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return Budget{}, fmt.Errorf("read the limit on open files: %w", err)
	}
	return divide(int(min(limit.Cur, math.MaxInt32))), nil // The limit may be RLIM_INFINITY.
}

func divide(files int) Budget {
	reserved := min(max(files/8, reservedMin), reservedMax, files/2)
	return Budget{
		Files:      files,
		Clients:    max(1, files-reserved),
		Tables:     max(1, min(reserved/2, tablesMax)),
		HTTP:       max(1, reserved/8),
		Handshakes: max(1, reserved/16),
		Monitoring: max(1, reserved/32),
	}
}
