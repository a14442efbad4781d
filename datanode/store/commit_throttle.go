package store

import "time"

// throttleStep is how often a delayed transaction asks again, since the delay may have ended.
const throttleStep = 50 * time.Millisecond

// writeDelay returns what Options.WriteDelay demands of a transaction of the given size.
func writeDelay(tx *Tx, bytes int) time.Duration {
	if tx.durability >= Replicated || tx.store.opts.WriteDelay == nil {
		return 0
	}
	return tx.store.opts.WriteDelay(bytes)
}

// throttle delays an encoded transaction before it is appended.
func throttle(tx *Tx) {
	var waited time.Duration
	for {
		pause := min(writeDelay(tx, len(tx.entry.records))-waited, throttleStep)
		if pause <= 0 || tx.store.RoleChangeOrClosePending() {
			return
		}
		tx.opts.beforeWait()
		time.Sleep(pause)
		waited += pause
	}
}
