package kvrocks_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// differences returns the names of the keys and libraries that differ in the namespace a.
func (w *world) differences(s *kvrocks.Source) (names []string) {
	w.t.Helper()
	var c scan.Comparison
	if err := s.Compare(w.t.Context(), kvrocks.Namespace{Name: "a"}, &c); err != nil {
		w.t.Fatal(err)
	}
	for _, d := range c.First {
		names = append(names, d.Key)
	}
	return names
}

func TestCompareFindsLibrariesAndOtherDatabases(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.source.Do("admin", []string{"FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 7 end, {'no-writes'})"})
	var source *kvrocks.Source
	w.adjust = func(s *kvrocks.Source) {
		source = s
		s.Check = func(context.Context) error {
			if names := w.differences(s); len(names) > 0 {
				return fmt.Errorf("%q differ", names)
			}
			return nil
		}
	}
	w.runToEnd()
	w.expectReplies("FCALL f 0", "7", "FUNCTION DELETE lib", "OK", "SELECT 3", "OK", "SET far v", "OK")
	if names := w.differences(source); !slices.Equal(names, []string{"lib", "far"}) {
		t.Errorf("%q differ", names)
	}
}

// A library that the source deletes between two checks must not stay in the namespace.
func TestLibraryDeletedBetweenChecks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.source.Do("admin", []string{"FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 7 end, {'no-writes'})"})
	w.adjust = func(s *kvrocks.Source) {
		s.Check = func(context.Context) error {
			if w.before != nil {
				return nil
			}
			w.expectReplies("FCALL_RO f 0", "7")
			w.source.DoLines("ta", "SET k v") // The write causes another check.
			w.before = func(request string) string {
				if strings.Contains(request, "WITHCODE") {
					return "*0\r\n"
				}
				return ""
			}
			return nil
		}
	}
	w.runToEnd()
	w.expectReplies("FUNCTION LIST", "")
}
