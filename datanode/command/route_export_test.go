package command

import (
	"bytes"
	"reflect"
	"testing"
	"unsafe"
)

// RouteEveryCommand routes a call of each command with the given key, and reports the fields of the session that this changes. It
// returns the number of calls that don't simply run on the session's current shard.
func (e *Executor) RouteEveryCommand(t *testing.T, s *Session, key string) (elsewhere int) {
	handle, err := e.node.Acquire(0)
	if err != nil {
		t.Fatal(err)
	}
	defer handle.Release()
	s.namespaceIn(handle.Store()) // Routing may fill this cache.
	memory := unsafe.Slice((*byte)(unsafe.Pointer(s)), unsafe.Sizeof(*s))
	for _, cmd := range e.table.list {
		args := bytes.Split([]byte(cmd.full), []byte("|"))
		for !cmd.ArityOK(len(args)) {
			args = append(args, []byte(key))
		}
		before := bytes.Clone(memory)
		c := candidate{ex: e, session: s, cmd: cmd, args: args, handle: handle, store: handle.Store(), primary: handle.Primary()}
		unrouted := c
		to, d := e.routeSession(s, handle, args), c.route()
		if to != toThisNode || d != (destination{}) {
			elsewhere++
		}
		if d != c.route() || !reflect.DeepEqual(c, unrouted) {
			t.Errorf("routing %s changes the candidate, or its next destination", cmd.full)
		}
		for field := range reflect.TypeFor[Session]().Fields() {
			from, end := field.Offset, field.Offset+field.Type.Size()
			if field.Name != "keyPositions" && !bytes.Equal(before[from:end], memory[from:end]) {
				t.Errorf("routing %s changes Session.%s", cmd.full, field.Name)
			}
		}
	}
	return elsewhere
}
