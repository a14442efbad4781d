package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/access/namepin"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// restorePoll is the interval at which a command polls the progress of a restore.
const restorePoll = 250 * time.Millisecond

// copyFlags are the flags that "atoll ns restore" and "atoll ns clone" share.
type copyFlags struct {
	token firstTokenFlags
	only  string
}

func (f *copyFlags) register(c *cobra.Command) {
	f.token.register(c.Flags(), "don't create a token for a new namespace")
	c.Flags().StringVar(&f.only, "only", "", "only keys that match this glob pattern, as in KEYS; they overwrite existing keys")
}

const restoreHelp = `.

NAME means the namespace that had this name at that time or, if none had it, the one that has it now.

Without --into, the data of all databases is replaced, atomically in each shard. The current data is retained as after a
FLUSHALL, so ns unflush can undo the restore. Tokens, limits and functions are not changed. With --only, just the matching
keys are overwritten, and ns unflush doesn't undo that.

With --into, a new namespace gets the settings and functions of NAME, and its own token. It is created with the shards
and in the groups that NAME had at that time.

If NAME has moved since, the data comes from the group that had it then, or from that group's backups if it is down or
has been removed.

A namespace's owner may restore it in place. That restore waits until no other one is running.

The restore continues if this command is interrupted: ns restores NAME shows its progress.`

func nsRestore(p *cli.Program) *cobra.Command {
	var flags copyFlags
	var when, into string
	var yes, missing bool
	var group uint32
	var sourceID uint64
	var at time.Time
	c := untimedAdminCommand(p, "restore NAME", "Restore a namespace to an earlier point in time", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			in := adminapi.RestoreNamespace{Into: into, Only: flags.only, Group: group, MissingShards: missing, SourceID: sourceID}
			if when != "" {
				in.At = new(at.UTC())
			}
			return a.restoreNamespace(ctx, args[0], in, &flags)
		})
	c.Long = c.Short + restoreHelp
	flags.register(c)
	c.Flags().StringVar(&when, "at", "", "point in time to restore: "+units.TimeFormats)
	c.Flags().StringVar(&into, "into", "", "restore into this new or empty namespace (default: replace the data of NAME)")
	c.Flags().Uint32Var(&group, "group", 0, "the group that had NAME at that time, if an error asks for it")
	c.Flags().Uint64Var(&sourceID, "source-id", 0, "the id of the namespace to read, if several have had the name (default: the one that had it at that time)")
	c.Flags().BoolVar(&missing, "missing-shards", false, "instead of --at: fill the shards that a restored cluster lacks from the shards that they were split from")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt before the data of NAME is replaced")
	before := c.PreRunE
	c.PreRunE = func(c *cobra.Command, args []string) error {
		if err := before(c, args); err != nil || missing && when == "" {
			return err
		}
		if when == "" {
			return errors.New("--at is missing: give the point in time to restore")
		}
		in, now := p.Terminal(), time.Now()
		ask := in != nil && !yes && into == ""
		if ask { // the prompt shows whole seconds
			now = now.Truncate(time.Second)
		}
		var err error
		// Parse only once, so that the request has the time that the prompt showed.
		if at, err = units.ParseTime(when, now); err != nil {
			return fmt.Errorf("--at %w", err)
		}
		if !ask {
			return nil
		}
		if flags.only != "" {
			return p.Confirm(in, fmt.Sprintf("Overwrite the keys of %q that match %q with their values as of %s?", args[0], flags.only, units.FormatTime(at)))
		}
		return p.Confirm(in, fmt.Sprintf("Replace the data of %q with its data as of %s?", args[0], units.FormatTime(at)))
	}
	return c
}

func nsClone(p *cli.Program) *cobra.Command {
	var flags copyFlags
	c := untimedAdminCommand(p, "clone NAME NEW", "Copy a namespace's current data into a new namespace", cobra.ExactArgs(2), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			source, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.Namespace, error) { return a.client.Namespace(ctx, args[0]) })
			if err == nil && source.Importing { // An error can be ignored here, since the clone request below reports it.
				fmt.Fprintf(a.Stderr, "atoll: %s is importing, so the copy may be incomplete\n", args[0])
			}
			return a.restoreNamespace(ctx, args[0], adminapi.RestoreNamespace{Into: args[1], Only: flags.only}, &flags)
		})
	c.Long = c.Short + `.

The copy is a consistent snapshot of each shard, and doesn't block clients. It gets the settings and functions of NAME,
and its own token.`
	flags.register(c)
	return c
}

// restoreResult is the JSON output of a finished restore.
type restoreResult struct {
	adminapi.Restore
	Token *adminapi.CreatedToken `json:"token,omitempty"`
}

