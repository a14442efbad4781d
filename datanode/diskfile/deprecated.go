package diskfile

// Deprecated: Use EncodeFile.
func (s Slots) Both(before []byte, numbers ...uint64) []byte { return s.EncodeFile(before, numbers...) }

// Deprecated: Use SlotSize.
func (s Slots) Bytes() int { return s.SlotSize() }
