package diskuse

import "time"

// Outlook says how fast a store fills its disk, and because of which tenant.
type Outlook struct {
	RoomBytes      uint64        // The data that fits before the first writes are refused.
	BytesPerSecond float64       // 0 if the data isn't growing.
	Lasted         time.Duration // For how long it has been growing.
	Shard          uint64        // The tenant that has grown most lately, as the id of its root shard, or 0 if none has grown much.
	ShardPercent   uint32        // Its part of all growth.
	NearlyFull     bool          // Less than twice the reserve is free, even without the retained log.
	FullEarly      bool          // The reserve is free. If the disk counts as full, that is to leave room for rewriting what saves hold.
	RefusesAll     bool          // No namespace may add data.
}

// forecastMax is the longest time that FullIn returns.
const forecastMax = 365 * 24 * time.Hour

// FullIn returns the time until the disk is full at the current rate, or 0 if that is not in sight.
func (o Outlook) FullIn() time.Duration {
	if float64(o.RoomBytes) >= o.BytesPerSecond*forecastMax.Seconds() {
		return 0
	}
	seconds := float64(o.RoomBytes) / o.BytesPerSecond
	return time.Duration(max(seconds, 1)) * time.Second
}
