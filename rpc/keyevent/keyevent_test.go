package keyevent

import "testing"

func TestClasses(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "KEA": "AKE", "Ex": "xE", "g$lshzxetd": "A", "g$lshzxet": "g$lshzxet", "AKEmn": "AKEmn", "nmEKKE": "KEmn", "Eg$x": "g$xE",
	} {
		c, err := Parse(text)
		if err != nil || c.String() != want {
			t.Errorf("%q is %q (%v), want %q", text, c, err, want)
		}
		if again, err := Parse(c.String()); err != nil || again != c {
			t.Errorf("%q is read as %v (%v), not %v", c, again, err, c)
		}
	}
	for _, text := range []string{"q", "KEA ", "KE,A", "a", "\xff"} {
		if c, err := Parse(text); err == nil {
			t.Errorf("%q is %v", text, c)
		}
	}
}

func TestNothingIsToldWithoutAWay(t *testing.T) {
	for text, told := range map[string]bool{"": false, "KE": false, "A": false, "xmn": false, "Ex": true, "Kn": true, "KEA": true} {
		if c, err := Parse(text); err != nil || (c.ZeroIfDisabled() != 0) != told {
			t.Errorf("%q tells: %t (%v)", text, !told, err)
		}
	}
}

func TestEventsHaveTheirClass(t *testing.T) {
	for event, letters := range map[string]string{"del": "g", "set": "$", "sortstore": "l", "spop": "s", "hdel": "h", "geosearchstore": "z", "xtrim": "t", "expired": "x", "keymiss": "m", "new": "n"} {
		for _, l := range "g$lshzxetdmnKE" {
			c, err := Parse(string(l))
			if err != nil || c.Includes(event) != (string(l) == letters) {
				t.Errorf("%c tells of %s: %t (%v)", l, event, c.Includes(event), err)
			}
		}
	}
	if all, _ := Parse("AmnKE"); all.Includes("nosuch") {
		t.Error("what is no event is told")
	}
}
