package grouptest

import "slices"

// stepNetwork executes a network step: it toggles a link, or delivers, duplicates or drops a message.
func (w *World) stepNetwork(s Step) bool {
	if s.op == link {
		b := min(int(s.b), w.Nodes)
		if int(s.a) == b {
			return false
		}
		w.cut ^= w.link(int(s.a), b)
		return true
	}
	i := w.find(s)
	if i < 0 {
		return false
	}
	m := w.net[i]
	if s.op == repeat {
		return w.deliver(m)
	}
	w.net = slices.Delete(w.net, i, i+1)
	if s.op == deliver {
		w.deliver(m)
	}
	return true
}

// find returns the index in w.net of the message that a step refers to: the n-th message from a to b. Counting per link
// keeps the meaning of most steps stable when a schedule is shrunk.
func (w *World) find(s Step) int {
	n := int(s.n)
	for i, m := range w.net {
		if m.from != int(s.a) || m.to != int(s.b) {
			continue
		}
		if n == 0 {
			return i
		}
		n--
	}
	return -1
}

// stepOfMessage is the inverse of find.
func (w *World) stepOfMessage(i int) (a, b uint8, n uint16) {
	m := w.net[i]
	for _, other := range w.net[:i] {
		if other.from == m.from && other.to == m.to {
			n++
		}
	}
	return uint8(m.from), uint8(m.to), n
}
