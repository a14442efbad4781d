package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
)

// packageStateDir holds the data directories of the Debian package's services.
const packageStateDir = "/var/lib/atoll"

// ErrEmptyToken keeps a command that was meant to run with a tenant's token from running with the admin's.
var ErrEmptyToken = errors.New("--token is empty: give a value, or leave the flag out")

func hasEmptyTokenFlag(c *config.Config) bool {
	return c.Source["token"] == "--token" && strings.TrimSpace(c.Text("token")) == ""
}

// AdminToken returns the admin token: the "token" setting, or else the contents of AdminTokenPath. It is for Redis
// connections; the admin API takes BearerToken.
func AdminToken(c *config.Config) (string, error) {
	if hasEmptyTokenFlag(c) {
		return "", ErrEmptyToken
	}
	if t := c.Text("token"); t != "" {
		return t, nil
	}
	path := AdminTokenPath(c)
	data, err := config.ReadText(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if HasLogin(c) {
			return "", ErrLoginNotForRedis
		}
		return "", fmt.Errorf("no admin token: %s does not exist; set --token, %s or --data-dir, or run atoll login", path, config.EnvName("token"))
	case errors.Is(err, fs.ErrPermission):
		return "", fmt.Errorf("read the admin token: %w; use sudo, or set --token or %s", err, config.EnvName("token"))
	case err != nil:
		return "", fmt.Errorf("read the admin token: %w", err)
	}
	return strings.TrimSpace(string(data)), nil
}

// AdminTokenPath returns the admin-token file of the data directory. If the default directory has none, it is that of the
// Debian package's running service.
func AdminTokenPath(c *config.Config) string { return findAdminToken(c, packageStateDir) }

func findAdminToken(c *config.Config, stateDir string) string {
	path := filepath.Join(c.Text("data-dir"), datadir.AdminTokenFile)
	// The service's token is not sent to another address than the default, which may be another cluster's.
	chosen := slices.ContainsFunc([]string{"data-dir", "admin-addr", "resp-addr", "resp-tls-addr", "resp-socket"}, func(key string) bool { return c.Source[key] != "" })
	if _, err := c.Machine.Stat(path); chosen || !errors.Is(err, fs.ErrNotExist) {
		return path
	}
	// Nor is the token of a stopped service sent, because another program may have its ports.
	for _, service := range []string{"server", "meta"} {
		dir := filepath.Join(stateDir, service)
		if running, err := datadir.InUse(c.Machine, dir); running || errors.Is(err, fs.ErrPermission) {
			return filepath.Join(dir, datadir.AdminTokenFile)
		}
	}
	return path
}
