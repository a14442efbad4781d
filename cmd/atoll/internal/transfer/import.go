// Package transfer implements the commands "atoll import" and "atoll export", which move a namespace's data from and to
// other Redis servers and their files.
package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/follow"
)

// importFlags are the flags of the "atoll import" command.
type importFlags struct {
	into, spoolDir, spoolMax                        string
	access                                          serverAccess
	routes, skip, renames, newTokens                []string
	replace, finish, leaveOut, verify, scan, dryRun bool
}

func (f *importFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.into, "into", "", "import all databases into this namespace, keeping their numbers")
	flags.StringSliceVar(&f.routes, "map", nil, "instead of --into: map databases to namespaces, such as 0=acme,1=beta or 1=acme/1; other databases are skipped")
	flags.BoolVar(&f.replace, "replace", false, "delete the namespaces' existing keys first")
	flags.BoolVar(&f.finish, "finish", false, "finish once the import has caught up and the source has had no writes for a second")
	flags.BoolVar(&f.scan, "scan", false, "read the source with SCAN and DUMP, for servers that don't allow replication")
	flags.BoolVar(&f.dryRun, "dry-run", false, "kvrocks:// only: print the plan for each namespace and what would stop the import, and change nothing")
	flags.BoolVar(&f.verify, "verify", false, "compare the source with the namespaces key by key, and list the first differences; with --finish: import first, and make the namespaces writable only if nothing differs")
	flags.BoolVar(&f.leaveOut, "leave-out", false, "skip values that can't be imported, and list the first of them")
	flags.StringSliceVar(&f.skip, "skip", nil, "commands to skip in the source's replication stream")
	f.access.register(flags, "source", config.SourcePasswordVariable)
	flags.StringVar(&f.spoolDir, "spool-dir", os.TempDir(), "directory that buffers the source's writes during the initial copy, and standard input")
	flags.StringVar(&f.spoolMax, "spool-max", "16GiB", "maximum size of that buffer; the import fails if it is exceeded")
	flags.StringArrayVar(&f.renames, "rename", nil, "kvrocks:// only: import the namespace OLD as NEW; all others keep their names (OLD=NEW, repeatable)")
	flags.StringArrayVar(&f.newTokens, "new-token", nil, "kvrocks:// only: generate a token for this namespace instead of reusing its Kvrocks token, and print it once (repeatable)")
}

// ImportCommand builds the "atoll import" command.
func ImportCommand(p *cli.Program) *cobra.Command {
	var f importFlags
	keys := config.AdminKeys("resp-addr", "resp-tls-addr", "resp-tls-cert", "resp-socket")
	c := p.Command("import SOURCE", "Import from a running Redis, Valkey or Kvrocks, or their files", cobra.ExactArgs(1), keys, func(ctx context.Context, c *config.Config, args []string) error {
		err := importFrom(ctx, p, c, &f, args[0])
		if errors.Is(err, errImportInterrupted) && !f.finish && filePath(args[0]) == "" {
			return nil // Without --finish, an interrupt is the normal way to stop.
		}
		return err
	})
	f.register(c.Flags())
	c.Long = c.Short + `.

SOURCE is redis://[user:password@]host[:port], rediss://... for TLS, or unix:///path. The import acts as a replica: it
copies all data and then replays every write, until it is interrupted or, with --finish, has caught up. Repeating the
command resumes the import. Until it has finished, clients can read the namespaces but not write to them. Another
Atoll is followed by its feed of changed keys, or read as with --scan if that feed is not available.

SOURCE may also be an RDB file, an append-only file, a server's directory, or - for standard input. Files may be
compressed with gzip, zstd or bzip2. Such an import finishes at the end of the files.

kvrocks://[:password@]host[:port] imports all namespaces of a Kvrocks, with their names and tokens. The password is its
requirepass. Keys that arrive in __namespace are open to local clients until you run
atoll cluster update --require-token on.

Every import ends with a count, by kind, of the values that were converted or left out. The exit code is 5 if anything
was left out. The token must be the namespace's or an admin's.

If the source evicts keys at a maxmemory, a finished import with --into gives the namespace that policy and limit, unless
it has a limit of its own or --replace is given. Otherwise the import prints the command that sets them.`
	return c
}

// destinations reads --into and --map.
func (f *importFlags) destinations() (names []string, to map[int]importer.Route, err error) {
	if (f.into == "") == (len(f.routes) == 0) {
		return nil, nil, errors.New("no destination: give --into NAMESPACE, or --map with a list of DATABASE=NAMESPACE")
	}
	if f.into != "" {
		return []string{f.into}, nil, nil
	}
	return parseDatabaseMap(f.routes)
}

