package replication

// broadcast wakes the goroutines that wait for a change. Its owner's mutex guards it. The zero value is ready to use.
type broadcast struct {
	c chan struct{} // Nil while nothing waits.
}

// next returns a channel that the next call of wake closes.
func (b *broadcast) next() <-chan struct{} {
	if b.c == nil {
		b.c = make(chan struct{})
	}
	return b.c
}

func (b *broadcast) wake() {
	if b.c != nil {
		close(b.c)
		b.c = nil
	}
}
