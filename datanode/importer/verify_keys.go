package importer

import (
	"context"
	"fmt"
	"hash/maphash"

	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Mismatch says how a key of a namespace differs at the target of an export.
type Mismatch string

// The mismatches. If several apply, the first is reported.
const (
	KeyMissing          Mismatch = "it is missing in the target"
	KeyExtra            Mismatch = "the target has it, and the namespace doesn't"
	ValuesDiffer        Mismatch = "the target has a different value"
	GroupsDiffer        Mismatch = "the target has different consumer groups, different pending entries or a different last id"
	ExpiriesDiffer      Mismatch = "the target has a different expiry"
	FieldExpiriesDiffer Mismatch = "the target has different field expiries"
	OptionsDiffer       Mismatch = "the target has different options, labels or compaction rules"
)

// KeyComparer compares keys of a namespace with those of another server, by the reads that Live.Verify uses. Sorted integers
// equal a set of the same numbers.
type KeyComparer struct {
	seed       maphash.Seed
	inspectors map[*Conn]*inspector
	kvrocks    bool
}

// NewKeyComparer returns a comparer. kvrocks says whether the target is a Kvrocks, which may round expiry times to seconds.
func NewKeyComparer(kvrocks bool) *KeyComparer {
	return &KeyComparer{seed: maphash.MakeSeed(), inspectors: map[*Conn]*inspector{}, kvrocks: kvrocks}
}

func (k *KeyComparer) digestKeys(ctx context.Context, c *Conn, keys []string) ([]content, error) {
	if k.inspectors[c] == nil {
		in, err := newInspector(ctx, c, k.seed)
		if err != nil {
			return nil, err
		}
		k.inspectors[c] = in
	}
	in := k.inspectors[c]
	contents, err := in.digestKeys(ctx, keys)
	if err != nil {
		return nil, err
	}
	for i := range contents {
		if contents[i].kind == "timeseries" { // The name in Kvrocks.
			contents[i].kind = keytype.TimeSeries.Name()
			in.readValue(&contents[i], keys[i])
		}
	}
	return contents, in.sendQueued(ctx)
}

// Absent returns the keys that don't exist in the connection's database.
func (k *KeyComparer) Absent(ctx context.Context, c *Conn, keys []string) (absent []string, err error) {
	in := inspector{conn: c}
	for _, key := range keys {
		in.queueRequest(func(kind any) {
			if kind == "none" {
				absent = append(absent, key)
			}
		}, "TYPE", key)
	}
	err = in.sendQueued(ctx)
	return absent, err
}

// Compare returns the keys that differ between the databases that two connections have selected.
func (k *KeyComparer) Compare(ctx context.Context, source, target *Conn, keys []string) (map[string]Mismatch, error) {
	got, err := k.digestKeys(ctx, target, keys)
	if err != nil {
		return nil, fmt.Errorf("read the target: %w", err)
	}
	want, err := k.digestKeys(ctx, source, keys)
	if err == nil {
		for i, key := range keys {
			if want[i].kind == keytype.SortedInt.Name() && got[i].kind == keytype.Set.Name() {
				k.inspectors[source].readSortedIntsAsSet(&want[i], key)
			}
		}
		err = k.inspectors[source].sendQueued(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("read the namespace: %w", err)
	}
	found := map[string]Mismatch{}
	for i, key := range keys {
		slackMS := int64(0)
		if !k.inspectors[target].expireTime {
			slackMS = verifySlack.Milliseconds()
		} else if k.kvrocks && got[i].expireMS%1000 == 0 {
			slackMS = 999
		}
		if mismatch := mismatchOf(want[i], got[i], slackMS); mismatch != "" {
			found[key] = mismatch
		}
	}
	return found, nil
}

func (in *inspector) readSortedIntsAsSet(c *content, key string) {
	c.kind = keytype.Set.Name()
	c.value = 0
	in.queueRequest(func(members any) {
		for _, member := range listOf(members) {
			c.value += in.digest(0, member)
		}
	}, "SIRANGEBYVALUE", key, "-inf", "+inf")
}

func mismatchOf(want, got content, slackMS int64) Mismatch {
	switch {
	case want.kind != got.kind && got.kind == "none":
		return KeyMissing
	case want.kind != got.kind && want.kind == "none":
		return KeyExtra
	case want.kind != got.kind || want.value != got.value:
		return ValuesDiffer
	case want.groups != got.groups:
		return GroupsDiffer
	case max(want.expireMS-got.expireMS, got.expireMS-want.expireMS) > slackMS:
		return ExpiriesDiffer
	case want.fieldTimes != got.fieldTimes:
		return FieldExpiriesDiffer
	case want.options != got.options || want.policy != got.policy:
		return OptionsDiffer
	}
	return ""
}
