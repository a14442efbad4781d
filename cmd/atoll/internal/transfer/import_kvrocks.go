package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// kvrocksPort is Kvrocks' default port.
const kvrocksPort = "6666"

// kvrocksImport is the name under which each namespace stores the progress of an import from Kvrocks.
const kvrocksImport = "kvrocks"

// kvrocksAddress converts a kvrocks:// or kvrockss:// (TLS) URL to a redis:// or rediss:// URL.
func kvrocksAddress(text string) (address string, ok bool) {
	for _, scheme := range []string{"kvrocks", "kvrockss"} {
		if rest, ok := strings.CutPrefix(text, scheme+"://"); ok {
			host := rest[strings.LastIndex(rest, "@")+1:]
			if !strings.Contains(host[strings.LastIndex(host, "]")+1:], ":") {
				rest += ":" + kvrocksPort
			}
			return strings.Replace(scheme, "kvrocks", "redis", 1) + "://" + rest, true
		}
	}
	return "", false
}

// kvrocksRun is the state of one run of "atoll import" with a kvrocks:// source.
type kvrocksRun struct {
	*cli.Program
	config  *config.Config
	flags   *importFlags
	admin   *adminapi.Client
	token   string // Atoll's admin token
	source  *kvrocks.Source
	address importer.Address // of the source
	left    leftOut

	// These maps are keyed by the namespace's name at the source.
	only, renamed map[string]string     // from --map, and from --rename
	known         map[string]*migration // every namespace that this run has seen

	migrations []*migration // the namespaces that are imported now
	total      int64        // an estimate of the values that this run copies; 0 if there is none
	verifying  atomic.Pointer[cli.Progress]
}

// importKvrocks imports the namespaces of a Kvrocks server with their tokens. It checks for conflicts, such as invalid
// names or tokens, before it writes anything.
func importKvrocks(ctx context.Context, p *cli.Program, c *config.Config, f *importFlags, address string) error {
	if f.into != "" || f.scan {
		return errors.New("--into and --scan work only with a redis:// source: Kvrocks namespaces keep their names, unless --rename or --map gives others")
	}
	log := slog.New(slog.NewTextHandler(p.Stderr, nil))
	k := &kvrocksRun{Program: p, config: c, flags: f, left: leftOut{log: log, all: f.leaveOut}, known: map[string]*migration{}}
	source, err := f.source(c, address)
	if err != nil {
		return err
	}
	if k.admin, k.token, err = connectAdmin(p, c); err != nil {
		return err
	}
	defer k.close(ctx)
	if err := k.connect(ctx, source, log); err != nil {
		return err
	}
	if err := k.readNamespaceOptions(); err != nil {
		return err
	}
	if k.source.Server.OwnNamespaces && len(k.only) == 0 {
		return errors.New("the source is a replica, and its repl-namespace-enabled is off or can't be read with CONFIG GET, so it may lack namespaces and tokens of its primary: " +
			"import from the primary, or give the replica the same tokens and name each namespace with --map NAME=NAME")
	}
	if k.migrations, err = k.selectNamespaces(ctx, k.source.Server); err != nil {
		return err
	}
	if len(k.migrations) == 0 {
		return errors.New("the source has no namespaces, and no keys in its default namespace")
	}
	if f.verify && !f.finish {
		defer k.LogProgress(ctx, k.progress)()
		return k.verify(ctx, false)
	}
	if err := planMigrations(ctx, k.admin, k.migrations, f.replace); err != nil {
		if err = fmt.Errorf("nothing was written, since these namespaces can't be imported:\n%w", err); f.dryRun {
			err = errors.Join(err, k.surveySource(ctx))
		}
		return err
	}
	if err := printMigrations(p, c, k.migrations); err != nil {
		return err
	}
	k.warnIfOpen(ctx, p.Stderr, k.migrations)
	if f.dryRun {
		return k.surveySource(ctx)
	}
	if err := k.checkLibraries(ctx); err != nil {
		return err
	}
	if err := k.createNamespaces(ctx, k.migrations); err != nil {
		return err
	}
	if err = k.run(ctx); finished(err) {
		carryEviction(ctx, p.Stdout, f, &source, nil)
		k.warnIfOpen(ctx, p.Stdout, k.migrations)
	}
	return err
}

