package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/internal/host/machine"
)

func TestTokenOfThePackage(t *testing.T) {
	t.Chdir(t.TempDir())
	start := func(dir string) (stop func()) {
		d, err := datadir.Open(machine.Machine{}, dir, "")
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "admin-token"), nil, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return func() {
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		}
	}
	want := func(dir string, environ ...string) {
		t.Helper()
		c, err := config.Load(pflag.NewFlagSet("", pflag.ContinueOnError), environ)
		if err != nil {
			t.Fatal(err)
		}
		if got := findAdminToken(c, "state"); got != filepath.Join(dir, "admin-token") {
			t.Errorf("with %q the token is %s, want that of %s", environ, got, dir)
		}
	}
	want("atoll-data")
	stop := start("state/server")
	want("state/server")
	stop()
	want("atoll-data") // Another program may have the ports of a stopped service.
	stop = start("state/meta")
	want("state/meta")
	stop()
	defer start("state/server")()
	want("state/server")
	want("other", "ATOLL_DATA_DIR=other")
	want("atoll-data", "ATOLL_ADMIN_ADDR=db.example:8379")
	want("atoll-data", "ATOLL_RESP_ADDR=db.example:6379")
	start("atoll-data")()
	want("atoll-data")
}
