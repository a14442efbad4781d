package importer

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer/internal/commandkeys"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// Shard is one shard of a namespace. A namespace that isn't sharded has one, with all slots.
type Shard struct {
	Slots hashslot.Range
	// Dial opens a connection whose commands concern only this shard.
	Dial func(context.Context) (*Conn, error)
}

// OwnKeys returns those of the keys that belong to the shard.
func (s Shard) OwnKeys(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !s.Slots.Contains(hashslot.Of([]byte(key))) })
}

// ListShards returns the shards of the namespace that dial logs in to, in the order of their slots.
func ListShards(ctx context.Context, dial func(context.Context) (*Conn, error)) ([]Shard, error) {
	c, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	return askForShards(ctx, c, dial)
}

// ForEachShard calls fn with a connection to one shard after the other, until there is an error.
func ForEachShard(ctx context.Context, dial func(context.Context) (*Conn, error), fn func(Shard, *Conn) error) error {
	shards, err := ListShards(ctx, dial)
	if err != nil {
		return err
	}
	return VisitShards(ctx, shards, fn)
}

// VisitShards is like ForEachShard, for shards that are already listed.
func VisitShards(ctx context.Context, shards []Shard, fn func(Shard, *Conn) error) (err error) {
	for i := 0; i < len(shards) && err == nil; i++ {
		var c *Conn
		if c, err = shards[i].Dial(ctx); err == nil {
			err = fn(shards[i], c)
			_ = c.Close()
		}
	}
	return err
}

func askForShards(ctx context.Context, c *Conn, dial func(context.Context) (*Conn, error)) (shards []Shard, err error) {
	v, err := c.Do(ctx, "NAMESPACE", "SHARDS")
	// An earlier release lacks the command, and a token's rules may deny it. If the namespace is sharded nevertheless, it refuses
	// IMPORT and SYNC.
	if Refused(err) || len(listOf(v)) == 1 {
		return []Shard{{hashslot.All(), dial}}, nil
	}
	if err != nil {
		return nil, err
	}
	return parseShards(v, dial)
}

// PinnedShards asks c for the namespace's shards. Their connections are pinned even if there is only one, and so reach its
// primary through any node. Releases before 0.4.0 refuse that.
func PinnedShards(ctx context.Context, c *Conn, dial func(context.Context) (*Conn, error)) (shards []Shard, err error) {
	v, err := c.Do(ctx, "NAMESPACE", "SHARDS")
	if err != nil {
		return nil, err
	}
	return parseShards(v, dial)
}

// parseShards parses a reply to NAMESPACE SHARDS.
func parseShards(v any, dial func(context.Context) (*Conn, error)) (shards []Shard, err error) {
	next := int64(0)
	for _, one := range listOf(v) {
		row := listOf(one)
		if len(row) < 3 || row[1] != next {
			break
		}
		id, _ := row[0].(int64)
		last, _ := row[2].(int64)
		shards, next = append(shards, Shard{hashslot.Range{First: int(next), Last: int(last)}, pinningDialer(dial, id)}), last+1
	}
	if next != hashslot.Count {
		return nil, fmt.Errorf("%w: the reply to NAMESPACE SHARDS has no shard for slot %d", respclient.ErrProtocol, next)
	}
	return shards, nil
}

func pinningDialer(dial func(context.Context) (*Conn, error), shard int64) func(context.Context) (*Conn, error) {
	return func(ctx context.Context) (*Conn, error) {
		c, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		if _, err := c.Do(ctx, "NAMESPACE", "PIN", strconv.FormatInt(shard, 10)); err != nil {
			_ = c.Close()
			return nil, err
		}
		return c, nil
	}
}