func (k *kvrocksRun) warnIfOpen(ctx context.Context, out io.Writer, migrations []*migration) {
	for _, m := range migrations {
		warnIfOpen(ctx, out, k.admin, m.from.Token, m.to)
	}
}

func (k *kvrocksRun) close(ctx context.Context) {
	for _, m := range k.known {
		m.close(ctx)
	}
	k.admin.Close()
}

// connect reads the source's configuration and namespaces. This first connection is not retried.
func (k *kvrocksRun) connect(ctx context.Context, source importer.Address, log *slog.Logger) error {
	conn, err := source.Dial(ctx)
	if err != nil {
		return fmt.Errorf("connect to the source: %w", err)
	}
	defer func() { _ = conn.Close() }()
	server, err := kvrocks.Look(ctx, conn)
	k.address = source
	k.source = &kvrocks.Source{
		Server: server, Admin: source.Password, Replace: k.flags.replace, Finish: k.flags.finish, Log: log, Now: time.Now, Select: k.applySourceChange,
		Dial: func(ctx context.Context, token string) (*importer.Conn, error) {
			a := source
			a.User, a.Password = "", token
			return a.Dial(ctx)
		},
		Target: func(n kvrocks.Namespace) *importer.Target { return k.known[n.Name].target },
		Left:   func(_ string, l scan.Left) error { return k.flags.checkLeaveOutAllowed(l) },
		Told:   func() { log.Info("all namespaces are copied; following the changes of the source") },
	}
	return err
}

// readNamespaceOptions reads the options that name namespaces of the source.
func (k *kvrocksRun) readNamespaceOptions() (err error) {
	exists := func(name string) bool {
		return slices.ContainsFunc(k.source.Server.Namespaces, func(n kvrocks.Namespace) bool { return n.Name == name })
	}
	pairs := func(flag string, list []string) (map[string]string, error) {
		names := map[string]string{}
		for _, pair := range list {
			i := strings.LastIndexByte(pair, '=') // Kvrocks allows "=" in a name, and Atoll doesn't.
			if i < 0 || i == len(pair)-1 || names[pair[:i]] != "" {
				return nil, fmt.Errorf("%s %s: expected OLD=NEW, with each source namespace named at most once", flag, pair)
			}
			if names[pair[:i]] = pair[i+1:]; !exists(pair[:i]) {
				return nil, fmt.Errorf("%s %s: the source has no such namespace", flag, pair)
			}
		}
		return names, nil
	}
	if len(k.flags.routes) > 0 && len(k.flags.renames) > 0 {
		return errors.New("--map already selects and renames namespaces, and can't be combined with --rename")
	}
	for _, name := range k.flags.newTokens {
		if !exists(name) {
			return fmt.Errorf("--new-token %s: the source has no such namespace", name)
		}
	}
	if k.only, err = pairs("--map", k.flags.routes); err == nil {
		k.renamed, err = pairs("--rename", k.flags.renames)
	}
	return err
}

// selectNamespaces returns the namespaces to import.
func (k *kvrocksRun) selectNamespaces(ctx context.Context, server *kvrocks.Server) (migrations []*migration, err error) {
	sources := map[string]string{} // source names by destination name
	for _, n := range server.Namespaces {
		to := cmp.Or(k.only[n.Name], k.renamed[n.Name])
		if len(k.only) > 0 && to == "" {
			continue
		}
		m := k.known[n.Name]
		if m == nil {
			m = k.newMigration(n, cmp.Or(to, n.Name))
		}
		if m.from = n; n.Name == kvrocks.Default && to == "" {
			if wanted, err := k.shouldImportDefault(ctx, m); err != nil {
				return nil, err
			} else if !wanted {
				continue
			}
		}
		if other, taken := sources[m.to]; taken {
			return nil, fmt.Errorf("the namespaces %s and %s of the source would both become %s", other, n.Name, m.to)
		}
		sources[m.to], migrations = n.Name, append(migrations, m)
	}
	return migrations, nil
}

