package tenant

import (
	"syscall"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// quotaFS is a filesystem with a capacity of room bytes.
type quotaFS struct {
	vfs.FS
	t    testing.TB
	room int64
}

func (q *quotaFS) used() (sum int64) {
	names, err := q.List("")
	if err != nil {
		q.t.Fatal(err)
	}
	for _, name := range names {
		st, err := q.Stat(name)
		if err != nil {
			q.t.Fatal(err)
		}
		sum += st.Size()
	}
	return sum
}

func (q *quotaFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := q.FS.Create(name, c)
	return quotaFile{f, q}, err
}

func (q *quotaFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := q.FS.OpenReadWrite(name, c, o...)
	return quotaFile{f, q}, err
}

// quotaFile is a file of a quotaFS. It assumes that all writes are appends.
type quotaFile struct {
	vfs.File
	fs *quotaFS
}

func (f quotaFile) fit(b []byte, write func([]byte) (int, error)) (int, error) {
	left := min(int64(len(b)), max(0, f.fs.room-f.fs.used()))
	n, err := write(b[:left])
	if err == nil && n < len(b) {
		err = syscall.ENOSPC
	}
	return n, err
}

func (f quotaFile) Write(b []byte) (int, error) { return f.fit(b, f.File.Write) }

func (f quotaFile) WriteAt(b []byte, at int64) (int, error) {
	return f.fit(b, func(b []byte) (int, error) { return f.File.WriteAt(b, at) })
}

// Even if other files have filled the disk, the ballast file lets view changes be installed, and they survive a restart.
func TestViewsOnAFullDisk(t *testing.T) {
	disk := &quotaFS{FS: vfs.NewMem(), t: t, room: 1 << 30}
	s := open(t, disk)
	s.ReserveDiskSpace()
	install(t, s, full(t, 10))
	disk.room = disk.used()
	last := uint64(0)
	for range 3 {
		for range sizetest.Pick(t, 4, 20) {
			last++
			install(t, s, nth(t, last))
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = open(t, disk)
		s.ReserveDiskSpace()
		if got := dump(s.Current()); got != dump(viewAt(t, 10+last)) {
			t.Fatalf("another view than was installed: %s", got)
		}
	}
	if left := disk.room - disk.used(); left != 0 || s.reserved < logBytesMin {
		t.Errorf("the spare holds %d bytes and leaves %d to others, who would take them", s.reserved, left)
	}
	disk.room = 1 << 30
	install(t, s, nth(t, last+1))
	if s.reserved < s.ballastTargetBytes() {
		t.Errorf("the spare holds %d bytes where there is room again, want %d", s.reserved, s.ballastTargetBytes())
	}
}

// reportingFS is a quotaFS that tells its free space.
type reportingFS struct{ *quotaFS }

func (r reportingFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(max(r.room-r.used(), 0)), TotalBytes: uint64(r.room)}, nil
}

// A start on a full disk leaves half of the ballast file's space to the store. The file grows again once there is room.
func TestStartOnAFullDiskFreesSpace(t *testing.T) {
	const storeBytes = 1 << 30
	disk := reportingFS{&quotaFS{FS: vfs.NewMem(), t: t, room: 1 << 30}}
	s := open(t, disk)
	install(t, s, full(t, 10))
	s.ReserveDiskSpaceFor(storeBytes)
	whole := s.reserved
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	disk.room = disk.used()
	s = open(t, disk)
	s.ReserveDiskSpace()
	install(t, s, nth(t, 1))
	s.ReserveDiskSpaceFor(storeBytes)
	if free := disk.room - disk.used(); free < whole/4 || s.reserved < whole/4 {
		t.Errorf("of a ballast file of %d bytes, %d are free and %d are reserved", whole, free, s.reserved)
	}
	disk.room = 1 << 30
	s.ReserveDiskSpaceFor(storeBytes)
	if s.reserved < whole {
		t.Errorf("with room again, the file has %d of %d bytes", s.reserved, whole)
	}
}
