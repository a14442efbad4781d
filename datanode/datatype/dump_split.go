package datatype

import (
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// A value that is too large for one command is imported as ordinary commands, much as Redis rewrites an append-only file. Each of them needs little
// memory on the node and makes a small log entry, so the size of a value is bounded by the disk alone.

const (
	// splitAbove is the size of the largest dump that is loaded by one command. Even at the highest compression ratio,
	// such a dump decompresses to less than store.MaxTxBytes.
	splitAbove = 4 << 20
	// Split starts a new command once the current one has splitBytes bytes of elements, or splitWords arguments.
	splitBytes = 256 << 10
	splitWords = 8 << 10
)

// NeedsSplit reports whether the value should be sent by Split: its dump has more than 4 MiB, or it is a byte array that
// unpacks to more.
func (d *Dump) NeedsSplit() bool { return operationsOf(d.kind).needsSplit(d) }

func (d *Dump) isBodyLarge() bool { return len(d.body) > splitAbove }

func (d *Dump) isStringLarge() bool {
	r := decoder(d.body)
	s := r.EncodedString()
	return d.isBodyLarge() || s.Encoding == rdb.LZF && s.Size > splitAbove
}

// Split breaks a large value into a small initial value, which it passes to head, and a series of commands that add the
// rest, which it passes to command.
//
// The caller must load the initial value at key without an expiry. That step fails on an existing key or replaces it,
// just as loading the whole value would. The last command sets the expiry to expireMS (Unix milliseconds), unless that
// is 0. Arguments are only valid during the callback. The same dump always gives the same commands.
//
// Split validates the whole value before the first callback. It returns ErrDump, ErrMemberTimes, ErrLongName, an
// error that names a limit of the value's type, or a callback's error.
func (d *Dump) Split(key []byte, expireMS int64, head func(form byte, body []byte) error, command func(args [][]byte) error) error {
	whole := Dump{form: d.form, kind: d.kind, body: d.body, split: true}
	s := splitter{dump: &whole, key: key, head: head, command: command}
	if err := operationsOf(d.kind).split(&s); err != nil || expireMS == 0 {
		return err
	}
	return s.send("PEXPIREAT", strconv.AppendInt(nil, expireMS, 10))
}

// splitter holds the state of one Split.
type splitter struct {
	dump    *Dump
	key     []byte
	head    func(form byte, body []byte) error
	command func(args [][]byte) error

	// The command that is being collected.
	name  string
	words [][]byte
	bytes []byte // backs words; earlier slices stay valid when it grows
	ms    int64  // the expiry shared by all hash fields in words
}

// send sends a command on the key.
func (s *splitter) send(name string, args ...[]byte) error {
	return s.command(append([][]byte{[]byte(name), s.key}, args...))
}

// sendPlaceholderValue passes an empty string to s.head, and deletes it again unless the value is a string.
func (s *splitter) sendPlaceholderValue() error {
	if err := s.head(rdb.TypeString, []byte{0}); err != nil || s.dump.kind == store.TypeString {
		return err
	}
	return s.send("DEL")
}

// sendItemsWith validates the dump of a string, a list, a set, a sorted set or a hash, and then passes its items to add.
func (s *splitter) sendItemsWith(add func(*dumpItem) error) error {
	if _, err := s.dump.validateAndMeasure(s.key, 0); err != nil {
		return err
	}
	if err := s.sendPlaceholderValue(); err != nil {
		return err
	}
	return s.dump.each(add)
}

// splitItems returns the split operation of a collection whose items are added by the named command.
func splitItems(command string) func(*splitter) error {
	return func(s *splitter) error {
		s.name = command
		if err := s.sendItemsWith(s.addItem); err != nil {
			return err
		}
		return s.flush()
	}
}

func (s *splitter) splitString() error { return s.sendItemsWith(s.sendAppendCommands) }

func (s *splitter) sendAppendCommands(i *dumpItem) error {
	for part := range slices.Chunk(i.name, splitBytes) {
		if err := s.send("APPEND", part); err != nil {
			return err
		}
	}
	return nil
}

func (s *splitter) addItem(i *dumpItem) error {
	if len(s.bytes)+len(i.name)+len(i.value) > splitBytes || len(s.words) >= splitWords || i.ms != s.ms {
		if err := s.flush(); err != nil {
			return err
		}
	}
	s.ms = i.ms
	if s.dump.kind == store.TypeZSet {
		var text [32]byte
		s.addArg(appendScoreText(text[:0], i.score))
	}
	s.addArg(i.name)
	if s.dump.kind == store.TypeHash {
		s.addArg(i.value)
	}
	return nil
}

func (s *splitter) addArg(word []byte) {
	at := len(s.bytes)
	s.bytes = append(s.bytes, word...)
	s.words = append(s.words, s.bytes[at:])
}

// flush sends the elements that were collected.
func (s *splitter) flush() error {
	words := s.words
	if len(words) == 0 {
		return nil
	}
	s.words, s.bytes = s.words[:0], s.bytes[:0]
	if err := s.send(s.name, words...); err != nil || s.ms == 0 || s.dump.kind != store.TypeHash {
		return err
	}
	args := [][]byte{strconv.AppendInt(nil, s.ms, 10), []byte("FIELDS"), strconv.AppendInt(nil, int64(len(words)/2), 10)}
	for i := 0; i < len(words); i += 2 {
		args = append(args, words[i])
	}
	return s.send("HPEXPIREAT", args...)
}

// splitStream splits a stream. The initial value passed to s.head has no entries, but has all consumer groups. Groups can't
// be sent as commands: no command restores a consumer's seen time, or a pending entry whose stream entry was deleted.
func (s *splitter) splitStream() error {
	d := s.dump
	type group struct {
		name []byte
		last StreamID
	}
	var groups []group
	checked := streamDump{r: d.newReader(), form: d.form}
	zeros := 9 // nodes, length, three ids, and entries added
	if d.form == rdb.TypeStream5 {
		zeros = 4 // nodes, length, and the last id
		checked.onGroup = func(name []byte, last StreamID) { groups = append(groups, group{slices.Clone(name), last}) }
	}
	if err := checked.read(); err != nil {
		return err
	}
	if err := s.head(byte(d.form), append(make([]byte, zeros), checked.groups...)); err != nil {
		return err
	}
	entries := streamDump{r: d.newReader(), form: d.form, onEntry: s.sendStreamEntry}
	if err := entries.read(); err != nil {
		return err
	}
	info := &checked.info
	added := strconv.AppendUint(nil, max(info.Added, checked.entries), 10)
	if err := s.send("XSETID", info.Last.AppendText(nil), []byte("ENTRIESADDED"), added, []byte("MAXDELETEDID"), info.MaxDeleted.AppendText(nil)); err != nil {
		return err
	}
	// Dumps of Redis before 7 lack each group's entries-read counter. The counter is computed from the stream's
	// entries, so it can only be set now that they have been added.
	whole := Stream{collection: collection{row: store.Row{Count: checked.entries}}, StreamInfo: *info}
	for _, g := range groups {
		read := strconv.AppendInt(nil, whole.entriesAddedThrough(g.last), 10)
		if err := s.command([][]byte{[]byte("XGROUP"), []byte("SETID"), s.key, g.name, g.last.AppendText(nil), []byte("ENTRIESREAD"), read}); err != nil {
			return err
		}
	}
	return nil
}

func (s *splitter) sendStreamEntry(id StreamID, row []byte) error {
	f, err := readFields(row)
	if err != nil {
		return ErrDump
	}
	s.words = append(s.words[:0], id.AppendText(nil))
	for f.Len() > 0 {
		s.words = append(s.words, f.Next())
	}
	return s.send("XADD", s.words...)
}
