package raftfsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// If a command changes a record several times, the audit log lists it once, in the order of its first change, with its initial
// and final values.
func TestNotes(t *testing.T) {
	var x txn
	label := func(s string) *atollpb.Token { return &atollpb.Token{Label: s} }
	x.auditChange("token", "1", label("a"), label("b"))
	x.auditChange("namespace", "1", nil, &atollpb.Namespace{Name: "n"}) // the same id, but another record type
	x.auditChange("token", "2", label("c"), nil)
	x.auditChange("token", "1", label("b"), label("d"))
	x.auditChange("token", "2", nil, label("e"))

	var got []string
	for _, c := range x.touched {
		compare("", c.before, c.after, false, func(field, before, after string) {
			got = append(got, fmt.Sprintf("%s %s: %s %q %q", c.record, c.id, field, before, after))
		})
	}
	want := []string{`token 1: label "a" "d"`, `namespace 1: name "" "n"`, `token 2: label "c" "e"`}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// BenchmarkDeleteNamespace deletes namespaces with different numbers of tokens. The time per token should be constant.
func BenchmarkDeleteNamespace(b *testing.B) {
	for _, tokens := range []int{1_000, 40_000} {
		b.Run(fmt.Sprint(tokens), func(b *testing.B) {
			m := newCluster(b)
			id := m.do(&CreateNamespace{Name: "a"}).NamespaceID
			for i := range tokens {
				m.do(&CreateToken{NamespaceID: id, Token: token(fmt.Sprintf("t%d", i))})
			}
			for b.Loop() {
				if _, _, refusal := m.State().DryRun(&DeleteNamespace{ID: id}, 1); refusal != nil {
					b.Fatal(refusal)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(tokens), "ns/token")
		})
	}
}
