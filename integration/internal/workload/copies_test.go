package workload

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckCopy(t *testing.T) {
	write := func(id string, at int) operation {
		return operation{action: setOnce, id: id, outcome: acknowledged, call: second(at), end: second(at + 1)}
	}
	stateOf := func(ids string) state {
		s := state{ledger: ledger{once: map[string]string{}}}
		for id := range strings.FieldsSeq(ids) {
			s.once[id] = id
		}
		return s
	}
	h := history{operations: []operation{write("early", 1), write("lost", 2), write("during", 5), write("late", 7)}}
	for _, tt := range []struct {
		copied  string
		mayLose bool
		want    string
	}{
		{copied: "early", want: "[]"},
		{copied: "early during", want: "[]"},
		{copied: "during", want: "lacks"},
		{copied: "early late", want: "the later write"},
		{copied: "early lost", want: "the lost write"},
		{copied: "early lost", mayLose: true, want: "[]"},
		{copied: "early stranger", want: "nobody wrote"},
	} {
		c := Copy{From: second(5), To: second(5), MayHaveLostWrites: tt.mayLose}
		found := fmt.Sprint(h.checkCopy(c, stateOf(tt.copied), stateOf("early during late")))
		if !strings.Contains(found, tt.want) || tt.want == "[]" && found != "[]" {
			t.Errorf("%+v: found %s", tt, found)
		}
	}
}
