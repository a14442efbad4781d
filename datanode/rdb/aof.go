package rdb

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Log reads the append-only files (AOF) of a Redis server, in the order in which they were written. From Redis 7 on, a
// manifest names a base file (RDB or commands) and the files of later commands. Before Redis 7, there is one file of
// commands, which may start with an RDB preamble.
//
// Log returns the same records as Reader for RDB data, and a Command record for each command. SELECT isn't returned,
// and sets the DB of the following records instead. MULTI and EXEC are returned, so that the caller can discard a final
// transaction that lacks its EXEC.
type Log struct {
	// Flavour says whether Redis or Valkey wrote the last record's value.
	Flavour Flavour
	// Torn is set once Next has returned io.EOF, if the last file ends in the middle of a command. It describes where.
	// All earlier commands were returned.
	Torn string
	// Manifest says that a manifest names the files, as from Redis 7 on.
	Manifest bool
	// KeepMax is the size in bytes above which a key's value isn't loaded. The key is returned as a Skipped record
	// instead. KeepMax may be lowered before the first call of Next.
	KeepMax int
	// Open opens each RDB or AOF file. It may be replaced before the first call of Next, for example to decompress the
	// files.
	Open func(name string) (io.ReadCloser, error)

	files fs.FS
	names []string // still to be read
	max   int
	in    io.Closer
	name  string
	r     *Reader
}

// OpenLog opens the files that a Redis server would load from a data directory. It looks for an AOF in the directory
// itself and in its appendonlydir, and falls back to the RDB file.
func OpenLog(folder fs.FS, valueMax int) (*Log, error) {
	l := OpenLogFile(folder, "", valueMax)
	for _, dir := range []string{".", "appendonlydir"} {
		names, err := fs.Glob(folder, path.Join(dir, "*.manifest"))
		switch {
		case err != nil:
			return nil, err
		case len(names) > 1:
			return nil, fmt.Errorf("%w: the directory has several AOF manifests (%s): move the manifests that you don't want to import to another directory", ErrFormat, strings.Join(names, ", "))
		case len(names) == 1:
			l.names, l.Manifest = nil, true
			return l, l.readManifest(names[0])
		}
	}
	for _, pattern := range []string{"*.aof", "dump.rdb", "*.rdb"} {
		l.names = nil
		for _, packed := range []string{"", ".gz", ".zst", ".bz2"} {
			if len(l.names) == 0 {
				l.names, _ = fs.Glob(folder, pattern+packed) // the patterns are valid
			}
		}
		switch {
		case len(l.names) == 1:
			return l, nil
		case len(l.names) > 1:
			return nil, fmt.Errorf("%w: the directory has several files, so name the one to import: %s", ErrFormat, strings.Join(l.names, ", "))
		}
	}
	return nil, fmt.Errorf("%w: the directory has no AOF manifest, no *.aof file and no *.rdb file", ErrFormat)
}

// OpenLogFile opens a single file of commands.
func OpenLogFile(folder fs.FS, name string, valueMax int) *Log {
	return &Log{files: folder, names: []string{name}, max: valueMax, KeepMax: valueMax, Open: func(name string) (io.ReadCloser, error) { return folder.Open(name) }}
}

// manifestMax bounds a manifest, which has a line for each file.
const manifestMax = 1 << 20

// readManifest parses an AOF manifest. Each line is "file NAME seq NUMBER type T", where T is b (base), i (incremental)
// or h (history, an obsolete file).
func (l *Log) readManifest(name string) error {
	f, err := l.files.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, manifestMax+1))
	if err == nil && len(b) > manifestMax {
		err = fmt.Errorf("%w: %s has more than %d bytes", ErrTooLarge, name, manifestMax)
	}
	if err != nil {
		return err
	}
	type part struct {
		name string
		seq  int
	}
	var bases, parts []part
	for i, line := range strings.Split(string(b), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		p, kind, ok := part{}, "", false
		if p.name, p.seq, kind, ok = manifestLine(line); !ok {
			return fmt.Errorf("%w: line %d of %s is invalid: %.200q", ErrFormat, i+1, name, line)
		}
		switch p.name = path.Join(path.Dir(name), p.name); kind {
		case "b":
			bases = append(bases, p)
		case "i":
			parts = append(parts, p)
		}
	}
	if len(bases) > 1 || len(bases)+len(parts) == 0 {
		return fmt.Errorf("%w: %s lists %d base files and %d incremental files, but a manifest must list at least one file and at most one base file", ErrFormat, name, len(bases), len(parts))
	}
	slices.SortStableFunc(parts, func(a, b part) int { return a.seq - b.seq })
	for _, p := range append(bases, parts...) {
		l.names = append(l.names, p.name)
	}
	return nil
}

// manifestLine parses the key-value pairs of a manifest line, in any order. Like Redis, it ignores unknown keys, such
// as startoffset and endoffset of Redis 8.
func manifestLine(line string) (name string, seq int, kind string, ok bool) {
	var words []string
	for line != "" {
		word, rest, _ := strings.Cut(line, " ")
		if quoted, err := strconv.QuotedPrefix(line); err == nil {
			word, _ = strconv.Unquote(quoted)
			rest = line[len(quoted):]
		}
		words, line = append(words, word), strings.TrimLeft(rest, " ")
	}
	pairs := make(map[string]string)
	for i := 0; i+1 < len(words); i += 2 {
		pairs[strings.ToLower(words[i])] = words[i+1]
	}
	name, kind = pairs["file"], pairs["type"]
	seq, err := strconv.Atoi(pairs["seq"])
	ok = len(words)%2 == 0 && fs.ValidPath(name) && !strings.Contains(name, "/") && name != "."
	return name, seq, kind, ok && err == nil && seq >= 0 && len(kind) == 1 && strings.Contains("bih", kind)
}

