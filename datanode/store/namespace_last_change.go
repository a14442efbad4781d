package store

// changeMarks say where in the log a namespace's keys have changed, so that the feed of changed keys needn't scan or poll for that.
// They cover every change that DatabaseMap.EachChangeFrom reports, and the steps of a move. They are guarded by applyState.mu.
type changeMarks struct {
	last uint64       // The last such entry that was applied since the store was opened, or 0.
	next *ChangeWatch // Nil unless a reader has asked for the next one.
}

// noteChange is called while the entry at index is applied.
func (m *changeMarks) noteChange(index uint64) {
	m.last = index
	if w := m.next; w != nil {
		m.next = nil
		w.index = index
		close(w.changed)
	}
}

// lastChange returns an index after which no applied entry has changed the namespace's keys. The caller holds applyState.mu.
func (n *Namespace) lastChange() uint64 { return max(n.marks.last, n.store.applier.openedAt) }

// ChangeWatch waits for the next entry that may change a namespace's keys. It needs no Close, and any goroutine may use it.
type ChangeWatch struct {
	store   *Store
	changed chan struct{}
	index   uint64 // That entry, or 0 until it is applied. Guarded by applyState.mu.
}

// WatchChanges returns a watch for the entries after index, or nil if one of them may already have changed the namespace's keys.
func (n *Namespace) WatchChanges(index uint64) *ChangeWatch {
	n.store.applier.mu.Lock()
	defer n.store.applier.mu.Unlock()
	if n.lastChange() > index {
		return nil
	}
	if n.marks.next == nil {
		n.marks.next = &ChangeWatch{store: n.store, changed: make(chan struct{})}
	}
	return n.marks.next
}

// Changed is closed when the entry is applied.
func (w *ChangeWatch) Changed() <-chan struct{} { return w.changed }

// StoreDone is closed when the store begins to close.
func (w *ChangeWatch) StoreDone() <-chan struct{} { return w.store.life.ctx.Done() }

// UnchangedThrough returns the last applied entry that precedes the watched one.
func (w *ChangeWatch) UnchangedThrough() uint64 {
	w.store.applier.mu.Lock()
	defer w.store.applier.mu.Unlock()
	if w.index != 0 {
		return w.index - 1
	}
	return w.store.Applied().Index
}
