package replog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
)

// Damage describes where the log is corrupt. It wraps ErrDamaged.
type Damage struct {
	File   string
	Offset int64 // The byte offset in the file, or -1 if it is unknown.
	What   string
}

func (d *Damage) Error() string {
	if d.Offset < 0 {
		return fmt.Sprintf("%v: %s: %s", ErrDamaged, d.File, d.What)
	}
	return fmt.Sprintf("%v: %s at byte %d: %s", ErrDamaged, d.File, d.Offset, d.What)
}

// Unwrap lets errors.Is find ErrDamaged.
func (d *Damage) Unwrap() error { return ErrDamaged }

// Finding is one problem that the verification of files has found.
type Finding struct {
	File       string
	Offset     int64 // The byte offset in the file, or -1 if it is unknown.
	What       string
	Namespaces []uint64 // The IDs of the affected namespaces.
	All        bool     // Every namespace is affected.
}

// FindingOf converts an error to a Finding. If err is a *Damage, the Finding has the file and offset of that damage.
// Otherwise it refers to the given file.
func FindingOf(file string, err error) Finding {
	if d, ok := errors.AsType[*Damage](err); ok {
		return Finding{File: d.File, Offset: d.Offset, What: d.What}
	}
	return Finding{File: file, Offset: -1, What: err.Error()}
}

// Verify reads every record, including those that Open skipped. It checks checksums, the order of indexes and epochs,
// and that each entry decodes, and passes each problem to say. It returns the number of entries.
func (l *Log) Verify(ctx context.Context, say func(Finding)) (entries uint64, err error) {
	l.mu.Lock()
	segs := slices.Clone(l.segs)
	l.mu.Unlock()
	for i, s := range segs {
		if i > 0 && s.prevEpoch != segs[i-1].epoch && s.firstIndex == segs[i-1].last+1 {
			say(Finding{File: s.path, What: fmt.Sprintf("the segment's header names epoch %d as the previous epoch, but the log has epoch %d there", s.prevEpoch, segs[i-1].epoch)})
		}
		n, err := l.verifySegment(ctx, s)
		entries += n
		if errors.Is(err, ErrDamaged) {
			say(FindingOf(s.path, err))
			continue
		}
		if err != nil {
			return entries, err
		}
	}
	return entries, l.reportUnknownFiles(say)
}

func (l *Log) verifySegment(ctx context.Context, s *segment) (entries uint64, err error) {
	if s.last < s.firstIndex {
		return 0, nil
	}
	r, err := l.NewReader(s.firstIndex)
	if err != nil {
		return 0, err
	}
	epoch := s.prevEpoch
	var e Entry
	for r.next <= s.last {
		if entries%1024 == 0 && ctx.Err() != nil {
			return entries, ctx.Err()
		}
		body, err := r.Next()
		if err != nil && !errors.Is(err, io.EOF) {
			return entries, err
		}
		if err == nil {
			err = e.Decode(body)
		}
		if err == nil && e.Epoch < epoch {
			err = fmt.Errorf("its epoch, %d, is out of order after epoch %d", e.Epoch, epoch)
		}
		if err != nil {
			return entries, &Damage{s.path, -1, fmt.Sprintf("entry %d: %v", r.next, err)}
		}
		epoch = e.Epoch
		entries++
	}
	return entries, nil
}

// reportUnknownFiles reports the files in the directory that don't belong to a log.
func (l *Log) reportUnknownFiles(say func(Finding)) error {
	names, err := l.opts.FS.List(l.opts.Dir)
	if err != nil {
		return fmt.Errorf("list log: %w", err)
	}
	for _, n := range names {
		base, _, _ := strings.Cut(n, ".")
		_, err := strconv.ParseUint(base, 16, 64)
		if n == watermarkSlots.Name || n == watermarkSlots.Name+".tmp" {
			continue
		}
		if err != nil || len(base) != 16 || n != base+".log" && n != base+".log.tmp" {
			say(Finding{File: l.opts.FS.PathJoin(l.opts.Dir, n), Offset: -1, What: "unexpected file or directory"})
		}
	}
	return nil
}

// CheckNewestSegmentExists returns an error if the file of the newest segment was deleted while the log is open.
func (l *Log) CheckNewestSegmentExists() error {
	newest := func() *segment {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.segs[len(l.segs)-1]
	}
	for {
		s := newest()
		if _, err := l.opts.FS.Stat(s.path); !errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if newest() == s { // If the newest segment has changed, a truncation removed s, which is no error.
			return fmt.Errorf("%s was removed", s.path)
		}
	}
}
