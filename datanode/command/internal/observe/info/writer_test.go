package info

import (
	"bytes"
	"strings"
	"testing"
)

// A reply has the sections that were asked for, in the table's order, and never shows an admin's section to a tenant.
func TestSections(t *testing.T) {
	const plain, rare, secret = "# Plain\r\non:1\r\n", "# Rare\r\noff:0\r\n", "# Secret\r\nn:7\r\n"
	for _, tt := range []struct {
		admin bool
		names string
		want  []string
	}{
		{false, "", []string{plain}},
		{true, "", []string{plain, secret}},
		{true, "default", []string{plain, secret}},
		{false, "all", []string{plain, rare}},
		{true, "EVERYTHING", []string{plain, rare, secret}},
		{false, "rare secret PLAIN", []string{plain, rare}},
		{true, "unknown", nil},
	} {
		w := &Writer{Admin: tt.admin}
		w.WriteRequestedSections([]Section{
			{"Plain", 0, func() { w.WriteBoolField("on", true) }},
			{"Rare", OnRequest, func() { w.WriteBoolField("off", false) }},
			{"Secret", AdminOnly, func() { w.WriteField("n", 7) }},
		}, bytes.Fields([]byte(tt.names)))
		if want := strings.Join(tt.want, "\r\n"); w.String() != want {
			t.Errorf("INFO %s, admin %v: got %q, want %q", tt.names, tt.admin, w.String(), want)
		}
	}
}
