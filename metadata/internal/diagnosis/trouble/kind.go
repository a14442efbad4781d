package trouble

// Kind identifies a kind of problem within this program. Its number is never stored or sent.
type Kind int

// The kinds, in the order in which problems are listed: the worst severity first, and a cause before its effects.
const (
	// Critical.
	NoMetadataLeader Kind = iota // Only atoll status reports it, because the service can't.
	MetadataOutdated
	NewerData
	NoPrimary
	ShardDown
	WritesRefused
	CommitsStalled
	DiskStalled
	DiskFull
	Damaged
	DirectoryLost
	CopiesDiffer
	NamespaceRefused
	NamespaceConflict
	MetadataDiskFull
	CertificateExpired

	// Unknown.
	NotReported

	// Warnings.
	NodeDown
	NodeNotServing
	NodeUnreachable
	MetadataNodeDown
	TooFewInSync
	ReplicaNotInSync
	MinInSyncLow
	FailoverOff
	NodeDraining
	ZoneRisk
	LostWrites
	StandbyUnreachable
	StandbyLagging
	StandbyLogGone
	StandbyMissing
	StandbyNoMetadata
	StandbyFaulty
	PrimaryInStandby
	RegionSwitchStuck
	LostChanges
	DiskLow
	ViewBehind
	ClockSkew
	BackupFailing
	BackupOverdue
	BackupDamaged
	BackupUnprunable
	NamespaceAtLimit
	NamespaceDominates
	ShardAtLimit
	ShardRefusals
	ShardLarge
	ShardBusy
	ImportStalled
	HousekeepingFailing
	MoveFailed
	ReshardFailed
	MoveBehind
	MoveBlocked
	StrayCopy
	StandbyLacksShard
	CertificateExpires
	AuthorityRotation
	TwoMetadataNodes
	UpgradePending

	kindCount
)
