package diagnosis

import "github.com/atolldb/atoll/rpc/adminapi"

// Kind is a kind of problem. Alerts and scripts depend on its code, so a released code keeps its spelling and meaning.
type Kind struct{ Code, Severity string }

// The kinds of problems. docs/reference/status.md describes them.
var (
	metadataOutdated   = Kind{"metadata_outdated", adminapi.SeverityCritical}
	noPrimary          = Kind{"no_primary", adminapi.SeverityCritical}
	newerData          = Kind{"newer_data", adminapi.SeverityCritical}
	commitsStalled     = Kind{"commits_stalled", adminapi.SeverityCritical}
	diskStalled        = Kind{"disk_stalled", adminapi.SeverityCritical}
	shardDown          = Kind{"shard_down", adminapi.SeverityCritical}
	writesRefused      = Kind{"replicated_writes_refused", adminapi.SeverityCritical}
	diskFull           = Kind{"disk_full", adminapi.SeverityCritical}
	damaged            = Kind{"data_damaged", adminapi.SeverityCritical}
	directoryLost      = Kind{"directory_lost", adminapi.SeverityCritical}
	copiesDiffer       = Kind{"copies_differ", adminapi.SeverityCritical}
	namespaceRefused   = Kind{"namespace_refused", adminapi.SeverityCritical}
	namespaceConflict  = Kind{"namespace_conflict", adminapi.SeverityCritical}
	metadataDiskFull   = Kind{"metadata_disk_full", adminapi.SeverityCritical}
	certificateExpired = Kind{"certificate_expired", adminapi.SeverityCritical}

	notReported = Kind{"not_reported", adminapi.SeverityUnknown}

	nodeDown           = Kind{"node_down", adminapi.SeverityWarning}
	nodeNotServing     = Kind{"node_not_serving", adminapi.SeverityWarning}
	nodeUnreachable    = Kind{"node_unreachable", adminapi.SeverityWarning}
	metadataNodeDown   = Kind{"metadata_node_down", adminapi.SeverityWarning}
	tooFewInSync       = Kind{"too_few_in_sync", adminapi.SeverityWarning}
	replicaNotInSync   = Kind{"replica_not_in_sync", adminapi.SeverityWarning}
	minInSyncLow       = Kind{"min_insync_low", adminapi.SeverityWarning}
	failoverOff        = Kind{"failover_off", adminapi.SeverityWarning}
	nodeDraining       = Kind{"node_draining", adminapi.SeverityWarning}
	zoneRisk           = Kind{"zone_risk", adminapi.SeverityWarning}
	lostChanges        = Kind{"lost_changes", adminapi.SeverityWarning}
	lostWrites         = Kind{"lost_writes", adminapi.SeverityWarning}
	diskLow            = Kind{"disk_low", adminapi.SeverityWarning}
	viewBehind         = Kind{"view_behind", adminapi.SeverityWarning}
	clockSkew          = Kind{"clock_skew", adminapi.SeverityWarning}
	backupFailing      = Kind{"backup_failing", adminapi.SeverityWarning}
	backupOverdue      = Kind{"backup_overdue", adminapi.SeverityWarning}
	backupDamaged      = Kind{"backup_damaged", adminapi.SeverityWarning}
	backupUnprunable   = Kind{"backup_unprunable", adminapi.SeverityWarning}
	namespaceAtLimit   = Kind{"namespace_at_limit", adminapi.SeverityWarning}
	namespaceDominates = Kind{"namespace_dominates_node", adminapi.SeverityWarning}
	shardAtLimit       = Kind{"shard_at_limit", adminapi.SeverityWarning}
	shardRefusals      = Kind{"shard_refusals", adminapi.SeverityWarning}
	shardLarge         = Kind{"shard_large", adminapi.SeverityWarning}
	shardBusy          = Kind{"shard_busy", adminapi.SeverityWarning}
	importStalled      = Kind{"import_stalled", adminapi.SeverityWarning}
	reshardFailed      = Kind{"reshard_failed", adminapi.SeverityWarning}
	moveFailed         = Kind{"move_failed", adminapi.SeverityWarning}
	moveBehind         = Kind{"move_behind", adminapi.SeverityWarning}
	moveBlocked        = Kind{"move_blocked", adminapi.SeverityWarning}
	strayCopy          = Kind{"stray_copy", adminapi.SeverityWarning}
	standbyLacksShard  = Kind{"standby_lacks_shard", adminapi.SeverityWarning}
	certificateExpires = Kind{"certificate_expires", adminapi.SeverityWarning}
	authorityRotation  = Kind{"authority_rotation_open", adminapi.SeverityWarning}
	twoMetadataNodes   = Kind{"two_metadata_nodes", adminapi.SeverityWarning}
	upgradePending     = Kind{"upgrade_pending", adminapi.SeverityWarning}

	standbyUnreachable = Kind{"standby_unreachable", adminapi.SeverityWarning}
	standbyLagging     = Kind{"standby_lagging", adminapi.SeverityWarning}
	standbyLogGone     = Kind{"standby_log_gone", adminapi.SeverityWarning}
	standbyMissing     = Kind{"standby_missing", adminapi.SeverityWarning}
	standbyNoMetadata  = Kind{"standby_no_metadata", adminapi.SeverityWarning}
	standbyFaulty      = Kind{"standby_faulty", adminapi.SeverityWarning}
	primaryInStandby   = Kind{"primary_in_standby", adminapi.SeverityWarning}
	regionSwitchStuck  = Kind{"region_switch_stuck", adminapi.SeverityWarning}

	housekeepingFailing = Kind{"housekeeping_failing", adminapi.SeverityWarning}
)

// Kinds returns every kind, in the order in which problems are listed: by severity, the worst first.
func Kinds() []Kind {
	return []Kind{
		metadataOutdated, newerData, noPrimary, shardDown, writesRefused, commitsStalled, diskStalled,
		diskFull, damaged, directoryLost, copiesDiffer, namespaceRefused, namespaceConflict, metadataDiskFull, certificateExpired,
		notReported,
		nodeDown, nodeNotServing, nodeUnreachable, metadataNodeDown, tooFewInSync, replicaNotInSync, minInSyncLow, failoverOff, nodeDraining, zoneRisk, lostWrites,
		standbyUnreachable, standbyLagging, standbyLogGone, standbyMissing, standbyNoMetadata, standbyFaulty, primaryInStandby, regionSwitchStuck, lostChanges,
		diskLow, viewBehind, clockSkew, backupFailing, backupOverdue, backupDamaged, backupUnprunable, namespaceAtLimit, namespaceDominates,
		shardAtLimit, shardRefusals, shardLarge, shardBusy, importStalled, housekeepingFailing,
		moveFailed, reshardFailed, moveBehind, moveBlocked, strayCopy, standbyLacksShard, certificateExpires, authorityRotation, twoMetadataNodes, upgradePending,
	}
}
