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
	"time"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/internal/base/retry"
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

const (
	verifyKeys     = 500     // compared at a time
	verifyAgain    = 3       // The number of rechecks of a difference, since writes may be in flight.
	verifySuspects = 100_000 // The most keys that are collected for one recheck, so that they share its delay.
	// verifySlack is how much two expiries may differ if the source only supports relative ones (PTTL).
	verifySlack = 5 * time.Second
)

// Verify reads every key from both the source and the namespace, and calls tell for each key that differs in type,
// value, expiry, field expiries or consumer groups. It compares function libraries too. Verify changes nothing, and may
// run concurrently with the import.
func (l *Live) Verify(ctx context.Context, tell func(Difference)) (Verified, error) {
	c := comparison{Live: l, ctx: ctx, seed: maphash.MakeSeed(), tell: tell}
	defer c.close()
	l.progress.comparing.Store(true)
	defer l.progress.comparing.Store(false)
	var err error
	if c.source, err = c.connect(l.Source.Dial); err != nil {
		return c.sum, fmt.Errorf("the source: %w", err)
	}
	info, err := infoOf(ctx, c.source.conn)
	if err != nil {
		return c.sum, fmt.Errorf("the source: %w", err)
	}
	l.recordSourceKeyCount(info)
	clustered, err := InCluster(ctx, c.source.conn, info)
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
		if clustered {
			err = c.compareSourceShards()
			return c.sum, err
		}
		if err := c.compareDatabases(keyspace(info)); err != nil {
			return c.sum, err
		}
	}
	return c.sum, nil
}

// comparison is the state of one Verify.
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
		c.targets[i].inspector, err = c.connect(shards[i].Dial)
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

func (c *comparison) connect(dial func(context.Context) (*Conn, error)) (*inspector, error) {
	conn, err := dial(c.ctx)
	if err != nil {
		return nil, err
	}
	c.conns = append(c.conns, conn)
	return newInspector(c.ctx, conn, c.seed)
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
	err = c.scanKeys(c.source, c.findDifferences)
	for _, target := range c.targets {
		if err == nil {
			err = c.scanKeys(target.inspector, func(keys []string) (map[string]string, error) { return c.findExtraKeys(target, keys) })
		}
	}
	return err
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
		if c.source, err = c.connect(a.Dial); err != nil {
			return err
		}
		if err := c.scanKeys(c.source, c.findDifferences); err != nil {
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

// A check returns the differences among some keys: for each key, the text of Difference.What.
type check func(keys []string) (map[string]string, error)

// scanKeys scans all keys of the source or the target, and runs check on them.
func (c *comparison) scanKeys(side *inspector, check check) error {
	suspects := make(map[string]string)
	for cursor, first := "0", true; first || cursor != "0"; first = false {
		v, err := side.conn.Do(c.ctx, "SCAN", cursor, "COUNT", strconv.Itoa(verifyKeys))
		if err != nil {
			return err
		}
		page := listOf(v)
		if len(page) != 2 {
			return errors.New("the reply to SCAN has no cursor")
		}
		var keys []string
		for _, k := range listOf(page[1]) {
			if !IsExportKey(textOf(k)) {
				keys = append(keys, string(textOf(k)))
			}
		}
		if side == c.source {
			c.sum.Keys += int64(len(keys))
			c.progress.compared.Store(c.sum.Keys)
		}
		found, err := check(keys)
		if err != nil {
			return err
		}
		maps.Copy(suspects, found)
		if cursor = string(textOf(page[0])); cursor == "0" || len(suspects) > verifySuspects {
			if err := c.recheck(suspects, check); err != nil {
				return err
			}
			clear(suspects)
		}
	}
	return nil
}

// recheck rechecks keys that differed, and reports the keys that differ in every recheck.
func (c *comparison) recheck(suspects map[string]string, check check) error {
	for try := 0; try < verifyAgain && len(suspects) > 0; try++ {
		if !retry.Sleep(c.ctx, time.Second) {
			return context.Cause(c.ctx)
		}
		still := make(map[string]string)
		for keys := range slices.Chunk(slices.Collect(maps.Keys(suspects)), verifyKeys) {
			found, err := check(keys)
			if err != nil {
				return err
			}
			maps.Copy(still, found)
		}
		suspects = still
	}
	for _, key := range slices.Sorted(maps.Keys(suspects)) {
		c.reportDifference(key, suspects[key], false)
	}
	return nil
}

// findDifferences compares keys of the source with the namespace, and returns the differences.
func (c *comparison) findDifferences(keys []string) (map[string]string, error) {
	want, err := c.source.digestKeys(c.ctx, keys)
	if err != nil {
		return nil, fmt.Errorf("read the source: %w", err)
	}
	got := make(map[string]content, len(keys))
	for _, target := range c.targets {
		own := target.OwnKeys(keys)
		contents, err := target.digestKeys(c.ctx, own)
		if err != nil {
			return nil, fmt.Errorf("read the namespace: %w", err)
		}
		for i, key := range own {
			got[key] = contents[i]
		}
	}
	slackMS := int64(0)
	if !c.source.expireTime {
		slackMS = verifySlack.Milliseconds()
	}
	found := make(map[string]string)
	for i, key := range keys {
		switch a, b := want[i], got[key]; {
		case a.kind != b.kind || a.value != b.value:
			found[key] = differsValue
		case a.options != b.options || a.policy != timeseries.NoPolicy && a.policy != b.policy:
			found[key] = differsOptions
		case a.groups != b.groups:
			found[key] = "%s has different consumer groups, different pending entries or a different last id"
		case max(a.expireMS-b.expireMS, b.expireMS-a.expireMS) > slackMS:
			found[key] = "%s has a different expiry"
		case a.fieldTimes != b.fieldTimes:
			found[key] = "%s has different field expiries"
		}
	}
	return found, nil
}

// findExtraKeys returns the namespace's keys that the source lacks. Keys that exist on both sides were already compared.
func (c *comparison) findExtraKeys(target shardInspector, keys []string) (map[string]string, error) {
	found := make(map[string]string)
	for _, key := range keys {
		c.source.queueRequest(func(atSource any) {
			if atSource == "none" {
				target.queueRequest(func(here any) {
					if here != "none" {
						found[key] = differsExtra
					}
				}, "TYPE", key)
			}
		}, "TYPE", key)
	}
	if err := c.source.sendQueued(c.ctx); err != nil {
		return nil, fmt.Errorf("read the source: %w", err)
	}
	return found, target.sendQueued(c.ctx)
}
