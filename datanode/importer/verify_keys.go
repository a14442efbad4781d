package importer

import (
	"context"
	"fmt"
	"hash/maphash"

	"github.com/atolldb/atoll/datanode/internal/verify"
)

// Mismatch says how a key of a namespace differs at the target of an export.
type Mismatch string

// The mismatches. If several apply, the first is reported.
const (
	KeyMissing          = Mismatch(verify.KeyMissing)
	KeyExtra            = Mismatch(verify.KeyExtra)
	ValuesDiffer        = Mismatch(verify.ValuesDiffer)
	GroupsDiffer        = Mismatch(verify.GroupsDiffer)
	ExpiriesDiffer      = Mismatch(verify.ExpiriesDiffer)
	FieldExpiriesDiffer = Mismatch(verify.FieldExpiriesDiffer)
	OptionsDiffer       = Mismatch(verify.OptionsDiffer)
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

func (k *KeyComparer) inspectorOf(ctx context.Context, c *Conn, name string) (*inspector, error) {
	if k.inspectors[c] == nil {
		in, err := newInspector(ctx, c, name, k.seed)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
		k.inspectors[c] = in
	}
	return k.inspectors[c], nil
}

// Absent returns the keys that don't exist in the connection's database.
func (k *KeyComparer) Absent(ctx context.Context, c *Conn, keys []string) (absent []string, err error) {
	in := inspector{conn: c}
	return in.absent(ctx, keys)
}

// Compare returns the keys that differ between the databases that two connections have selected.
func (k *KeyComparer) Compare(ctx context.Context, source, target *Conn, keys []string) (map[string]Mismatch, error) {
	to, err := k.inspectorOf(ctx, target, "the target")
	if err != nil {
		return nil, err
	}
	from, err := k.inspectorOf(ctx, source, "the namespace")
	if err != nil {
		return nil, err
	}
	tolerance := verify.Tolerance{RelativeExpiries: !to.expireTime, RoundedExpiries: k.kvrocks, SortedIntsAsSet: true}
	differences, err := diffKeys(ctx, from, to, keys, tolerance)
	if err != nil {
		return nil, err
	}
	found := map[string]Mismatch{}
	for key, d := range differences {
		found[key] = Mismatch(d.Kind)
	}
	return found, nil
}

// diffKeys reads keys on two servers, and returns their differences.
func diffKeys(ctx context.Context, source, target *inspector, keys []string, tolerance verify.Tolerance) (map[string]verify.Difference, error) {
	want, err := source.digestKeys(ctx, keys)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", source.name, err)
	}
	got, err := target.digestKeys(ctx, keys)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", target.name, err)
	}
	found := map[string]verify.Difference{}
	for i, key := range keys {
		if d, differs := verify.Diff(want[i], got[i], tolerance); differs {
			found[key] = d
		}
	}
	return found, nil
}
