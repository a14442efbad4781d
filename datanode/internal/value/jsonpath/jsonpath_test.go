package jsonpath_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/internal/value/jsonpath"
)

type unlimited struct{}

func (unlimited) ChargeWorking(int) {}

// FuzzPath evaluates any path on any document. Each result must be valid JSON, and so must the document after its
// matches have been rewritten or removed.
func FuzzPath(f *testing.F) {
	for _, path := range []string{
		"$", ".a.b", "l[-1]", "$..*", `$['a', "l"][0:9:2]`, "$.l[1,1]", `$..[?(@.b >= 1.5e0 && !(@.s =~ "^x") || @ in [1, {'b': null}])]`,
		"-$.a.b * (2 + length($.l)) % 3", "$.a~", `$..b.append($.l).first()`, `concat($..s, "\\")`, "$[?@ subsetof $.l || @ size 2]", "$.l.stddev()",
		"$[0]+$[1]", "-$.a",
	} {
		f.Add([]byte(path), []byte(`{"a":{"b":2,"s":"x\"]"},"l":[1,{"b":null},[[]],2.5,true]}`))
	}
	f.Fuzz(func(t *testing.T, text, document []byte) {
		doc, err := jsondoc.Compact(nil, document)
		if err != nil {
			return
		}
		var e jsonpath.Evaluator
		e.Reset(unlimited{})
		e.SpendSteps(jsondoc.StepsBase - 1<<20) // Keeps each input quick.
		err = jsondoc.Catch(func() error {
			var p jsonpath.Path
			if p.Parse(&e.Scanner, text) == nil {
				checkPath(t, &e, &p, doc)
				if jsonpath.IsPlain(text) && !p.IsStatic() {
					t.Fatalf("%q is plain, but not static", text)
				}
			}
			return nil
		})
		if err != nil && !errors.Is(err, jsondoc.ErrWork) && !errors.Is(err, jsonpath.ErrPattern) {
			t.Fatalf("%q on %s: %v", text, doc, err)
		}
	})
}

func checkPath(t *testing.T, e *jsonpath.Evaluator, p *jsonpath.Path, doc jsondoc.Value) {
	nodes := e.Select(p, doc)
	if all := e.AppendNodes(nil, nodes); !json.Valid(all) || p.IsStatic() && len(nodes) > 1 {
		t.Fatalf("the matches are %s", all)
	}
	if p.IsProjection() || p.IsRoot() || len(nodes) == 0 {
		return
	}
	same := e.Rewrite(doc, nodes, jsondoc.AnyKind, func(dst []byte, old jsondoc.Value, _ int) []byte { return append(dst, old...) })
	if !bytes.Equal(same, doc) {
		t.Fatalf("rewriting without a change gives %s", same)
	}
	if rest := e.Remove(doc, e.OutermostNodes(nodes)); jsondoc.Check(rest) != nil || len(rest) >= len(doc) {
		t.Fatalf("removing the matches leaves %s", rest)
	}
}
