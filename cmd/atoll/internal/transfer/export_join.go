package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
)

const (
	rdbHeaderBytes  = 9 // "REDIS" and the version.
	rdbTrailerBytes = 9 // The last opcode and the checksum.
)

// rdbJoiner writes one RDB file with the records of the files that it gets by SYNC. A file may select a database more than once.
type rdbJoiner struct {
	out       io.Writer
	stderr    io.Writer
	version   int // The first file can raise it.
	noIndexes bool

	joined      *rdb.Writer
	recordBytes int64
	mark        []byte // Follows the current file.
	held        []byte // The last bytes that have arrived, which may be the trailer and the mark.
}

// requestFile asks a node for the next file. The caller reads the result up to the end of the file, and then calls endFile.
func (j *rdbJoiner) requestFile(ctx context.Context, c *importer.Conn) (io.Reader, error) {
	options := []string{"REPLCONF", "capa", "eof"}
	if j.joined != nil { // Every shard has all functions, and Redis refuses a file that repeats one.
		options = append(options, "rdb-filter-only", "keys")
	} else if j.noIndexes {
		// An earlier release lacks the option, and has no indexes.
		if _, err := c.Do(ctx, "REPLCONF", "rdb-indexes", "no"); err != nil && !strings.Contains(err.Error(), "Unrecognized REPLCONF option") {
			return nil, err
		}
	}
	if _, err := c.Do(ctx, options...); err != nil {
		return nil, err
	}
	line, err := sendSync(ctx, c, j.stderr)
	if err != nil {
		return nil, err
	}
	mark, marked := strings.CutPrefix(line, "$EOF:")
	if !marked {
		return nil, fmt.Errorf("unexpected reply to SYNC: %.100q", line)
	}
	header, version := make([]byte, rdbHeaderBytes), 0
	if _, err = io.ReadFull(c.R, header); err == nil {
		_, err = fmt.Sscanf(string(header), "REDIS%d", &version)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the header of the RDB file: %w", err)
	case j.joined == nil:
		j.version = max(j.version, version)
		j.joined = rdb.NewWriter(j.out, j.version)
	case version > j.version:
		return nil, errors.New("a shard has hash fields that expire, which INFO didn't show when the file's version was chosen: export again, with a token that may run INFO")
	}
	j.mark, j.held = []byte(mark), nil
	return io.MultiReader(bytes.NewReader(header), io.TeeReader(c.R, j)), nil
}

// sendSync sends SYNC, and returns the line that precedes the file.
func sendSync(ctx context.Context, c *importer.Conn, stderr io.Writer) (line string, err error) {
	read := func(int) (_ any, err error) {
		line, err = c.ReadLine()
		if line == "" && err == nil { // The node sends empty lines while the export waits for its turn.
			fmt.Fprintln(stderr, "The node is busy with other exports, so this one waits for its turn.")
		}
		for line == "" && err == nil {
			line, err = c.ReadLine()
		}
		if refusal, refused := strings.CutPrefix(line, "-"); refused && err == nil {
			return nil, importer.ReplyError(refusal)
		}
		return nil, err
	}
	err = c.Pipeline(ctx, [][]string{{"SYNC"}}, read, func(_ int, _ any, err error) error { return err })
	return line, err
}

func (j *rdbJoiner) Write(b []byte) (int, error) {
	j.held = append(j.held, b...)
	n := max(0, len(j.held)-rdbTrailerBytes-len(j.mark))
	j.joined.Value(j.held[:n])
	j.held, j.recordBytes = append(j.held[:0], j.held[n:]...), j.recordBytes+int64(n)
	return len(b), j.joined.Err()
}

// endFile reads the rest of the mark.
func (j *rdbJoiner) endFile(in io.Reader) error {
	for j.joined.Err() == nil && !bytes.HasSuffix(j.held, j.mark) {
		if _, err := io.CopyN(j, in, 1); err != nil {
			return fmt.Errorf("the export ended before the end of the RDB file: %w", err)
		}
	}
	return j.joined.Err()
}

// close ends the joined file, and returns its size.
func (j *rdbJoiner) close() (int64, error) {
	return rdbHeaderBytes + j.recordBytes + rdbTrailerBytes, j.joined.Close()
}
