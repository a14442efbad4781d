package lua

const (
	closureBytes  = 64
	upvalueBytes  = 48
	functionBytes = 80
	walkPause     = 1 << 20   // Minimum bytes allocated between two heap walks.
	slackFirst    = 128 << 10 // Replaces walkPause at a script's first walk if Limits.Reserve is set, and doubles with each walk.
)

// recountMemory is called when allocating n more bytes takes the byte count beyond walkAt. The count grows with every
// allocation and doesn't know about garbage, so recountMemory walks all reachable values and resets the count to their size.
// The next walk comes after another quarter of the memory limit has been allocated. This keeps the cost of walks
// proportional to allocation even for a script near its limit, which it can exceed by at most that quarter.
func (s *State) recountMemory(n int) error {
	if s.killed != nil {
		return s.killed
	}
	live := s.countLiveBytes() + s.held
	s.bytes = live + n
	if s.bytes > s.bytesMax && s.more != nil {
		s.bytesMax = s.more(s.bytes)
	}
	if s.bytes > s.bytesMax {
		return s.kill(ErrMemory)
	}
	s.walkAt = max(s.bytesMax, s.bytes+max(s.bytesMax/walkShare, walkPause))
	if s.reserve != nil {
		return s.reserveUntilNextRecount(n)
	}
	return nil
}

// reserveUntilNextRecount reserves memory for the values until the next walk. It asks for twice the live size before the n new
// bytes, so that a growing script needs only a few walks. If that is refused, it asks for an eighth more than the
// current size.
func (s *State) reserveUntilNextRecount(n int) error {
	s.walkAt = min(s.walkAt, s.bytes+max(s.bytes-n, s.slack))
	s.slack = min(2*s.slack, walkPause)
	if s.reserve(s.walkAt) == nil {
		return nil
	}
	s.walkAt = s.bytes + max(s.bytes/8, slackFirst)
	if err := s.reserve(s.walkAt); err != nil {
		return s.kill(err)
	}
	return nil
}

// RecountLiveBytes walks all reachable values and returns their size in bytes, which collectgarbage("count") reports.
func (s *State) RecountLiveBytes() int {
	s.bytes = s.countLiveBytes() + s.held
	return s.bytes
}

// walker sums the sizes of reachable values. It uses a work list instead of recursion, because scripts can nest tables,
// functions and threads to any depth.
type walker struct {
	mark  uint32
	bytes int
	next  []Value
}

func (s *State) countLiveBytes() int {
	s.walk++
	w := &walker{mark: s.walk, next: s.walkList[:0]}
	w.add(s.Globals.Value())
	if s.stringMeta != nil {
		w.add(s.stringMeta.Value())
	}
	for t := s.running; t != nil; t = t.resumer {
		w.add(t.value())
	}
	w.add(s.main.value())
	for _, v := range s.anchors {
		w.add(v)
	}
	for len(w.next) > 0 {
		v := w.next[len(w.next)-1]
		w.next = w.next[:len(w.next)-1]
		w.visit(v)
	}
	if cap(w.next) <= 4096 {
		s.walkList = w.next
	}
	s.steps -= w.bytes >> 6
	return w.bytes
}

// add counts a value and queues its children. Values already seen in this walk, and shared values, are not counted.
func (w *walker) add(v Value) {
	var mark *uint32
	switch v.bits {
	case tagString:
		if h := v.str(); h.shared == 0 && h.mark != w.mark {
			h.mark = w.mark
			w.bytes += strHead + int(h.len)
		}
		return
	case tagTable:
		mark = &v.table().mark
	case tagClosure:
		mark = &v.closure().mark
	case tagThread:
		mark = &v.thread().mark
	case tagGo:
		mark = &v.function().mark
	default:
		return
	}
	if *mark != w.mark {
		*mark = w.mark
		w.next = append(w.next, v)
	}
}

// addProto counts a function that a script has compiled. The recursion is bounded by the compiler's nesting limit.
func (w *walker) addProto(p *Proto) {
	if p.loaded == 0 || p.mark == w.mark {
		return
	}
	p.mark = w.mark
	w.bytes += p.loaded
	for _, c := range p.constants {
		w.add(c)
	}
	for _, f := range p.functions {
		w.addProto(f)
	}
}

func (w *walker) visit(v Value) {
	switch v.bits {
	case tagTable:
		t := v.table()
		w.bytes += tableBytes + t.size()
		for i := range t.array {
			w.add(t.array[i])
		}
		for i := range t.nodes {
			w.add(t.nodes[i].key) // The key of a removed value counts too, because next() may still look it up.
			w.add(t.nodes[i].value)
		}
		if t.meta != nil {
			w.add(t.meta.Value())
		}
	case tagClosure:
		c := v.closure()
		w.bytes += closureBytes + 8*len(c.upvalues)
		w.addProto(c.proto)
		for _, u := range c.upvalues {
			if u.mark != w.mark {
				u.mark = w.mark
				w.bytes += upvalueBytes
				w.add(*u.value)
				if u.thread != nil {
					w.add(u.thread.value())
				}
			}
		}
	case tagGo:
		f := v.function()
		w.bytes += functionBytes + valueBytes*len(f.refs)
		for _, ref := range f.refs {
			w.add(ref)
		}
	case tagThread:
		t := v.thread()
		w.bytes += threadBytes + len(t.stack)*valueBytes
		end := t.top
		for f := t.frame; f != nil; f = f.prev {
			end = max(end, f.top)
			w.bytes += frameBytes
			if f.closure != nil {
				w.add(f.closure.value())
			}
		}
		for i := range t.stack[:min(end, len(t.stack))] {
			w.add(t.stack[i])
		}
	}
}
