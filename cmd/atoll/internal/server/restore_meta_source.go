package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/metakey"
)

// metaSource holds the flags with which "atoll meta restore" reads a backup destination.
type metaSource struct {
	keyFile string
	at      string
}

// open returns the plain metadata snapshot from a file or a backup destination. skipped counts the newer backups that have none.
func (s metaSource) open(ctx context.Context, p *cli.Program, c *config.Config, name string) (snapshot io.ReadCloser, skipped int, err error) {
	path, err := sourcePath(name)
	if err != nil {
		return nil, 0, err
	}
	if isDestination(c.Machine, path) {
		plain, skipped, err := s.download(ctx, p, c, path)
		return io.NopCloser(plain), skipped, err
	}
	if s != (metaSource{}) {
		return nil, 0, fmt.Errorf("%s is not a backup destination with backups, which --meta-key-file and --at need", name)
	}
	file, err := c.Machine.Open(name)
	if err != nil {
		return nil, 0, fmt.Errorf("backup %s: %w", name, config.StripPath(err))
	}
	return file, 0, nil
}

// download decrypts in memory, so that it leaves no copy of the private keys behind.
func (s metaSource) download(ctx context.Context, p *cli.Program, c *config.Config, destination string) (plain io.Reader, skipped int, err error) {
	if s.keyFile == "" {
		return nil, 0, errors.New("--meta-key-file is missing: give the key that was given to atoll backup schedule")
	}
	key, err := metakey.ReadFile(c.Machine, s.keyFile)
	if err != nil {
		return nil, 0, fmt.Errorf("--meta-key-file: %w", config.StripPath(err))
	}
	fetch, err := newFetch(c, destination, s.at)
	if err != nil {
		return nil, 0, err
	}
	snapshot, err := fetch.MetaSnapshot(ctx)
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", destination, err)
	}
	plain, err = key.Decrypt(bytes.NewReader(snapshot.Encrypted), snapshot.KeyID)
	if err != nil {
		return nil, 0, fmt.Errorf("backup %s: %w", snapshot.Backup, err)
	}
	fmt.Fprintf(p.Stderr, "atoll: using the backup %s, made at %s\n", snapshot.Backup, units.FormatTime(snapshot.Made))
	notePromotion(p, snapshot.PromotedAt, snapshot.CutOffAt)
	return plain, snapshot.Skipped, nil
}
