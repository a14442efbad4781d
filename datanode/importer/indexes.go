package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/exchange"
	"github.com/atolldb/atoll/internal/feature"
)

// Indexes holds the definitions of a source's search indexes. The zero value is empty.
type Indexes struct{ list []*exchange.Index }

// Names returns the names of the indexes, including those that can't be imported.
func (s *Indexes) Names() (names []string) {
	for _, x := range s.list {
		names = append(names, x.Name)
	}
	return names
}

// Definitions returns the indexes, including those that can't be imported.
func (s *Indexes) Definitions() []*exchange.Index { return s.list }

// Differences yields the name of an index with each way in which it behaves differently after the import.
func (s *Indexes) Differences(yield func(name, difference string) bool) {
	for _, x := range s.list {
		for _, difference := range x.Differences {
			if !yield(x.Name, difference) {
				return
			}
		}
	}
}

func (s *Indexes) aliases() (all []string) {
	for _, x := range s.list {
		all = append(all, x.Aliases...)
	}
	return all
}

func (s *Indexes) find(name string) *exchange.Index {
	if i := slices.IndexFunc(s.list, func(x *exchange.Index) bool { return x.Name == name }); i >= 0 {
		return s.list[i]
	}
	return nil
}

// add adds an index, or only its aliases if another primary has it too. It returns what the report must count as left out.
func (s *Indexes) add(x *exchange.Index) (losses []string, isNew bool) {
	for _, other := range s.list {
		if own := without(x.Aliases, other.Aliases); other.Name != x.Name && len(own) < len(x.Aliases) {
			x.Aliases = own
			x.Lost = append(x.Lost, conflictingAlias)
		}
	}
	switch earlier := s.find(x.Name); {
	case earlier == nil:
		s.list = append(s.list, new(*x))
		return lossesOf(x), true
	case earlier.Equivalent(x):
		earlier.Aliases = slices.Concat(earlier.Aliases, without(x.Aliases, earlier.Aliases))
		return without(x.Lost, earlier.Lost), false
	case earlier.Err == nil:
		return []string{conflictingIndex}, false
	}
	return nil, false
}

func lossesOf(x *exchange.Index) []string {
	if x.Err != nil {
		return []string{"search index: " + x.Err.Error()}
	}
	if !analysis.HasStemmer(x.Language) && !analysis.IsChinese(x.Language) {
		return append(slices.Clip(x.Lost), "stemming of a search index in "+x.Language)
	}
	return x.Lost
}

func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(others, s) })
}

// AddFrom adds the indexes of one server, and calls leftOut for each index or part of one that can't be imported. The error is
// ErrUnknown if the server refuses to list its indexes, and may have some.
func (s *Indexes) AddFrom(ctx context.Context, c *Conn, leftOut func(kind, name string)) error {
	names, err := ListIndexes(ctx, c)
	slices.Sort(names)
	for _, name := range names {
		x, err := readIndex(ctx, c, name)
		if err != nil {
			return err
		}
		losses, _ := s.add(x)
		for _, kind := range losses {
			leftOut(kind, name)
		}
	}
	return err
}

func readIndex(ctx context.Context, c *Conn, name string) (*exchange.Index, error) {
	info, err := c.Do(ctx, "FT.INFO", name)
	x := exchange.ParseInfo(name, info)
	if Refused(err) {
		x.Err = fmt.Errorf("the source refuses FT.INFO: %w", err)
		return x, nil
	} else if err != nil {
		return nil, err
	}
	// list asks for a part that FT.INFO doesn't show. A server that lacks addCommand can't have that part.
	list := func(part, listCommand, addCommand string) ([]any, error) {
		reply, err := c.Do(ctx, listCommand, name)
		if err = unlessAbsent(ctx, c, err, addCommand); errors.Is(err, ErrUnknown) {
			x.Lost = append(x.Lost, fmt.Sprintf("any %s of a search index, since the source lacks or refuses %s", part, listCommand))
			return nil, nil
		}
		return listOf(reply), err
	}
	aliases, err := list("aliases", "FT.ALIASLIST", "FT.ALIASADD")
	if err != nil {
		return nil, err
	}
	for _, alias := range aliases {
		x.Aliases = append(x.Aliases, fmt.Sprintf("%s", alias))
	}
	server, err := infoOf(ctx, c, "server")
	switch {
	case err != nil && !Refused(err):
		return nil, err
	case x.Err != nil:
		return x, nil
	case isAtoll(server): // Atoll hides no option, and has no synonyms.
		return x, inheritDialect(ctx, c, x)
	case server["kvrocks_version"] != "":
		x.AdaptFromKvrocks()
		if err := findUnindexedFields(ctx, c, x); err != nil {
			return nil, err
		}
	default:
		if err := inheritDialect(ctx, c, x); err != nil {
			return nil, err
		}
		x.Lost = append(x.Lost, "any TEMPORARY or PHONETIC of a search index, since the source's FT.INFO hides them")
	}
	synonyms, err := list("synonyms", "FT.SYNDUMP", "FT.SYNUPDATE")
	if len(synonyms) > 0 {
		x.Lost = append(x.Lost, exchange.LostSynonyms)
	}
	return x, err
}

