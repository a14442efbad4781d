package transfer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const liveExportHelp = `With --to, the export copies the namespace into a running Redis, Valkey, Kvrocks or Redis Cluster, and then follows its
changes until it is interrupted. Repeating the command resumes it, and takes over from a run that is still following.
--finish catches up, makes the namespace read-only, and copies the last changes, the functions and the search indexes. It
needs an admin token, unless the namespace is read-only already. The exit code is 5 if anything was left out.

--to kvrocks://[:password@]host[:port], with the server's requirepass, exports the named namespaces, or all of them, into
those of the same name. --map and --rename undo an import that had them: give the same values.`

// liveExportFlags are the flags of "atoll export --to".
type liveExportFlags struct {
	to                                        string
	access                                    serverAccess
	routes, renames                           []string
	replace, finish, leaveOut, verify, dryRun bool
	noIndexes                                 bool // It applies to --rdb too.
}

func (f *liveExportFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.to, "to", "", "instead of --rdb: copy into this server, and follow: redis://[user:password@]host[:port], rediss://..., unix:///path or kvrocks://...")
	flags.StringSliceVar(&f.routes, "map", nil, "with --to: map the target's databases to namespaces, as for import, such as 0=acme,1=beta; its other databases are left alone")
	flags.StringArrayVar(&f.renames, "rename", nil, "kvrocks:// only: export the namespace NEW into the target's namespace OLD (OLD=NEW, repeatable)")
	flags.BoolVar(&f.finish, "finish", false, "with --to: catch up, make the namespace read-only, and complete the target")
	flags.BoolVar(&f.replace, "replace", false, "with --to: overwrite the target's keys, and delete those that the namespace lacks")
	flags.BoolVar(&f.leaveOut, "leave-out", false, "with --to: skip and count what the target can't hold")
	flags.BoolVar(&f.dryRun, "dry-run", false, "with --to: print what would be deleted, would be left out or would stop the export, and change nothing")
	flags.BoolVar(&f.verify, "verify", false, "with --to: compare the namespace with the target key by key; with --finish: export first, and finish only if nothing differs")
	f.access.register(flags, "target", config.TargetPasswordVariable)
}

// check refuses flags that contradict each other. file is the value of --rdb.
func (f *liveExportFlags) check(file string, names []string) error {
	needsTo := f.replace || f.finish || f.leaveOut || f.verify || f.dryRun || len(f.routes)+len(f.renames) > 0 || f.access.isSet()
	switch {
	case f.to == "" && needsTo:
		return errors.New("--finish, --replace, --leave-out, --dry-run, --verify, --map, --rename and the --target flags work only with --to")
	case f.to == "" && file == "":
		return errors.New("--rdb is required: give an output file, or - for stdout; or give --to with the address of a server")
	case f.to != "" && file != "":
		return errors.New("give either --rdb or --to")
	case file != "" && len(names) != 1:
		return errors.New("--rdb takes one namespace: give its name")
	case f.dryRun && f.verify && !f.finish:
		return errors.New("give either --dry-run or --verify: neither changes anything")
	}
	return nil
}

// liveExport is one run of "atoll export --to".
type liveExport struct {
	*cli.Program
	config *config.Config
	flags  *liveExportFlags
	names  []string // The arguments.
	admin  *adminapi.Client
	token  string
	log    *slog.Logger
	// defaultSource is only used to find out whether the default namespace has keys.
	defaultSource *destination

	to      importer.Address
	kvrocks bool // The address is a kvrocks:// URL.
	several bool // The output names the namespace of each line.

	begun atomic.Bool // The plans are accepted.

	mu         sync.Mutex // Only the goroutine of the command adds namespaces, so it reads them without the lock.
	namespaces []*exportedNamespace
}

// exportedNamespace is the export of one namespace.
type exportedNamespace struct {
	exportRoute
	source  *destination
	export  *datanode.Export
	freezer *freezer

	watchOnce sync.Once
}

func exportLive(ctx context.Context, p *cli.Program, c *config.Config, f *liveExportFlags, names []string) (err error) {
	l := &liveExport{Program: p, config: c, flags: f, names: names, log: slog.New(slog.NewTextHandler(p.Stderr, nil))}
	text := f.to
	if address, ok := kvrocksAddress(text); ok {
		text = address
		l.kvrocks = true
	}
	if l.to, err = f.access.address(c, text, importer.ParseTargetAddress); err != nil {
		return err
	}
	if l.admin, l.token, err = cli.ConnectAdmin(c); err != nil {
		return err
	}
	l.defaultSource = l.newSource(defaultNamespace)
	defer l.close(ctx)
	if cli.IsOnlyForAPI(l.token) {
		fmt.Fprintln(p.Stderr, "atoll: this export uses a sign-in, and may fail once that has expired: set --token for a long export")
	}
	routes, err := l.chooseRoutes(ctx)
	if err != nil {
		return err
	}
	l.several = len(routes) > 1 || l.exportsAll()
	var set datanode.ExportSet
	for _, route := range routes {
		set = append(set, l.add(route).export)
	}
	if f.finish {
		var stop func()
		ctx, stop = cli.UntilHangup(ctx, c.Machine) // A closed terminal must not leave the namespaces read-only.
		defer stop()
		if err := l.checkRightsToFinish(ctx); err != nil {
			return err
		}
	}
	return l.run(ctx, set)
}

