package slowlog

import (
	"fmt"
	"strings"
	"testing"
)

// TestSlowLogsOfAllAreBounded: the number of logs and their total bytes are bounded, whatever slowlog-max-len is. A busy namespace doesn't
// evict another namespace's entries.
func TestSlowLogsOfAllAreBounded(t *testing.T) {
	var l Logs
	l.Add(7, Entry{Args: []string{"mine"}}, 128)
	for i := range namespacesMax - 1 {
		l.Add(uint64(100+i), Entry{}, 128)
	}
	text := strings.Repeat("x", 1<<20)
	for range bytesMax>>20 + 10 {
		l.Add(100, Entry{Args: []string{text}}, 1<<62)
	}
	if l.bytes > bytesMax || l.Len(7) != 1 || len(l.rings) != namespacesMax {
		t.Errorf("%d bytes of %d namespaces, %d of the quiet one's", l.bytes, len(l.rings), l.Len(7))
	}
	l.Add(8, Entry{}, 128) // evicts namespace 7, whose last entry is the oldest
	if l.Len(7) != 0 || l.Len(8) != 1 || len(l.rings) != namespacesMax {
		t.Errorf("%d namespaces, %d of the oldest's", len(l.rings), l.Len(7))
	}
	l.Reset(AdminScope)
	if l.bytes != 0 || l.Len(AdminScope) != 0 {
		t.Errorf("%d bytes, and %d entries, are left", l.bytes, l.Len(AdminScope))
	}
}

// TestSlowLogList: List returns the newest entries first, merged across namespaces for an admin.
func TestSlowLogList(t *testing.T) {
	var l Logs
	for i := range 12 {
		l.Add(uint64(1+i%3), Entry{Args: []string{fmt.Sprint(i)}}, 128)
	}
	for _, tt := range []struct {
		part  uint64
		count int64
		want  string
	}{{AdminScope, 5, "[11 10 9 8 7]"}, {AdminScope, 0, "[]"}, {AdminScope, 100, "[11 10 9 8 7 6 5 4 3 2 1 0]"}, {2, -1, "[10 7 4 1]"}, {2, 2, "[10 7]"}, {9, -1, "[]"}} {
		got := []string{}
		for _, e := range l.List(tt.part, tt.count) {
			got = append(got, e.Args[0])
		}
		if fmt.Sprint(got) != tt.want {
			t.Errorf("%d of %d are %v, want %s", tt.count, tt.part, got, tt.want)
		}
	}
	if l.Len(AdminScope) != 12 || l.Len(1) != 4 || l.Len(9) != 0 {
		t.Errorf("%d, %d and %d entries", l.Len(AdminScope), l.Len(1), l.Len(9))
	}
}
