package attempt

import "hash/fnv"

const (
	// bytesMax is the size from which a Journal is full. It is well below the size of a monitor's queue.
	bytesMax = 128 << 10
	// effectBytes is the approximate memory of an effect in addition to its text.
	effectBytes = 128
	// rememberedMax limits the distinct effects that a Journal remembers after ShowEarly, to about 300 KiB.
	rememberedMax = 8 << 10
)

// Kind says where an effect is seen.
type Kind uint8

// The kinds of effects.
const (
	MonitorLine Kind = iota
	SlowCall
	LogLine
	Denial
	HotKeys
)

// Effect is something that others can observe outside the store.
type Effect struct {
	Kind Kind
	// Final is true if the command isn't called again although its batch is discarded.
	Final bool
	// Text identifies the effect among those of its kind, so it must not contain the time.
	Text []byte
	// Show makes the effect visible.
	Show func()
}

// Journal holds the effects of a batch in their order. The zero value is empty. It is not safe for concurrent use.
type Journal struct {
	effects []Effect
	bytes   int
	early   map[uint64]occurrences // By the hash of an effect. Nil unless ShowEarly was called.
}

// occurrences counts equal effects of one request.
type occurrences struct{ shown, inAttempt uint32 }

// Add appends an effect.
func (j *Journal) Add(e Effect) {
	j.effects = append(j.effects, e)
	j.bytes += len(e.Text) + effectBytes
}

// IsEmpty reports whether no effect is held.
func (j *Journal) IsEmpty() bool { return j.bytes == 0 }

// IsHalfFull reports whether the batch should end before its next request.
func (j *Journal) IsHalfFull() bool { return j.bytes > bytesMax/2 }

// IsFull reports whether the caller must show or discard the effects.
func (j *Journal) IsFull() bool { return j.bytes > bytesMax }

// Show shows the effects of the last attempt.
func (j *Journal) Show() {
	j.showHeld()
	j.early = nil
}

// ShowEarly shows the effects of a request that is still running, alone in its batch. If the attempt is discarded after all, the
// next one doesn't show equal effects again.
func (j *Journal) ShowEarly() {
	if j.early == nil && !j.IsEmpty() {
		j.early = map[uint64]occurrences{}
	}
	j.showHeld()
}

// Discard drops the effects of an attempt that will be repeated.
func (j *Journal) Discard() {
	for _, e := range j.take() {
		if e.Final {
			e.Show()
		}
	}
	for hash, n := range j.early {
		j.early[hash] = occurrences{shown: n.shown}
	}
}

func (j *Journal) showHeld() {
	for _, e := range j.take() {
		if j.early == nil || j.countOccurrence(e) {
			e.Show()
		}
	}
}

func (j *Journal) take() []Effect {
	effects := j.effects
	j.effects = nil
	j.bytes = 0
	return effects
}

// countOccurrence counts an effect of the current attempt. isNew is false if an earlier attempt has shown it.
func (j *Journal) countOccurrence(e Effect) (isNew bool) {
	h := fnv.New64a()
	h.Write([]byte{byte(e.Kind)})
	h.Write(e.Text)
	n, known := j.early[h.Sum64()]
	if !known && len(j.early) >= rememberedMax {
		return true
	}
	n.inAttempt++
	isNew = n.inAttempt > n.shown
	n.shown = max(n.shown, n.inAttempt)
	j.early[h.Sum64()] = n
	return isNew
}
