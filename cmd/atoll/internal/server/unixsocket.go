package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"syscall"

	"github.com/atolldb/atoll/internal/host/machine"
)

// listenSocket listens on a unix socket. It replaces a socket left by a dead process, and fails if the socket is in use
// or the path is another kind of file. Closing the listener removes the socket.
func listenSocket(ctx context.Context, m machine.Machine, path string, mode fs.FileMode) (net.Listener, error) {
	if !m.IsReal() { // A simulated machine refuses this, and must not change the umask.
		return m.Listen(ctx, "unix", path)
	}
	info, err := m.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case info.Mode().Type() != fs.ModeSocket:
		return nil, fmt.Errorf("%s exists and is not a socket", path)
	default:
		if err := removeStale(ctx, m, path); err != nil {
			return nil, err
		}
	}
	// Only the owner may connect until the mode is set.
	before := syscall.Umask(0o177)
	l, err := m.Listen(ctx, "unix", path)
	syscall.Umask(before)
	if err != nil {
		return nil, err
	}
	if err := m.Chmod(path, mode); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// removeStale removes a socket file, unless a process is listening on it.
func removeStale(ctx context.Context, m machine.Machine, path string) error {
	c, err := m.Dial(ctx, "unix", path)
	switch {
	case err == nil:
		_ = c.Close()
		return fmt.Errorf("%s is taken by another process", path)
	case !errors.Is(err, syscall.ECONNREFUSED): // Other errors, such as a full backlog, suggest that there is a listener.
		return fmt.Errorf("%s may be taken by another process: %w", path, err)
	}
	return m.Remove(path)
}
