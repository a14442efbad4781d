// Package pastname finds the namespace that a name stood for at a past time. Names are reused, so the namespace that has a
// name today, or had it at the last save, may be another tenant's.
package pastname

import (
	"errors"
	"slices"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

var (
	// ErrUnused means that the name stood for no namespace at that time.
	ErrUnused = errors.New("no namespace had the name")
	// ErrForgotten means that the past names don't reach back to that time.
	ErrForgotten = errors.New("the history of names doesn't reach back to that time")
)

// Moment answers questions about the namespaces at one time.
type Moment struct {
	state   *raftfsm.State
	atMs    int64
	changes []*raftfsm.NameChange
}

// At returns the Moment of a time in Unix milliseconds. A change at exactly that time has happened.
func At(state *raftfsm.State, atMs int64) Moment { return Moment{state, atMs, state.NameHistory()} }

// Resolve returns the id of the namespace that had the name. If none had it, a namespace that existed under another name may
// be called by its latest one.
func (m Moment) Resolve(name string) (uint64, error) {
	present := m.state.NamespaceByName(name)
	if present != nil && present.ModifiedMs <= m.atMs {
		return present.Id, nil
	}
	if len(m.changes) == 0 || m.atMs < m.changes[0].AtMs {
		return 0, ErrForgotten
	}
	var later []*raftfsm.NameChange
	for _, change := range m.changes {
		if change.AtMs > m.atMs && concerns(change, name) {
			later = append(later, change)
		}
	}
	if len(later) > 0 && later[0].Before == name && m.Existed(later[0].NamespaceID) {
		return later[0].NamespaceID, nil
	}
	id := present.GetId()
	if present == nil && len(later) > 0 && later[len(later)-1].After == "" {
		id = later[len(later)-1].NamespaceID
	}
	if id == 0 || !m.Existed(id) {
		return 0, ErrUnused
	}
	return id, nil
}

func concerns(change *raftfsm.NameChange, name string) bool {
	return change.Before == name || change.After == name
}

// Existed reports false if the namespace is known to have been created later, or deleted earlier and never undeleted.
func (m Moment) Existed(id uint64) bool {
	record := m.Record(id)
	if record.GetCreatedMs() > m.atMs {
		return false
	}
	var first, last *raftfsm.NameChange
	for _, change := range m.changes {
		if change.NamespaceID != id {
			continue
		}
		if first == nil {
			first = change
		}
		last = change
	}
	if first == nil {
		return true
	}
	if record == nil && first.Before == "" && first.AtMs > m.atMs {
		return false
	}
	return last.After != "" || last.AtMs > m.atMs
}

// Record returns a namespace's record or, after a purge, what the past names have of it. It returns nil if there is neither.
func (m Moment) Record(id uint64) *atollpb.Namespace {
	if n := m.state.Namespace(id); n != nil {
		return n
	}
	for _, change := range slices.Backward(m.changes) {
		if change.NamespaceID == id {
			return change.Record
		}
	}
	return nil
}

// Holders returns the ids of all namespaces that are known to have had the name at any time, in ascending order.
func (m Moment) Holders(name string) (ids []uint64) {
	for n := range m.state.AllNamespaces() {
		if n.Name == name {
			ids = append(ids, n.Id)
		}
	}
	for _, change := range m.changes {
		if concerns(change, name) {
			ids = append(ids, change.NamespaceID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
