package importer

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/verify"
)

// Difference is a key or a function library that isn't the same at the source and in a namespace.
type Difference struct {
	DB        int // The database number at the source.
	Key       string
	Library   bool   // Key is the name of a function library
	Namespace int    // The index of the namespace in Routes.Targets.
	What      string // A description, with %s for the namespace's name.
}

// Verified is the result of Verify.
type Verified struct {
	Keys, Different int64
	// LibrariesSkipped is set if the source refuses to list its function libraries.
	LibrariesSkipped bool
}

// Verify reads every key from both the source and the namespace, and calls tell for each key that differs in type,
// value, expiry, field expiries or consumer groups. It compares function libraries too. Verify changes nothing, and may
// run concurrently with the import.
func (l *Live) Verify(ctx context.Context, tell func(Difference)) (Verified, error) {
	c := comparison{Live: l, ctx: ctx, seed: maphash.MakeSeed(), tell: tell}
	defer c.close()
	l.progress.comparing.Store(true)
	defer l.progress.comparing.Store(false)
	var err error
	if c.source, err = c.connect(l.Source.Dial, "the source"); err != nil {
		return c.sum, fmt.Errorf("the source: %w", err)
	}
	info, err := infoOf(ctx, c.source.conn)
	if err != nil {
		return c.sum, fmt.Errorf("the source: %w", err)
	}
	l.recordSourceKeyCount(info)
	c.clustered, err = InCluster(ctx, c.source.conn, info)
	if err != nil {
		return c.sum, err
	}
	if info["atoll_version"] != "" {
		if err := c.source.conn.StopTouching(ctx); err != nil {
			return c.sum, fmt.Errorf("the source: %w", err)
		}
	}
	for i, t := range l.Routes.Targets {
		if err := c.connectShards(t); err != nil {
			return c.sum, err
		}
		c.at.Namespace = i
		if err := c.compareLibraries(); err != nil {
			return c.sum, err
		}
		if c.clustered {
			err = c.compareSourceShards()
			return c.sum, err
		}
		if err := c.compareDatabases(keyspace(info)); err != nil {
			return c.sum, err
		}
	}
	return c.sum, nil
}

// comparison is the state of one Verify. It is the verify.Database of the databases that its connections have selected.
type comparison struct {
	*Live
	ctx     context.Context
	seed    maphash.Seed
	conns   []*Conn
	source  *inspector
	targets []shardInspector
	at      Difference // The database and namespace that are being compared.
	tell    func(Difference)
	sum     Verified
	// clustered means that source is one shard of a Redis Cluster.
	clustered bool
}

// shardInspector reads one shard of the namespace.
type shardInspector struct {
	Shard
	*inspector
}

func (c *comparison) connectShards(t *Target) error {
	shards, err := ListShards(c.ctx, t.DialReader)
	c.targets = make([]shardInspector, len(shards))
	for i := 0; i < len(shards) && err == nil; i++ {
		c.targets[i].Shard = shards[i]
		c.targets[i].inspector, err = c.connect(shards[i].Dial, "the namespace")
	}
	return err
}

// countTargetKeys returns the number of keys in each database of the namespace.
func (c *comparison) countTargetKeys() (map[int]int64, error) {
	sum := make(map[int]int64)
	for _, target := range c.targets {
		info, err := infoOf(c.ctx, target.conn)
		if err != nil {
			return nil, err
		}
		for db, keys := range keyspace(info) {
			sum[db] += keys
		}
	}
	return sum, nil
}

func (c *comparison) connect(dial func(context.Context) (*Conn, error), name string) (*inspector, error) {
	conn, err := dial(c.ctx)
	if err != nil {
		return nil, err
	}
	c.conns = append(c.conns, conn)
	return newInspector(c.ctx, conn, name, c.seed)
}

func (c *comparison) close() {
	for _, conn := range c.conns {
		_ = conn.Close()
	}
}

func (c *comparison) reportDifference(key, what string, library bool) {
	c.sum.Different++
	c.tell(Difference{DB: c.at.DB, Namespace: c.at.Namespace, Key: key, Library: library, What: what})
}

// Texts for Difference.What.
const (
	differsExtra   = "%s has it, and the source doesn't"
	differsValue   = "it is missing or different in %s"
	differsOptions = "%s has different options, labels or compaction rules"
)

// describe returns Difference.What for a key.
func describe(d verify.Difference) string {
	switch d.Kind {
	case verify.KeyExtra:
		return differsExtra
	case verify.GroupsDiffer:
		return "%s has different consumer groups, different pending entries or a different last id"
	case verify.ExpiriesDiffer:
		return "%s has a different expiry"
	case verify.FieldExpiriesDiffer:
		return "%s has different field expiries"
	case verify.OptionsDiffer:
		return differsOptions
	}
	return differsValue
}

