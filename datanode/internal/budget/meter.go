package budget

// Free is how many bytes a Meter counts before it charges its account, and the step in which it charges.
const Free = 64 << 10

// Meter counts the memory of one holder, such as a transaction or a script, and charges it to an account in steps. It is for one goroutine.
// The zero value has no account and accepts everything.
type Meter struct {
	account *Account
	used    int // bytes counted
	charged int // bytes taken from the account: they cover what is used beyond Free
}

// Reset releases everything, and has the meter charge a from now on. Call it with nil when the holder is done.
func (m *Meter) Reset(a *Account) {
	if m.charged > 0 {
		m.account.Release(m.charged)
	}
	*m = Meter{account: a}
}

// Account returns the account that the meter charges.
func (m *Meter) Account() *Account { return m.account }

// Used returns the bytes counted.
func (m *Meter) Used() int { return m.used }

// Grow counts n more bytes, or returns an *Error and counts nothing.
func (m *Meter) Grow(n int) error { return m.Reach(m.used + n) }

// Reach raises the count to total bytes if it is lower, or returns an *Error and leaves it.
func (m *Meter) Reach(total int) error {
	if total > m.charged+Free {
		return m.charge(total)
	}
	m.used = max(m.used, total)
	return nil
}

func (m *Meter) charge(total int) error {
	more := (total - m.charged - 1) / Free * Free
	if err := m.account.Charge(more); err != nil {
		return err
	}
	m.used, m.charged = total, m.charged+more
	return nil
}

// Shrink counts n bytes less. It keeps one step in reserve, so that a count which goes up and down doesn't charge each time.
func (m *Meter) Shrink(n int) {
	m.used -= n
	if spare := (m.charged - m.used) / Free * Free; spare > 0 {
		m.account.Release(spare)
		m.charged -= spare
	}
}
