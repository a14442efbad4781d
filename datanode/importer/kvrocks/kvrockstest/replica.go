package kvrockstest

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer/scan"
)

// replicaProcess is the process ID of a stand-in's replica. It stays the same when the primary restarts.
const replicaProcess = 999

// StartReplica starts a replica with the server's options, and waits until it has the server's data. The replica of a
// stand-in is a second address of the same server, so it never lags.
func (k *Instance) StartReplica() *Instance {
	k.tb.Helper()
	if k.Real() {
		o := k.options
		o.Config = map[string]string{"slaveof": strings.Replace(k.addr, ":", " ", 1), "masterauth": `"` + o.Password + `"`}
		maps.Copy(o.Config, k.options.Config)
		replica := StartReal(k.tb, o)
		replica.primary = k
		replica.AwaitSync()
		return replica
	}
	l, err := k.options.Machine.Listen(k.tb.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		k.tb.Fatal(err)
	}
	k.tb.Cleanup(func() { _ = l.Close() })
	k.standIn.work.Go(func() { k.standIn.accept(l) })
	return &Instance{tb: k.tb, addr: l.Addr().String(), standIn: k.standIn, options: k.options, primary: k}
}

// AwaitSync waits until a replica is connected, and has the same sequence number as its primary.
func (k *Instance) AwaitSync() {
	k.tb.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(10 * time.Millisecond) {
		own, err := k.info()
		primary, primaryErr := k.primary.info()
		if err = errors.Join(err, primaryErr); err == nil && own["master_link_status"] == "up" && own["sequence"] == primary["sequence"] {
			return
		}
		if time.Now().After(deadline) {
			k.tb.Fatalf("the replica is at %q, and its primary at %q: %v", own["sequence"], primary["sequence"], err)
		}
	}
}

func (k *Instance) info() (scan.Info, error) {
	c, err := k.Dial(context.Background(), k.options.Password)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	return scan.ReadInfo(context.Background(), c)
}

// Backup copies the server's data, which may only be strings. restore restarts the server with that copy. A replica
// that is ahead of the copy then takes a full sync.
func (k *Instance) Backup() (restore func()) {
	k.tb.Helper()
	if !k.Real() {
		return k.standIn.backup()
	}
	db, backup := filepath.Join(k.dir, "db"), filepath.Join(k.tb.TempDir(), "db")
	whileStopped := func(change func() error) {
		k.stop()
		if err := change(); err != nil {
			k.tb.Fatal(err)
		}
		k.startProcess()
	}
	whileStopped(func() error { return os.CopyFS(backup, os.DirFS(db)) })
	return func() { whileStopped(func() error { return errors.Join(os.RemoveAll(db), os.Rename(backup, db)) }) }
}

// BackupKeepingLog is like Backup, but restore leaves the log of the writes before the copy. That is what a replica has after a
// full sync from a lagging server that has taken over its primary's address. The test is skipped with a real server.
func (k *Instance) BackupKeepingLog() (restore func()) {
	k.tb.Helper()
	if k.Real() {
		k.tb.Skip("only the stand-in can move a primary's address to another server")
	}
	s := k.standIn
	rollBack := s.backup()
	s.mu.Lock()
	defer s.mu.Unlock()
	log := slices.Clone(s.log)
	return func() {
		rollBack()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.log = log
	}
}

func (s *Server) backup() (restore func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sequence, copies := s.sequence, map[*namespace]namespace{}
	for _, n := range s.namespaces {
		copies[n] = namespace{keys: slices.Clone(n.keys), rows: maps.Clone(n.rows)}
	}
	return func() {
		s.mu.Lock()
		for n, was := range copies {
			n.keys, n.rows = was.keys, was.rows
		}
		s.mu.Unlock()
		s.SimulateNewProcess(sequence)
	}
}
