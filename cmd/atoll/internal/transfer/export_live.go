package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// targetPassword is the environment variable with the password of an export's target.
const targetPassword = "ATOLL_TARGET_PASSWORD"

const liveExportHelp = `With --to, the export copies the namespace into a running Redis, Valkey, Kvrocks or Redis Cluster, and then follows its
changes until it is interrupted. Repeating the command resumes it, and takes over from a run that is still following.
--finish catches up, makes the namespace read-only, and copies the last changes, the functions and the search indexes. It
needs an admin token, unless the namespace is read-only already. The exit code is 5 if anything was left out.`

// liveExportFlags are the flags of "atoll export --to".
type liveExportFlags struct {
	to, ca, passwordFile                      string
	replace, finish, leaveOut, verify, dryRun bool
}

func (f *liveExportFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.to, "to", "", "instead of --rdb: copy into this server, and follow: redis://[user:password@]host[:port], rediss://... or unix:///path")
	flags.BoolVar(&f.finish, "finish", false, "with --to: catch up, make the namespace read-only, and complete the target")
	flags.BoolVar(&f.replace, "replace", false, "with --to: overwrite the target's keys, and delete those that the namespace lacks")
	flags.BoolVar(&f.leaveOut, "leave-out", false, "with --to: skip and count what the target can't hold")
	flags.BoolVar(&f.dryRun, "dry-run", false, "with --to: print what would be left out or would stop the export, and change nothing")
	flags.BoolVar(&f.verify, "verify", false, "with --to: compare the namespace with the target key by key; with --finish: export first, and finish only if nothing differs")
	flags.StringVar(&f.passwordFile, "target-password-file", "", "file with the target's password (default: the password in the address, or "+targetPassword+")")
	flags.StringVar(&f.ca, "target-ca", "", "PEM file of the CAs that verify the target's certificate (default: the system's CAs)")
}

// check refuses flags that contradict each other. file is the value of --rdb.
func (f *liveExportFlags) check(file string) error {
	switch {
	case f.to == "" && *f != (liveExportFlags{}):
		return errors.New("--finish, --replace, --leave-out, --dry-run, --verify and the --target flags work only with --to")
	case f.to == "" && file == "":
		return errors.New("--rdb is required: give an output file, or - for stdout; or give --to with the address of a server")
	case f.to != "" && file != "":
		return errors.New("give either --rdb or --to")
	case f.dryRun && f.verify && !f.finish:
		return errors.New("give either --dry-run or --verify: neither changes anything")
	}
	return nil
}

// liveExport is one run of "atoll export --to".
type liveExport struct {
	*cli.Program
	flags     *liveExportFlags
	source    *destination
	frozenAt  time.Time // When this run asked to make the namespace read-only.
	mayUpdate bool      // The admin API has accepted the token.
}

func exportLive(ctx context.Context, p *cli.Program, c *config.Config, f *liveExportFlags, name string, noIndexes bool) error {
	text := f.to
	if address, ok := kvrocksAddress(text); ok {
		text = address
	}
	access := serverAccess{side: "target", parse: importer.ParseTargetAddress, ca: f.ca, passwordFile: f.passwordFile, passwordVariable: targetPassword}
	to, err := access.address(c, text)
	if err != nil {
		return err
	}
	admin, token, err := cli.ConnectAdmin(c)
	if err != nil {
		return err
	}
	defer admin.Close()
	if cli.IsOnlyForAPI(token) {
		fmt.Fprintln(p.Stderr, "atoll: this export uses a sign-in, and may fail once that has expired: set --token for a long export")
	}
	l := &liveExport{Program: p, flags: f, source: &destination{Config: c, namespace: name, token: token, admin: admin, exporting: true}}
	defer l.source.close(ctx)
	if f.finish {
		if err := l.setReadOnly(ctx, true); err != nil { // A missing right should show before hours of copying.
			return err
		}
	}
	return l.run(ctx, &datanode.Export{Config: datanode.ExportConfig{
		Dial: l.source.dial, To: to, Replace: f.replace, LeaveOut: f.leaveOut, NoIndexes: noIndexes, Finish: f.finish, VerifyAtEnd: f.verify,
		Freeze:        func(ctx context.Context) error { return l.setReadOnly(ctx, false) },
		BeforeWriting: func(ctx context.Context) { l.warn(l.source.watchExport(ctx, to.Host)) },
		Log:           slog.New(slog.NewTextHandler(p.Stderr, nil)),
	}})
}

// setReadOnly makes the namespace read-only, or only checks that the token may. The follower waits for the primaries to apply it.
func (l *liveExport) setReadOnly(ctx context.Context, dryRun bool) error {
	if !l.mayUpdate {
		readOnly, err := l.isReadOnly(ctx)
		if err != nil || readOnly {
			return err
		}
	}
	l.source.mu.Lock()
	defer l.source.mu.Unlock()
	namespace, err := l.source.lookUpNamespace(ctx)
	if err == nil && !namespace.ReadOnly {
		key := cli.NewIdempotencyKey()
		options := []adminapi.Option{adminapi.DryRun()}
		if !dryRun {
			options = []adminapi.Option{adminapi.WithIdempotencyKey(key), adminapi.WaitApplied(cli.TemporaryWait)}
		}
		asked := time.Now()
		var updated adminapi.UpdatedNamespace
		updated, err = l.source.admin.UpdateNamespace(ctx, namespace.Name, adminapi.UpdateNamespace{ReadOnly: new(true)}, options...)
		if err == nil && !dryRun {
			l.Changes.Note(updated.Change)
			l.Changes.RepeatWith("atoll", "ns", "read-only", namespace.Name, "on", "--idempotency-key="+key)
			l.frozenAt = asked
		}
	}
	if err != nil {
		return fmt.Errorf("--finish can't make the namespace read-only, which needs an admin token: %w", err)
	}
	l.mayUpdate = true
	return nil
}

