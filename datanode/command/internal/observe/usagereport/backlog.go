package usagereport

// backlog holds the namespaces that have become idle and have not had their final report, oldest first.
//
// Namespaces can become idle much faster than reports can list them. If each kept its state until its turn, the node would hold
// and measure the states of all of them at once. So such a namespace leaves its unreported activity here, and can be packed.
//
// Activity is additive, and may be reported late. Sizes and other figures are not kept here. They are read when the report is
// built, so a late entry never replaces a newer one.
type backlog struct {
	byID  map[uint64]*unreported
	order []uint64 // It may also have namespaces that were removed from byID.
}

// add appends a namespace, unless it is in the backlog already. In that case, activity must be empty.
func (b *backlog) add(id uint64, activity unreported) {
	if b.byID[id] != nil {
		return
	}
	if b.byID == nil {
		b.byID = make(map[uint64]*unreported)
	}
	b.byID[id] = &activity
	b.order = append(b.order, id)
}

// remove removes a namespace and returns its activity, or nil if it isn't in the backlog.
func (b *backlog) remove(id uint64) *unreported {
	activity := b.byID[id]
	delete(b.byID, id)
	return activity
}

// removeOldest is remove for the namespace that has waited longest. activity is nil if the backlog is empty.
func (b *backlog) removeOldest() (id uint64, activity *unreported) {
	for len(b.order) > 0 {
		id = b.order[0]
		b.order = b.order[1:]
		activity = b.remove(id)
		if activity != nil {
			return id, activity
		}
	}
	*b = backlog{} // A map doesn't shrink.
	return 0, nil
}
