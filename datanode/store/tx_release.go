package store

// WorkingBytes returns the working memory that the current command has announced with ChargeWorking and not released, in bytes.
func (tx *Tx) WorkingBytes() int { return tx.mem.working }

// ReleaseWorking marks n bytes of working memory as free before the command ends. The command must no longer refer to them.
func (tx *Tx) ReleaseWorking(n int) { tx.mem.working -= n }

// WithTemporaryRead calls read, which may read the value of one Redis key but must not write or read other keys. Afterwards the
// transaction frees the key's main row, unless it had loaded the row before. This lets a command pass over more data than
// it may hold. Nothing that read has obtained from the transaction is valid after the call.
func (tx *Tx) WithTemporaryRead(db DB, key []byte, read func()) {
	p, _ := tx.findOrAddKeyRow(db, key)
	loaded := p.loaded
	read()
	p, _ = tx.findOrAddKeyRow(db, key)
	if !loaded && p.loaded && !p.dirty {
		tx.keys.unloadLast(p)
	}
}

// unloadLast frees the value of the unchanged key row that was read last. A row keeps its value if it refers to further rows or has
// expiring fields, because deleting the key needs it then.
func (s *rowSet) unloadLast(p *txRow) {
	if !p.exists || p.old.NextMS != 0 {
		return
	}
	var r Row
	r.mustDecode(p.value)
	if !r.Spread {
		if p.cached != borrowed {
			s.FreeLast(p.value)
		}
		p.unload()
	}
}
