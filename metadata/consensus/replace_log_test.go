package consensus

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/metadata/internal/voting/fence"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// hookedDisk is a disk with a hook that runs before each change and may fail it.
type hookedDisk struct {
	machine.Host
	mu   sync.Mutex
	hook func() error
}

func (d *hookedDisk) setHook(hook func() error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hook = hook
}

func (d *hookedDisk) Access(kind machine.AccessKind, name string, operation func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	background := slices.Contains([]string{stall.ProbeFile, reserveFile}, filepath.Base(name))
	if d.hook != nil && kind&machine.Writes != 0 && !background {
		if err := d.hook(); err != nil {
			return err
		}
	}
	return operation()
}

func (d *hookedDisk) OpenOSFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

func (d *hookedDisk) OpenFile(name string, flag int, perm fs.FileMode) (machine.File, error) {
	kind := machine.Reads
	if flag&os.O_CREATE != 0 {
		kind = machine.Writes
	}
	var file machine.File
	err := d.Access(kind, name, func() (err error) {
		file, err = hosttest.WithInstantDisk().OpenFile(name, flag, perm)
		return err
	})
	return file, err
}

func (r *running) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *running) createNamespace(name string) error {
	_, err := r.Propose(r.t.Context(), &raftfsm.CreateNamespace{Name: name}, ProposeOptions{})
	return err
}

func promotedFrom(state *raftfsm.State, logID string, revision uint64) *raftfsm.State {
	view := &atollpb.ViewFrame{
		Revision: state.Revision(), Cluster: state.Cluster(), Namespaces: slices.Collect(state.Namespaces("")), Groups: slices.Collect(state.Groups()),
	}
	return state.Recover(raftfsm.Recovery{View: proto.CloneOf(view), ForkRevision: state.Revision(), Revision: revision, HistoryID: logID, Promotion: true})
}

// quickElectionConfig is for tests that start Raft many times. An only voter can't miss these timeouts.
func quickElectionConfig(t *testing.T, dir string) Config {
	const timeout = 20 * time.Millisecond
	c := testConfig(t, dir)
	c.Timing = &Timing{Heartbeat: timeout, Election: timeout, Lease: timeout, Commit: timeout}
	return c
}

// runBeforePromotion returns a node with the namespaces "kept" and "lost", and a promoted state that has only the first.
func runBeforePromotion(t *testing.T, disk *hookedDisk) (*running, *raftfsm.State) {
	c := quickElectionConfig(t, t.TempDir())
	c.Machine = machine.Simulated(disk)
	r := run(t, c)
	r.ready()
	r.must(r.createNamespace("kept"))
	r.must(r.raft.Snapshot().Error())
	promoted := promotedFrom(r.State(), "promoted", 1000)
	r.must(r.createNamespace("lost"))
	return r, promoted
}

func (r *running) checkFenced() {
	r.t.Helper()
	_, readErr := r.Read(r.t.Context())
	for _, err := range []error{readErr, r.createNamespace("refused"), r.Status().Ready()} {
		if _, fenced := errors.AsType[*FencedError](err); !fenced {
			r.t.Fatalf("a fenced node answers with %v", err)
		}
	}
	term := r.raft.CurrentTerm()
	answer, err := r.HandleFollows(r.t.Context(), &atollpb.FollowsRequest{ClusterId: r.ClusterID(), Term: term})
	r.must(err)
	if answer.Follows || r.Follows() || r.VerifyLeader(r.t.Context(), term) == nil {
		r.t.Fatal("a fenced node confirms a leader")
	}
}

func (r *running) checkAdopted() {
	r.t.Helper()
	r.must(r.CheckNotFenced())
	r.ready()
	r.must(r.createNamespace("new"))
	if state := r.State(); state.NamespaceByName("kept") == nil || state.NamespaceByName("lost") != nil || r.LogID() != "promoted" {
		r.t.Fatalf("log %s has %v", r.LogID(), slices.Collect(state.Namespaces("")))
	}
	former, err := r.FormerStates()
	r.must(err)
	if len(former) != 1 || former[0].Salvaged.NamespaceByName("lost") == nil {
		r.t.Fatalf("the former states are %v", former)
	}
}

