package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// directory is a Storage in a directory, such as a mounted volume. Objects are files below it.
type directory struct {
	machine machine.Machine
	root    string
}

const partialDir = "partial" // files that are being written

func (d *directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// partialName matches the temporary files of Put.
var partialName = regexp.MustCompile(`^[a-z2-7]{26}$`)

// Put writes a temporary file, fsyncs it, and renames it.
func (d *directory) Put(ctx context.Context, name string, r io.Reader, size int64) (err error) {
	defer func() { err = d.addAdvice(err) }()
	mode, err := d.newDirPermissions()
	if err != nil {
		return err
	}
	temp := d.path(partialDir + "/" + strings.ToLower(rand.Text()))
	if err := makeDirs(d.machine, d.root, mode, filepath.Dir(temp), filepath.Dir(d.path(name))); err != nil {
		return err
	}
	f, err := d.machine.OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	setMode(d.machine, temp, mode&^0o111)
	n, err := io.Copy(f, contextReader{ctx, r})
	if err == nil && n != size {
		err = fmt.Errorf("write %s: got %d bytes, want %d", name, n, size)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = d.machine.Rename(temp, d.path(name))
	}
	if err != nil {
		return errors.Join(err, d.machine.Remove(temp))
	}
	return atomicfile.SyncDirOn(d.machine, filepath.Dir(d.path(name)))
}

// newDirPermissions returns the permissions for new directories, or an error if the root is missing. The permissions are copied from
// the root, so that the operator decides whether nodes with different user IDs can share it. The bits for "others" are
// only copied if the root is world-writable, so a default of 0755 doesn't expose the data.
func (d *directory) newDirPermissions() (fs.FileMode, error) {
	info, err := d.machine.Stat(d.root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, permanentError{fmt.Errorf("directory for backups: %w: create the directory, or mount the backup volume there", err)}
	case err != nil:
		return 0, fmt.Errorf("directory for backups: %w", err)
	case !info.IsDir():
		return 0, permanentError{fmt.Errorf("directory for backups: %s is not a directory", d.root)}
	case info.Mode()&0o002 == 0:
		return info.Mode()&0o070 | 0o700, nil
	}
	return info.Mode().Perm() | 0o700, nil
}

// setMode overrides the umask, and keeps an inherited setgid bit. It is best effort: some network filesystems have fixed modes.
func setMode(m machine.Machine, path string, mode fs.FileMode) {
	if info, err := m.Stat(path); err == nil && info.Mode().Perm() != mode {
		_ = m.Chmod(path, mode|info.Mode()&fs.ModeSetgid)
	}
}

// addAdvice adds advice to the errors that only an operator can fix.
func (d *directory) addAdvice(err error) error {
	switch {
	case errors.Is(err, syscall.EROFS):
		return permanentError{fmt.Errorf("%w: mount the backup volume read-write; under systemd, add ReadWritePaths=%s to the unit", err, d.root)}
	case errors.Is(err, fs.ErrPermission):
		return permanentError{fmt.Errorf("%w: this process has user id %d and group id %d; if the nodes run as different users, give the directory %s a group that they all belong to, and mode 2770", err, os.Getuid(), os.Getgid(), d.root)}
	}
	return err
}

// makeDirs creates directories below root, which must exist, and fsyncs the parent of each new one.
func makeDirs(m machine.Machine, root string, mode fs.FileMode, dirs ...string) error {
	for _, dir := range dirs {
		if _, err := m.Stat(dir); err == nil || dir == filepath.Clean(root) {
			continue
		}
		if err := makeDirs(m, root, mode, filepath.Dir(dir)); err != nil {
			return err
		}
		if err := m.Mkdir(dir, mode); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		setMode(m, dir, mode)
		if err := atomicfile.SyncDirOn(m, filepath.Dir(dir)); err != nil {
			return err
		}
	}
	return nil
}

func (d *directory) Get(_ context.Context, name string) (io.ReadCloser, error) {
	if parent, err := d.machine.Open(filepath.Dir(d.path(name))); err == nil { // makes an NFS client revalidate a cached "no such file"
		_ = parent.Close()
	}
	f, err := d.machine.Open(d.path(name))
	if err == nil {
		return f, nil
	}
	if _, err := d.newDirPermissions(); err != nil {
		return nil, err
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	return nil, d.addAdvice(err)
}

// List walks the directory. It skips subdirectories that this user can't read, such as another cluster's backup
// directory.
func (d *directory) List(ctx context.Context, prefix string, each func(Object)) error {
	if _, err := d.newDirPermissions(); err != nil {
		return err
	}
	top := d.path(prefix) + string(filepath.Separator) // follows a symbolic link
	return d.addAdvice(d.machine.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) && path != top {
			return nil
		}
		if err != nil || ctx.Err() != nil || e.IsDir() {
			return errors.Join(err, ctx.Err())
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		name, err := filepath.Rel(d.root, path)
		if err == nil {
			each(Object{Name: filepath.ToSlash(name), Size: info.Size(), Put: info.ModTime()})
		}
		return err
	}))
}

func (d *directory) Delete(_ context.Context, name string) error {
	if err := d.machine.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return d.addAdvice(err)
	}
	_, err := d.newDirPermissions()
	return err
}

func (d *directory) cleanUploads(ctx context.Context, before time.Time, _ func(string) bool) (failed error) {
	err := d.List(ctx, partialDir+"/", func(o Object) {
		if partialName.MatchString(strings.TrimPrefix(o.Name, partialDir+"/")) && o.Put.Before(before) {
			failed = errors.Join(failed, d.Delete(ctx, o.Name))
		}
	})
	return errors.Join(err, failed)
}

// contextReader fails once its context has ended.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(b []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(b)
}
