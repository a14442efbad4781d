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
	"github.com/atolldb/atoll/internal/redis/hashslot"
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
// value, expiry, field expiries or consumer groups. It compares function libraries too. Without Finish, it adds the
// libraries that conflict between a cluster's primaries to the target's report. Verify changes neither side, and may run
// concurrently with the import.
func (l *Live) Verify(ctx context.Context, tell func(Difference)) (Verified, error) {
	c := comparison{Live: l, ctx: ctx, seed: maphash.MakeSeed(), tell: tell}
	defer c.close()
	l.progress.comparing.Store(true)
	defer l.progress.comparing.Store(false)
	atSource, err := c.connectSource()
	if err != nil {
		return c.sum, err
	}
	for i, t := range l.Routes.Targets {
		if err := c.connectShards(t); err != nil {
			return c.sum, err
		}
		c.at.Namespace = i
		if err := c.compareLibraries(); err != nil {
			return c.sum, err
		}
		if err := c.compareDatabases(atSource); err != nil {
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
	sources []sourceInspector // The server, or the primaries of a Redis Cluster in the order of their slots.
	targets []shardInspector
	at      Difference // The database and namespace that are being compared.
	tell    func(Difference)
	sum     Verified
	// clustered means that the source is a Redis Cluster.
	clustered bool
	sourceDB  int // The database that the connections to the source have selected.
}

// sourceInspector reads one server of the source.
type sourceInspector struct {
	slots []hashslot.Range // Nil unless the source is a cluster.
	*inspector
}

// connectSource returns the number of keys in each database of the source.
func (c *comparison) connectSource() (keys map[int]int64, err error) {
	given, err := c.connect(c.Source.Dial, "the source")
	if err != nil {
		return nil, fmt.Errorf("the source: %w", err)
	}
	info, err := infoOf(c.ctx, given.conn)
	if err != nil {
		return nil, fmt.Errorf("the source: %w", err)
	}
	c.recordSourceKeyCount(info)
	c.clustered, err = InCluster(c.ctx, given.conn, info)
	if err != nil {
		return nil, err
	}
	if info["atoll_version"] != "" {
		if err := given.conn.StopTouching(c.ctx); err != nil {
			return nil, fmt.Errorf("the source: %w", err)
		}
	}
	if c.clustered {
		return c.connectPrimaries()
	}
	c.sources = []sourceInspector{{inspector: given}}
	return keyspace(info), nil
}

func (c *comparison) connectPrimaries() (keys map[int]int64, err error) {
	primaries, err := sourceShardsOf(c.ctx, &c.Source)
	if err != nil {
		return nil, err
	}
	c.progress.keys.Store(0) // The recorded total covered only one shard.
	keys = make(map[int]int64)
	for _, primary := range primaries {
		address := primary.address(c.Source)
		in, err := c.connect(address.Dial, "the source")
		if err != nil {
			return nil, err
		}
		c.sources = append(c.sources, sourceInspector{primary.ranges, in})
		if err := in.addKeyCounts(c.ctx, keys); err != nil {
			return nil, fmt.Errorf("the source: %w", err)
		}
	}
	return keys, nil
}

// keysBySource returns, for each of c.sources, the keys that it serves.
// Keys of unassigned slots go to the first primary, whose error ends the comparison.
func (c *comparison) keysBySource(keys []string) [][]string {
	own := make([][]string, len(c.sources))
	for _, key := range keys {
		slot := hashslot.Of([]byte(key))
		serves := func(s sourceInspector) bool {
			return slices.ContainsFunc(s.slots, func(r hashslot.Range) bool { return r.Contains(slot) })
		}
		i := max(slices.IndexFunc(c.sources, serves), 0)
		own[i] = append(own[i], key)
	}
	return own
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
		if err := target.addKeyCounts(c.ctx, sum); err != nil {
			return nil, err
		}
	}
	return sum, nil
}

// addKeyCounts adds the number of keys in each of the server's databases to sum.
func (in *inspector) addKeyCounts(ctx context.Context, sum map[int]int64) error {
	info, err := infoOf(ctx, in.conn)
	for db, keys := range keyspace(info) {
		sum[db] += keys
	}
	return err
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

// describe returns Difference.What for a key or a library.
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

// compareDatabases compares the databases of one namespace that have keys on either side. It compares database 0 of a cluster in any
// case, since the primaries may hide their counts.
func (c *comparison) compareDatabases(atSource map[int]int64) error {
	here, err := c.countTargetKeys()
	if err != nil {
		return err
	}
	dbs := slices.AppendSeq([]int{0}, maps.Keys(atSource))
	dbs = slices.AppendSeq(slices.AppendSeq(dbs, maps.Keys(here)), maps.Keys(c.Routes.To))
	slices.Sort(dbs)
	for _, db := range slices.Compact(dbs) {
		c.at.DB = db
		to, err := c.Routes.forDB(db)
		switch {
		case err != nil:
			c.reportDifference("", fmt.Sprintf("%%s has no such database, and the source has %d keys there", atSource[db]), false)
		case to.Target == c.at.Namespace && (atSource[db]+here[to.DB] > 0 || c.clustered && db == 0):
			if err := c.compareDatabase(db, to.DB, atSource[db]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *comparison) compareDatabase(from, to int, sourceKeys int64) error {
	for _, target := range c.targets {
		if _, err := target.conn.Do(c.ctx, "SELECT", strconv.Itoa(to)); err != nil {
			return fmt.Errorf("select database %d of the namespace: %w", to, err)
		}
	}
	if c.clustered && from > 0 && sourceKeys == 0 { // Most clusters refuse SELECT for databases other than 0.
		return c.compareSelected(true)
	}
	err := c.selectSourceDB(from)
	if reply, _ := errors.AsType[ReplyError](err); strings.Contains(string(reply), "out of range") {
		c.reportDifference("", "%s has keys there, and the source has no such database", false)
		return nil
	}
	if err != nil {
		return fmt.Errorf("select database %d of the source: %w", from, err)
	}
	return c.compareSelected(false)
}

func (c *comparison) selectSourceDB(db int) error {
	if c.clustered && db == c.sourceDB { // A cluster's user needs no permission for SELECT.
		return nil
	}
	for _, source := range c.sources {
		if _, err := source.conn.Do(c.ctx, "SELECT", strconv.Itoa(db)); err != nil {
			return err
		}
	}
	c.sourceDB = db
	return nil
}

// compareSelected compares the databases that the connections have selected.
func (c *comparison) compareSelected(sourceEmpty bool) error {
	run := verify.Comparison{
		Database:    c,
		SourceEmpty: sourceEmpty,
		Count: func(keys int64) {
			c.sum.Keys += keys
			c.progress.compared.Store(c.sum.Keys)
		},
		Report: func(key string, d verify.Difference) { c.reportDifference(key, describe(d), false) },
	}
	return run.Run(c.ctx)
}

func (c *comparison) ScanSource(ctx context.Context, visit func(keys []string) error) error {
	for _, source := range c.sources {
		if err := scanKeys(ctx, source.conn, visit); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) ScanCopy(ctx context.Context, visit func(keys []string) error) error {
	for _, target := range c.targets {
		if err := scanKeys(ctx, target.conn, visit); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) AbsentFromSource(ctx context.Context, keys []string) ([]string, error) {
	var all []string
	for i, own := range c.keysBySource(keys) {
		absent, err := c.sources[i].absent(ctx, own)
		if err != nil {
			return nil, fmt.Errorf("read the source: %w", err)
		}
		all = append(all, absent...)
	}
	return all, nil
}

func (c *comparison) CompareKeys(ctx context.Context, keys []string) (verify.Findings, error) {
	found := verify.Findings{Differences: map[string]verify.Difference{}}
	for i, own := range c.keysBySource(keys) {
		source := c.sources[i].inspector
		tolerance := verify.Tolerance{RelativeExpiries: !source.expireTime, DefaultPolicy: true}
		for _, target := range c.targets {
			differences, err := diffKeys(ctx, source, target.inspector, target.OwnKeys(own), tolerance)
			if err != nil {
				return found, err
			}
			maps.Copy(found.Differences, differences)
		}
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
