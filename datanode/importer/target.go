package importer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer/internal/commandkeys"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Target is one namespace that data is imported into. It is not safe for concurrent use.
//
// The data of one Load or Apply call is called a unit. A unit is applied exactly once. It is also applied atomically,
// unless it is several MiB large and must be sent in pieces. Units are sent in batches of about 64 KiB, and several
// batches are in flight at a time, so a unit's error may be returned by a later call. Flush waits for all batches.
//
// In a sharded namespace, all of this holds for each shard, which has its own connection and position.
type Target struct {
	Config
	writers []*shardWriter    // In the order of their slots.
	slots   []hashslot.Range  // If set, the source has no other slots, and the other shards get no writer.
	keys    commandkeys.Table // Nil unless the namespace is sharded.
	share   string            // A digest of the settings that determine which source data this target receives.
	probed  bool              // The shards and the format version are known.
	format  uint64            // The format version of the cluster.
	// sourceRanges is the number of slot ranges of a Redis Cluster whose primaries have one Target each, and otherwise 0.
	sourceRanges int
	// preparingIndexes is set during PrepareIndexes.
	preparingIndexes bool
	// Done counts what the node has applied since Open.
	Done Counts
}

// Config configures a Target.
type Config struct {
	// Dial connects to any data node, and authenticates with a token that may write to the namespace.
	Dial func(context.Context) (*Conn, error)
	// ReaderDial, if set, takes the place of Dial for a comparison. Its token only needs to read.
	ReaderDial func(context.Context) (*Conn, error)
	// Name distinguishes concurrent imports into one namespace, such as those from the shards of a Redis Cluster. It
	// has 1 to 128 bytes.
	Name string
	// Replace lets Load overwrite existing keys. Otherwise the node rejects them. With Replace, a key whose value is
	// rejected and skipped is deleted.
	Replace bool
	// Refused is called for each value or command that the node rejects, and returns true to skip that item. If Refused
	// is nil or returns false, the import stops.
	Refused func(*Refusal) bool
	// Check, if set, is called when the node has all data, before the namespace becomes writable for clients. An error
	// leaves the import unfinished.
	Check func(context.Context) error
	// Patience is how long the node may be unreachable. 0 means one minute. It doesn't cover an open connection that
	// stays silent, for which Dial must set its own timeout.
	Patience time.Duration
	Log      *slog.Logger
}

// DialReader opens a connection for a comparison, which reads all keys of the namespace.
func (c *Config) DialReader(ctx context.Context) (*Conn, error) {
	if c.ReaderDial != nil {
		return c.ReaderDial(ctx)
	}
	return c.Dial(ctx)
}

// Counts holds the amounts that were imported.
type Counts struct{ Keys, Commands, Bytes int64 }

// Value is a key and its value in RDB encoding.
type Value struct {
	DB       int // 0 to 15
	Key      []byte
	ExpireMS int64 // Unix milliseconds; 0: none
	Valkey   bool  // Form is a Valkey RDB type. From 22 on, these differ from Redis' types.
	Form     byte
	Body     []byte
}

// Command is a command from the source. Its expiries must be absolute.
type Command struct {
	DB   int
	Args [][]byte
}

// Refusal is the error for a value or transaction that the node rejected. No part of it was written.
type Refusal struct {
	Key     string // The key, if a value was rejected.
	Command string // The name and first argument, if a command was rejected.
	Text    string // The node's error message.

	keys *[]string // A pointer, so that Refusal stays comparable.
}

// Keys returns the keys that a rejected command writes. If the command is skipped, they are deleted and counted as left
// out. There are none if that wouldn't make up for the command, or if Config.Refused is nil.
func (r *Refusal) Keys() []string {
	if r.keys == nil {
		return nil
	}
	return *r.keys
}

func (r *Refusal) Error() string {
	if len(r.Keys()) > 0 && !strings.HasSuffix(r.Command, " "+r.Keys()[0]) {
		return fmt.Sprintf("the command %q for the key %.100q was refused: %s", r.Command, r.Keys()[0], r.Text)
	}
	if r.Command != "" {
		return fmt.Sprintf("the command %q was refused: %s", r.Command, r.Text)
	}
	return fmt.Sprintf("the key %q was refused: %s", r.Key, r.Text)
}

// ErrElsewhere means that the position on the node is not the expected one.
var ErrElsewhere = errors.New("the import's position has changed unexpectedly: either a failover lost its last writes (repeat the command to import them again), " +
	"or another process has continued or ended the import")

// ErrEntry means that the namespace permanently refuses the login. Dial returns it.
var ErrEntry = errors.New("can't log in to the destination namespace")

// Open connects, reads the import's stored position, and fences off earlier importers. If this first connection fails,
// Open fails. Later connections are retried.
//
// Batches of a killed importer may still be in a socket buffer, or be held by a replica for the next primary. The node
// only executes a batch that starts at the stored position. Open therefore adds a random fencing token to that
// position, and to all later positions. From then on the node rejects the batches of earlier importers, even after a
// restart or a failover.
func (t *Target) Open(ctx context.Context) error {
	if err := t.findShards(ctx); err != nil {
		return err
	}
	if err := t.eachWriter(ctx, (*shardWriter).attach); err != nil {
		return err
	}
	_, begun := t.ResumePoint()
	for _, w := range t.writers {
		w.absent = begun && !w.begun
	}
	return nil
}

// Close closes the connections. Data that the nodes haven't acknowledged may be lost.
func (t *Target) Close() {
	for _, w := range t.writers {
		w.close()
	}
}

