package resp

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestOnlyManyArgumentsAreCharged(t *testing.T) {
	multibulk := func(args int) string { return fmt.Sprintf("*%d\r\n", args) + strings.Repeat("$1\r\nk\r\n", args) }
	for input, want := range map[string]bool{
		strings.Repeat(multibulk(ordinaryArgsMax), 3):    false,
		multibulk(ordinaryArgsMax + 1):                   true,
		"SET k " + strings.Repeat("v", 1000) + "\r\n":    false,
		strings.Repeat("key ", ordinaryArgsMax) + "\r\n": false,
		"GET k\r\n": false,
		strings.Repeat("k ", ordinaryArgsMax+1) + "\r\n": true,
	} {
		charged := false
		r := NewReader(strings.NewReader(input), ReaderLimits{})
		r.charge = func(time.Duration) { charged = true }
		if _, err := r.Next(true); err != nil || charged != want {
			t.Errorf("%.20q: charged is %t, and the error %v", input, charged, err)
		}
	}
}
