package scan

import (
	"strings"
	"testing"
)

// A change of eventlessChangeFingerprint makes the import read all keys again while the source's writers are stopped. Writes without
// events must cause that, and reads must not.
func TestSilentWrites(t *testing.T) {
	for _, c := range []struct {
		commands          string
		jsonEvents, count bool
	}{
		{"flushdb swapdb BF.ADD bf.loadchunk CF.ADD cf.del cms.incrby topk.add tdigest.reset cf.unknown", true, true},
		{"json.set JSON.DEL json.arrpop json.unknown", false, true},
		{"json.set JSON.DEL set", true, false},
		{"get bf.exists CF.EXISTS cf.count cms.query topk.list tdigest.quantile json.get JSON.MGET json.type", false, false},
	} {
		for command := range strings.FieldsSeq(c.commands) {
			before, after := Info{}, Info{"cmdstat_" + command: "calls=1,usec=5"}
			if got := before.eventlessChangeFingerprint(c.jsonEvents) != after.eventlessChangeFingerprint(c.jsonEvents); got != c.count {
				t.Errorf("%s, with JSON events %t: counted is %t, want %t", command, c.jsonEvents, got, c.count)
			}
		}
	}
}
