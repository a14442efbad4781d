package yamlfile

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

func testSchema(keys []string) Kind {
	return map[string]Kind{"word": Word, "number": Number, "optional": MayBeNull}[keys[len(keys)-1]]
}

func TestParse(t *testing.T) {
	for want, files := range map[error][]string{
		errAnchor: {
			"text: &orders -@dangerous", "text: &orders", "text: &orders:* +get", "text: [&a b]", "text:\n  &a\n  b", "word: &a", "word: &a:b",
			"x-t: &t {text: &a b}\nuse: {<<: *t}", "a: &x b\nb: &x c\nc: *x", "a: b\n---\ntext: &a b",
		},
		errTag:     {"text: !a b", "text: !a", "text: ! b", "ü: ! b", "word: !env 'B'", "text: !!a b", "!a text: b", "a: b\r\ntext: ! b"},
		errComment: {"text: #a", "text: #a\nb: c", "text: build #5"},
		errNoColon: {"text: {a: b,c}", "text: {a:b}"},
		errNullKey: {"null: a", "~: a"},
		errOctal:   {"number: 010", "x-n: &n 0100\nnumber: *n"},
		errPoint:   {"number: 2.5", "number: 1.000"},
		ErrEmpty:   {"text: # none", "text: {a: , b: null}", `{"a": ""}`, "optional: [a, ~]", "x-a: &a ''\ntext: *a"},
		nil: {
			"", "text: '&a b'", "text: &a 'b'", "text: &a b\nc: *a", "text: &a b\n---\nc: *a", "x-unused: &a b", "word: &a b", "text: &a {b: c}", "text: a &b !c d#e",
			"text: !!str 5", "text: a # 5", "text: a #note", "text: >\n  &a #5", "text: 010", "a: &a [*a]",
			"number: 1e+06", "number: 2048.0", "number: 04", "number: 1.5GiB", `{"a": "\/\\/\ud83d\ude00", "optional": null}`, "optional: # none",
		},
	} {
		for _, file := range files {
			if _, err := Parse([]byte(file), testSchema); !errors.Is(err, want) {
				t.Errorf("%q: got %v, want %v", file, err, want)
			}
		}
	}
}

// Whatever character an unquoted text begins with, it is read as it was typed, or refused.
func TestNoTextIsLost(t *testing.T) {
	for first := '!'; first <= '~'; first++ {
		for _, rest := range []string{"a", "a b", "a:* b", "* b", "1 b"} {
			typed := string(first) + rest
			var got map[string]string
			roots, err := Parse([]byte("text: "+typed), testSchema)
			if err == nil && Decode(roots[0], &got) == nil && got["text"] != typed {
				t.Errorf("%q is read as %q", typed, got["text"])
			}
		}
	}
}

func TestNoOtherReader(t *testing.T) {
	reader := regexp.MustCompile(`yaml\.(Unmarshal|NewDecoder|Parser|Load)\w*\(|(?m)^\t\w+ "[\w.]+\.\w+/.*yaml.*"$`)
	root := os.DirFS("../../../..")
	for _, folder := range []string{"cmd", "datanode", "internal", "metadata", "raftfsm", "rpc"} {
		err := fs.WalkDir(root, folder, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(root, name)
			if reader.Match(source) != (path.Base(name) == "yamlfile.go") {
				t.Errorf("%s: only yamlfile.Parse may parse YAML", name)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
