package follow

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/importer"
)

// ErrTargetLost means that a Target may have lost writes, for example in a failover. Any of its methods may return it. The
// Follower then calls Open again, and continues from the checkpoints that the target still has.
var ErrTargetLost = errors.New("the target may have lost writes")

// Target receives a copy of a namespace. One goroutine calls its methods. Database numbers are those of the source.
//
// A target consists of one or more parts that can lose writes independently, such as the primaries of a cluster. Each part
// stores its own copy of the checkpoint, which is a line of ASCII text of about 300 bytes for each shard of the source.
type Target interface {
	// Open connects, discards buffered writes, and returns the checkpoint of each part, or "" for a part that has none. The next
	// call is Commit. Unless all parts have a checkpoint, all keys are copied, and the target's other keys are deleted.
	Open(ctx context.Context) (checkpoints []string, err error)
	// Load replaces a key. It may buffer the write, but must keep the order of the writes to one key.
	Load(ctx context.Context, v *importer.Value) error
	// Delete deletes a key if it exists. It may buffer the write, like Load.
	Delete(ctx context.Context, db int, key string) error
	// Commit waits for all earlier writes, and then stores the checkpoint in every part. A part that may have lost a write since
	// Open must not get the checkpoint: Commit returns ErrTargetLost instead.
	Commit(ctx context.Context, checkpoint string) error
	// Keys calls visit with pages of the keys of a database, as SCAN does. A database that the target lacks has no keys.
	// visit calls Load, Delete and Commit, and its error must be returned.
	Keys(ctx context.Context, db int, visit func(keys []string) error) error
}