// findShards creates the writers, unless an earlier call has. The shards can't change while the namespace is importing.
func (t *Target) findShards(ctx context.Context) error {
	retry := Retry{Peer: "Atoll", Log: t.Log, Patience: t.Patience}
	for reached := false; !t.probed; {
		c, err := t.Dial(ctx)
		if err == nil {
			reached, err = true, t.createWriters(ctx, c)
			_ = c.Close()
		} else if !reached && !busy(err) {
			err = Unreachable(retry.Peer, err)
		}
		if t.probed = err == nil; !t.probed {
			if err := retry.Wait(ctx, t.explainConnectionLimit(err)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *Target) createWriters(ctx context.Context, c *Conn) error {
	shards, err := askForShards(ctx, c, func(ctx context.Context) (*Conn, error) { return t.Dial(ctx) })
	if err != nil {
		return err
	}
	if t.writers = nil; len(shards) > 1 {
		t.keys = commandkeys.NewTable()
	}
	for _, s := range shards {
		if t.slots == nil || slices.ContainsFunc(t.slots, s.Slots.Overlaps) {
			t.writers = append(t.writers, &shardWriter{Shard: s, target: t})
		}
	}
	t.format, err = FormatVersion(ctx, c)
	return err
}

// Shards returns the shards that an open Target writes to.
func (t *Target) Shards() (shards []Shard) {
	for _, w := range t.writers {
		shards = append(shards, w.Shard)
	}
	return shards
}

// sharded reports whether the namespace is known to have several shards.
func (t *Target) sharded() bool { return t.keys != nil }

// explainConnectionLimit replaces a refusal by the connection limit if the import's own connections may be the cause. The result
// is not a ReplyError, so Retry gives up on it when its patience ends. Other errors are returned unchanged.
func (t *Target) explainConnectionLimit(err error) error {
	switch {
	case !isReply(err, "LIMIT connections"):
	case t.sourceRanges > 0: // The number of shards is unknown if the other targets have taken all connections.
		return fmt.Errorf("the import needs up to %d connections, plus two for each shard of the namespace (%s)", t.sourceRanges, err.Error())
	case t.sharded():
		return fmt.Errorf("the import needs %d connections, one for each shard (%s)", len(t.writers), err.Error())
	}
	return err
}

// firstWriter returns the writer whose position stores the source's notes. A Target takes notes even if it is never opened.
func (t *Target) firstWriter() *shardWriter {
	if len(t.writers) == 0 {
		t.writers = []*shardWriter{{target: t}}
	}
	return t.writers[0]
}

func writersOf(targets []*Target) (all []*shardWriter) {
	for _, t := range targets {
		all = append(all, t.writers...)
	}
	return all
}

func (t *Target) eachWriter(ctx context.Context, fn func(*shardWriter, context.Context) error) error {
	for _, w := range t.writers {
		if err := fn(w, ctx); err != nil {
			return err
		}
	}
	return nil
}

// writerIndex returns the index of the writer for a key.
func (t *Target) writerIndex(key []byte) (int, error) {
	if !t.sharded() {
		return 0, nil
	}
	slot := hashslot.Of(key)
	i := sort.Search(len(t.writers), func(i int) bool { return t.writers[i].Slots.Last >= slot })
	if i == len(t.writers) || !t.writers[i].Slots.Contains(slot) {
		return 0, fmt.Errorf("%w: the key %.100q comes from a node that doesn't own its slot: %w", errCommand, key, ErrSlotsMigrating)
	}
	return i, nil
}

// divide calls send with each shard's part of a transaction. It sends nothing if a command can't be divided.
func (t *Target) divide(commands []Command, send func(*shardWriter, []Command) error) error {
	if !t.sharded() {
		return send(t.writers[0], commands)
	}
	parts := make(map[int][]Command)
	for _, c := range commands {
		if err := t.addToParts(parts, c); err != nil {
			return err
		}
	}
	for i, part := range parts {
		if err := send(t.writers[i], part); err != nil {
			return err
		}
	}
	return nil
}

// addToParts adds a command, or its parts, to the lists of commands by the index of their writer.
func (t *Target) addToParts(parts map[int][]Command, c Command) error {
	const advice = "import into a namespace with one shard, and reshard that afterwards"
	name := nameOf(c.Args)
	keys, width := t.keys.Find(name, c.Args)
	divided := make(map[int][][]byte)
	for _, at := range keys {
		switch i, err := t.writerIndex(c.Args[at]); {
		case err != nil:
			return err
		case width > 0 && divided[i] == nil:
			divided[i] = slices.Concat(c.Args[:1], c.Args[at:at+width])
		case width > 0:
			divided[i] = append(divided[i], c.Args[at:at+width]...)
		default:
			if divided[i] = c.Args; len(divided) > 1 {
				return fmt.Errorf("%w: %s has keys of several shards, %.100q and %.100q: give them one hash tag and start over with --replace, or %s",
					errCommand, name, c.Args[keys[0]], c.Args[at], advice)
			}
		}
	}
	switch {
	case len(keys) > 0:
	case name == "FLUSHALL", name == "FLUSHDB", name == "SWAPDB", name == "FUNCTION":
		for i := range t.writers {
			divided[i] = c.Args
		}
	case commandkeys.IsScript(name):
		return fmt.Errorf("%w: %s declares no key, so its shard is unknown: %s", errCommand, name, advice)
	default: // The command is unknown or malformed, which the node will say.
		divided[0] = c.Args
	}
	for i, args := range divided {
		parts[i] = append(parts[i], Command{c.DB, args})
	}
	return nil
}