func (k *kvrocksRun) newMigration(n kvrocks.Namespace, to string) *migration {
	m := &migration{from: n, to: to, newToken: slices.Contains(k.flags.newTokens, n.Name)}
	m.destination = &destination{Config: k.config, namespace: to, token: n.Token, admin: k.admin, hasAdmin: true}
	if m.newToken || n.Token == "" || to == kvrocks.Default {
		m.token = k.token
	}
	m.target = &importer.Target{Config: importer.Config{Name: kvrocksImport, Dial: m.dial, ReaderDial: m.dialComparer, Refused: k.left.handlerFor(to), Log: k.source.Log}}
	k.known[n.Name] = m
	return m
}

// shouldImportDefault reports whether to import the default namespace. That is the case if the namespace has keys or indexes in Kvrocks,
// or an unfinished import in Atoll.
func (k *kvrocksRun) shouldImportDefault(ctx context.Context, m *migration) (bool, error) {
	if some, err := k.source.HasKeys(ctx, m.from); some || err != nil {
		return some, err
	}
	if extras, err := k.source.ReadExtras(ctx, m.from); err != nil || len(extras.Indexes().Names()) > 0 {
		return err == nil, err
	}
	if m.inspectTarget(ctx) == nil {
		return m.plan == planContinue, nil
	}
	n, err := k.admin.Namespace(ctx, m.to) // The token may be valid only for the admin API, so ask there.
	return n.Importing, err
}

// createNamespaces creates the namespaces and tokens. Nothing is rolled back after an error, and repeating the command continues
// from there.
func (k *kvrocksRun) createNamespaces(ctx context.Context, migrations []*migration) error {
	for _, m := range migrations {
		secret, err := m.ensureNamespaceAndToken(ctx, &k.Changes)
		if secret != "" {
			fmt.Fprintf(k.Stdout, "The new token of %s, shown only now: %s\n", m.to, secret)
		}
		if err != nil {
			return fmt.Errorf("%s: %w. The preceding namespaces were created: repeat the command to continue", m.to, err)
		}
		if err := k.checkNoLoop(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", m.to, err)
		}
	}
	return nil
}

func (k *kvrocksRun) checkNoLoop(ctx context.Context, m *migration) error {
	if m.plan == planCreate || m.plan == planLate {
		return nil
	}
	source := k.address
	source.User, source.Password = "", m.from.Token
	return follow.CheckNoLoop(ctx, source, m.target)
}

// applySourceChange handles a change of the source's namespaces or tokens during the import.
func (k *kvrocksRun) applySourceChange(ctx context.Context, server *kvrocks.Server) ([]kvrocks.Namespace, error) {
	before := k.namespaces()
	migrations, err := k.selectNamespaces(ctx, server)
	if err != nil {
		return nil, err
	}
	changed := slices.DeleteFunc(slices.Clone(migrations), func(m *migration) bool { return slices.Contains(before, m.from) })
	if err := planMigrations(ctx, k.admin, changed, k.flags.replace); err != nil {
		return nil, fmt.Errorf("the source has changed, and these namespaces can't be imported; the others keep their data:\n%w", err)
	}
	for _, m := range changed {
		k.source.Log.Info("the source has a new namespace or token", "namespace", m.from.Name, "to", m.to)
	}
	k.warnIfOpen(ctx, k.Stderr, changed)
	k.migrations = migrations
	return k.namespaces(), k.createNamespaces(ctx, changed)
}

func (k *kvrocksRun) namespaces() (list []kvrocks.Namespace) {
	for _, m := range k.migrations {
		if m.plan != planLate {
			list = append(list, m.from)
		}
	}
	return list
}

