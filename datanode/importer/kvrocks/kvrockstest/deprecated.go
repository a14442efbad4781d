package kvrockstest

import "testing"

// Deprecated: Use CloseConnections.
func (s *Server) Cut() { s.CloseConnections() }

// Deprecated: Use CallCount.
func (s *Server) Commands(name string) int { return s.CallCount(name) }

// Deprecated: Use AddNamespace.
func (s *Server) Add(name, token string) { s.AddNamespace(name, token) }

// Deprecated: Use PutAndDiscardLog.
func (s *Server) Load(namespace, key string, v Value, expireMS int64) {
	s.PutAndDiscardLog(namespace, key, v, expireMS)
}

// Deprecated: Use DeleteUnlogged.
func (s *Server) Forget(namespace, key string) { s.DeleteUnlogged(namespace, key) }

// Deprecated: Use SimulateNewProcess.
func (s *Server) Replace(sequence uint64) { s.SimulateNewProcess(sequence) }

// Deprecated: Use StringValues.
func (s *Server) Strings(namespace string) map[string]string { return s.StringValues(namespace) }

// Deprecated: Use HasCommand.
func (k *Instance) Has(t *testing.T, command string) bool { return k.HasCommand(t, command) }

// Deprecated: Use DoLines.
func (k *Instance) Lines(token string, lines ...string) any { return k.DoLines(token, lines...) }
