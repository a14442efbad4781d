package raftfsm

import (
	"github.com/atolldb/atoll/internal/feature"
)

// ZoneForCommand returns the value of RegisterNode.Zone and MetadataNode.Zone. It is empty while the commands have no such field. The
// node then registers again when the format version has been raised.
func (r reader) ZoneForCommand(zone string) string {
	if !feature.Zones.EnabledAt(r.Format()) {
		return ""
	}
	return zone
}

func validateZone(zone string) *Error {
	if zone == "" {
		return nil
	}
	return validateID("zone", zone)
}
