package machinetest

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

// create returns a new file of the server, with the durable contents "old".
func (r *rig) create(flag int) (f machine.File, name string) {
	name = filepath.Join(r.TempDir(), "file")
	f, err := r.serverMachine.OpenFile(name, os.O_CREATE|flag, 0o600)
	r.must(err)
	r.write(f, "old")
	r.must(f.Sync())
	return f, name
}

func (r *rig) contents(name string) string {
	b, err := r.serverMachine.ReadFile(name)
	r.must(err)
	return string(b)
}

func TestFiles(t *testing.T) {
	cases{
		"positions": func(r *rig) {
			f, name := r.create(os.O_RDWR)
			r.must(errorOf(f.WriteAt([]byte("xy"), 5)))
			r.write(f, "a")
			r.must(f.Truncate(6))
			r.read(f, "\x00x")
			r.fails(readByte(f), io.EOF)
			r.must(f.Close())
			r.fails(f.Close(), fs.ErrClosed)
			equal(r, r.contents(name), "olda\x00x")
		},
		"modification time": func(r *rig) {
			f, _ := r.create(os.O_RDWR)
			info, err := f.Stat()
			r.must(err)
			equal(r, time.Since(info.ModTime()).Abs() < time.Hour, true)
			r.must(f.Close())
		},
		"append and rename": func(r *rig) {
			f, name := r.create(os.O_WRONLY | os.O_APPEND)
			r.must(r.serverMachine.Rename(name, name+"2"))
			r.must(errorOf(f.Seek(0, io.SeekStart)))
			r.write(f, "er")
			r.must(f.Close())
			equal(r, r.contents(name+"2"), "older")
			r.fails(errorOf(r.serverMachine.Open(name)), fs.ErrNotExist)
		},
	}.runOnBoth(t)
}

func TestDiskFaults(t *testing.T) {
	cases{
		"each manner of each part": func(r *rig) {
			f, _ := r.create(os.O_RDWR)
			disk := &r.computer.Disk
			for _, c := range []struct {
				part    *Part
				use     func() error
				refusal error
			}{
				{&disk.Reads, func() error { return errorOf(f.ReadAt([]byte{0}, 0)) }, syscall.EACCES},
				{&disk.Writes, func() error { return errorOf(f.Write([]byte{0})) }, syscall.EROFS},
				{&disk.Syncs, f.Sync, syscall.EROFS},
			} {
				hangForAMinute(c.part)
				r.takes(time.Minute, func() { r.must(c.use()) })
				c.part.Set(Slow)
				r.takes(slowDiskDelay, func() { r.must(c.use()) })
				c.part.Set(Crawls)
				r.takes(crawlDelay, func() { r.must(c.use()) })
				c.part.Set(Refuses)
				r.fails(c.use(), c.refusal)
				c.part.Set(Fails)
				r.fails(c.use(), syscall.EIO)
			}
		},
		"full": func(r *rig) {
			f, name := r.create(os.O_RDWR)
			r.computer.Disk.SetUsedPercent(100)
			r.fails(errorOf(f.Write([]byte{0})), syscall.ENOSPC)
			r.must(errorOf(f.WriteAt([]byte{0}, 0)))
			r.must(r.serverMachine.Remove(name))
		},
	}.runSimulated(t)
}

func TestFilesAfterACrash(t *testing.T) {
	cases{
		"a kill keeps writes and frees locks": func(r *rig) {
			f, name := r.create(os.O_RDWR)
			lock := func() error {
				locked, err := r.serverMachine.OpenOSFile(name, os.O_RDWR, 0)
				r.must(err)
				return syscall.Flock(int(locked.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
			}
			r.must(lock())
			r.fails(lock(), syscall.EWOULDBLOCK)
			r.write(f, "er")
			r.process.Kill()
			go func(killed machine.Machine) { _ = killed.Remove(name) }(r.serverMachine)
			time.Sleep(time.Minute)
			r.startServer()
			r.must(lock())
			equal(r, r.contents(name), "older")
		},
		"a power cut can lose a write that overlapped an fsync": func(r *rig) {
			seen := map[string]bool{}
			for seed := range uint64(20) {
				f, name := r.create(os.O_RDWR)
				r.write(f, "e")
				time.AfterFunc(syncTime/2, func() { r.write(f, "r") })
				r.must(f.Sync())
				r.cutPower(seed)
				r.startServer()
				seen[r.contents(name)] = true
			}
			equal(r, len(seen), 2)
			equal(r, seen["olde"] && seen["older"], true)
		},
		"OnWrite learns what is durable": func(r *rig) {
			var durable string
			r.computer.Disk.OnWrite = func(_ string, data []byte) func(int) {
				text := string(data)
				return func(durableBytes int) { durable += text[:durableBytes] }
			}
			for seed := range uint64(20) {
				durable = ""
				f, name := r.create(os.O_RDWR)
				r.write(f, "e")
				r.must(f.Sync())
				r.write(f, "st")
				equal(r, durable, "olde")
				r.cutPower(seed)
				r.startServer()
				equal(r, durable, r.contents(name))
			}
		},
		"a power cut keeps a prefix of the unsynced writes": func(r *rig) {
			seen := map[string]bool{}
			for seed := range uint64(40) {
				f, name := r.create(os.O_RDWR)
				r.must(errorOf(f.WriteAt([]byte("O"), 0)))
				r.write(f, "er")
				r.cutPower(seed)
				r.startServer()
				seen[r.contents(name)] = true
			}
			equal(r, len(seen), 4)
			for want := range strings.FieldsSeq("old Old Olde Older") {
				equal(r, seen[want], true)
			}
		},
	}.runSimulated(t)
}
