// Package failover groups what clients see of a group's members and of a change of its primary: Sentinel, ROLE, writes that
// are held during an outage, and the fate of a session's last write.
package failover