func (c *comparison) compareLibraries() error {
	want, err := ListLibraries(c.ctx, c.source.conn)
	if errors.Is(err, ErrUnknown) {
		c.sum.LibrariesSkipped = true
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the source's functions: %w", err)
	}
	got := want // Becomes the libraries of the first shard that differs.
	for i := 0; i < len(c.targets) && maps.Equal(got, want); i++ {
		if got, err = ListLibraries(c.ctx, c.targets[i].conn); err != nil {
			return fmt.Errorf("read the namespace's functions: %w", err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if got[name] != want[name] {
			c.reportDifference(name, differsValue, true)
		}
		delete(got, name)
	}
	for _, name := range slices.Sorted(maps.Keys(got)) {
		c.reportDifference(name, differsExtra, true)
	}
	return nil
}

// compareDatabases compares the databases of one namespace that have keys on either side.
func (c *comparison) compareDatabases(atSource map[int]int64) error {
	here, err := c.countTargetKeys()
	if err != nil {
		return err
	}
	dbs := slices.Collect(maps.Keys(atSource))
	dbs = slices.AppendSeq(slices.AppendSeq(dbs, maps.Keys(here)), maps.Keys(c.Routes.To))
	slices.Sort(dbs)
	for _, db := range slices.Compact(dbs) {
		c.at.DB = db
		to, err := c.Routes.forDB(db)
		switch {
		case err != nil:
			c.reportDifference("", fmt.Sprintf("%%s has no such database, and the source has %d keys there", atSource[db]), false)
		case to.Target == c.at.Namespace && atSource[db]+here[to.DB] > 0:
			if err := c.compareDatabase(db, to.DB); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *comparison) compareDatabase(from, to int) error {
	for _, target := range c.targets {
		if _, err := target.conn.Do(c.ctx, "SELECT", strconv.Itoa(to)); err != nil {
			return fmt.Errorf("select database %d of the namespace: %w", to, err)
		}
	}
	_, err := c.source.conn.Do(c.ctx, "SELECT", strconv.Itoa(from))
	if reply, _ := errors.AsType[ReplyError](err); strings.Contains(string(reply), "out of range") {
		c.reportDifference("", "%s has keys there, and the source has no such database", false)
		return nil
	}
	if err != nil {
		return fmt.Errorf("select database %d of the source: %w", from, err)
	}
	return c.compareSelected()
}

// compareSourceShards compares the keys of each Redis Cluster shard with the namespace. Keys that exist only in the namespace
// are counted, but not listed.
func (c *comparison) compareSourceShards() error {
	primaries, err := c.Source.Primaries(c.ctx)
	if err != nil {
		return err
	}
	c.progress.keys.Store(0) // The recorded total covered only one shard.
	for _, a := range primaries {
		if c.source, err = c.connect(a.Dial, "the source"); err != nil {
			return err
		}
		if err := c.compareSelected(); err != nil {
			return err
		}
	}
	here, err := c.countTargetKeys()
	extra := -c.sum.Keys
	for _, keys := range here {
		extra += keys
	}
	if extra > 0 {
		c.sum.Different += extra
		c.tell(Difference{What: fmt.Sprintf("%%s has %d more keys than all shards of the source together", extra)})
	}
	return err
}

// compareSelected compares the databases that the connections have selected.
func (c *comparison) compareSelected() error {
	run := verify.Comparison{
		Database: c,
		Count: func(keys int64) {
			c.sum.Keys += keys
			c.progress.compared.Store(c.sum.Keys)
		},
		Report: func(key string, d verify.Difference) { c.reportDifference(key, describe(d), false) },
	}
	return run.Run(c.ctx)
}

func (c *comparison) ScanSource(ctx context.Context, visit func(keys []string) error) error {
	return scanKeys(ctx, c.source.conn, visit)
}

func (c *comparison) ScanCopy(ctx context.Context, visit func(keys []string) error) error {
	if c.clustered { // The namespace also has the keys of the other shards. See compareSourceShards.
		return nil
	}
	for _, target := range c.targets {
		if err := scanKeys(ctx, target.conn, visit); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) AbsentFromSource(ctx context.Context, keys []string) ([]string, error) {
	absent, err := c.source.absent(ctx, keys)
	if err != nil {
		return nil, fmt.Errorf("read the source: %w", err)
	}
	return absent, nil
}

func (c *comparison) CompareKeys(ctx context.Context, keys []string) (verify.Findings, error) {
	found := verify.Findings{Differences: map[string]verify.Difference{}}
	tolerance := verify.Tolerance{RelativeExpiries: !c.source.expireTime, DefaultPolicy: true}
	for _, target := range c.targets {
		differences, err := diffKeys(ctx, c.source, target.inspector, target.OwnKeys(keys), tolerance)
		if err != nil {
			return found, err
		}
		maps.Copy(found.Differences, differences)
	}
	return found, nil
}

// scanKeys calls visit with pages of the application's keys.
func scanKeys(ctx context.Context, c *Conn, visit func(keys []string) error) error {
	for cursor := "0"; ; {
		v, err := c.Do(ctx, "SCAN", cursor, "COUNT", strconv.Itoa(verify.PageKeys))
		if err != nil {
			return err
		}
		page := listOf(v)
		if len(page) != 2 {
			return errors.New("the reply to SCAN has no cursor")
		}
		var keys []string
		for _, key := range listOf(page[1]) {
			if !IsExportKey(textOf(key)) {
				keys = append(keys, string(textOf(key)))
			}
		}
		cursor = string(textOf(page[0]))
		if err := visit(keys); err != nil || cursor == "0" {
			return err
		}
	}
}
