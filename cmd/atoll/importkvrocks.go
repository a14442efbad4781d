package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// kvrocksPort is where a Kvrocks listens that nobody has told another port.
const kvrocksPort = "6666"

// kvrocksImport is the name of the import in each namespace.
const kvrocksImport = "kvrocks"

// kvrocksAddress reads kvrocks:// and, with TLS, kvrockss://, as addresses of Redis.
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

// move is one namespace of the source, and where it goes to.
type move struct {
	from kvrocks.Namespace
	to   string
	plan string // what has to be done: create, token, continue or nothing
	*destination

	refusal error
	holds   bool // it is refused since there are keys
	ending  bool // an earlier attempt had everything, and only had to open the namespaces
}

// The plans of a move.
const (
	planCreate   = "create"
	planToken    = "add the token"
	planContinue = "go on"
	planUse      = "use it, it is empty"
	planReplace  = "empty it"
	planDone     = "nothing, it is open"
)

// importKvrocks brings a Kvrocks' namespaces, with their tokens. All that can be refused is looked at before anything is written.
func (p *program) importKvrocks(ctx context.Context, c *config, f *importFlags, address string) error {
	if f.into != "" || f.scan || f.verify {
		return errors.New("namespaces of Kvrocks keep their names: leave --into, --scan and --verify out; --map OLD=NEW,... takes some of them, and may rename them")
	}
	source, err := f.source(c, address)
	if err != nil {
		return err
	}
	token, err := adminToken(c)
	if err != nil {
		return err
	}
	admin, err := apiClient(c, token)
	if err != nil {
		return err
	}
	defer admin.Close()
	log := slog.New(slog.NewTextHandler(p.stderr, nil))
	conn, err := source.Dial(ctx)
	if err != nil {
		return fmt.Errorf("the source: %w", err)
	}
	defer func() { _ = conn.Close() }()
	server, err := kvrocks.Look(ctx, conn)
	if err != nil {
		return err
	}
	s := &kvrocks.Source{Server: server, Admin: source.Password, Replace: f.replace, Finish: f.finish, Log: log, Now: time.Now}
	s.Dial = func(ctx context.Context, token string) (*importer.Conn, error) {
		a := source
		a.User, a.Password = "", token
		return a.Dial(ctx)
	}
	moves, err := f.moves(ctx, s)
	if err != nil {
		return err
	}
	for _, m := range moves {
		m.destination = &destination{config: c, namespace: m.to, token: m.from.Token, admin: admin}
		defer m.close(ctx)
	}
	if err := planMoves(ctx, moves, f.replace); err != nil {
		return err
	}
	if err := p.printMoves(c, moves); err != nil || f.dryRun {
		return err
	}
	if err := makeMoves(ctx, moves); err != nil {
		return err
	}
	return p.runKvrocks(ctx, s, f, moves)
}

// moves returns the namespaces to bring. The default one is left out while it has no keys.
func (f *importFlags) moves(ctx context.Context, s *kvrocks.Source) (moves []*move, err error) {
	names := map[string]string{}
	for _, route := range f.routes {
		from, to, ok := strings.Cut(route, "=")
		if _, twice := names[from]; twice || !ok || to == "" {
			return nil, fmt.Errorf("--map %s: want OLD=NEW, each namespace of the source once", route)
		}
		names[from] = to
	}
	for _, n := range s.Server.Namespaces {
		to, named := names[n.Name]
		delete(names, n.Name)
		if !named {
			to = n.Name
		}
		if len(f.routes) > 0 && !named {
			continue
		}
		if n.Name == kvrocks.Default && !named {
			if some, err := s.HasKeys(ctx, n); err != nil || !some {
				if err != nil {
					return nil, err
				}
				continue
			}
		}
		moves = append(moves, &move{from: n, to: to})
	}
	for name := range names {
		return nil, fmt.Errorf("--map %s=%s: the source has no such namespace", name, names[name])
	}
	if len(moves) == 0 {
		return nil, errors.New("the source has no namespaces, and no keys in its default one")
	}
	return moves, nil
}

// planMoves finds out what has to be done for each namespace, and returns everything that is in the way.
func planMoves(ctx context.Context, moves []*move, replace bool) error {
	list, err := moves[0].admin.Namespaces(ctx)
	if err != nil {
		return err
	}
	for _, m := range moves {
		m.plan = planCreate
		if slices.ContainsFunc(list, func(n adminapi.Namespace) bool { return n.Name == m.to }) {
			m.refusal = m.existing(ctx, replace)
		} else {
			_, m.refusal = m.admin.CreateNamespace(ctx, m.creation(), adminapi.DryRun())
		}
	}
	var refusals []error
	ending := slices.ContainsFunc(moves, func(m *move) bool { return m.ending })
	for _, m := range moves {
		switch {
		case m.holds && ending:
			m.plan = planDone
		case m.refusal != nil:
			refusals = append(refusals, fmt.Errorf("%s: %w", m.from.Name, m.refusal))
		}
	}
	if len(refusals) > 0 {
		return fmt.Errorf("nothing was written, since these namespaces can't be brought:\n%w", errors.Join(refusals...))
	}
	return nil
}

// creation has clients stay in database 0: so Kvrocks' SELECT has it, and the data is all there.
func (m *move) creation() adminapi.CreateNamespace {
	return adminapi.CreateNamespace{Name: m.to, IgnoreSelect: true, Token: &adminapi.CreateToken{Secret: m.from.Token, Label: "from Kvrocks", AllowShort: true}}
}

