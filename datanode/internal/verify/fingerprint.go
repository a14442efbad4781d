package verify

import (
	"time"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Fingerprint summarizes a key on one side. The zero value means that the key doesn't exist. Both sides must be read by the same kind
// of reader, with the same seed. A reader may include Groups, FieldExpiries, Options and Policy in Value instead.
type Fingerprint struct {
	// Type is the name of the key's type. Sets and sorted integers must have the names that package keytype has for them.
	Type string
	// Value is a hash of the string or the elements. Sorted integers have the hash of a set of the same numbers.
	Value         uint64
	Groups        uint64            // A hash of a stream's last id, consumer groups and pending entries.
	FieldExpiries uint64            // A hash of the expiries of a hash's fields.
	Options       uint64            // A hash of a time series' labels, rules and options other than Policy.
	Policy        timeseries.Policy // NoPolicy if the series follows the server's default.
	ExpireMS      int64             // Unix milliseconds, or 0 if the key doesn't expire.

	// Unreadable means that the key exists, but that its value can't be read. Reason says why, unless it is because of its type.
	Unreadable bool
	Reason     string
}

func (f Fingerprint) exists() bool { return f.Type != "" || f.Unreadable }

// Kind is a kind of difference. The values are the texts that an export shows, and are released as importer.Mismatch.
type Kind string

// The kinds of difference. If several apply, Diff returns the first. An export accepts the loss of field expiries and of some
// options, so those come last, where they can't hide another difference.
const (
	Unreadable          Kind = "it can't be read in the source"
	KeyMissing          Kind = "it is missing in the target"
	KeyExtra            Kind = "the target has it, and the namespace doesn't"
	ValuesDiffer        Kind = "the target has a different value"
	GroupsDiffer        Kind = "the target has different consumer groups, different pending entries or a different last id"
	ExpiriesDiffer      Kind = "the target has a different expiry"
	FieldExpiriesDiffer Kind = "the target has different field expiries"
	OptionsDiffer       Kind = "the target has different options, labels or compaction rules"
)

// Difference says how a key differs.
type Difference struct {
	Kind   Kind
	Reason string // Fingerprint.Reason of the source.
}

// Tolerance says how a copy may differ from its source. The zero value tolerates nothing.
type Tolerance struct {
	// RelativeExpiries means that a side only has PTTL, so that its expiry times depend on clocks and delays.
	RelativeExpiries bool
	// RoundedExpiries means that the copy may round expiry times to seconds, as Kvrocks does.
	RoundedExpiries bool
	// SortedIntsAsSet accepts a set for the source's sorted integers, but not the other way around.
	SortedIntsAsSet bool
	// DefaultPolicy accepts any duplicate policy for a time series that follows the source's default.
	DefaultPolicy bool
	// UnreadableLeftOut accepts that the copy lacks a key that can't be read in the source.
	UnreadableLeftOut bool
}

// relativeExpiryError bounds the error of an expiry time that was computed from PTTL.
const relativeExpiryError = 5 * time.Second

// Diff compares the fingerprint of a key in the source (want) with that in the copy (got).
func Diff(want, got Fingerprint, t Tolerance) (d Difference, differs bool) {
	kind := t.kindOfDifference(want, got)
	return Difference{Kind: kind, Reason: want.Reason}, kind != ""
}

func (t Tolerance) kindOfDifference(want, got Fingerprint) Kind {
	switch {
	case want.Unreadable && t.UnreadableLeftOut && !got.exists():
		return ""
	case want.Unreadable:
		return Unreadable
	case want.exists() && !got.exists():
		return KeyMissing
	case got.exists() && !want.exists():
		return KeyExtra
	case !t.acceptsType(want.Type, got.Type), want.Value != got.Value:
		return ValuesDiffer
	case want.Groups != got.Groups:
		return GroupsDiffer
	case !t.acceptsExpiry(want.ExpireMS, got.ExpireMS):
		return ExpiriesDiffer
	case want.FieldExpiries != got.FieldExpiries:
		return FieldExpiriesDiffer
	case want.Options != got.Options, !t.acceptsPolicy(want.Policy, got.Policy):
		return OptionsDiffer
	}
	return ""
}

func (t Tolerance) acceptsType(want, got string) bool {
	if t.SortedIntsAsSet && want == keytype.SortedInt.Name() && got == keytype.Set.Name() {
		return true
	}
	return want == got
}

func (t Tolerance) acceptsExpiry(wantMS, gotMS int64) bool {
	const secondMS = 1000
	gapMS := max(wantMS-gotMS, gotMS-wantMS)
	switch {
	case t.RelativeExpiries:
		return gapMS < relativeExpiryError.Milliseconds()
	case t.RoundedExpiries && gotMS%secondMS == 0:
		return gapMS < secondMS
	}
	return gapMS == 0
}

func (t Tolerance) acceptsPolicy(want, got timeseries.Policy) bool {
	return want == got || t.DefaultPolicy && want == timeseries.NoPolicy
}
