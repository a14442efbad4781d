// Package refusal defines the error with which a namespace refuses a write that the node makes for an operator. The
// executor returns it, and a restore decides by it whether to continue. The package also has ErrRolledBack, which replication returns
// and the executor turns into a reply.
package refusal

import "errors"

// ErrRolledBack is why a primary serves nothing while its log lacks the group's current epoch.
var ErrRolledBack = errors.New("this node is its group's primary, but its disk may be an older copy: see atoll status")

// Error is a refused write of one key.
type Error struct {
	Reason string // For the operator. It begins with the error code that a client would get, if there is one.
	// KeyOnly is set if writes of other keys may still succeed: the cause is a limit of the namespace, the size of the
	// write, or contention for the key.
	KeyOnly bool
}

func (e *Error) Error() string { return e.Reason }

// Text returns the message of err, or "" if err is nil.
func Text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
