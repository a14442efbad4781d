package pastusage

import (
	"testing"

	"github.com/atolldb/atoll/rpc/audit"
)

func TestPromotionNoteRoundTrip(t *testing.T) {
	const stored = "region west continues revision 7 of node m1" // Released versions have stored this wording.
	for _, note := range []string{PromotionNote("west", 7, "m1"), stored} {
		marks := MarksIn(&audit.Record{Action: "promote-region", Changes: []audit.FieldChange{{After: note}}})
		if len(marks) != 1 || marks[0].Region != "west" {
			t.Errorf("the note %q gives the marks %v, want one of region west", note, marks)
		}
	}
}
