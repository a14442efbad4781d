package lua

// copyString returns a Lua string with a copy of text. Unlike State.String, it doesn't charge the memory.
func copyString(text string) Value {
	v, to := allocString(len(text))
	copyText(to, text)
	return v
}

// Constant returns a string that any number of states may share, like the constants of compiled functions. Its memory
// is not charged to any state, so it is meant for names that live as long as the process.
func Constant(text string) Value {
	v := copyString(text)
	v.str().hash = hashString(text)
	v.str().shared = 1
	return v
}

// singleBytes holds all one-byte strings, followed by the empty string. It saves allocations in scripts that process a
// string character by character.
var singleBytes = func() (texts [257]Value) {
	for i := range 256 {
		texts[i] = Constant(string([]byte{byte(i)}))
	}
	texts[256] = Constant("")
	return texts
}()

func shortText(text string) Value {
	if text == "" {
		return singleBytes[256]
	}
	return singleBytes[text[0]]
}

// hashString is C Lua's hash of a string. The order in which pairs() finds the keys follows from it.
func hashString(s string) uint32 {
	h := uint32(len(s))
	step := len(s)>>5 + 1
	for i := len(s); i >= step; i -= step {
		h ^= h<<5 + h>>2 + uint32(s[i-1])
	}
	return h
}

func (s *str) ensureHash() uint32 {
	if s.hash != 0 {
		return s.hash
	}
	h := hashString(s.text())
	if s.shared == 0 {
		s.hash = h
	}
	return h
}

func (s *str) equal(o *str) bool {
	return s == o || s.len == o.len && (s.hash == o.hash || s.hash == 0 || o.hash == 0) && equalTexts(s.text(), o.text())
}

// rawEqual is like RawEqual, but charges steps for comparing long strings.
func (s *State) rawEqual(a, b Value) bool {
	if a.bits == tagString && b.bits == tagString && a.ref != b.ref && a.str().len == b.str().len {
		s.steps -= int(a.str().len >> 6)
	}
	return RawEqual(a, b)
}

// toNumber is like ToNumber, but charges steps for parsing a string.
func (s *State) toNumber(v Value) (float64, bool) {
	if v.bits == tagString {
		return s.parseNumber(v.text())
	}
	return ToNumber(v)
}

// RawEqual compares as Lua's == does without metamethods.
func RawEqual(a, b Value) bool {
	if a.isNumber() {
		return b.isNumber() && a.float() == b.float()
	}
	if a.bits != b.bits {
		return false
	}
	return a.ref == b.ref || a.bits == tagString && a.str().equal(b.str())
}
