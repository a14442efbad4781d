package config

import "time"

// ConnLimits was released as command.ConnLimits, with this method.

// Deprecated: Use SetInitial.
func (e *ConnLimits) Begin(maxClients, memoryBytes int, idle time.Duration, clientsMax int) {
	e.SetInitial(maxClients, memoryBytes, idle, clientsMax)
}
