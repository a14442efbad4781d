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
// Each Load and each Apply is a unit. A unit is applied exactly once, and atomically unless it has several MiB (see
// large_values.go). Units are sent in batches of about 64 KiB, several of which are in flight at a time, so an error
// may be returned by a later call. Flush waits for all of them.
type Target struct {
	Config
	conn      *Conn
	share     string   // A digest of the part of the source that the target gets. See Routes.divide.
	begun     bool     // the node knows the import
	stored    string   // its position there
	given     position // The position after the last unit that was added to a batch.
	skip      int      // The number of units after the mark that the node already has.
	skipNotes int      // likewise, the notes that its position counts already
	open      *batch
	sent      []*batch // without an answer, oldest first
	written   int      // of sent, on this connection
	retry     Retry
	splitting bool // the batches are pieces of one value
	reached   bool // a connection has succeeded
	// Done counts what the node has, since Open.
	Done Counts
}

// Config configures a Target.
type Config struct {
	// Dial connects to any node, logged in by a token of the namespace that may write.
	Dial func(context.Context) (*Conn, error)
	// Name tells several imports into one namespace apart: those from the shards of a cluster. It has 1 to 128 bytes.
	Name string
	// Replace has Load replace keys that exist; else they are refused.
	Replace bool
	// Refused is asked about a value or command that the node refuses; true leaves it out. nil: the import stops.
	Refused func(*Refusal) bool
	// Check, if set, is called when the node has everything, before the namespace opens. Its error leaves the import unfinished.
	Check func(context.Context) error
	// Patience is how long the node may be unreachable; 0: the constant Patience. Dial limits the silence of its connections itself.
	Patience time.Duration
	Log      *slog.Logger
}

// Counts are what was imported.
type Counts struct{ Keys, Commands, Bytes int64 }

// Value is a key and its value in RDB encoding.
type Value struct {
	DB       int // 0 to 15
	Key      []byte
	ExpireMS int64 // Unix milliseconds; 0: none
	Valkey   bool  // the form is one of Valkey's, which differ from Redis' from 22 on
	Form     byte
	Body     []byte
}

// Command is a command from the source. Its expiries must be absolute.
type Command struct {
	DB   int
	Args [][]byte
}

// Refusal is the reason why the node rejected a unit. Nothing of the unit was written.
type Refusal struct {
	Key     string // of a value
	Command string // the name of a command, and its first argument
	Text    string // the node's
}

func (r *Refusal) Error() string {
	if r.Command != "" {
		return fmt.Sprintf("the command %q was refused: %s", r.Command, r.Text)
	}
	return fmt.Sprintf("the key %q was refused: %s", r.Key, r.Text)
}

// ErrElsewhere means that the position on the node is not the expected one.
var ErrElsewhere = errors.New("a failover has lost the import's last writes, which the same command brings again, or somebody else has gone on with the import or ended it")

// ErrEntry means that the namespace permanently refuses the login. Dial returns it.
var ErrEntry = errors.New("the namespace can't be entered")

// Open connects, learns how far the import is, and fences off earlier importers. The first connection must succeed; later ones are retried by all
// methods, as Retry says.
//
// Batches of an importer that was killed may still be in a socket, or held by a replica for the next primary. The node executes a batch only at the
// position that the batch starts from, so Open adds a random fence to the stored position, and every later position has it too. From then on the node
// refuses what earlier importers have sent, also after a restart or a failover.
func (t *Target) Open(ctx context.Context) error {
	err := t.takeOver(ctx)
	// An earlier importer's batch arrived before the fence.
	for late := 0; late < LateMax && errors.Is(err, ErrElsewhere); late++ {
		err = t.takeOver(ctx)
	}
	return err
}

// fenceLength is in characters, of five random bits each.
const fenceLength = 10