// ResumePoint returns the last mark (the source's resume point) that an earlier run stored. The source resumes there, and the
// Target skips the values and commands that the node already has.
//
// If the shards have different marks, mark is empty. The source must then call Begin, and may derive its mark from ResumePoints.
func (t *Target) ResumePoint() (mark string, begun bool) {
	for _, w := range t.writers {
		if w.begun && begun && w.given.mark != mark {
			return "", true
		}
		if w.begun {
			mark, begun = w.given.mark, true
		}
	}
	return mark, begun
}

// ResumePoints returns the last mark of each shard. It is empty for a shard in which the import has not begun, or has ended.
func (t *Target) ResumePoints() (marks []string) {
	for _, w := range t.writers {
		marks = append(marks, w.given.mark)
	}
	return marks
}

// Mode says who else may write to the namespace during an import.
type Mode int

// The modes of Target.Begin.
const (
	// Among lets the namespace's clients keep writing.
	Among Mode = iota
	// Hold makes the import the namespace's only writer until End. The namespace must be empty, unless Replace is set,
	// which empties it. Whatever an earlier attempt has left is deleted.
	Hold
	// Beside adds this import to a namespace that is already read-only for an import in the Hold mode. It deletes no
	// data.
	Beside
)

// compareAdvice is for an import that may have ended in some shards. The others may have lost writes in a failover, which
// "atoll ns end-import" would accept without notice.
const compareAdvice = "start over with --replace, or compare with the source (--verify, for a server) and run atoll ns end-import NAME only if nothing differs"

// Begin starts or restarts an import. mark is the source's initial resume point.
//
// If Open found no stored position, it could not fence off earlier importers, so a delayed Begin from one of them may
// have arrived since. In the Hold mode that is harmless, because the namespace is emptied. The other modes return
// ErrElsewhere, since the caller may have derived mark from the outdated position.
func (t *Target) Begin(ctx context.Context, mode Mode, mark string) error {
	// A shard without this import may refuse it because it has keys. Those shards come first, so that nothing is deleted in that case.
	var added, restarted []*shardWriter
	for _, w := range t.writers {
		if w.begun {
			restarted = append(restarted, w)
		} else {
			added = append(added, w)
		}
	}
	for i, w := range slices.Concat(added, restarted) {
		err := w.begin(ctx, mode, mark)
		if Refused(err) && i < len(added) && !t.Replace {
			for _, earlier := range added[:i] {
				err = errors.Join(err, earlier.end(ctx))
			}
			if len(restarted) > 0 {
				return fmt.Errorf("an earlier import is unfinished in only some shards: %s (%w)", compareAdvice, err)
			}
		}
		if err != nil && i > 0 && mode == Hold && t.Replace {
			return fmt.Errorf("%d of %d shards are already emptied and refuse writes: fix the cause and repeat the command, "+
				"or run atoll ns end-import NAME and get the deleted keys back with atoll ns restore (the next shard failed: %w)", i, len(t.writers), err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// LateMax is how many delayed requests from a closed connection can still change the stored position.
const LateMax = batchesMax + 1

// End deletes the stored position, and makes the namespace writable for clients again. It returns ErrElsewhere if the
// node lacks any of the imported data.
func (t *Target) End(ctx context.Context) error { return endAll(ctx, []*Target{t}) }

// endAll ends several imports. It first checks that the node has all data of each, because an import that has ended
// can't be resumed with the others.
func endAll(ctx context.Context, targets []*Target) error {
	writers := slices.DeleteFunc(writersOf(targets), func(w *shardWriter) bool { return w.absent })
	for _, w := range writers {
		if err := w.checkPosition(ctx); err != nil {
			return err
		}
	}
	for _, t := range targets {
		if t.Check != nil {
			if err := t.Check(ctx); err != nil {
				return err
			}
		}
	}
	for i, w := range writers {
		switch err := w.end(ctx); {
		case err == nil:
		case i == 0:
			return err
		case errors.Is(err, ErrElsewhere):
			return fmt.Errorf("imported writes were lost, unless another process has taken over the import. It has already ended in some shards or namespaces, "+
				"so start over with --replace (%w)", err)
		default:
			return fmt.Errorf("some shards or namespaces still refuse writes, and a failover may have lost some of their data: %s (%w)", compareAdvice, err)
		}
	}
	return nil
}

// SetResumePoint records a new mark: a point in the source, after all data passed so far, from which the import can resume.
func (t *Target) SetResumePoint(ctx context.Context, mark string) error {
	return t.eachWriter(ctx, func(w *shardWriter, ctx context.Context) error { return w.advanceTo(ctx, mark) })
}

// Load imports a value. It doesn't retain v.
func (t *Target) Load(ctx context.Context, v *Value) error {
	i, err := t.writerIndex(v.Key)
	if err != nil {
		return err
	}
	return t.writers[i].load(ctx, v)
}

// Apply imports commands as one transaction in each shard. Set lenient if some of the commands may have failed at the source. A
// command that fails is then reported as left out, and the import continues.
func (t *Target) Apply(ctx context.Context, lenient bool, commands ...Command) error {
	return t.ApplyWithResumePoint(ctx, "", lenient, commands...)
}

// ApplyWithResumePoint is like Apply, but also records mark as the source's resume point in the shards that get commands. An empty mark is
// ignored.
func (t *Target) ApplyWithResumePoint(ctx context.Context, mark string, lenient bool, commands ...Command) error {
	return t.divide(commands, func(w *shardWriter, part []Command) error { return w.apply(ctx, mark, lenient, part...) })
}

// Flush sends all buffered data and the current position, and waits until the nodes have applied them.
func (t *Target) Flush(ctx context.Context) error {
	if err := t.eachWriter(ctx, (*shardWriter).sendAll); err != nil { // The shards then work in parallel.
		return err
	}
	return t.eachWriter(ctx, (*shardWriter).flush)
}
