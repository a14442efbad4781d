package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

// flipping is a storage that flips a bit in uploads whose names contain text. The field times limits how often.
type flipping struct {
	Storage
	text  string
	times int
}

func (s *flipping) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	data, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if s.times > 0 && strings.Contains(name, s.text) {
		s.times--
		data[len(data)/2] ^= 1
	}
	return s.Storage.Put(ctx, name, bytes.NewReader(data), size)
}

// rot flips a bit of a stored object.
func rot(t *testing.T, r *Repo, object string, size int64) {
	in, err := r.Storage.Get(t.Context(), object)
	must(t, err)
	must(t, (&flipping{r.Storage, "", 1}).Put(t.Context(), object, in, r.Key.encryptedSize(size)))
	must(t, in.Close())
}

// An sstable that Verify has reported as damaged is uploaded again by the next backup, however late that is. This repairs the earlier
// backups too.
func TestDamagedTableIsSentAgain(t *testing.T) {
	each(t, func(t *testing.T, r *Repo) {
		save := fakeSave(t, 1, 2)
		m, first := run(t, r, 1, save)
		rot(t, r, m.Files[0].Object, m.Files[0].Size)
		if damaged, err := r.Verify(t.Context(), first, new(Progress)); err != nil || len(damaged) != 1 {
			t.Fatalf("verified: %v, %v", damaged, err)
		}
		r.Now = func() time.Time { return time.Now().Add(2 * grace) }
		_, err := r.Prune(t.Context(), Keep{})
		must(t, err)
		run(t, r, 2, save)
		if damaged, err := r.Verify(t.Context(), first, new(Progress)); err != nil || len(damaged) > 0 {
			t.Errorf("the first backup afterwards: %v, %v", damaged, err)
		}
		must(t, r.Storage.List(t.Context(), "damaged/", func(o Object) { t.Errorf("%s is left", o.Name) }))
	})
}

// An sstable left by an interrupted backup may never have been verified, so the next backup reads it back.
func TestLeftTableIsReadBack(t *testing.T) {
	r, save := newRepo(t, t.TempDir(), ""), fakeSave(t, 1)
	m, b := run(t, r, 1, save)
	must(t, r.delete(t.Context(), b.object))
	rot(t, r, m.Files[0].Object, m.Files[0].Size)
	run(t, r, 2, save)
}

// A backup fails verification if the archived log after it is damaged or has a gap.
func TestVerifyReadsTheLog(t *testing.T) {
	r, l := newRepo(t, t.TempDir(), ""), newLog(t, replog.Start{History: "h"})
	s := r.NewShipper(l, func() uint64 { return l.State().Last })
	defer s.Close()
	step(t, s, true)
	_, b, err := r.CreateBackup(t.Context(), fakeSave(t, 1), origin, At{MadeMs: 1, ClusterID: "c", History: "h", Epoch: 1}, new(Progress))
	must(t, err)
	for _, last := range []uint64{10, 20, 30} {
		add(t, l, 1, last)
		step(t, s, false)
	}
	verifyAll(t, r, 1)
	parts, err := r.listLogParts(t.Context())
	must(t, err)
	must(t, r.delete(t.Context(), parts[1].object))
	must(t, r.Storage.Put(t.Context(), parts[2].object, strings.NewReader("x"), 1))
	damaged, err := r.Verify(t.Context(), b, new(Progress))
	if err != nil || len(damaged) != 2 || damaged[0].Object != parts[2].object || damaged[1].What != "lacks the entries 11 to 20" {
		t.Errorf("found %v, %v", damaged, err)
	}
}

// An object that is corrupted during upload is uploaded again. If that keeps failing, no backup is listed.
func TestReadBack(t *testing.T) {
	for _, dir := range []string{tablesDir, savesDir, manifestsDir} {
		r, save := newRepo(t, t.TempDir(), ""), fakeSave(t, 1)
		bad := &flipping{r.Storage, dir, 100}
		r.Storage = bad
		_, _, err := r.CreateBackup(t.Context(), save, origin, moment(1), new(Progress))
		if d, ok := errors.AsType[*Damaged](err); !ok || !strings.HasPrefix(d.Object, dir) {
			t.Errorf("with damage in %s: %v", dir, err)
		}
		if list, err := r.List(t.Context()); err != nil || len(list) > 0 {
			t.Errorf("with damage in %s there is %v, %v", dir, list, err)
		}
		bad.times = 1
		run(t, r, 2, save)
	}
}
