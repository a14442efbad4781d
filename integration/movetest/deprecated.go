package movetest

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
)

// Deprecated: Use DialMovingNamespace.
func (c *Cluster) Moving(t *testing.T, seed uint64, oneIn int) compare.Conn {
	return c.DialMovingNamespace(t, seed, oneIn)
}

// Deprecated: Use DialViaNonOwner.
func (c *Cluster) HandedOff(t *testing.T) compare.Conn { return c.DialViaNonOwner(t) }
