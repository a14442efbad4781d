package rpc

import (
	"net"
	"time"
)

// Deprecated: Use Scale.
func (s TimeoutScale) Of(timeout time.Duration) time.Duration { return s.Scale(timeout) }

// Deprecated: Use GRPCListener.
func (m *Mux) GRPC() net.Listener { return m.GRPCListener() }

// Deprecated: Use RaftListener.
func (m *Mux) Raft() net.Listener { return m.RaftListener() }

// Deprecated: Use HandoffListener.
func (m *Mux) Handoff() net.Listener { return m.HandoffListener() }

// Deprecated: Use BootstrapListener.
func (m *Mux) Bootstrap() net.Listener { return m.BootstrapListener() }

// The format versions that features need.
//
// Deprecated: Atoll's own code reads them from its table of features.
const (
	FormatClusterPubSub = 4
	FormatMoveResume    = 4
	FormatTLSAddr       = 4
	FormatZones         = 5
	FormatOlderDisks    = 5
)
