package backup

import (
	"io"
	"sync/atomic"
)

// Progress is how far CreateBackup, Fetch or Verify has got.
type Progress struct {
	Files, FilesDone atomic.Int64
	Bytes            atomic.Int64 // of the files that were transferred completely
	// Done and Total are bytes transferred in either direction, for a percentage. Done includes the file in transfer.
	// Total shrinks by each file that turns out to need no transfer.
	Done, Total atomic.Int64
}

func (p *Progress) setTotals(m *Manifest) {
	p.Files.Store(int64(len(m.Files)))
	p.Total.Store(m.Bytes)
}

// meter counts the bytes of one file in Progress.Done. Each attempt at the file starts the count again.
type meter struct {
	done  *atomic.Int64
	start int64
}

func (p *Progress) newMeter() meter { return meter{&p.Done, p.Done.Load()} }

func (m meter) Write(b []byte) (int, error) {
	m.done.Add(int64(len(b)))
	return len(b), nil
}

func (m meter) wrapReader(open func() (io.ReadCloser, error)) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) {
		m.done.Store(m.start)
		in, err := open()
		return struct {
			io.Reader
			io.Closer
		}{io.TeeReader(in, m), in}, err
	}
}

func (m meter) wrapWriter(open func() (io.WriteCloser, error)) func() (io.WriteCloser, error) {
	return func() (io.WriteCloser, error) {
		m.done.Store(m.start)
		out, err := open()
		return struct {
			io.Writer
			io.Closer
		}{io.MultiWriter(out, m), out}, err
	}
}
