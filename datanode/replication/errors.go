package replication

import (
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/store"
)

// fatal reports whether err comes from this node's own files. The process must then exit, because continuing could do
// more damage.
func fatal(err error) bool {
	return errors.Is(err, store.ErrDamage) || errors.Is(err, store.ErrFormat) || errors.Is(err, errLocal)
}

// errLocal marks an error of this node's own files. Such errors are fatal.
var errLocal = errors.New("this node's data directory can't be used")

// localError wraps an error of this node's own files in errLocal. It returns nil if err is nil.
func localError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errLocal, err)
}

// spaceOrLocal wraps an error of this node's own files in errLocal, unless the disk is merely full. In that case the
// node continues to serve its data, and the operation is retried. It returns nil if err is nil.
func spaceOrLocal(err error) error {
	if diskfile.IsNoSpace(err) {
		return err
	}
	return localError(err)
}
