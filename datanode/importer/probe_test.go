package importer_test

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/porttest"
)

// Each probe gets its answer in another way if the source refuses the first, and otherwise says that it has none.
func TestProbes(t *testing.T) {
	t.Parallel()
	connect := func(options string) *importer.Conn {
		return importer.NewConn(compare.RedisDial(t, strings.Fields(options)...)())
	}
	do := func(c *importer.Conn, words ...string) {
		if _, err := c.Do(t.Context(), words...); err != nil {
			t.Fatal(err)
		}
	}
	_, bus, _ := net.SplitHostPort(porttest.Addr(t))
	single, node := connect("--rename-command FUNCTION SECRET --rename-command FCALL HIDDEN"), connect("--cluster-enabled yes --cluster-port "+bus)
	for _, denied := range []string{"-info", "-exists", "-cluster"} {
		for c, want := range map[*importer.Conn]bool{single: false, node: true} {
			do(c, "ACL", "SETUSER", "default", denied)
			got, err := importer.InCluster(t.Context(), c, nil)
			if unknown := denied == "-cluster"; errors.Is(err, importer.ErrUnknown) != unknown || !unknown && (err != nil || got != want) {
				t.Errorf("after %s, InCluster returns %t, %v for a server with cluster mode %t", denied, got, err, want)
			}
		}
	}
	do(single, "ACL", "SETUSER", "default", "+@all")
	if _, err := importer.ListLibraries(t.Context(), single); err != nil {
		t.Errorf("without libraries, ListLibraries returns %v", err)
	}
	do(single, "SECRET", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)")
	if _, err := importer.ListLibraries(t.Context(), single); !errors.Is(err, importer.ErrUnknown) {
		t.Errorf("with a hidden library, ListLibraries returns %v", err)
	}
}
