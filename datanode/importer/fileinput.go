package importer

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/klauspost/compress/zstd"
)

// Stdin is the path that stands for standard input.
const Stdin = "-"

// input is the set of files that an import reads. The files can be read more than once.
type input struct {
	files fs.FS
	name  string   // The name of a single file. Empty if files is a server's directory.
	copy  *os.File // A temporary file with piped input. If set, it is read whatever name is opened.
	mark  string   // A fingerprint of the content.
	size  int64    // bytes on the disk
	read  *atomic.Int64

	unreadDump string // The directory's RDB file, if it is ignored because append-only files take precedence.
}

// markMax is the length at which input.mark, the fingerprint of the files, stops including further files. The
// fingerprint must fit into the position that the node stores.
const markMax = 900

// openInput finds the files to import. Piped input is first copied to a temporary file, so that it can be checked and
// resumed like any file.
func (i *File) openInput(ctx context.Context) (*input, error) {
	if i.Path == Stdin {
		return i.copyInput(ctx, i.Stdin)
	}
	path := i.Path
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
	case !info.Mode().IsRegular():
		pipe, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer func() { _ = pipe.Close() }()
		return i.copyInput(ctx, pipe)
	case strings.HasSuffix(path, ".manifest"):
		path = filepath.Dir(path)
	default:
		return &input{files: os.DirFS(filepath.Dir(path)), name: filepath.Base(path), mark: markOf("file", info), size: info.Size(), read: &i.read}, nil
	}
	in := &input{files: os.DirFS(path), mark: "files", read: &i.read}
	log, err := rdb.OpenLog(in.files, i.ValueMax)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, name := range log.RemainingFiles() {
		info, err := fs.Stat(in.files, name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if in.size += info.Size(); len(in.mark) <= markMax {
			in.mark = markOf(in.mark, info)
		}
	}
	const dump = "dump.rdb"
	if _, err := fs.Stat(in.files, dump); err == nil && !slices.Contains(log.RemainingFiles(), dump) {
		in.unreadDump = dump
	}
	i.Log.Info("reading files of the directory", "directory", path, "files", strings.Join(log.RemainingFiles(), " "))
	return in, nil
}

func markOf(before string, info fs.FileInfo) string {
	return fmt.Sprintf("%s %d %d", before, info.Size(), info.ModTime().UnixNano())
}

func (i *File) copyInput(ctx context.Context, pipe io.Reader) (*input, error) {
	f, err := os.CreateTemp(i.SpoolDir, "atoll-import-")
	if err != nil {
		return nil, fmt.Errorf("--spool-dir: %w", err)
	}
	_ = os.Remove(f.Name()) // Unlink now, so that the space is freed even if the process crashes.
	sum := sha256.New()
	// A read of standard input can't be interrupted, so it happens in a goroutine that ends with the input or with the process.
	r, w := io.Pipe()
	defer func() { _ = r.Close() }()
	defer context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })()
	go func() {
		_, err := io.Copy(w, io.LimitReader(pipe, i.SpoolMax+1))
		w.CloseWithError(err)
	}()
	size, err := io.Copy(io.MultiWriter(f, sum), counter{r, &i.read})
	if err == nil && size > i.SpoolMax {
		err = fmt.Errorf("the input is larger than --spool-max, which is %d bytes", i.SpoolMax)
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("copy the input to %s: %w", i.SpoolDir, err)
	}
	return &input{name: "the input", copy: f, mark: fmt.Sprintf("pipe %x", sum.Sum(nil)), size: size, read: &i.read}, nil
}

func (in *input) close() {
	if in.copy != nil {
		_ = in.copy.Close()
	}
}

// otherAOFParts detects that the user has named only one file of a multi-part AOF. It returns the other non-empty files in
// the AOF manifest.
func (in *input) otherAOFParts() []string {
	if in.name == "" || in.copy != nil {
		return nil
	}
	log, err := rdb.OpenLog(in.files, 0)
	if err != nil || !slices.Contains(log.RemainingFiles(), in.name) {
		return nil
	}
	return slices.DeleteFunc(log.RemainingFiles(), func(name string) bool {
		info, err := fs.Stat(in.files, name)
		return name == in.name || err == nil && info.Size() == 0
	})
}

// recordReader returns a reader of the input's records, from the beginning.
func (in *input) recordReader(valueMax int) (l *rdb.Log, err error) {
	in.read.Store(0)
	if in.name != "" {
		l = rdb.OpenLogFile(in.files, in.name, valueMax)
	} else if l, err = rdb.OpenLog(in.files, valueMax); err != nil {
		return nil, err
	}
	l.Open = in.open
	return l, nil
}

// open opens one of the files, and unpacks it if its first bytes say that it is compressed.
func (in *input) open(name string) (_ io.ReadCloser, err error) {
	var file io.ReadCloser
	if in.copy != nil {
		file = io.NopCloser(io.NewSectionReader(in.copy, 0, in.size))
	} else if file, err = in.files.Open(name); err != nil {
		return nil, err
	}
	raw := bufio.NewReader(counter{file, in.read})
	head, _ := raw.Peek(4) // Read reports the error
	u := &unpacker{in: raw, file: file}
	switch {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		u.in, err = gzip.NewReader(raw)
	case bytes.HasPrefix(head, []byte("BZh")):
		u.in = bzip2.NewReader(raw)
	case bytes.Equal(head, []byte("\x28\xb5\x2f\xfd")), bytes.Equal(head, []byte("\x50\x2a\x4d\x18")): // pzstd begins with a skippable frame
		u.zstd, err = zstd.NewReader(raw)
		u.in = u.zstd
	}
	if err != nil {
		_ = file.Close()
		return nil, fmt.Errorf("%s: unpack: %w", name, err)
	}
	return u, nil
}

// unpacker reads a file, and decompresses it if necessary.
type unpacker struct {
	in   io.Reader
	file io.Closer
	zstd *zstd.Decoder
	err  error
}

// errPackedCut means that a compressed file is truncated. It replaces io.ErrUnexpectedEOF, which the reader would
// mistake for an append-only file torn by a power cut.
var errPackedCut = errors.New("the compressed file is truncated")

func (u *unpacker) Read(b []byte) (n int, err error) {
	if u.err == nil {
		if n, u.err = u.in.Read(b); errors.Is(u.err, io.ErrUnexpectedEOF) {
			u.err = errPackedCut
		}
	}
	return n, u.err
}

func (u *unpacker) Close() error {
	if u.zstd != nil {
		u.zstd.Close()
	}
	return u.file.Close()
}

// counter counts the bytes that are read.
type counter struct {
	in io.Reader
	n  *atomic.Int64
}

func (c counter) Read(b []byte) (int, error) {
	n, err := c.in.Read(b)
	c.n.Add(int64(n))
	return n, err
}
