package acl

import "testing"

func TestSeekKey(t *testing.T) {
	r := mustParse(t, "~f:*:x %W~d:* %R~b:*")
	for key, want := range map[string]string{"": "b:", "b": "b:", "b:1": "b:1", "b;": "f:", "d:1": "f:", "f:1": "f:1", "g": ""} {
		if got, ok := r.SeekKey([]byte(key), Read); string(got) != want || ok != (want != "") {
			t.Errorf("from %q: got %q and %t, want %q", key, got, ok, want)
		}
	}
}
