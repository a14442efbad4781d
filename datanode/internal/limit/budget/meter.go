package budget

// Free is how many bytes a Meter counts before it charges its account, and the step in which it charges.
const Free = 64 << 10

// Meter counts the memory of one holder, such as a transaction or a script, and charges it to an account in steps. It
// is not safe for concurrent use. The zero value has no account and accepts everything.
type Meter struct {
	account *Account
	used    int // Bytes counted so far.
	charged int // Bytes charged to the account. They cover everything that is used beyond Free.
}

// Reset releases all charged memory, and switches the meter to the given account. Call it with nil when the meter's
// owner is done.
func (m *Meter) Reset(a *Account) {
	if m.charged > 0 {
		m.account.Release(m.charged)
		m.account.addMeters(-1)
	}
	*m = Meter{account: a}
}

// Account returns the account that the meter charges.
func (m *Meter) Account() *Account { return m.account }

// Used returns the bytes counted.
func (m *Meter) Used() int { return m.used }

// Grow counts n more bytes, or returns an *Error and counts nothing.
func (m *Meter) Grow(n int) error { return m.GrowTo(m.used + n) }

// GrowTo raises the count to total bytes if the count is lower. If the budget refuses, it returns an *Error and leaves
// the count unchanged.
func (m *Meter) GrowTo(total int) error { return m.GrowToNotifying(total, nil) }

// GrowToNotifying is like GrowTo. It calls beforeWait, unless that is nil, before it waits for another namespace to yield.
func (m *Meter) GrowToNotifying(total int, beforeWait func()) error {
	if total > m.charged+Free {
		return m.charge(total, beforeWait)
	}
	m.used = max(m.used, total)
	return nil
}

func (m *Meter) charge(total int, beforeWait func()) error {
	more := (total - m.charged - 1) / Free * Free
	err := m.account.TryCharge(more)
	if nodeIsFull(err) {
		if beforeWait != nil {
			beforeWait()
		}
		err = m.account.Charge(more)
	}
	if err != nil {
		return err
	}
	if m.charged == 0 {
		m.account.addMeters(1)
	}
	m.used, m.charged = total, m.charged+more
	return nil
}

// Shrink subtracts n bytes from the count. It keeps up to one step charged, so that a count that oscillates doesn't
// touch the account each time.
func (m *Meter) Shrink(n int) {
	m.used -= n
	if spare := (m.charged - m.used) / Free * Free; spare > 0 {
		m.account.Release(spare)
		m.charged -= spare
		if m.charged == 0 {
			m.account.addMeters(-1)
		}
	}
}
