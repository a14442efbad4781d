package ctl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/metadata"
)

// recoverResult is the JSON output of "atoll token recover".
type recoverResult struct {
	File string `json:"admin_token_file"`
	Good bool   `json:"good"` // Whether the file has a valid token. If not, the node creates one when it starts.
}

// recoverPoll is the interval at which "atoll token recover" checks whether the node has created the token.
const recoverPoll = 100 * time.Millisecond

func tokenRecover(p *cli.Program) *cobra.Command {
	c := p.Command("recover", "Create an admin token when all are lost; run it on a metadata node's machine", cobra.NoArgs, []string{config.FileKey, "data-dir", "timeout", "output"},
		func(ctx context.Context, c *config.Config, _ []string) error {
			dir := c.Text("data-dir")
			running, err := datadir.InUse(c.Machine, dir)
			if err != nil {
				return err
			}
			if _, err := c.Machine.Stat(filepath.Join(dir, "meta")); err != nil {
				return fmt.Errorf("data directory %s doesn't belong to a metadata node: only metadata nodes can create tokens", dir)
			}
			file := filepath.Join(dir, datadir.AdminTokenFile)
			had, _ := c.Machine.ReadFile(file) // The file may not exist.
			if err := metadata.AskAdminToken(file); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, c.Duration("timeout"))
			defer cancel()
			r := recoverResult{File: file}
			for running {
				if !retry.Sleep(ctx, recoverPoll) {
					return fmt.Errorf("the node has not created the token yet: once the metadata service has a leader, it writes the token to %s", file)
				}
				_, err := c.Machine.Lstat(file + metadata.AskedSuffix)
				if r.Good = errors.Is(err, fs.ErrNotExist); r.Good {
					break
				}
				if running, err = datadir.InUse(c.Machine, dir); err != nil {
					return err
				}
			}
			next := "no token was revoked: if atoll token list __namespace shows a lost one, revoke it"
			if has, err := c.Machine.ReadFile(file); err == nil && bytes.Equal(has, had) {
				next = "no token was made: the token in the file is still valid"
			}
			if !r.Good {
				next = "the node is not running: it creates the token when you start it"
			}
			fmt.Fprintf(p.Stderr, "atoll: %s\n", next)
			t := cli.Row([]string{"ADMIN TOKEN", "GOOD"}, file, r.Good)
			return p.Print(c, r, t)
		})
	c.Long = c.Short + `.

Run the command as root or as the owner of a metadata node's --data-dir. It needs no token, because write access to that
directory already gives full control. Within seconds, and without a restart, the node creates a token with the admin
role and writes it to admin-token in that directory, where the other commands find it. The audit log attributes it to
that node. If the file already has a valid token, that one is kept. A stopped node creates the token when it starts.`
	return c
}
