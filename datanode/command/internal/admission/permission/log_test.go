package permission

import (
	"strconv"
	"strings"
	"testing"
)

func keyEvent(i int) Event {
	return Event{Denial: Denial{Key, strconv.Itoa(i)}, Context: "toplevel", User: "u"}
}

func TestLogGroupsRecentEvents(t *testing.T) {
	var l Log
	l.Add(1, keyEvent(0), 0)
	l.Add(1, keyEvent(1), 1)
	l.Add(1, keyEvent(0), GroupMS)
	if list := l.list(1); len(list) != 2 || list[0].Object != "0" || list[0].count != 2 || list[0].createdMS != 0 || list[0].id != 0 {
		t.Errorf("after a repetition: %+v", list)
	}
	l.Add(1, keyEvent(1), GroupMS+2)
	if list := l.list(1); len(list) != 3 || list[0].count != 1 || list[0].id != 2 {
		t.Errorf("after a late repetition: %+v", list)
	}
}

func TestLogIsBounded(t *testing.T) {
	var l Log
	const quiet, busy = 1, 2 * NodeEntriesMax / EntriesMax
	l.Add(quiet, Event{Denial: Denial{Auth, "AUTH"}, User: strings.Repeat("u", 1<<20), Client: strings.Repeat("c", 1<<20)}, 0)
	for scope := range uint64(busy) {
		for i := range EntriesMax + 1 {
			l.Add(scope+2, keyEvent(i), 1)
		}
		if n := len(l.list(scope + 2)); n > EntriesMax {
			t.Fatalf("a namespace has %d entries", n)
		}
	}
	if list := l.list(quiet); len(list) != 1 || len(list[0].User) != userBytesMax || len(list[0].Client) != clientBytesMax {
		t.Errorf("the quiet namespace has %d entries, or its entry is too large", len(list))
	}
	if n := len(l.list(AdminScope)); n != NodeEntriesMax {
		t.Errorf("the node has %d entries", n)
	}
	if l.Reset(quiet); l.entries != NodeEntriesMax-1 || len(l.list(AdminScope)) != l.entries {
		t.Errorf("%d entries are counted after a reset", l.entries)
	}
}
