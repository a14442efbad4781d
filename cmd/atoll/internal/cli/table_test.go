package cli

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/base/units"
)

func TestByteSize(t *testing.T) {
	for n, want := range map[ByteSize]string{
		0: "0B", 1023: "1023B", 1024: "1KiB", 1536: "1.5KiB", 12_900_000: "12.3MiB", 1<<20 - 1: "1MiB", 800 << 30: "800GiB", 5 << 50: "5120TiB",
	} {
		if _, err := units.ParseSize(n.String()); n.String() != want || err != nil {
			t.Errorf("%d is %q, want %q; parseSize: %v", uint64(n), n, want, err)
		}
	}
}

func TestTerminalColumns(t *testing.T) {
	table := Row([]string{"NAME", "GROUP"}, "acme", 2)
	table.TerminalColumns = 1
	for terminal, want := range map[bool]string{true: "NAME  GROUP\nacme  2\n", false: "NAME\nacme\n"} {
		var out strings.Builder
		if err := table.write(&out, terminal); err != nil || out.String() != want {
			t.Errorf("terminal %v: got %q, %v; want %q", terminal, out.String(), err, want)
		}
	}
}