// checkRightsToFinish lets a missing right show before hours of copying.
func (l *liveExport) checkRightsToFinish(ctx context.Context) error {
	for _, n := range l.namespaces {
		err := n.freezer.checkRight(ctx)
		if err != nil && l.several {
			return fmt.Errorf("%s: %w", n.export.Name, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *liveExport) close(ctx context.Context) {
	for _, n := range l.namespaces {
		n.source.close(ctx)
	}
	l.defaultSource.close(ctx)
	l.admin.Close()
}

func (l *liveExport) newSource(name string) *destination {
	return &destination{Config: l.config, namespace: name, token: l.token, admin: l.admin, exporting: true}
}

// add makes the export for a route.
func (l *liveExport) add(route exportRoute) *exportedNamespace {
	f := l.flags
	n := &exportedNamespace{exportRoute: route, source: l.newSource(route.name)}
	n.freezer = &freezer{source: n.source, log: l.log}
	n.export = &datanode.Export{Config: datanode.ExportConfig{
		Dial: n.source.dial, To: route.to, Create: route.create, Databases: route.databases,
		Replace: f.replace, LeaveOut: f.leaveOut, NoIndexes: f.noIndexes, VerifyAtEnd: f.verify,
		Finish: f.finish, Freeze: n.freezer.freeze, Unfreeze: n.freezer.unfreeze, HasSuccessor: n.freezer.hasSuccessor, Log: l.log,
		BeforeWriting: func(ctx context.Context) { l.watch(ctx, n) }, AfterFailure: n.source.watch.stop,
	}}
	if l.several {
		n.export.Name = adminapi.Escape(route.name)
		n.export.Log = l.log.With("namespace", route.name)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.namespaces = append(l.namespaces, n)
	return n
}

func (l *liveExport) run(ctx context.Context, set datanode.ExportSet) error {
	step, conclude := set.Run, l.concludeRun
	switch {
	case l.flags.dryRun:
		step, conclude = set.DryRun, l.concludeDryRun
	case l.flags.verify && !l.flags.finish:
		step, conclude = set.Verify, l.concludeVerify
	case l.exportsAll() && !l.flags.finish:
		step = func(ctx context.Context) error { return l.followAll(ctx, set) }
	}
	stopProgress := l.LogProgress(ctx, l.progress)
	err := step(ctx)
	stopProgress()
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		err = errExportInterrupted
	}
	writes := !l.flags.dryRun && (l.flags.finish || !l.flags.verify)
	// A --finish that doesn't succeed has ended the following run, so status must go on reporting the export.
	stoppedFollowing := !l.flags.finish && (ctx.Err() != nil || errors.Is(err, datanode.ErrExportSuperseded))
	endedOnPurpose := err == nil || stoppedFollowing
	for _, n := range l.namespaces {
		if writes && endedOnPurpose {
			l.warn(n.source.unwatchExport(ctx, n.targetName()))
		}
		n.freezer.noteChange(&l.Changes)
		l.printFindings(n)
	}
	return conclude(ctx, err)
}

// watch makes atoll status report it if a namespace's export doesn't advance.
func (l *liveExport) watch(ctx context.Context, n *exportedNamespace) {
	l.begun.Store(true)
	n.watchOnce.Do(func() { l.warn(n.source.watchExport(ctx, n.targetName())) })
}

func (l *liveExport) warn(err error) {
	if err != nil {
		fmt.Fprintln(l.Stderr, "atoll:", err)
	}
}

func (l *liveExport) progress() cli.Progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.namespaces) == 1 {
		now := l.namespaces[0].export.Progress()
		return cli.Progress{Text: now.Text, Done: now.Done, Total: now.Total}
	}
	var following int
	var lag time.Duration
	other := ""
	for _, n := range l.namespaces {
		now := n.export.Progress()
		if now.Following {
			following++
			lag = max(lag, now.Lag)
		} else {
			other = fmt.Sprintf("; %s: %s", n.export.Name, now.Text)
		}
	}
	return cli.Progress{Text: fmt.Sprintf("following: %d of %d namespaces, at most %s behind%s", following, len(l.namespaces), lag.Round(time.Millisecond), other)}
}