// isReadOnly asks a data node, so that a tenant needs no admin API to finish the export of a read-only namespace.
func (l *liveExport) isReadOnly(ctx context.Context) (bool, error) {
	conn, err := l.source.dial(ctx)
	if err != nil {
		return false, fmt.Errorf("connect to the namespace: %w", err)
	}
	defer func() { _ = conn.Close() }()
	info, err := scan.ReadInfo(ctx, conn)
	return info["namespace_read_only"] == "1", err
}

func (l *liveExport) run(ctx context.Context, e *datanode.Export) error {
	step, conclude := e.Run, l.concludeRun
	if l.flags.dryRun {
		step, conclude = e.DryRun, l.concludeDryRun
	} else if l.flags.verify && !l.flags.finish {
		step, conclude = e.Verify, concludeVerify
	}
	stopProgress := l.LogProgress(ctx, func() cli.Progress {
		now := e.Progress()
		return cli.Progress{Text: now.Text, Done: now.Done, Total: now.Total}
	})
	result, err := step(ctx)
	stopProgress()
	if c := result.Comparison; c != nil {
		for _, line := range c.First {
			fmt.Fprintln(l.Stdout, line)
		}
		fmt.Fprintf(l.Stdout, "%d keys are compared, %d differ.\n", c.Keys, c.Different)
	}
	slices.SortFunc(result.Report, func(a, b importer.Note) int {
		return cmp.Or(cmp.Compare(a.Outcome, b.Outcome), cmp.Compare(a.Kind, b.Kind))
	})
	for _, note := range result.Report {
		fmt.Fprintln(l.Stdout, noteLine(note))
	}
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		err = errExportInterrupted
	}
	onPurpose := err == nil || errors.Is(err, errExportInterrupted) || errors.Is(err, datanode.ErrExportSuperseded)
	if writes := !l.flags.dryRun && (l.flags.finish || !l.flags.verify); writes && onPurpose {
		l.warn(l.source.unwatchExport(ctx, e.To.Host))
	}
	return conclude(result, err)
}

func (l *liveExport) warn(err error) {
	if err != nil {
		fmt.Fprintln(l.Stderr, "atoll:", err)
	}
}

// errExportInterrupted is the result of an export that a signal has stopped.
var errExportInterrupted = errors.New("the export was interrupted before it finished")

// errIfLeftOut returns cli.ErrIncomplete if the report has omissions.
func errIfLeftOut(result datanode.ExportResult) error {
	if count := result.Report.Count(importer.LeftOut); count > 0 {
		return fmt.Errorf("%w: %d items are left out, as listed above", cli.ErrIncomplete, count)
	}
	return nil
}

func concludeVerify(result datanode.ExportResult, err error) error {
	if err != nil {
		return err
	}
	if count := result.Comparison.LeftOut; count > 0 {
		return fmt.Errorf("%w: the target can't hold %d keys, or parts of them: --dry-run lists them", cli.ErrIncomplete, count)
	}
	return errIfLeftOut(result)
}

func (l *liveExport) concludeDryRun(result datanode.ExportResult, err error) error {
	if err != nil {
		return err
	}
	plan := "copy them all"
	if result.Resumes {
		plan = "resume"
	} else if l.flags.replace {
		plan += ", and delete the target's other keys"
	}
	fmt.Fprintf(l.Stdout, "The target is %s. The namespace has %d keys, and the export would %s. Nothing was changed.\n", adminapi.Escape(result.Target), result.Keys, plan)
	err = errIfLeftOut(result)
	if err != nil && !l.flags.leaveOut {
		return fmt.Errorf("%w, so the export needs --leave-out", err)
	}
	return err
}

func (l *liveExport) concludeRun(result datanode.ExportResult, err error) error {
	name := adminapi.Escape(l.source.namespace)
	if result.AlreadyFinished {
		fmt.Fprintln(l.Stdout, "The export had finished already.")
	} else if err == nil || result.Values+result.Deleted > 0 {
		fmt.Fprintf(l.Stdout, "%d values were written, and %d keys were deleted from the target.\n", result.Values, result.Deleted)
	}
	switch {
	case errors.Is(err, datanode.ErrExportSuperseded) && !l.flags.finish:
		fmt.Fprintf(l.Stdout, "This run has stopped: %v.\n", err)
		return nil
	case errors.Is(err, errExportInterrupted) && !l.flags.finish: // This is the normal way to stop.
		fmt.Fprintln(l.Stdout, "The export is not finished: repeat the command to resume it, and add --finish to complete it.")
		return errIfLeftOut(result)
	case err != nil && !l.frozenAt.IsZero():
		fmt.Fprintf(l.Stdout, "The export is not finished, and %s stays read-only. Repeat the command, or allow writes again: atoll ns read-only %[1]s off\n", name)
		return err
	case err != nil:
		return err
	case !l.frozenAt.IsZero():
		fmt.Fprintf(l.Stdout, "Writes were stopped for %s before the target was complete.\n", time.Since(l.frozenAt).Round(time.Millisecond))
	}
	if err := errIfLeftOut(result); err != nil {
		fmt.Fprintf(l.Stdout, "The rest is exported, and %s stays read-only.\n", name)
		return err
	}
	fmt.Fprintf(l.Stdout, "Nothing is missing, and %s stays read-only: point the application at the target.\n", name)
	return nil
}