// restoreNamespace begins a restore, waits for it, and makes a token for a new namespace.
func (a *adminCall) restoreNamespace(ctx context.Context, name string, in adminapi.RestoreNamespace, flags *copyFlags) error {
	token, err := flags.token.request(a)
	if err != nil {
		return err
	}
	if in.Into == "" && (flags.token.firstSetFlag() != "" || flags.token.none) {
		return errors.New("--secret, --role, --rules, --user, --token-label, --ttl and --no-token need --into: a restore in place doesn't change the namespace's tokens")
	}
	begun, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.BegunRestore, error) {
		return a.client.RestoreNamespace(ctx, name, in, a.requestOptions()...)
	})
	if err != nil {
		return err
	}
	namepin.Set(ctx, begun.Restore.Into, begun.Restore.IntoID)
	done, err := a.awaitRestore(ctx, begun.Restore)
	if err != nil {
		return err
	}
	out := restoreResult{Restore: done}
	if in.Into != "" && token != nil {
		namepin.Set(ctx, done.Into, done.IntoID)
		if out.Token, err = a.ensureDestinationToken(ctx, done.Into, *token); err != nil { // It may have been renamed.
			return fmt.Errorf("the data was restored, but the namespace has no token yet: %w", err)
		}
	}
	return a.printRestoreResult(out)
}

// awaitRestore polls until a restore ends, and shows its progress on a terminal.
func (a *adminCall) awaitRestore(ctx context.Context, r adminapi.Restore) (adminapi.Restore, error) {
	var latest atomic.Pointer[cli.Progress]
	latest.Store(new(cli.Progress))
	defer a.ShowProgress(ctx, func() cli.Progress { return *latest.Load() })()
	for !r.Ended() {
		latest.Store(&cli.Progress{Text: r.Step, Done: int64(r.Done), Total: int64(r.Most)})
		if !retry.Sleep(ctx, restorePoll) {
			return r, fmt.Errorf("the restore continues in the background: see atoll ns restores %s: %w", r.Into, ctx.Err())
		}
		list, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.RestoreList, error) {
			if r.ByOwner {
				return a.restoresOf(ctx, r.Into)
			}
			return a.client.GroupRestores(ctx, r.Group)
		})
		if err != nil {
			return r, fmt.Errorf("the restore continues, but its progress can't be read: see atoll ns restores %s: %w", r.Into, err)
		}
		i := slices.IndexFunc(list.Restores, func(now adminapi.Restore) bool { return now.ID == r.ID })
		if i < 0 {
			return r, errors.New("the primary no longer lists the restore, as after a restart or a failover, so its outcome is unknown: check the data, or run the same command again")
		}
		r = list.Restores[i]
	}
	if r.State == adminapi.RestoreFailed {
		return r, fmt.Errorf("the restore has failed: %s", r.Why)
	}
	return r, nil
}

// progressOf formats a restore's current step and its progress, rounded down to 10%.
func progressOf(r adminapi.Restore) string {
	if r.Most == 0 {
		return r.Step
	}
	return fmt.Sprintf("%s: %d%%", r.Step, min(r.Done*10/r.Most, 10)*10)
}

// ensureDestinationToken creates a token for the destination namespace, unless it already has one.
func (a *adminCall) ensureDestinationToken(ctx context.Context, name string, token adminapi.CreateToken) (*adminapi.CreatedToken, error) {
	has, err := callWithTimeout(ctx, a, func(ctx context.Context) ([]adminapi.Token, error) { return a.client.Tokens(ctx, name) })
	if err != nil || len(has) > 0 {
		return nil, err
	}
	made, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.CreatedTokenReply, error) {
		return a.client.CreateToken(ctx, name, token, a.requestOptions()...)
	})
	return &made.Token, err
}

func (a *adminCall) printRestoreResult(out restoreResult) error {
	of := out.BegunAt
	if out.At != nil {
		of = *out.At
	}
	t := cli.Row([]string{"NAMESPACE", "DATA OF", "KEYS", "TOKEN"}, out.Into, of, out.Keys, secretOf(out.Token))
	if err := a.print(out, t); err != nil || out.Refused == 0 {
		return err
	}
	return fmt.Errorf("%w: %d keys were refused; the first error was: %s", cli.ErrIncomplete, out.Refused, out.Why)
}

// restoresOf returns the restores of a namespace, or of all namespaces if name is empty.
func (a *adminCall) restoresOf(ctx context.Context, name string) (adminapi.RestoreList, error) {
	if name == "" {
		return a.client.Restores(ctx)
	}
	list, err := a.client.NamespaceRestores(ctx, name)
	return adminapi.RestoreList{Restores: list.Restores}, err
}

func nsRestores(p *cli.Program) *cobra.Command {
	var stop bool
	c := adminCommand(p, "restores [NAME]", "Show the current and recent restores", cobra.MaximumNArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		name := strings.Join(args, "")
		list, err := a.restoresOf(ctx, name)
		if err != nil {
			return err
		}
		t := &cli.Table{Header: []string{"NAMESPACE", "INTO", "STATE", "KEYS", "STEP", "BEGAN", "WHY"}}
		for _, r := range list.Restores {
			switch {
			case !stop || r.Ended():
			case name != "":
				r, err = a.client.StopNamespaceRestore(ctx, name, r.ID)
			case !r.ByOwner:
				r, err = a.client.StopRestore(ctx, r.ID)
			}
			if err != nil {
				return err
			}
			t.Add(r.Namespace, r.Into, r.State, r.Keys, progressOf(r), r.BegunAt, strings.TrimSpace(r.Why))
		}
		return a.print(list, t)
	})
	c.Flags().BoolVar(&stop, "stop", false, "cancel the restores of NAME, or without NAME the running restores of operators; the namespace is left unchanged")
	return c
}
