package ctl

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// clusterSecret builds the "atoll cluster secret" command.
func clusterSecret(p *cli.Program) *cobra.Command {
	c := p.Command("secret [FILE...]", "Generate a cluster secret or a first admin token", cobra.ArbitraryArgs, nil, func(_ context.Context, _ *config.Config, files []string) error {
		if len(files) == 0 {
			_, err := fmt.Fprint(p.Stdout, newSecretLine())
			return err
		}
		for _, file := range files {
			_, err := os.Lstat(file)
			if err == nil {
				fmt.Fprintf(p.Stderr, "atoll: %s already exists, and was not changed\n", file)
			} else if errors.Is(err, fs.ErrNotExist) {
				err = atomicfile.Write(file, []byte(newSecretLine()))
			}
			if err != nil {
				return fmt.Errorf("write a secret to %s: %w", file, config.StripPath(err))
			}
		}
		return nil
	})
	c.Long = c.Short + `.

Without arguments it prints one random secret. Otherwise it writes a different secret to each FILE that doesn't exist
yet, readable only by its owner. Use them as --cluster-secret-file and --admin-token-file. No cluster is contacted.`
	return c
}

// newSecretLine returns 256 random bits in hex, and a line break.
func newSecretLine() string {
	var b [32]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:]) + "\n"
}
