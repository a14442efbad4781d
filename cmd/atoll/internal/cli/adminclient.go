package cli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// NewAdminClient returns a client of the admin API that the configuration names.
func NewAdminClient(c *config.Config, token string) (*adminapi.Client, error) {
	private, err := clientTLS(c)
	if err != nil {
		return nil, err
	}
	return adminapi.NewClient(c.Text("admin-addr"), token, adminapi.WithTLS(private))
}

// AdminToken finds the admin's token: --token, ATOLL_TOKEN or the file, or that of the data directory.
func AdminToken(c *config.Config) (string, error) {
	if t := c.Text("token"); t != "" {
		return t, nil
	}
	path := filepath.Join(c.Text("data-dir"), datadir.AdminTokenFile)
	data, err := config.ReadText(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("no admin token: %s does not exist; set --token, %s or --data-dir", path, config.EnvName("token"))
	}
	if err != nil {
		return "", fmt.Errorf("read the admin token: %w", err)
	}
	return strings.TrimSpace(string(data)), nil
}

// WithNewKey makes a change have one effect when the connection sends it again.
func WithNewKey() adminapi.Option { return adminapi.WithIdempotencyKey(NewIdempotencyKey()) }

// NewIdempotencyKey returns a key that tells when it was made.
func NewIdempotencyKey() string { return fmt.Sprintf("cli-%d-%s", time.Now().Unix(), rand.Text()) }

// HasCode reports whether err is a refusal of the admin API with this code.
func HasCode(err error, code string) bool {
	p, ok := errors.AsType[*adminapi.Problem](err)
	return ok && p.Code() == code
}
