package importer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"
)

// Target is one namespace that data is imported into. It is not safe for concurrent use.
//
// The data of one Load or Apply call is called a unit. A unit is applied exactly once. It is also applied atomically,
// unless it is several MiB large and must be sent in pieces. Units are sent in batches of about 64 KiB, and several
// batches are in flight at a time, so a unit's error may be returned by a later call. Flush waits for all batches.
type Target struct {
	Config
	conn      *Conn
	share     string   // A digest of the settings that determine which source data this target receives.
	begun     bool     // The node has a stored position for this import.
	stored    string   // The position that is stored on the node.
	given     position // The position after the last value or command that was added to a batch.
	skip      int      // After a resume, the number of Load and Apply calls to skip because the node already has their data.
	skipNotes int      // After a resume, the number of Note calls to skip because the report already counts them.
	open      *batch
	sent      []*batch // Batches without a reply, oldest first.
	written   int      // How many batches of sent were written to the current connection.
	retry     Retry
	splitting bool // the batches are pieces of one value
	reached   bool // a connection has succeeded
	probed    bool // modules is known
	modules   bool // See SupportsModuleTypes.
	// Done counts what the node has applied since Open.
	Done Counts
}

// Config configures a Target.
type Config struct {
	// Dial connects to any data node, and authenticates with a token that may write to the namespace.
	Dial func(context.Context) (*Conn, error)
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
	err := t.fenceEarlierImporters(ctx)
	// Retry if a delayed batch of an earlier importer moved the position before the fencing token was stored.
	for late := 0; late < LateMax && errors.Is(err, ErrElsewhere); late++ {
		err = t.fenceEarlierImporters(ctx)
	}
	return err
}

// fenceLength is the length of a fencing token in characters. Each character has five random bits.
const fenceLength = 10

func (t *Target) fenceEarlierImporters(ctx context.Context) error {
	t.Close()
	t.retry.Reset()
	t.open, t.sent = nil, nil
	if err := t.reconnect(ctx, nil); err != nil {
		return err
	}
	at := parsePosition(t.stored)
	at.fence = rand.Text()[:fenceLength]
	if t.begun {
		fenced := at.String()
		if err := t.callWithRetry(ctx, []string{"IMPORT", "APPLY", t.Name, t.stored, fenced, "STRICT"}, func() bool { return t.stored == fenced }); err != nil {
			return err
		}
		t.stored = fenced
	}
	t.skip, t.skipNotes, at.units = at.units, at.notes, 0
	t.given = at
	return nil
}

// Close closes the connection. Data that the node hasn't acknowledged may be lost.
func (t *Target) Close() {
	if t.conn != nil {
		_ = t.conn.Close()
		t.conn, t.written = nil, 0
	}
}

// ResumePoint returns the last mark (the source's resume point) that an earlier run stored. The source resumes there, and the
// Target skips the values and commands that the node already has.
func (t *Target) ResumePoint() (mark string, begun bool) { return t.given.mark, t.begun }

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

// Begin starts or restarts an import. mark is the source's initial resume point.
//
// If Open found no stored position, it could not fence off earlier importers, so a delayed Begin from one of them may
// have arrived since. In the Hold mode that is harmless, because the namespace is emptied. The other modes return
// ErrElsewhere, since the caller may have derived mark from the outdated position.
func (t *Target) Begin(ctx context.Context, mode Mode, mark string) error {
	err := t.begin(ctx, mode, mark)
	for late := 0; late < LateMax && mode == Hold && errors.Is(err, ErrElsewhere); late++ {
		if err = t.Open(ctx); err == nil {
			err = t.begin(ctx, mode, mark)
		}
	}
	return err
}

// LateMax is how many delayed requests from a closed connection can still change the stored position.
const LateMax = batchesMax + 1

func (t *Target) begin(ctx context.Context, mode Mode, mark string) error {
	to := position{fence: t.given.fence, mark: mark}
	if mode != Hold { // The existing data is kept, so keep its report too.
		to.report = parsePosition(t.stored).report
	}
	position := to.String()
	args := []string{"IMPORT", "BEGIN", t.Name, t.stored, position}
	switch mode {
	case Hold:
		args = append(args, "HOLD")
	case Beside:
		args = append(args, "BESIDE")
	}
	if t.Replace {
		args = append(args, "REPLACE")
	}
	if err := t.callWithRetry(ctx, args, func() bool { return t.begun && t.stored == position }); err != nil {
		return err
	}
	t.begun, t.stored, t.given, t.skip, t.skipNotes, t.open, t.sent = true, position, to, 0, 0, nil, nil
	return nil
}

// End deletes the stored position, and makes the namespace writable for clients again. It returns ErrElsewhere if the
// node lacks any of the imported data.
func (t *Target) End(ctx context.Context) error { return endAll(ctx, []*Target{t}) }

