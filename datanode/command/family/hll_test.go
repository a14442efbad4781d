package family_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// TestCountIsNotedWhereItMayBe: PFCOUNT is a pure read for a caller that can't write, and caches the count in the value for a caller that
// can.
func TestCountIsNotedWhereItMayBe(t *testing.T) {
	b := commandtest.New(t)
	s, reader := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret)
	noted := func() bool {
		value := strings.TrimSuffix(b.Do(t, reader, "GET", "h"), "\r\n")
		return value[strings.Index(value, "HYLL")+15]&0x80 == 0
	}
	exectest.Expect(t, b, s, "PFADD h a b c", ":1")
	exectest.Expect(t, b, reader, "PFCOUNT h", ":3", "PFADD h a", "-NOPERM ")
	if got := b.Pipeline(t, reader, []string{"PFCOUNT", "h"}, []string{"GET", "none"}, []string{"PFCOUNT", "h", "h"}); got != ":3\r\n$-1\r\n:3\r\n" {
		t.Errorf("the reader's pipeline answers %q", got)
	}
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.ReadOnly = true })
	exectest.Expect(t, b, s, "PFCOUNT h", ":3", "PFADD h a", "-NSREADONLY ")
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	b.Node.SetReplica(true)
	exectest.Expect(t, b, s, "PFCOUNT h", ":3")
	b.Node.SetReplica(false)
	if noted() {
		t.Fatal("a call that may not write has noted the count")
	}
	exectest.Expect(t, b, s, "PFCOUNT h h", ":3")
	if noted() {
		t.Fatal("a count of several keys is noted in one")
	}
	if got := b.Pipeline(t, s, []string{"PFCOUNT", "h"}, []string{"PFCOUNT", "h"}, []string{"GET", "none"}); got != ":3\r\n:3\r\n$-1\r\n" || !noted() {
		t.Errorf("the writer's pipeline answers %q; noted: %v", got, noted())
	}
}

// TestHLLWithinALimit: the byte limit holds however much a single element makes a HyperLogLog grow.
func TestHLLWithinALimit(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "PFADD h a", ":1")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(5000)})
	exectest.Expect(t, b, s, "PFADD h b", "-LIMIT bytes", "PFADD n a", "-LIMIT bytes", "PFMERGE n h", "-LIMIT bytes", "PFDEBUG TODENSE h", "-LIMIT bytes", "PFCOUNT h", ":1", "PFDEBUG TODENSE none", "-ERR The specified")
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1), Bytes: exectest.HardLimit(50_000)})
	exectest.Expect(t, b, s, "PFADD h b", ":1", "PFMERGE n h", "-LIMIT keys", "PFMERGE h h n", "+OK", "PFDEBUG TODENSE h", ":1", "PFADD h c", ":1", "PFCOUNT h", ":3")
}