func TestFenceSurvivesRestart(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r, _ := runBeforePromotion(t, new(hookedDisk))
		request := &atollpb.SuccessionRequest{Step: fence.Promise, LogId: "another", Ballot: &fence.Ballot{Round: 1, Node: "meta1"}}
		r.must(r.TakeStep(request, nil))
		r.must(r.CheckNotFenced())
		request.LogId = r.LogID()
		r.must(r.TakeStep(request, nil))
		r.checkFenced()
		dir := r.config.Dir
		r.must(r.stop())

		r = run(t, testConfig(t, dir))
		r.checkFenced()
		salvaged, err := r.Salvaged()
		r.must(err)
		if salvaged.State.NamespaceByName("lost") == nil || !r.stream.isDisconnected() {
			t.Error("the node has lost the end of its log, or makes Raft connections")
		}
		request.Step = fence.Release
		r.must(r.TakeStep(request, nil))
		r.ready()
		r.must(r.stop())

		r.must(os.Truncate(filepath.Join(dir, promotionDir, fenceFile), 10))
		if _, err := Open(testConfig(t, dir)); !errors.Is(err, ErrDamage) {
			t.Errorf("a start with a damaged fence: %v", err)
		}
	})
}

func TestCrashAtEachStepOfAdoption(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		disk := new(hookedDisk)
		r, promoted := runBeforePromotion(t, disk)
		r.Supersede(promoted.Claim())
		r.must(r.StoreSuccessor())
		var crashed []string
		disk.setHook(func() error {
			crashed = append(crashed, t.TempDir())
			return os.CopyFS(crashed[len(crashed)-1], os.DirFS(r.config.Dir))
		})
		r.must(r.Adopt(FirstSnapshot(promoted), promoted))
		disk.setHook(nil)
		r.checkAdopted()
		r.must(r.stop())

		fenced := 0
		for step, dir := range crashed {
			_, err := Verify(t.Context(), dir, "meta1", func(f Finding) {
				if filepath.Base(f.File) != "admin-token" {
					t.Errorf("step %d: %v", step, f)
				}
			})
			r.must(err)
			restarted := run(t, quickElectionConfig(t, dir))
			if restarted.LogID() != "promoted" {
				fenced++
				restarted.checkFenced()
				restarted.must(restarted.Adopt(FirstSnapshot(promoted), promoted))
			}
			restarted.checkAdopted()
			restarted.must(restarted.stop())
		}
		if fenced == 0 || fenced == len(crashed) {
			t.Errorf("%d of %d crashes came before the commit point", fenced, len(crashed))
		}
	})
}

func TestFullDiskAtEachStepOfAdoption(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for step := 0; ; step++ {
			disk := new(hookedDisk)
			r, promoted := runBeforePromotion(t, disk)
			left := step
			disk.setHook(func() error {
				left--
				// Raft's own start is left out: a node that can't store its term stops, as at any other time.
				if left >= 0 || r.State().Revision() >= promoted.Revision() || r.stagedDirIsGone() {
					return nil
				}
				return syscall.ENOSPC
			})
			r.Supersede(promoted.Claim())
			err := r.StoreSuccessor()
			if err == nil {
				err = r.Adopt(FirstSnapshot(promoted), promoted)
			}
			disk.setHook(nil)
			if err == nil {
				return
			}
			if !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("step %d: %v", step, err)
			}
			r.checkFenced()
			r.store.refillReserve()
			r.must(r.StoreSuccessor())
			r.must(r.Adopt(FirstSnapshot(promoted), promoted))
			r.checkAdopted()
			r.must(r.stop())
		}
	})
}

func (r *running) stagedDirIsGone() bool {
	_, err := os.Stat(filepath.Join(r.config.Dir, stagedDir))
	return err != nil && r.fence.staged.Load()
}

// The old log's indexes may have passed the new beginning. None of its entries may be applied after the snapshot.
func TestAdoptionBelowTheOldLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		r.must(r.createNamespace("kept"))
		promoted := promotedFrom(r.State(), "promoted", r.State().Revision()+1)
		r.must(r.createNamespace("other"))
		r.must(r.createNamespace("lost"))
		old := r.ClaimOf(r.State())
		if r.Adopt(FirstSnapshot(promoted), promoted) == nil {
			t.Fatal("a node that isn't superseded has left its log")
		}
		r.Supersede(promoted.Claim())
		r.must(r.Adopt(FirstSnapshot(promoted), promoted))
		r.checkAdopted()

		old.Voter = false
		_, err := r.Propose(t.Context(), &raftfsm.RecordWitness{Claim: old}, ProposeOptions{})
		r.must(err)
		if lineage.Compare(r.State().Claim(), old) != lineage.Forked || len(lineage.Witnesses(r.State().Cluster())) > 0 {
			t.Error("an old data node that has passed the beginning must be forked, but no witness")
		}
		r.must(r.MarkReported(old.HistoryId))
		if former, err := r.FormerStates(); err != nil || len(former) > 0 {
			t.Errorf("after the report: %v, %v", former, err)
		}
		joiner := r.Joiner()
		joiner.Incarnation = "another"
		if _, _, err := r.OpenSnapshot(joiner); err == nil {
			t.Error("another directory may take a voter's place")
		}
	})
}