func (k *kvrocksRun) run(ctx context.Context) error {
	k.source.Namespaces = k.namespaces()
	if k.flags.verify {
		if slices.ContainsFunc(k.migrations, func(m *migration) bool { return m.ending }) {
			return errors.New("an earlier run has begun to make the namespaces writable, so it is too late to compare them: run the import without --verify")
		}
		k.source.Check = func(ctx context.Context) error { return stillImporting(k.verify(ctx, k.flags.leaveOut)) }
	}
	if len(k.only) == 0 && !slices.ContainsFunc(k.migrations, func(m *migration) bool { return m.plan == planContinue }) {
		k.total = k.source.Server.Keys
	}
	stop := k.LogProgress(ctx, k.progress)
	err := k.source.Run(ctx)
	stop()
	var namespaces []imported
	for _, m := range k.migrations {
		name := m.to
		if m.to != m.from.Name {
			name += " (" + m.from.Name + " at the source)"
		}
		namespaces = append(namespaces, imported{name, []*importer.Target{m.target}})
		if m.plan == planLate {
			m.target.ReportSkipped("namespace that was added while the import was already finishing (import it with --map)", m.from.Name)
		}
	}
	if err == nil && len(k.migrations) > 0 {
		k.noteUnselected(ctx, k.migrations[0].target)
	}
	if err == nil {
		k.printUnfinishedImports(ctx)
	}
	return finishImport(ctx, k.Program, err, namespaces)
}

// noteUnselected records in the import's report the source namespaces that --map doesn't select.
func (k *kvrocksRun) noteUnselected(ctx context.Context, t *importer.Target) {
	if k.source.Server.OwnNamespaces {
		t.ReportUnselected("any namespaces that only the primary lists", "")
	}
	for _, n := range k.source.Server.Namespaces {
		if len(k.only) == 0 || k.only[n.Name] != "" {
			continue
		}
		if n.Name == kvrocks.Default {
			if some, err := k.source.HasKeys(ctx, n); err == nil && !some {
				continue
			}
		}
		t.ReportUnselected("namespace", n.Name)
	}
}

// printUnfinishedImports lists the namespaces that have an unfinished import but are not part of this run, usually because they
// were deleted at the source.
func (k *kvrocksRun) printUnfinishedImports(ctx context.Context) {
	list, err := k.admin.Namespaces(ctx)
	if err != nil {
		k.source.Log.Warn("the namespaces can't be listed", "err", err)
	}
	for _, n := range list {
		if !n.Importing || slices.ContainsFunc(k.migrations, func(m *migration) bool { return m.to == n.Name }) {
			continue
		}
		orphan := migration{to: n.Name, destination: &destination{admin: k.admin}}
		if tokens, _ := orphan.importedTokens(ctx); len(tokens) > 0 {
			fmt.Fprintf(k.Stdout, "The namespace %s has an unfinished import from a Kvrocks, and was not part of this run. If the source has deleted it: atoll ns delete %[1]s\n", n.Name)
		}
	}
}

func (k *kvrocksRun) progress() cli.Progress {
	if p := k.verifying.Load(); p != nil {
		return *p
	}
	s, values := k.source.Status(), k.source.Values.Load()
	switch {
	case s.Namespaces == 0:
		return cli.Progress{}
	case !s.Following || s.Copied < s.Namespaces:
		text := fmt.Sprintf("copying: %d of %d namespaces, %d values written, %d changed keys to read", s.Copied, s.Namespaces, values, s.Waiting)
		if values < k.total {
			return cli.Progress{Text: text, Done: values, Total: k.total}
		}
		return cli.Progress{Text: text, Done: s.Copied, Total: s.Namespaces}
	case s.Lag == 0:
		return cli.Progress{Text: fmt.Sprintf("copied: %d values written; later changes come with --finish", values)}
	}
	text := fmt.Sprintf("following: %d values written, %d changed keys to read, %s behind", values, s.Waiting, s.Lag.Round(100*time.Millisecond))
	if s.Postponed > 0 {
		text += fmt.Sprintf(", apart from %d large keys that are read less often", s.Postponed)
	}
	return cli.Progress{Text: text}
}
