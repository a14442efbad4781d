package cli

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

func TestTokenOfThePackage(t *testing.T) {
	t.Chdir(t.TempDir())
	start := func(dir string, at time.Time) {
		lock := filepath.Join(dir, "LOCK")
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(lock, nil, 0o600), os.Chtimes(lock, at, at), os.WriteFile(filepath.Join(dir, "admin-token"), nil, 0o600)); err != nil {
			t.Fatal(err)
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
	now := time.Now()
	want("atoll-data")
	start("state/server", now)
	want("state/server")
	start("state/meta", now.Add(time.Hour))
	want("state/meta")
	start("state/server", now.Add(2*time.Hour))
	want("state/server")
	want("other", "ATOLL_DATA_DIR=other")
	want("atoll-data", "ATOLL_ADMIN_ADDR=db.example:8379")
	want("atoll-data", "ATOLL_RESP_ADDR=db.example:6379")
	start("atoll-data", now)
	want("atoll-data")
}