// existing looks at a namespace that is there already: an earlier attempt's, an empty one, or one with data of its own.
func (m *move) existing(ctx context.Context, replace bool) error {
	raw, err := dialTrusted(ctx, m.config)
	if err != nil {
		return err
	}
	c := importer.NewConn(raw)
	defer func() { _ = c.Close() }()
	m.plan = planUse
	if _, err = c.Do(ctx, "AUTH", m.to, m.from.Token); err != nil {
		return m.foreign(ctx, c, replace)
	}
	v, err := c.Do(ctx, "IMPORT", "STATE")
	if err != nil {
		return err
	}
	imports, _ := v.([]any)
	for _, one := range imports {
		if row, _ := one.([]any); len(row) > 0 {
			if name, _ := row[0].([]byte); string(name) == kvrocksImport {
				m.plan = planContinue
				if len(row) > 1 {
					position, _ := row[1].([]byte)
					m.ending = kvrocks.Ending(string(position))
				}
				return nil
			}
		}
	}
	info, err := c.Do(ctx, "INFO", "keyspace")
	if err != nil {
		return err
	}
	text, _ := info.([]byte)
	if !strings.Contains(string(text), "keys=") {
		return nil
	}
	if !replace {
		return m.holdsKeys()
	}
	m.plan = planReplace
	return nil
}

func (m *move) holdsKeys() error {
	m.holds = true
	return fmt.Errorf("the namespace %s is there, and holds keys: --replace deletes them first, --map %s=NEW brings it under another name", m.to, m.from.Name)
}

// foreign looks at a namespace that the token isn't good for: it may be another one's. Keys of the last second may not be known yet; then the node refuses the
// import of this namespace.
func (m *move) foreign(ctx context.Context, c *importer.Conn, replace bool) error {
	if m.from.Token != "" {
		m.plan = planToken
		if _, err := c.Do(ctx, "AUTH", "default", m.from.Token); err == nil {
			return errors.New("its token is that of another namespace here: replace it there, or give it another one in Kvrocks, with NAMESPACE SET")
		}
	}
	n, err := m.admin.Namespace(ctx, m.to)
	if err != nil {
		return err
	}
	if n.Usage != nil && n.Usage.Keys != nil && *n.Usage.Keys > 0 && !replace {
		return m.holdsKeys()
	}
	return nil
}

func (p *program) printMoves(c *config, moves []*move) error {
	t := &table{head: []string{"FROM KVROCKS", "TO", "TOKEN", "TO DO"}}
	short := 0
	for _, m := range moves {
		length := "none"
		if n := len(m.from.Token); n > 0 {
			length = fmt.Sprintf("%d bytes", n)
			if n < secretBytesUsual {
				short++
			}
		}
		t.add(m.from.Name, m.to, length, m.plan)
	}
	if err := p.print(c, t.rows, t); err != nil {
		return err
	}
	if short > 0 {
		fmt.Fprintf(p.stderr, "%d tokens are shorter than %d bytes. They work here, too, and are easier to guess: replace them when you can, with atoll token rotate.\n", short, secretBytesUsual)
	}
	return nil
}

// secretBytesUsual is how long Atoll wants chosen secrets to be, unless it is told otherwise.
const secretBytesUsual = 16

// makeMoves makes namespaces and tokens. What was made before an error stays, and the same command goes on with it.
func makeMoves(ctx context.Context, moves []*move) error {
	for _, m := range moves {
		var err error
		switch m.plan {
		case planCreate:
			_, err = m.admin.CreateNamespace(ctx, m.creation(), newKey(), adminapi.WaitApplied(importTokenWait))
		case planToken:
			_, err = m.admin.CreateToken(ctx, m.to, *m.creation().Token, newKey(), adminapi.WaitApplied(importTokenWait))
		}
		if err == nil && m.plan != planCreate && m.plan != planContinue && m.plan != planDone {
			on := true
			_, err = m.admin.UpdateNamespace(ctx, m.to, adminapi.UpdateNamespace{IgnoreSelect: &on}, newKey())
		}
		if err != nil {
			return fmt.Errorf("%s: %w. The namespaces before it are made: the same command goes on", m.to, err)
		}
	}
	return nil
}

func (p *program) runKvrocks(ctx context.Context, s *kvrocks.Source, f *importFlags, moves []*move) error {
	left, out := leftKeys{log: s.Log, all: f.leaveOut}, leftOut{log: s.Log, all: f.leaveOut}
	targets := map[string]*importer.Target{}
	for _, m := range moves {
		s.Namespaces = append(s.Namespaces, m.from)
	}
	refused := func(r *importer.Refusal) bool {
		left.mu.Lock()
		defer left.mu.Unlock()
		return out.refused(r)
	}
	s.Left = func(namespace string, k scan.Left) error { return left.key(namespace, k) }
	s.Target = func(n kvrocks.Namespace) *importer.Target {
		i := slices.IndexFunc(moves, func(m *move) bool { return m.from.Name == n.Name })
		t := &importer.Target{Config: importer.Config{Name: kvrocksImport, Dial: moves[i].dial, Refused: refused, Log: s.Log}}
		targets[n.Name] = t
		return t
	}
	s.Told = func() { s.Log.Info("all namespaces are copied, and what changes follows") }
	stop := p.countValues(ctx, &s.Values)
	err := s.Run(ctx)
	stop()
	all := []*importer.Target{}
	for _, t := range targets {
		all = append(all, t)
	}
	return p.imported(ctx, err, all)
}

// kvrocksFlags are the options that only kvrocks:// has.
type kvrocksFlags struct{ renames, newTokens []string }

func (f *kvrocksFlags) add(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.renames, "rename", nil, "of kvrocks://: import the namespace OLD as NEW, and all others under their own names (OLD=NEW, repeatable)")
	flags.StringArrayVar(&f.newTokens, "new-token", nil, "of kvrocks://: give this namespace a new token in place of its Kvrocks token, and print it once (repeatable)")
}
