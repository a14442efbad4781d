package kvrocks

import "testing"

func TestCommonPosition(t *testing.T) {
	behind := position{Version: positionVersion, Seen: 5, At: []byte("b"), Last: []byte("c"), History: fingerprint{End: 6}}
	ahead := position{Version: positionVersion, Seen: 7, At: []byte("d"), Last: []byte("e"), History: fingerprint{End: 8}}
	whole, restarted := ahead, ahead
	whole.Whole, whole.Ending, restarted.Process.ID = true, true, "other"
	common := func(marks ...string) position {
		p, err := commonPosition(marks)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	want := position{Version: positionVersion, Seen: 5, At: []byte("b"), Last: []byte("e"), History: fingerprint{End: 8}}
	for _, p := range []position{common(behind.encode(), ahead.encode()), common(ahead.encode(), behind.encode())} {
		if p.encode() != want.encode() {
			t.Errorf("the position is %s, want %s", p.encode(), want.encode())
		}
	}
	if p := common(whole.encode(), behind.encode()); p.Whole || p.Ending || string(p.Last) < "z" {
		t.Errorf("with one complete shard, the position is %+v", p)
	}
	if p := common("", whole.encode()); !p.Ending || p.Version != 0 {
		t.Errorf("after the end in one shard, the position is %+v", p)
	}
	if p := common(ahead.encode(), restarted.encode()); p.Version != 0 {
		t.Errorf("the positions of two processes give %+v", p)
	}
}
