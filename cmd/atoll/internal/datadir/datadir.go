// Package datadir manages a node's --data-dir: the marker file that identifies the directory, the lock that keeps two
// processes from sharing it, and the files left by a restore or by "atoll node replace-data".
package datadir

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/atolldb/atoll/rpc/ident"
)

const (
	MarkerFile     = "atoll.json"
	markerFormat   = 1
	LockFile       = "LOCK"
	AdminTokenFile = "admin-token"
)

// marker is the content of the file that identifies a directory as an Atoll data directory.
type marker struct {
	Format int    `json:"format"`
	NodeID string `json:"node_id"`
}

// Dir is a data directory that this process has locked until Close.
type Dir struct {
	Machine machine.Machine
	Path    string
	NodeID  string
	Created bool // This process has initialized the directory.
	lock    *os.File
}

// Open locks a data directory, and initializes it if it is new. It fails if the directory contains foreign files, has
// another format or node id, or is locked by a running process.
func Open(m machine.Machine, path, nodeID string) (_ *Dir, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("data directory %s: %w", path, config.StripPath(err))
		}
	}()
	if err := m.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	// Check first, so that not even the lock file is created in a foreign directory.
	if err := checkOwned(m, path); err != nil {
		return nil, err
	}
	d := &Dir{Machine: m, Path: path}
	err = m.Access(machine.Writes, path, func() (err error) {
		d.lock, err = lock(m, filepath.Join(path, LockFile))
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := d.loadOrCreateNodeID(nodeID); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// shellVariable matches $NAME and ${NAME}.
var shellVariable = regexp.MustCompile(`\$(\{[A-Za-z_][A-Za-z0-9_]*\}|[A-Za-z_][A-Za-z0-9_]*)`)

// unexpanded returns the leading ~ or the first shell variable of a path, or "". Config files and service managers
// don't expand them.
func unexpanded(path string) string {
	if home, _, _ := strings.Cut(path, "/"); strings.HasPrefix(home, "~") {
		return home
	}
	return shellVariable.FindString(path)
}

// CheckExpanded rejects a data directory whose path has an unexpanded ~ or variable. If that directory already has
// Atoll's data, it only logs a warning.
func CheckExpanded(m machine.Machine, path string, log *slog.Logger) error {
	part := unexpanded(path)
	if part == "" {
		return nil
	}
	if _, err := m.Stat(filepath.Join(path, MarkerFile)); err != nil {
		return fmt.Errorf("--data-dir (%s): %s contains %s, which was not expanded by a shell: write the full path", config.EnvName("data-dir"), path, part)
	}
	log.Warn("the data directory's path contains an unexpanded ~ or variable; using it because it already has Atoll's data", "data_dir", path, "part", part)
	return nil
}

func checkOwned(m machine.Machine, path string) error {
	entries, err := m.ReadDir(path)
	if err != nil {
		return err
	}
	foreign := ""
	for _, e := range entries {
		switch name := e.Name(); name {
		case MarkerFile:
			return nil
		case LockFile, MarkerFile + ".tmp":
		default:
			if !machine.IsSystemEntry(name) {
				foreign = name
			}
		}
	}
	if foreign != "" {
		return fmt.Errorf("it is not an Atoll data directory: it contains %q and no %s; use an empty or new directory", foreign, MarkerFile)
	}
	return nil
}

// lock opens and locks the lock file, and writes the process id into it. It must run inside Machine.Access.
func lock(m machine.Machine, path string) (*os.File, error) {
	f, err := m.OpenOSFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err = flock(f); err == nil {
		err = f.Truncate(0)
	}
	if err == nil {
		_, err = fmt.Fprintf(f, "%d\n", os.Getpid())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// errInUse means that a running process has locked the directory.
var errInUse = errors.New("another process is using it")

// flock locks the file without blocking. If it is already locked, the error names the holder's process id.
func flock(f *os.File) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		holder, _ := io.ReadAll(f) // the process id is only a hint
		return fmt.Errorf("%w (process %s)", errInUse, strings.TrimSpace(string(holder)))
	}
	return err
}

// loadOrCreateNodeID reads the node id from the marker file, or writes the marker file of a new directory.
func (d *Dir) loadOrCreateNodeID(nodeID string) error {
	path := filepath.Join(d.Path, MarkerFile)
	data, err := d.Machine.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if nodeID == "" {
			nodeID = "node-" + strings.ToLower(rand.Text()[:10])
		}
		d.NodeID, d.Created = nodeID, true
		return d.writeMarker(d.Path)
	}
	if err != nil {
		return err
	}
	found, err := parseMarker(data)
	if err != nil {
		return err
	}
	if nodeID != "" && nodeID != found.NodeID {
		return fmt.Errorf("it belongs to node %q, not to %q", found.NodeID, nodeID)
	}
	d.NodeID = found.NodeID
	return nil
}

func parseMarker(data []byte) (marker, error) {
	var m marker
	err := json.Unmarshal(data, &m)
	switch {
	case err == nil && m.Format != markerFormat:
		return m, fmt.Errorf("it has format version %d, but this release supports only version %d", m.Format, markerFormat)
	case err != nil || ident.Check(m.NodeID) != nil:
		return m, fmt.Errorf("its %s is damaged", MarkerFile)
	}
	return m, nil
}

// writeMarker writes this node's marker file into dir.
func (d *Dir) writeMarker(dir string) error {
	data, err := json.Marshal(marker{Format: markerFormat, NodeID: d.NodeID})
	if err != nil {
		return err
	}
	return atomicfile.WriteOn(d.Machine, filepath.Join(dir, MarkerFile), append(data, '\n'))
}

// EnsureSubdir creates a subdirectory if necessary, and returns its path.
func (d *Dir) EnsureSubdir(name string) (string, error) {
	path := filepath.Join(d.Path, name)
	if err := d.Machine.MkdirAll(path, 0o700); err != nil {
		return "", fmt.Errorf("data directory %s: %w", d.Path, config.StripPath(err))
	}
	return path, nil
}

// Close releases the lock.
func (d *Dir) Close() error {
	if d.lock == nil {
		return nil
	}
	return d.Machine.Access(0, d.Path, d.lock.Close)
}

// OpenExisting locks an existing data directory without modifying it, and fails if a running process has locked it. A
// copied directory may have no lock file, in which case no process uses it.
func OpenExisting(m machine.Machine, path string) (_ *Dir, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("data directory %s: %w", path, config.StripPath(err))
		}
	}()
	data, err := m.ReadFile(filepath.Join(path, MarkerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("it is not an Atoll data directory: it has no %s", MarkerFile)
	}
	if err != nil {
		return nil, err
	}
	found, err := parseMarker(data)
	if err != nil {
		return nil, err
	}
	d := &Dir{Machine: m, Path: path, NodeID: found.NodeID}
	err = m.Access(machine.Reads, path, func() (err error) {
		d.lock, err = m.OpenOSFile(filepath.Join(path, LockFile), os.O_RDONLY, 0)
		if err != nil {
			return err
		}
		return flock(d.lock)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return d, nil
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// InUse reports whether a running process has locked a data directory.
func InUse(m machine.Machine, dir string) (bool, error) {
	d, err := OpenExisting(m, dir)
	if errors.Is(err, errInUse) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return false, d.Close()
}
