package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/script"
)

// NamespaceStates is of how many namespaces the executor keeps counters.
func (e *Executor) NamespaceStates() (n int) {
	e.stats.namespaces.Range(func(any, any) bool {
		n++
		return true
	})
	return n
}

// Retry has a session that waits try by itself, as after the run that was to serve it has failed.
func (s *Session) Retry() {
	w := s.block.waiter.Load()
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.requestRetry()
}

// DroppedMessages is how many messages of writes were dropped.
func (e *Executor) DroppedMessages() uint64 { return e.stats.droppedMessages.Load() }

// PatternBudgetExceeded is how many messages were not held against all patterns.
func (e *Executor) PatternBudgetExceeded() uint64 { return e.stats.patternBudgetExceeded.Load() }

// Trying reports whether a session that waits is to try by itself.
func (s *Session) Trying() bool {
	w := s.block.waiter.Load()
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	return w.state == stateTrying
}

// BrokenScript is EVAL where the interpreter panics at the script's end, outside of any command.
func BrokenScript() family.Spec {
	return scriptSpec("broken", "1.0.0", "Panics.", "2# RW access update", 0, func(c *Ctx) {
		c.runScript(&script.Execution{Script: c.planned.script})
	})
}

// AnonymousHosts is how many hosts are remembered from which somebody has asked for the primary without a token.
func (e *Executor) AnonymousHosts() int {
	e.sentinel.anonymous.mu.Lock()
	defer e.sentinel.anonymous.mu.Unlock()
	return len(e.sentinel.anonymous.hosts)
}