// parseDatabaseMap reads the values of --map. It returns the namespaces, and the place in them of each database of the other server.
func parseDatabaseMap(routes []string) (names []string, to map[int]importer.Route, err error) {
	to = make(map[int]importer.Route)
	taken := make(map[importer.Route]bool)
	for _, route := range routes {
		from, name, _ := strings.Cut(route, "=")
		name, number, given := strings.Cut(name, "/")
		db, err := strconv.Atoi(from)
		at := 0
		if given && err == nil {
			at, err = strconv.Atoi(number)
		}
		if err != nil || db < 0 || at < 0 || at > 15 || name == "" {
			return nil, nil, fmt.Errorf("--map %s: expected DATABASE=NAMESPACE or DATABASE=NAMESPACE/N, where N is a database of the namespace, 0 to 15", route)
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
		r := importer.Route{Target: slices.Index(names, name), DB: at}
		if _, twice := to[db]; twice || taken[r] {
			return nil, nil, fmt.Errorf("--map %s: the database or its destination is named twice", route)
		}
		to[db], taken[r] = r, true
	}
	return names, to, nil
}

// source parses the source server's address, and looks up its password.
func (f *importFlags) source(c *config.Config, text string) (importer.Address, error) {
	return f.access.address(c, text, importer.ParseAddress)
}

func importFrom(ctx context.Context, p *cli.Program, c *config.Config, f *importFlags, text string) error {
	if address, ok := kvrocksAddress(text); ok {
		return importKvrocks(ctx, p, c, f, address)
	}
	if f.dryRun {
		return errors.New("--dry-run works only with a kvrocks:// source")
	}
	names, to, err := f.destinations()
	if err != nil {
		return err
	}
	path := filePath(text)
	source := importer.Address{}
	switch {
	case path != "" && (f.verify || f.scan):
		return errors.New("--verify and --scan work only with a running server as the source, not with a file")
	case path == "":
		source, err = f.source(c, text)
	}
	if err != nil {
		return err
	}
	most, err := units.ParseSize(f.spoolMax)
	if err != nil {
		return fmt.Errorf("--spool-max: %w", err)
	}
	admin, token, err := connectAdmin(p, c)
	if err != nil {
		return err
	}
	defer admin.Close()
	log := slog.New(slog.NewTextHandler(p.Stderr, nil))
	l := &importer.Live{Source: source, Skip: make(map[string]bool), SpoolDir: f.spoolDir, SpoolMax: most, ValueMax: importValueMax, Log: log, Finish: f.finish}
	for _, name := range f.skip {
		l.Skip[strings.ToUpper(name)] = true
	}
	left := leftOut{log: log, all: f.leaveOut}
	l.Routes.To = to
	var destinations []*destination
	for _, name := range names {
		d := &destination{Config: c, namespace: name, token: token, admin: admin}
		defer d.close(ctx)
		destinations = append(destinations, d)
		l.Routes.Targets = append(l.Routes.Targets, &importer.Target{Config: importer.Config{Dial: d.dial, ReaderDial: d.dialComparer, Name: "live", Replace: f.replace, Refused: left.handlerFor(name), Log: log}})
	}
	server := &source
	switch {
	case path != "":
		server, err = nil, importFile(ctx, p, l, path, names)
	case f.verify && !f.finish:
		return verifyImport(ctx, p, l, names)
	default:
		warnIfOpen(ctx, p.Stderr, admin, source.Password, names...)
		err = importServer(ctx, p, l, f, names)
	}
	if finished(err) {
		carryEviction(ctx, p.Stdout, f, server, destinations)
		warnIfOpen(ctx, p.Stdout, admin, source.Password, names...)
	}
	return err
}

// importServer imports from a running server, by replication or with SCAN.
func importServer(ctx context.Context, p *cli.Program, l *importer.Live, f *importFlags, names []string) error {
	for _, t := range l.Routes.Targets {
		if err := follow.CheckNoLoop(ctx, l.Source, t); err != nil {
			return reportImport(ctx, p, err, nil)
		}
	}
	stop := func() {} // ends the import's progress display, before the comparison shows its own
	if f.verify {
		check := sync.OnceValue(func() error {
			stop()
			return stillImporting(verifyImport(ctx, p, l, names))
		})
		for _, t := range l.Routes.Targets {
			t.Check = func(context.Context) error { return check() }
		}
	}
	if f.scan {
		return importScan(ctx, p, l, f, names)
	}
	stop = p.LogProgress(ctx, func() cli.Progress { return liveProgress(l.Status()) })
	err := l.Run(ctx)
	stop()
	if errors.Is(err, importer.ErrNeedsScan) {
		stop = func() {}
		return importAtoll(ctx, p, l, f, names)
	}
	s := l.Status()
	if err == nil || s.Done != (importer.Counts{}) {
		fmt.Fprintf(p.Stdout, "%d keys and %d commands are imported.\n", s.Done.Keys, s.Done.Commands)
	}
	return reportImport(ctx, p, err, importedBy(l, names))
}

// differencesShown is the number of differing keys that --verify lists.
const differencesShown = 20

func differenceLine(d importer.Difference, namespace string) string {
	subject := fmt.Sprintf("%q in database %d", d.Key, d.DB)
	if d.Library {
		subject = fmt.Sprintf("function library %q", d.Key)
	}
	return subject + ": " + fmt.Sprintf(d.What, namespace)
}

func verifyImport(ctx context.Context, p *cli.Program, l *importer.Live, names []string) error {
	if done, err := verifyKvrocks(ctx, p, l, names); done {
		return err
	}
	var c scan.Comparison
	stop := p.LogProgress(ctx, func() cli.Progress { return liveProgress(l.Status()) })
	v, err := l.Verify(ctx, func(d importer.Difference) {
		if len(c.First) < differencesShown {
			c.First = append(c.First, d)
		}
	})
	stop()
	c.Verified = v
	if err != nil {
		printDifferences(p, &c, routedBy(l, names))
		return err
	}
	if err := printComparison(p, &c, routedBy(l, names), l.Finish); err != nil {
		return err
	}
	if v.LibrariesSkipped {
		return fmt.Errorf("%w: function libraries were not compared, since the source has renamed FUNCTION or its user lacks the ACL permission +function|list", cli.ErrIncomplete)
	}
	return nil
}

// importValueMax is the maximum size in bytes of one value in RDB encoding. The importer holds the whole value in
// memory while sending it in pieces.
const importValueMax = min(16<<30, math.MaxInt/2)

// leftOut implements --leave-out. It decides whether to skip a value, a function library or a command on certain keys that
// Atoll rejects, and logs the first few.
type leftOut struct {
	log *slog.Logger
	all bool
	mu  sync.Mutex
	n   int
}

const leftOutShown = 20

func (l *leftOut) handlerFor(namespace string) func(*importer.Refusal) bool {
	return func(r *importer.Refusal) bool { return l.handleRefusal(namespace, r) }
}

func (l *leftOut) handleRefusal(namespace string, r *importer.Refusal) bool {
	if !l.all || r.Command != "" && len(r.Keys()) == 0 && !strings.HasPrefix(strings.ToUpper(r.Command), "FUNCTION LOAD") {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.n++; l.n <= leftOutShown {
		l.log.Warn("left out", "key", cmp.Or(r.Key, fmt.Sprintf("%.200s", strings.Join(r.Keys(), " ")), r.Command), "reason", r.Text, "namespace", namespace)
	}
	return true
}

// liveProgress returns the progress of an import from a running server. A diskless full sync doesn't announce its size,
// so progress is then measured in keys.
func liveProgress(s importer.Status) cli.Progress {
	switch {
	case s.Phase == "copying" && s.Size > 0:
		return cli.Progress{Text: fmt.Sprintf("copying: %d keys, %d of %d MiB (%d%%)", s.Done.Keys, s.Copied>>20, s.Size>>20, 100*s.Copied/s.Size), Done: s.Copied, Total: s.Size}
	case s.Phase == "copying":
		return cli.Progress{Text: fmt.Sprintf("copying: %d keys, %d MiB", s.Done.Keys, s.Copied>>20), Done: s.Done.Keys, Total: s.Keys}
	case s.Phase == "comparing":
		return cli.Progress{Text: fmt.Sprintf("comparing: %d keys", s.Compared), Done: s.Compared, Total: s.Keys}
	case s.Phase == "following":
		return cli.Progress{Text: fmt.Sprintf("following: %d keys and %d commands are here, %d bytes and %s behind", s.Done.Keys, s.Done.Commands, s.LagBytes, s.Lag.Round(time.Millisecond))}
	}
	return cli.Progress{Text: "waiting for the source"}
}
