package cli

import (
	"bytes"
	"encoding/json"
	"testing"
)

// Escaped JSON must decode to the original value.
func TestVisibleJSONKeepsItsValue(t *testing.T) {
	var out bytes.Buffer
	const chosen = "a\u202eb\u2028c\x1b[2Jd\x7f\u0085\U000e0041e"
	p := &Program{Stdout: &out}
	if err := p.printJSON(map[string]string{"v": chosen}); err != nil {
		t.Fatal(err)
	}
	var back map[string]string
	if err := json.Unmarshal(out.Bytes(), &back); err != nil || back["v"] != chosen {
		t.Errorf("%q became %q, %v", chosen, back["v"], err)
	}
	if got := Escape("é 名 ü\tx\xff"); got != `é 名 ü\u0009x\xff` {
		t.Errorf("%q", got)
	}
}
