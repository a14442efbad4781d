package kvrockstest

import "time"

// SetUptime sets the uptime that the stand-in reports. It does nothing for a real server.
func (k *Instance) SetUptime(uptime time.Duration) {
	if k.standIn == nil {
		return
	}
	k.standIn.mu.Lock()
	defer k.standIn.mu.Unlock()
	k.standIn.started = time.Now().Add(-uptime)
}
