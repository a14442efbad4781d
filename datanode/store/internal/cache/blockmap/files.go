package blockmap

import (
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// openFiles lists the sstables that Pebble has open, by their numbers. One may be open twice, because Pebble's file cache
// closes files in the background.
type openFiles struct {
	mu    sync.Mutex
	files map[uint64][]*sharedFile
}

// sharedFile is a file of Pebble that lookups may read too.
type sharedFile struct {
	vfs.File
	list      *openFiles
	number    uint64
	borrowers sync.WaitGroup
}

// Share returns a file that Pebble should use instead of f, which is the sstable with the given number. Lookups read from it until it is closed.
func (m *Map) Share(number uint64, f vfs.File) vfs.File {
	list := &m.files
	shared := &sharedFile{File: f, list: list, number: number}
	list.mu.Lock()
	defer list.mu.Unlock()
	if list.files == nil {
		list.files = make(map[uint64][]*sharedFile)
	}
	list.files[number] = append(list.files[number], shared)
	return shared
}

// borrow returns an open sstable, or nil. The file stays open until giveBack is called.
func (l *openFiles) borrow(number uint64) *sharedFile {
	l.mu.Lock()
	defer l.mu.Unlock()
	files := l.files[number]
	if len(files) == 0 {
		return nil
	}
	files[0].borrowers.Add(1)
	return files[0]
}

func (f *sharedFile) giveBack() { f.borrowers.Done() }

// Close implements vfs.File. It waits for the reads of lookups, which might otherwise use a descriptor that belongs to another file by then.
func (f *sharedFile) Close() error {
	l := f.list
	l.mu.Lock()
	l.files[f.number] = slices.DeleteFunc(l.files[f.number], func(other *sharedFile) bool { return other == f })
	if len(l.files[f.number]) == 0 {
		delete(l.files, f.number)
	}
	l.mu.Unlock()
	f.borrowers.Wait()
	return f.File.Close()
}
