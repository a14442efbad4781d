package datatype_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"pgregory.net/rapid"
)

// TestLibraries checks that function libraries of any size read back as last written, and survive FLUSHALL.
func TestLibraries(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(3, 300)}
	type loaded struct {
		datatype.Library
		code string
	}
	text := rapid.SampledFrom([]string{"", "a", "name", strings.Repeat("long", 500), "\x00\xff"})
	rapid.Check(t, func(t *rapid.T) {
		b.write(t, func(s datatype.Space) {
			for _, lib := range s.Libraries().All() {
				s.Libraries().Delete(lib.Name)
			}
		})
		model := map[string]loaded{}
		for range rapid.IntRange(1, 8).Draw(t, "runs") {
			b.write(t, func(s datatype.Space) {
				all, name := s.Libraries(), rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "library")
				switch _, there := model[name]; rapid.IntRange(0, 5).Draw(t, "command") {
				case 0:
					if all.Delete(name) != there {
						t.Fatalf("the deletion of %s says that it was there: %v", name, !there)
					}
					delete(model, name)
				case 1:
					s.Tx.FlushAll()
				default:
					lib := loaded{datatype.Library{Name: name}, strings.Repeat("code", rapid.SampledFrom([]int{0, 10, 200, 1000}).Draw(t, "words"))}
					for range rapid.IntRange(1, 4).Draw(t, "functions") {
						f := datatype.Function{Name: text.Draw(t, "name"), Flags: datatype.FunctionFlags(rapid.IntRange(0, 31).Draw(t, "flags"))}
						if f.Described = rapid.Bool().Draw(t, "described"); f.Described {
							f.Description = text.Draw(t, "description")
						}
						lib.Functions = append(lib.Functions, f)
					}
					all.Put(&lib.Library, []byte(lib.code))
					model[name] = lib
				}
			})
			b.write(t, func(s datatype.Space) {
				all := s.Libraries().All()
				if len(all) != len(model) {
					t.Fatalf("%d libraries, want %d", len(all), len(model))
				}
				for _, lib := range all {
					want := model[lib.Name]
					if code, ok := s.Libraries().Code(lib.Name); !reflect.DeepEqual(lib, want.Library) || !ok || string(code) != want.code {
						t.Fatalf("%.200v, %v, want %.200v", lib, ok, want)
					}
				}
			})
		}
	})
}

func dumpOf(codes ...string) []byte {
	dump := []byte("before")
	for _, code := range codes {
		dump = datatype.AppendLibraryDump(dump, []byte(code))
	}
	return datatype.EndLibraryDump(dump, len("before"))[len("before"):]
}

// withSum turns a handmade body into a dump by appending the version and the checksum.
func withSum(body string, version byte) []byte {
	dump := append([]byte(body), version, 0)
	return datatype.AppendDumpSum(dump, dump)
}

// FuzzLibraryDump parses arbitrary bytes as a function dump. If they are accepted, the libraries must survive a round trip.
func FuzzLibraryDump(f *testing.F) {
	f.Add(dumpOf())
	f.Add(dumpOf("#!lua name=a\n", strings.Repeat("abc", 100)))
	f.Add(withSum("\xf5", 10))
	f.Fuzz(func(t *testing.T, dump []byte) {
		if len(dump) > 10 {
			dump = withSum(string(dump[:len(dump)-10]), 10)
		}
		codes, err := datatype.OpenLibraryDump(dump)
		if err != nil {
			return
		}
		var texts []string
		for _, code := range codes {
			texts = append(texts, string(code))
		}
		again, err := datatype.OpenLibraryDump(dumpOf(texts...))
		if err != nil || !slices.EqualFunc(again, codes, bytes.Equal) {
			t.Fatalf("%q becomes %q, %v", codes, again, err)
		}
	})
}

// TestLibraryDumpDamage checks that a dump is refused entirely if it is truncated, corrupted, of a newer version, or not a function dump.
func TestLibraryDumpDamage(t *testing.T) {
	whole := dumpOf("#!lua name=a\n", strings.Repeat("abc", 100))
	for i := range whole {
		changed := bytes.Clone(whole)
		changed[i] ^= 1
		for what, dump := range map[string][]byte{"cut": whole[:i], "changed": changed} {
			if codes, err := datatype.OpenLibraryDump(dump); !errors.Is(err, datatype.ErrDumpFooter) || codes != nil {
				t.Fatalf("%s at %d: %d libraries, %v", what, i, len(codes), err)
			}
		}
	}
	library := string(whole[:len(whole)-10])
	for what, c := range map[string]struct {
		dump []byte
		err  error
	}{
		"newer":                   {withSum(library, 99), datatype.ErrDumpFooter},
		"a value":                 {withSum("\x00\x01a", 10), datatype.ErrDumpNoFunction},
		"a value behind":          {withSum(library+"\x00\x01a", 10), datatype.ErrDumpNoFunction},
		"a preview's":             {withSum("\xf6\x01a", 10), datatype.ErrDumpEarly},
		"nothing behind the byte": {withSum(library+"\xf5", 10), datatype.ErrDump},
		"cut under a right sum":   {withSum(library[:len(library)-1], 10), datatype.ErrDump},
	} {
		if codes, err := datatype.OpenLibraryDump(c.dump); !errors.Is(err, c.err) || codes != nil {
			t.Errorf("%s: %s, %v, want %v", what, fmt.Sprint(len(codes)), err, c.err)
		}
	}
}
