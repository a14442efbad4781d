package jsonpath_test

import (
	"encoding/json"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/internal/value/jsonpath"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// Random patterns select the same subjects as they do in package regexp.
func TestPatternsAsRegexp(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	join := func(most int, parts ...string) (text string) {
		for range rng.IntN(most + 1) {
			text += parts[rng.IntN(len(parts))]
		}
		return text
	}
	tokens := strings.Fields(`a b ab é . [ab] [^a] \w \pL \n ^ $ \b \B \A \z * + ? *? {2} {0,2} | (a|b) (a*) (?:|a) (?i) (?m) (?s) ( ) [^\x00-\x{10FFFF}]`)
	var p jsonpath.Path
	for range 5000 {
		source, subjects := join(6, tokens...), make([]string, 8)
		compiled, invalid := regexp.Compile(source)
		want := 0
		for i := range subjects {
			if subjects[i] = join(6, "a", "a", "b", "A", "é", "É", " ", "\n"); invalid == nil && compiled.MatchString(subjects[i]) {
				want++
			}
		}
		text, _ := json.Marshal([]any{source, subjects})
		doc, err := jsondoc.Compact(nil, text)
		var e jsonpath.Evaluator
		e.Reset(unlimited{})
		if err != nil || p.Parse(&e.Scanner, []byte("$[1][?@=~$[0]]")) != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got := e.Select(&p, doc); len(got) != want {
			t.Fatalf("%q on %q selects %s, want %d subjects", source, subjects, e.AppendNodes(nil, got), want)
		}
	}
}