// RemainingFiles returns the names of the files that haven't been opened yet.
func (l *Log) RemainingFiles() []string { return l.names }

// Next returns the next record, or io.EOF after the last one. Its slices are good until the next call.
func (l *Log) Next() (Record, error) {
	for {
		if l.r == nil {
			if len(l.names) == 0 {
				return Record{}, io.EOF
			}
			l.name, l.names = l.names[0], l.names[1:]
			f, err := l.Open(l.name)
			if err != nil {
				return Record{}, err
			}
			l.in, l.r = f, NewReader(f, l.max)
			l.r.keepMax = l.KeepMax
		}
		rec, err := l.r.nextAOFRecord()
		l.Flavour = l.r.Flavour
		switch {
		case err == nil:
			return rec, nil
		case !l.r.valid && !l.Manifest && (errors.Is(err, io.EOF) || errors.Is(err, errTorn)):
			return Record{}, fmt.Errorf("%s: %w: it has %d bytes, and neither an RDB header nor a whole command", l.name, ErrFormat, l.r.read)
		case errors.Is(err, errTorn) && len(l.names) == 0:
			l.Torn = fmt.Sprintf("%s ends within the command that begins at byte %d", l.name, l.r.commandStart)
		case !errors.Is(err, io.EOF):
			return Record{}, fmt.Errorf("%s: %w", l.name, err)
		}
		if err := l.Close(); err != nil {
			return Record{}, err
		}
	}
}

// Close closes the file that is being read.
func (l *Log) Close() error {
	if l.r = nil; l.in == nil {
		return nil
	}
	in := l.in
	l.in = nil
	return in.Close()
}

// errTorn says that a file ends within a command.
var errTorn = fmt.Errorf("%w: it ends within a command", ErrFormat)

// nextAOFRecord returns the next record of an append-only file, which may start with an RDB preamble.
func (r *Reader) nextAOFRecord() (rec Record, err error) {
	if !r.begun {
		head, err := r.in.Peek(len("VALKEY"))
		if len(head) == 0 && errors.Is(err, io.EOF) {
			return rec, io.EOF
		}
		switch s := string(head); {
		case strings.HasPrefix(s, "REDIS") || s == "VALKEY":
			r.valid = true
		case len(head) == 0:
			return rec, err
		case s[0] == '*' || s[0] == '#' || s[0] == 0: // a power cut can leave zeros
			r.begun, r.inCommands = true, true
		default:
			head, _ = r.in.Peek(512)
			return rec, fmt.Errorf("%w, and not an append-only file: %s", ErrFormat, describe(head))
		}
	}
	if !r.inCommands {
		rec, err := r.Next()
		if !errors.Is(err, io.EOF) {
			return rec, err
		}
		if tail, _ := r.in.Peek(eofMarkBytes + 1); len(tail) == eofMarkBytes && len(bytes.Trim(tail, "0123456789abcdef")) == 0 {
			return Record{}, io.EOF
		}
		r.dec.Err, r.inCommands, r.db = nil, true, 0
	}
	for r.dec.Err == nil {
		if r.commandStart = r.read; atEnd(r.in) {
			return Record{}, io.EOF
		}
		if b, _ := r.in.Peek(1); len(b) == 1 && b[0] == '#' { // A timestamp annotation.
			r.readLine()
			continue
		}
		if r.readCommand(&rec); r.dec.Err != nil {
			break
		}
		if r.valid = true; len(rec.Args) != 2 || !strings.EqualFold(string(rec.Args[0]), "select") {
			return rec, nil
		}
		if r.db, err = strconv.Atoi(string(rec.Args[1])); err != nil || r.db < 0 {
			r.fail("a SELECT command has the invalid database %.40q", rec.Args[1])
		}
	}
	if errors.Is(r.dec.Err, io.ErrUnexpectedEOF) {
		r.dec.Err = errTorn
	}
	return Record{}, r.dec.Err
}

// eofMarkBytes is the length of the random delimiter that ends a diskless replication transfer. `redis-cli --rdb -`
// leaves this delimiter at the end of its output.
const eofMarkBytes = 40

// describe guesses a file's type from its first bytes, for error messages.
func describe(head []byte) string {
	const tarMagicAt = 257
	if len(head) > tarMagicAt && bytes.HasPrefix(head[tarMagicAt:], []byte("ustar")) {
		return "it is a tar archive, unpack it first"
	}
	for magic, kind := range map[string]string{"PK\x03\x04": "zip", "\xfd7zXZ": "xz", "\x04\x22\x4d\x18": "lz4", "7z\xbc\xaf": "7z"} {
		if bytes.HasPrefix(head, []byte(magic)) {
			return "it is compressed with " + kind + ", unpack it first"
		}
	}
	return fmt.Sprintf("it begins with %.60q", head)
}

func atEnd(in *bufio.Reader) bool {
	_, err := in.Peek(1)
	return errors.Is(err, io.EOF)
}
