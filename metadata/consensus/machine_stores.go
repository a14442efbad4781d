package consensus

import (
	"io"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/stall"
)

// libraryPath is a file or directory that a library uses directly, as bbolt and Raft's snapshot store do. Every call of the library
// runs inside Machine.Access, so that a simulated disk can delay or fail it, and so that it never runs after the end of its process.
type libraryPath struct {
	machine    machine.Machine
	name       string
	operations *stall.Detector // If it is not nil, it times each call.
}

const (
	// rewrites is the access of a durable change that fits into the space that a file already has.
	rewrites = machine.Writes | machine.Syncs
	// appends is the access of a durable change that needs more space.
	appends = rewrites | machine.Allocates
)

func (p libraryPath) access(kind machine.AccessKind, operation func() error) error {
	if p.operations != nil {
		end := p.operations.Begin()
		defer end()
	}
	return p.machine.Access(kind, p.name, operation)
}

// accessForResult is libraryPath.access for an operation that has a result.
func accessForResult[T any](p libraryPath, kind machine.AccessKind, operation func() (T, error)) (T, error) {
	var result T
	err := p.access(kind, func() (err error) {
		result, err = operation()
		return err
	})
	return result, err
}

// machineBolt is a boltStore on a machine's disk.
type machineBolt struct {
	path  libraryPath
	store *raftboltdb.BoltStore
}

func openBolt(m machine.Machine, name string) (boltStore, error) {
	noSync := !m.IsReal() // A simulated power cut doesn't depend on real fsyncs.
	options := raftboltdb.Options{
		Path: name, NoSync: noSync, MsgpackUseNewTimeFormat: true,
		BoltOptions: &bbolt.Options{
			Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
			OpenFile: m.OpenOSFile, NoGrowSync: noSync,
		},
	}
	path := libraryPath{machine: m, name: name}
	store, err := accessForResult(path, machine.Reads|rewrites, func() (*raftboltdb.BoltStore, error) { return raftboltdb.New(options) })
	if err != nil {
		return nil, err
	}
	return machineBolt{path, store}, nil
}

func (b machineBolt) FirstIndex() (uint64, error) {
	return accessForResult(b.path, machine.Reads, b.store.FirstIndex)
}

func (b machineBolt) LastIndex() (uint64, error) {
	return accessForResult(b.path, machine.Reads, b.store.LastIndex)
}

func (b machineBolt) GetLog(index uint64, log *raft.Log) error {
	return b.path.access(machine.Reads, func() error { return b.store.GetLog(index, log) })
}

func (b machineBolt) StoreLog(log *raft.Log) error { return b.StoreLogs([]*raft.Log{log}) }

func (b machineBolt) StoreLogs(logs []*raft.Log) error {
	return b.path.access(appends, func() error { return b.store.StoreLogs(logs) })
}

func (b machineBolt) DeleteRange(first, last uint64) error {
	return b.path.access(rewrites, func() error { return b.store.DeleteRange(first, last) })
}

func (b machineBolt) Get(key []byte) ([]byte, error) {
	return accessForResult(b.path, machine.Reads, func() ([]byte, error) { return b.store.Get(key) })
}

func (b machineBolt) Set(key, value []byte) error {
	return b.path.access(rewrites, func() error { return b.store.Set(key, value) })
}

func (b machineBolt) Close() error { return b.path.access(0, b.store.Close) }

// machineSnapshots is a raft.SnapshotStore on a machine's disk.
type machineSnapshots struct {
	path  libraryPath
	store *raft.FileSnapshotStore
}

// openSnapshots opens the snapshot store of the metadata directory dir.
func openSnapshots(m machine.Machine, dir string, logger hclog.Logger) (machineSnapshots, error) {
	path := libraryPath{machine: m, name: filepath.Join(dir, snapshotsDir)}
	store, err := accessForResult(path, machine.Writes, func() (*raft.FileSnapshotStore, error) {
		return raft.NewFileSnapshotStoreWithLogger(path.name, snapshotsRetained, logger)
	})
	if err != nil {
		return machineSnapshots{}, err
	}
	return machineSnapshots{path, store}, nil
}

func (s machineSnapshots) Create(version raft.SnapshotVersion, index, term uint64, voters raft.Configuration, votersIndex uint64,
	transport raft.Transport) (raft.SnapshotSink, error) {
	sink, err := accessForResult(s.path, appends, func() (raft.SnapshotSink, error) {
		return s.store.Create(version, index, term, voters, votersIndex, transport)
	})
	if err != nil {
		return nil, err
	}
	return machineSink{s.path, sink}, nil
}

func (s machineSnapshots) List() ([]*raft.SnapshotMeta, error) {
	return accessForResult(s.path, machine.Reads, s.store.List)
}

func (s machineSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	var meta *raft.SnapshotMeta
	reader := machineSnapshot{path: s.path}
	err := s.path.access(machine.Reads, func() (err error) {
		meta, reader.file, err = s.store.Open(id)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return meta, reader, nil
}

// machineSink is a snapshot that is being written.
type machineSink struct {
	path libraryPath
	sink raft.SnapshotSink
}

func (s machineSink) ID() string    { return s.sink.ID() }
func (s machineSink) Close() error  { return s.path.access(appends, s.sink.Close) }
func (s machineSink) Cancel() error { return s.path.access(machine.Writes, s.sink.Cancel) }

func (s machineSink) Write(b []byte) (int, error) {
	return accessForResult(s.path, machine.Writes|machine.Allocates, func() (int, error) { return s.sink.Write(b) })
}

// machineSnapshot is a snapshot that is being read.
type machineSnapshot struct {
	path libraryPath
	file io.ReadCloser
}

func (s machineSnapshot) Read(b []byte) (int, error) {
	return accessForResult(s.path, machine.Reads, func() (int, error) { return s.file.Read(b) })
}

func (s machineSnapshot) Close() error { return s.path.access(0, s.file.Close) }
