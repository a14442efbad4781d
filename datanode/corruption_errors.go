package datanode

import (
	"errors"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Damaged reports whether an error from [Open] or [Node.Run] means that the node's stored data is corrupt. A full sync
// from another node can replace such data.
func Damaged(err error) bool {
	return errors.Is(err, store.ErrDamage) || errors.Is(err, replog.ErrDamaged) || errors.Is(err, tenant.ErrDamage) || pebble.IsCorruptionError(err)
}

// Alone reports whether the stored view of the stopped node in dir lists no other data node. It returns false if the
// view can't be read.
func Alone(dir, nodeID string) bool {
	v, err := tenant.ReadView(vfs.Default, dir)
	if err != nil || v == nil {
		return false
	}
	for n := range v.Nodes() {
		if n.GetId() != nodeID {
			return false
		}
	}
	return true
}