// inheritDialect gives an index the default dialect of its server.
func inheritDialect(ctx context.Context, c *Conn, x *exchange.Index) error {
	reply, err := c.Do(ctx, "FT.CONFIG", "GET", "DEFAULT_DIALECT")
	if Refused(err) {
		x.Differences = append(x.Differences, "an index with the namespace's default dialect, since the source refuses FT.CONFIG GET")
		return nil
	}
	for _, setting := range listOf(reply) {
		if pair := listOf(setting); len(pair) == 2 {
			dialect, _ := strconv.Atoi(fmt.Sprintf("%s", pair[1]))
			x.InheritDialect(dialect)
		}
	}
	return err
}

// findUnindexedFields adds to x.Lost if a field of a Kvrocks has NOINDEX, or may have it. The option is not imported, because Kvrocks
// accepts conditions on such a field, and Atoll would find nothing for them.
func findUnindexedFields(ctx context.Context, c *Conn, x *exchange.Index) error {
	for _, probe := range exchange.KvrocksProbes(x) {
		plan, err := c.Do(ctx, probe...)
		switch {
		case Refused(err):
			x.Lost = append(x.Lost, "any NOINDEX of a search index, since the source refuses FT.EXPLAIN for a field")
			return nil
		case err != nil:
			return err
		case strings.Contains(string(textOf(plan)), "full-scan"):
			x.Lost = append(x.Lost, "NOINDEX of a search index")
			return nil
		}
	}
	return nil
}

// PrepareIndexes is like SetIndexes, but reports nothing. A source that can't follow the changes of definitions calls it before it
// copies the keys, so that they are indexed as they arrive, and calls SetIndexes at the end.
func (t *Target) PrepareIndexes(ctx context.Context, db int, want *Indexes) error {
	if len(want.list) == 0 {
		return nil
	}
	t.preparingIndexes = true
	defer func() { t.preparingIndexes = false }()
	return t.SetIndexes(ctx, db, want)
}

// SetIndexes makes the namespace's indexes and aliases equal to a source's, and reports those that the node refuses. An index that
// already has the right definition keeps its content.
func (t *Target) SetIndexes(ctx context.Context, db int, want *Indexes) error {
	present, err := t.readIndexes(ctx)
	if err != nil {
		return err
	}
	want = &Indexes{slices.Clone(want.list)}
	for i, x := range want.list {
		want.list[i] = t.fitFormat(x)
	}
	var commands []Command
	for _, old := range present.list {
		if x := want.find(old.Name); x != nil && old.Satisfies(x) {
			for _, alias := range without(old.Aliases, x.Aliases) {
				commands = append(commands, newCommand(0, "FT.ALIASDEL", alias))
			}
		} else {
			commands = append(commands, newCommand(0, "FT.DROPINDEX", old.Name))
		}
	}
	for _, x := range want.list {
		if old := present.find(x.Name); old != nil && old.Satisfies(x) {
			commands = append(commands, aliasCommands(db, x.Name, without(x.Aliases, old.Aliases))...)
		} else if x.Err == nil {
			commands = append(commands, createCommands(db, x)...)
		}
	}
	for _, c := range commands { // Each is a transaction of its own, because FT.CREATE may index many keys at once.
		if err := t.Apply(ctx, false, c); err != nil {
			return err
		}
		if err := t.Flush(ctx); err != nil {
			return err
		}
	}
	return nil
}

// fitFormat returns x without its defaults of queries, and reports that, if the target's cluster can't store them yet.
func (t *Target) fitFormat(x *exchange.Index) *exchange.Index {
	hasDefaults := x.Err == nil && (x.Dialect != 0 || x.NoDefaultLimit)
	if !hasDefaults || t.format != feature.Search.Format() {
		return x
	}
	if !t.preparingIndexes {
		t.ReportSkipped("default dialect and limit of a search index, until the cluster is upgraded", x.Name)
	}
	fitted := *x
	fitted.Index = new(*x.Index)
	fitted.Dialect = 0
	fitted.NoDefaultLimit = false
	return &fitted
}

// readIndexes returns the namespace's indexes, as far as the token may list them.
func (t *Target) readIndexes(ctx context.Context) (*Indexes, error) {
	w, err := t.firstWriter(), t.Flush(ctx)
	for err == nil {
		present := new(Indexes)
		if err = present.AddFrom(ctx, w.conn, func(_, _ string) {}); err == nil || errors.Is(err, ErrUnknown) {
			return present, nil
		}
		err = w.reconnect(ctx, err)
	}
	return nil, err
}

func createCommands(db int, x *exchange.Index) []Command {
	return append([]Command{newCommand(db, "FT.CREATE", x.Args()...)}, aliasCommands(db, x.Name, x.Aliases)...)
}

func aliasCommands(db int, index string, aliases []string) (commands []Command) {
	for _, alias := range aliases {
		commands = append(commands, newCommand(db, "FT.ALIASUPDATE", alias, index))
	}
	return commands
}

func newCommand(db int, name string, args ...string) Command {
	c := Command{db, [][]byte{[]byte(name)}}
	for _, arg := range args {
		c.Args = append(c.Args, []byte(arg))
	}
	return c
}