// endAll ends several imports. It first checks that the node has all data of each, because an import that has ended
// can't be resumed with the others.
func endAll(ctx context.Context, targets []*Target) error {
	for _, t := range targets {
		if err := t.checkPosition(ctx); err != nil {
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
	for _, t := range targets {
		if err := t.callWithRetry(ctx, []string{"IMPORT", "END", t.Name, t.stored}, func() bool { return !t.begun }); err != nil {
			return err
		}
	}
	return nil
}

// checkPosition checks that the node is at the expected position. It is like Flush, but sends at least one batch, which a
// node at another position rejects. IMPORT END alone can't check this: after a reconnect, an import that was lost
// entirely in a failover looks the same as an import that has ended.
func (t *Target) checkPosition(ctx context.Context) error {
	if t.open == nil {
		t.open = &batch{kind: apply, from: t.lastPosition(), to: t.given}
	}
	return t.Flush(ctx)
}

// callWithRetry sends a command, and retries until the node replies. If it is unknown whether the command ran, the callback done
// decides that from the import's state.
func (t *Target) callWithRetry(ctx context.Context, args []string, done func() bool) error {
	for {
		_, err := t.conn.Do(ctx, args...)
		if err == nil {
			t.retry.Reset()
			return nil
		}
		if isReply(err, codeMoved) {
			return ErrElsewhere
		}
		if err := t.reconnect(ctx, err); err != nil || done() {
			return err
		}
	}
}

// SetResumePoint records a new mark: a point in the source, after all data passed so far, from which the import can resume.
func (t *Target) SetResumePoint(ctx context.Context, mark string) error {
	if mark == t.given.mark && t.given.units == 0 && t.given.notes == 0 { // Nothing has happened since this mark.
		return nil
	}
	if t.skip > 0 {
		return fmt.Errorf("the source has %d fewer values or transactions after the resume point %q than in the earlier run", t.skip, t.given.mark)
	}
	if t.setResumePoint(mark); t.open != nil {
		t.open.to = t.given
		return t.sendIfFull(ctx)
	}
	return nil
}

// setResumePoint sets a new mark (the source's resume point), and resets the counters that are relative to the mark.
func (t *Target) setResumePoint(mark string) {
	// In the middle of a split value or transaction, keep the note counters, since the source will repeat that item.
	if t.given.mark, t.given.units = mark, 0; t.given.pieces == 0 {
		t.given.notes, t.skipNotes = 0, 0
	}
}

// Load imports a value. It doesn't retain v.
func (t *Target) Load(ctx context.Context, v *Value) error {
	if t.skipIfImported() {
		return nil
	}
	kind := loadRedis
	if v.Valkey {
		kind = loadValkey
	}
	if d, large := v.parseIfLarge(); large {
		return t.loadInPieces(ctx, kind, v, d)
	}
	b, err := t.currentBatch(ctx, kind)
	if err != nil {
		return err
	}
	b.addValue(v)
	return t.finishItem(ctx, b)
}

// Apply imports commands as one transaction. Set lenient if some of the commands may have failed at the source. A
// command that fails is then reported as left out, and the import continues.
func (t *Target) Apply(ctx context.Context, lenient bool, commands ...Command) error {
	return t.ApplyWithResumePoint(ctx, "", lenient, commands...)
}

// ApplyWithResumePoint is like Apply, but also records mark as the source's resume point after the commands. An empty mark is
// ignored.
func (t *Target) ApplyWithResumePoint(ctx context.Context, mark string, lenient bool, commands ...Command) error {
	if t.skipIfImported() {
		return nil
	}
	kind := apply
	if lenient {
		kind = applyLenient
	}
	if t.given.pieces > 0 || len(commands) > 1 && encodedSize(commands) > transactionBytes {
		var err error
		if commands, err = t.applyInPieces(ctx, kind, commands); err != nil {
			return err
		}
	}
	b, err := t.currentBatch(ctx, kind)
	if err != nil {
		return err
	}
	for i := range commands {
		b.addCommand(&commands[i])
	}
	if mark != "" {
		t.given.pieces = 0
		t.setResumePoint(mark)
		t.given.units = -1
	}
	return t.finishItem(ctx, b)
}

// skipIfImported reports whether the node already has the next value or transaction from an earlier run. If so, it advances
// the position past that item.
func (t *Target) skipIfImported() bool {
	if t.skip == 0 {
		return false
	}
	t.skip--
	t.given.units++
	return true
}

// currentBatch returns the batch that is being filled. A batch holds items of only one kind, so a batch of another kind is
// sent first.
func (t *Target) currentBatch(ctx context.Context, kind batchKind) (*batch, error) {
	if t.open != nil && t.open.kind != kind {
		if err := t.sendOpenBatch(ctx); err != nil {
			return nil, err
		}
	}
	if t.open == nil {
		t.open = &batch{kind: kind, from: t.lastPosition()}
	}
	return t.open, nil
}

func (t *Target) finishItem(ctx context.Context, b *batch) error {
	t.given.units++
	t.given.pieces, t.given.of = 0, 0
	b.to = t.given
	return t.sendIfFull(ctx)
}

const (
	batchBytes = 64 << 10 // Small, because the namespace's other clients wait while a batch executes.
	batchesMax = 8        // maximum batches in flight
)

func (t *Target) sendIfFull(ctx context.Context) error {
	if len(t.open.body) < batchBytes {
		return nil
	}
	return t.sendOpenBatch(ctx)
}

// Flush sends all buffered data and the current position, and waits until the node has applied them.
func (t *Target) Flush(ctx context.Context) error {
	if t.open == nil && t.given.String() != t.lastPosition() {
		t.open = &batch{kind: apply, from: t.lastPosition()} // An empty batch only advances the position.
	}
	if t.open != nil {
		t.open.to = t.given // Include what was added to the report since the last value or command.
		if err := t.sendOpenBatch(ctx); err != nil {
			return err
		}
	}
	return t.drain(ctx, 0)
}

// lastPosition returns the position after the last batch.
func (t *Target) lastPosition() string {
	if n := len(t.sent); n > 0 {
		return t.sent[n-1].to.String()
	}
	return t.stored
}
