package raftfsm

import "github.com/atolldb/atoll/rpc"

// ZoneForCommand returns the value of RegisterNode.Zone and MetadataNode.Zone. It is empty while the commands have no such field. The
// node then registers again when the format version has been raised.
func (r reader) ZoneForCommand(zone string) string {
	if r.Format() < rpc.FormatZones {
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
