package store

// signal wakes one background goroutine. Notifications that arrive while it is busy are merged into one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}
