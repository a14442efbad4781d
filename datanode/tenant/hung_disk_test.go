package tenant

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestOnlyInstallsWaitForDisk calls each method that doesn't write while each one that does is stuck on the disk. A replica with a
// hung disk stops serving once Installing is true, so the Watcher must not be held up before it calls Install. The periodic checks
// of the clients' connections must go on too.
func TestOnlyInstallsWaitForDisk(t *testing.T) {
	change := nth(t, 1)
	writers := map[string]func(*Views){
		"Install":          func(s *Views) { _, _ = s.Install(change) },
		"ReserveDiskSpace": (*Views).ReserveDiskSpace,
	}
	readers := map[string]func(*Views){
		"markCurrent":       (*Views).markCurrent,
		"DiskError":         func(s *Views) { _ = s.DiskError() },
		"ChangesSince":      func(s *Views) { s.ChangesSince(0) },
		"ChangedNamespaces": func(s *Views) { s.ChangedNamespaces(nil) },
		"History":           func(s *Views) { s.History(0) },
	}
	for writerName, write := range writers {
		for readerName, read := range readers {
			t.Run(writerName+"/"+readerName, func(t *testing.T) {
				t.Parallel()
				var hangs atomic.Bool
				stuck := make(chan struct{})
				repaired := make(chan struct{})
				fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(errorfs.Op) error {
					if hangs.CompareAndSwap(true, false) {
						close(stuck)
						<-repaired
					}
					return nil
				}))
				s, err := OpenViews(fs, "")
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				if _, err := s.Install(full(t, 10)); err != nil {
					t.Fatal(err)
				}

				var calls sync.WaitGroup
				defer calls.Wait()
				defer close(repaired)
				hangs.Store(true)
				calls.Go(func() { write(s) })
				<-stuck
				returned := make(chan struct{})
				calls.Go(func() {
					read(s)
					close(returned)
				})
				select {
				case <-returned:
				case <-time.After(hungCallTimeout):
					t.Error("the call waits for the disk")
				}
			})
		}
	}
}

// hungCallTimeout only ends a test that fails. A fake clock can't serve, because it stands still while a goroutine waits for a mutex.
const hungCallTimeout = time.Minute