func (t *Target) takeOver(ctx context.Context) error {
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
		if _, err := t.ask(ctx, []string{"IMPORT", "APPLY", t.Name, t.stored, fenced, "STRICT"}, func() bool { return t.stored == fenced }); err != nil {
			return err
		}
		t.stored = fenced
	}
	t.skip, t.skipNotes, at.units = at.units, at.notes, 0
	t.given = at
	return nil
}

// Close closes the connection. Units that the node hasn't confirmed may be lost.
func (t *Target) Close() {
	if t.conn != nil {
		_ = t.conn.Close()
		t.conn, t.written = nil, 0
	}
}

// Mark returns the last mark of an import that was begun earlier. The source resumes there, and the Target skips the
// units that the node already has.
func (t *Target) Mark() (mark string, begun bool) { return t.given.mark, t.begun }

// Mode says who else may write to the namespace during an import.
type Mode int

// The modes.
const (
	// Among lets the namespace's clients keep writing.
	Among Mode = iota
	// Hold makes the import the namespace's only writer until End. The namespace must be empty, unless Replace is set,
	// which empties it. Whatever an earlier attempt has left is deleted.
	Hold
	// Beside joins another import that holds the namespace.
	Beside
)

// Begin begins an import at a mark, or anew. If Open found no import, it had no position to fence, and an earlier importer's own Begin
// may have arrived since. Hold empties the namespace, so that this doesn't matter. The other modes return ErrElsewhere, since their mark may rest on that position.
func (t *Target) Begin(ctx context.Context, mode Mode, mark string) error {
	err := t.begin(ctx, mode, mark)
	for late := 0; late < LateMax && mode == Hold && errors.Is(err, ErrElsewhere); late++ {
		if err = t.Open(ctx); err == nil {
			err = t.begin(ctx, mode, mark)
		}
	}
	return err
}

// LateMax is the number of times that the batches of a closed connection can still change the position.
const LateMax = batchesMax + 1

