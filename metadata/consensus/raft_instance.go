package consensus

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// raftInstance forwards calls to the node's current Raft instance, which Adopt replaces.
type raftInstance struct{ atomic.Pointer[raft.Raft] }

func (r *raftInstance) AddNonvoter(id raft.ServerID, addr raft.ServerAddress, prevIndex uint64, wait time.Duration) raft.IndexFuture {
	return r.Load().AddNonvoter(id, addr, prevIndex, wait)
}

func (r *raftInstance) AddVoter(id raft.ServerID, addr raft.ServerAddress, prevIndex uint64, wait time.Duration) raft.IndexFuture {
	return r.Load().AddVoter(id, addr, prevIndex, wait)
}

func (r *raftInstance) AppliedIndex() uint64 { return r.Load().AppliedIndex() }

func (r *raftInstance) Apply(command []byte, wait time.Duration) raft.ApplyFuture {
	return r.Load().Apply(command, wait)
}

func (r *raftInstance) Barrier(wait time.Duration) raft.Future { return r.Load().Barrier(wait) }

func (r *raftInstance) BootstrapCluster(c raft.Configuration) raft.Future {
	return r.Load().BootstrapCluster(c)
}

func (r *raftInstance) CommitIndex() uint64 { return r.Load().CommitIndex() }

func (r *raftInstance) CurrentTerm() uint64 { return r.Load().CurrentTerm() }

func (r *raftInstance) DemoteVoter(id raft.ServerID, prevIndex uint64, wait time.Duration) raft.IndexFuture {
	return r.Load().DemoteVoter(id, prevIndex, wait)
}

func (r *raftInstance) DeregisterObserver(o *raft.Observer) { r.Load().DeregisterObserver(o) }

func (r *raftInstance) GetConfiguration() raft.ConfigurationFuture {
	return r.Load().GetConfiguration()
}

func (r *raftInstance) LastContact() time.Time { return r.Load().LastContact() }

func (r *raftInstance) LastIndex() uint64 { return r.Load().LastIndex() }

func (r *raftInstance) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	return r.Load().LeaderWithID()
}

func (r *raftInstance) LeadershipTransfer() raft.Future { return r.Load().LeadershipTransfer() }

func (r *raftInstance) LeadershipTransferToServer(id raft.ServerID, addr raft.ServerAddress) raft.Future {
	return r.Load().LeadershipTransferToServer(id, addr)
}

func (r *raftInstance) RegisterObserver(o *raft.Observer) { r.Load().RegisterObserver(o) }

func (r *raftInstance) ReloadConfig(c raft.ReloadableConfig) error { return r.Load().ReloadConfig(c) }

func (r *raftInstance) ReloadableConfig() raft.ReloadableConfig { return r.Load().ReloadableConfig() }

func (r *raftInstance) RemoveServer(id raft.ServerID, prevIndex uint64, wait time.Duration) raft.IndexFuture {
	return r.Load().RemoveServer(id, prevIndex, wait)
}

func (r *raftInstance) Restore(meta *raft.SnapshotMeta, state io.Reader, wait time.Duration) error {
	return r.Load().Restore(meta, state, wait)
}

func (r *raftInstance) Shutdown() raft.Future { return r.Load().Shutdown() }

func (r *raftInstance) Snapshot() raft.SnapshotFuture { return r.Load().Snapshot() }

func (r *raftInstance) State() raft.RaftState { return r.Load().State() }

func (r *raftInstance) Stats() map[string]string { return r.Load().Stats() }

func (r *raftInstance) VerifyLeader() raft.Future { return r.Load().VerifyLeader() }
