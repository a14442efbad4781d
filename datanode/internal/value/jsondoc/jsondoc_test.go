package jsondoc_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

type unlimited struct{}

func (unlimited) ChargeWorking(int) {}

func newScanner() *jsondoc.Scanner {
	var s jsondoc.Scanner
	s.Reset(unlimited{})
	s.GrantStepsForBytes(jsondoc.BytesMax)
	return &s
}

// decode decodes text with encoding/json, and keeps the spelling of numbers.
func decode(t *testing.T, text []byte) (tree any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&tree); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return tree
}

// treeOf builds the same tree as decode with a Scanner.
func treeOf(s *jsondoc.Scanner, v jsondoc.Value) any {
	switch v.Kind() {
	case jsondoc.Null:
		return nil
	case jsondoc.Bool:
		return v.True()
	case jsondoc.Numeric:
		return json.Number(s.TrimTrailingText(v))
	case jsondoc.String:
		return string(s.Unquote(v))
	case jsondoc.Array:
		list := []any{}
		for i := range s.Len(v) {
			list = append(list, treeOf(s, s.Element(v, i)))
		}
		return list
	}
	members := map[string]any{}
	for name := range s.Items(v) {
		members[string(s.Unquote(name))] = treeOf(s, s.Member(v, name))
	}
	return members
}

// FuzzCompact compares Compact with encoding/json. Compact is stricter only where Redis is.
func FuzzCompact(f *testing.F) {
	for _, seed := range []string{
		`{"a": [1, -2.50e+3, true, null], "b": {"a": "]\"\\"}, "\u0061": {}}`, `"\ud83d\ude00\/\u0000\n"`, `"\ud800"`, "1e400", "[1,]", "\"\xff\"",
		strings.Repeat("[", 128) + strings.Repeat("]", 128), `[["0123456789\\","[{\\\"0123456789"],{"0123456789}":[[],{}]},0]`,
	} {
		f.Add([]byte(seed))
	}
	stricter := regexp.MustCompile("surrogate|hex escape|out of range|" + jsondoc.TooDeep)
	f.Fuzz(func(t *testing.T, text []byte) {
		stored, err := jsondoc.Compact([]byte("prefix"), text)
		if err != nil {
			if json.Valid(text) && utf8.Valid(text) && !stricter.MatchString(err.Error()) {
				t.Fatalf("%q is refused: %v", text, err)
			}
			return
		}
		stored = bytes.TrimPrefix(stored, []byte("prefix"))
		if !json.Valid(text) || len(stored) > len(text) || jsondoc.Check(stored) != nil {
			t.Fatalf("%q is stored as %q", text, stored)
		}
		s, want := newScanner(), decode(t, text)
		if got := treeOf(s, stored); !reflect.DeepEqual(got, want) || len(s.TrimTrailingText(stored)) != len(stored) {
			t.Fatalf("%q is read as %v, want %v", text, got, want)
		}
		var indented bytes.Buffer
		json.Indent(&indented, stored, "", "\t")
		layout := jsondoc.Layout{Indent: []byte("\t"), Newline: []byte("\n"), Space: []byte(" ")}
		if got := s.AppendIndented(nil, stored, &layout); !bytes.Equal(got, indented.Bytes()) {
			t.Fatalf("%q is laid out as %q, want %q", text, got, &indented)
		}
		sorted, _ := json.Marshal(want)
		if sorted, err = jsondoc.Compact(nil, sorted); err != nil || !s.Equal(stored, sorted) {
			t.Fatalf("%q differs from %q: %v", stored, sorted, err)
		}
	})
}

func TestCheck(t *testing.T) {
	for _, text := range []string{"", "[", "[1, 2]", `"\u0061"`, `{"a":1,"a":2}`} {
		if jsondoc.Check([]byte(text)) == nil {
			t.Errorf("%q passes for the stored form", text)
		}
	}
}

// The result of integer arithmetic is an integer exactly if it fits.
func TestCalculate(t *testing.T) {
	values := []int64{0, 1, -1, 2, -2, 3, 62, 63, 64, 65, 101, 1 << 32, math.MaxInt64, math.MinInt64}
	for _, x := range values {
		for _, y := range values {
			a, b := big.NewInt(x), big.NewInt(y)
			results := map[byte]*big.Int{'+': new(big.Int).Add(a, b), '-': new(big.Int).Sub(a, b), '*': new(big.Int).Mul(a, b)}
			if 0 <= y && y < 200 {
				results['^'] = new(big.Int).Exp(a, b, nil)
			}
			for operator, want := range results {
				if got := jsondoc.Calculate(jsondoc.Int(x), operator, jsondoc.Int(y)); got.IsInt != want.IsInt64() || got.IsInt && got.Int != want.Int64() {
					t.Errorf("%d %c %d is %+v, want %v", x, operator, y, got, want)
				}
			}
		}
	}
}

func TestStepsHaveAMaximum(t *testing.T) {
	s := newScanner()
	s.GrantStepsForBytes(math.MaxInt)
	s.SpendSteps(jsondoc.StepsMax)
	if err := jsondoc.Catch(func() error { s.SpendSteps(1); return nil }); !errors.Is(err, jsondoc.ErrWork) {
		t.Errorf("a step beyond the maximum gives %v", err)
	}
}