func (t *Target) begin(ctx context.Context, mode Mode, mark string) error {
	to := position{fence: t.given.fence, mark: mark}
	if mode != Hold { // the data stays, and so does the report about it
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
	if _, err := t.ask(ctx, args, func() bool { return t.begun && t.stored == position }); err != nil {
		return err
	}
	t.begun, t.stored, t.given, t.skip, t.skipNotes, t.open, t.sent = true, position, to, 0, 0, nil, nil
	return nil
}

// End deletes the position, and opens a held namespace to its clients. It returns ErrElsewhere if the node lacks any
// unit.
func (t *Target) End(ctx context.Context) error { return endAll(ctx, []*Target{t}) }

// endAll ends several imports. It confirms all positions first, since an import that has ended can't go on with the others.
func endAll(ctx context.Context, targets []*Target) error {
	for _, t := range targets {
		if err := t.confirm(ctx); err != nil {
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
		if _, err := t.ask(ctx, []string{"IMPORT", "END", t.Name, t.stored}, func() bool { return !t.begun }); err != nil {
			return err
		}
	}
	return nil
}

// confirm is Flush with at least one batch, which a node at another position refuses. END alone isn't enough: on a new connection, an import that a
// failover has lost as a whole looks like one that has ended.
func (t *Target) confirm(ctx context.Context) error {
	if t.open == nil {
		t.open = &batch{kind: apply, from: t.last(), to: t.given}
	}
	return t.Flush(ctx)
}

// ask sends a command until it is answered. If it is unknown whether the command ran, done decides that from the
// import's state.
func (t *Target) ask(ctx context.Context, args []string, done func() bool) (any, error) {
	for {
		v, err := t.conn.Do(ctx, args...)
		if err != nil && strings.HasPrefix(err.Error(), codeMoved) {
			return nil, ErrElsewhere
		}
		if err == nil {
			t.retry.Reset()
			return v, nil
		}
		if err := t.reconnect(ctx, err); err != nil {
			return nil, err
		}
		if done() {
			return nil, nil
		}
	}
}

// Reached records that the units so far lead to a mark from which the source can resume.
func (t *Target) Reached(ctx context.Context, mark string) error {
	if mark == t.given.mark && t.given.units == 0 && t.given.notes == 0 { // where it was begun
		return nil
	}
	if t.skip > 0 {
		return fmt.Errorf("the source gives %d units fewer than before behind its mark %q", t.skip, t.given.mark)
	}
	if t.moveTo(mark); t.open != nil {
		t.open.to = t.given
		return t.sendIfFull(ctx)
	}
	return nil
}

// moveTo begins to count units and notes at another mark.
func (t *Target) moveTo(mark string) {
	if t.given.mark, t.given.units = mark, 0; t.given.pieces == 0 { // else the notes belong to the unit that is still to be repeated
		t.given.notes, t.skipNotes = 0, 0
	}
}

// Load imports a value. It doesn't retain v.
func (t *Target) Load(ctx context.Context, v *Value) error {
	if t.skipUnit() {
		return nil
	}
	kind := loadRedis
	if v.Valkey {
		kind = loadValkey
	}
	if d, large := v.large(); large {
		return t.loadInPieces(ctx, kind, v, d)
	}
	b, err := t.batch(ctx, kind)
	if err != nil {
		return err
	}
	b.addValue(v)
	return t.endUnit(ctx, b)
}

// Apply imports commands as one unit. Set lenient if the source may have sent commands that failed there. A command
// that fails is then counted as left out, and the import continues.
func (t *Target) Apply(ctx context.Context, lenient bool, commands ...Command) error {
	return t.ApplyTo(ctx, "", lenient, commands...)
}

// ApplyTo is Apply for commands that lead to a mark, unless that is empty.
func (t *Target) ApplyTo(ctx context.Context, mark string, lenient bool, commands ...Command) error {
	if t.skipUnit() {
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
	b, err := t.batch(ctx, kind)
	if err != nil {
		return err
	}
	for i := range commands {
		b.addCommand(&commands[i])
	}
	if mark != "" {
		t.given.pieces = 0
		t.moveTo(mark)
		t.given.units = -1
	}
	return t.endUnit(ctx, b)
}

// skipUnit reports whether the node already has the next unit, and counts it if so.
func (t *Target) skipUnit() bool {
	if t.skip == 0 {
		return false
	}
	t.skip--
	t.given.units++
	return true
}

// batch returns the open batch, which is of one kind.
func (t *Target) batch(ctx context.Context, kind batchKind) (*batch, error) {
	if t.open != nil && t.open.kind != kind {
		if err := t.send(ctx); err != nil {
			return nil, err
		}
	}
	if t.open == nil {
		t.open = &batch{kind: kind, from: t.last()}
	}
	return t.open, nil
}

func (t *Target) endUnit(ctx context.Context, b *batch) error {
	t.given.units++
	t.given.pieces, t.given.of = 0, 0
	b.to = t.given
	return t.sendIfFull(ctx)
}

const (
	batchBytes = 64 << 10 // other clients of the namespace wait while one is executed
	batchesMax = 8        // under way at a time
)

func (t *Target) sendIfFull(ctx context.Context) error {
	if len(t.open.body) < batchBytes {
		return nil
	}
	return t.send(ctx)
}

// Flush sends all that was given, with the last mark, and waits until the node has it.
func (t *Target) Flush(ctx context.Context) error {
	if t.open == nil && t.given.String() != t.last() {
		t.open = &batch{kind: apply, from: t.last()} // of no commands
	}
	if t.open != nil {
		t.open.to = t.given // with the notes since the last unit
		if err := t.send(ctx); err != nil {
			return err
		}
	}
	return t.drain(ctx, 0)
}

// last returns the position after the last batch.
func (t *Target) last() string {
	if n := len(t.sent); n > 0 {
		return t.sent[n-1].to.String()
	}
	return t.stored
}
