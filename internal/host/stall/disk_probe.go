package stall

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/atolldb/atoll/internal/host/machine"
)

// ProbeFile is unlinked as soon as it is open. If a crash leaves it behind, the next process removes it.
const ProbeFile = "disk-probe.tmp"

// probeWrites is the number of writes for each fsync. As in a log, slow writes then weigh more than a slow fsync.
const probeWrites = 4

// CheckWrite creates, fsyncs and removes a small file in dir. It blocks while the disk hangs.
func CheckWrite(m machine.Machine, dir string) error {
	path := filepath.Join(dir, ProbeFile)
	file, err := m.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteAt([]byte{1}, 0)
	if err == nil {
		err = file.Sync()
	}
	_ = m.Remove(path) // A concurrent probe may have removed it.
	return errors.Join(err, file.Close())
}

// ProbeDisk writes, fsyncs and reads a small file in dir about once a second, until ctx ends and the disk has answered.
//
// It ignores errors. A disk that returns one has not stalled, and the owners of the real files handle full and failing disks.
func (d *Detector) ProbeDisk(ctx context.Context, m machine.Machine, dir string) {
	path := filepath.Join(dir, ProbeFile)
	var file machine.File
	var content [8]byte
	d.RunProbe(ctx, func() {
		if file == nil {
			opened, err := m.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
			if err != nil {
				return
			}
			file = opened
			_ = m.Remove(path)
		}
		for range probeWrites {
			content[0]++ // Some file systems skip a write that changes nothing.
			_, _ = file.WriteAt(content[:], 0)
		}
		_ = file.Sync()
		_, _ = file.ReadAt(content[:], 0)
	})
	if file != nil {
		_ = file.Close()
	}
}
