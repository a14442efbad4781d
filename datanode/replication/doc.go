// Package replication implements primary-backup replication between the data nodes of a group. A Member makes its node
// the primary or a replica, as the metadata service's view says.
//
// Start reading at member.go and role.go, which decide the node's role. The other files fall into these parts:
//
//   - The primary: leader.go tracks acknowledgements and the lease, and leader_loop.go renews the lease and changes the
//     in-sync set. primary_stream.go serves a follower's stream, and primary_sender.go and primary_direct_send.go send the
//     log on it. follow_decision.go decides whether a replica can continue, must truncate its log, or needs a full sync.
//   - A replica: follower.go connects to the primary, and follower_stream.go appends and applies its entries.
//   - WAIT: acks.go counts the replicas that have an entry, and read_barriers.go makes their reads wait for it.
//   - Other regions: standbys.go.
//   - Full sync: fullsync_source.go sends a checkpoint, and the other fullsync files download and install it.
//   - Failover: vote.go, fence.go, liveness_stream.go, shutdown_switchover.go and the demoted files.
//   - Faults short of a crash: leader_progress.go, stalled_disk.go, primary_link.go and older_disk.go.
//   - legacy_primary.go leads a group that has no in-sync set and no automatic failover, as in clusters of format
//     version 1.
//
// Saves (snapshots) are in datanode/internal/recovery/save, writes lost in a failover in datanode/lost, and the directory layout
// in datanode/internal/recovery/generation. DESIGN.md gives the invariants.
package replication
