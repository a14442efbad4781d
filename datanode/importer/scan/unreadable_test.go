package scan_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// Whichever command fails for a key, and however it fails, only that key is left out, and the report names it.
func TestOneKeyFails(t *testing.T) {
	values := map[string]kvrockstest.Value{
		"TYPE": kvrockstest.Text("v"), "GET": kvrockstest.Text("v"), "PEXPIRETIME": kvrockstest.Text("v"), "HGETALL": kvrockstest.Hash(map[string]string{"f": "v"}),
		"XINFO": kvrockstest.StreamOf(kvrockstest.Stream{}), "SIRANGEBYVALUE": kvrockstest.SortedInts(1),
	}
	faults := map[string]kvrockstest.Fault{
		"an error": {Error: "ERR Corruption: block checksum mismatch"}, "invalid RESP": {Raw: "*2\r\n:x\r\n:1\r\n"}, "another reply": {Raw: "*1\r\n*0\r\n"},
		"always gone": {Error: "ERR no such key"},
	}
	for command, value := range values {
		for name, fault := range faults {
			t.Run(command+" "+name, func(t *testing.T) {
				t.Parallel()
				k := kvrockstest.New(t)
				k.Answer = func(_ string, args []string) kvrockstest.Fault {
					if args[0] == command && slices.Contains(args, "bad") {
						return fault
					}
					return kvrockstest.Fault{}
				}
				for key, v := range map[string]kvrockstest.Value{"a": kvrockstest.Text("1"), "bad": value, "c": kvrockstest.Text("3")} {
					k.Put(kvrockstest.Default, key, v, 0)
				}
				s, to := finishing(t, func(ctx context.Context) (*importer.Conn, error) {
					return (&importer.Address{Network: "tcp", Host: k.Addr()}).Dial(ctx)
				})
				s.Left = func(l scan.Left) error {
					if l.Key == "bad" {
						return errors.New("stop at " + l.Key)
					}
					return nil
				}
				if err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "stop at bad") {
					t.Errorf("an import that may leave out nothing ends with %v", err)
				}
				s.Left = nil
				if got := leftOut(t, s); !strings.HasSuffix(got, " bad\n") || strings.Count(got, "\n") != 1 {
					t.Errorf("the import leaves out %q", got)
				}
				to.expect([][2]string{{"MGET a c", "1 3"}, {"EXISTS bad", ":0"}})
				for ignore, want := range map[bool]int64{true: 0, false: 1} {
					c := scan.Comparison{IgnoreUnreadable: ignore}
					if err := s.Compare(t.Context(), &c); err != nil || c.Keys != 3 || c.Different != want {
						t.Errorf("the comparison ends with %v, %v", c, err)
					}
				}
			})
		}
	}
}
