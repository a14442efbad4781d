package released

// contradicted lists the declarations in which c6888c0 and 8e4d95e contradict each other. 8e4d95e stands. Types have their
// current names here: command.BatchResult, PendingCommit and StoreHandle were JointRun, Unsynced and Lease in c6888c0.
var contradicted = []string{
	// Other types or signatures.
	"command.Node.Acquire", "command.Spec.Run", "commandtest.Node.Acquire", "datanode.Node.Acquire", "datatype.HLLEdit.Limits",
	"datatype.Hash.Limits", "datatype.List.Insert", "datatype.List.Limits", "datatype.List.Remove", "datatype.Set.Append",
	"datatype.Set.Limits", "datatype.Space.Copy", "datatype.Space.Limits", "datatype.Space.Rename", "datatype.Stream.Limits",
	"datatype.StringEdit.Limits", "datatype.ZSet.Append", "datatype.ZSet.Limits", "replog.Log.SetFree", "store.Namespace.Begin",
	"store.OpenSnapshot",
	// New methods of interfaces.
	"admin.Consensus.Silent", "admin.Control.Behind", "admin.Control.Group", "admin.Control.ReportsNow",
	"atollpb.ConsensusClient.Follows", "atollpb.ConsensusClient.Group", "atollpb.MetadataClient.ChangeGroup",
	"atollpb.MetadataClient.HandOver", "atollpb.MetadataClient.Lease", "atollpb.ReplicationClient.Attend",
	"atollpb.ReplicationClient.Backups", "atollpb.ReplicationClient.Edits", "atollpb.ReplicationClient.Lost",
	"atollpb.ReplicationClient.Promise", "atollpb.ReplicationClient.PutBack", "atollpb.ReplicationClient.Restore",
	"atollpb.ReplicationClient.Session", "atollpb.ReplicationClient.Unflush", "command.Node.Changed", "command.Node.HandOver",
	"command.Node.Settled", "command.Node.Visit", "command.StoreHandle.Group",
	// No longer comparable.
	"command.Limits", "control.Config",
	// Fields and methods of mechanisms that 8e4d95e replaced.
	"command.BatchResult.Unsynced", "command.Env.Families", "command.Facts.Sinks", "command.KeySpec.Hashes", "command.Node.SyncLog",
	"command.Spec.Uses", "command.PendingCommit.Sync", "commandtest.Node.SyncLog", "replication.Status.Commit", "store.Tx.Unsynced",
	"store.Tx.Waits", "writebuffer.Buffer.Only", "writebuffer.Memory.Get",
}
