package consensus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/host/machine"
)

// logFileCheckEvery is how often a node checks that its Raft log file has not been removed or replaced.
const logFileCheckEvery = time.Second

// logFile identifies the file that was opened as the Raft log. bbolt keeps it open, so its inode number can't be
// reused.
type logFile struct {
	machine machine.Machine
	path    string
	info    os.FileInfo
}

func openLogFile(m machine.Machine, path string) (*logFile, error) {
	info, err := m.Stat(path)
	return &logFile{m, path, info}, err
}

// checkPresent returns ErrLost if the file was removed or replaced. Anything written to it would then vanish when the process
// exits.
func (p *logFile) checkPresent() error {
	if p == nil {
		return nil
	}
	now, err := p.machine.Stat(p.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %s was removed", ErrLost, p.path)
	case err == nil && !os.SameFile(p.info, now):
		return fmt.Errorf("%w: %s was replaced by another file", ErrLost, p.path)
	}
	return nil // Any other error of Stat will surface at the next append.
}

// watchLogFile logs when the Raft log file disappears or comes back. A leader without its file can't commit anything,
// so it transfers its leadership.
func (n *Node) watchLogFile() {
	tick := time.NewTicker(logFileCheckEvery)
	defer tick.Stop()
	gone := false
	for {
		select {
		case <-n.closing:
			return
		case <-tick.C:
		}
		err := n.store.logFile.checkPresent()
		switch {
		case err != nil && !gone:
			n.log.Error("the metadata node's files are gone; it takes no changes. Its metadata can still be backed up while it runs", "err", err)
		case err == nil && gone:
			n.log.Warn("the metadata node's files are back; it takes changes again")
		}
		if gone = err != nil; gone && n.raft.State() == raft.Leader && len(n.raftVoters()) > 1 {
			if err := n.awaitRaft(context.Background(), n.raft.LeadershipTransfer); err != nil {
				n.log.Warn("the leadership was not transferred", "err", err)
			}
		}
	}
}
