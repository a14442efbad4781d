package replica

import "errors"

// ErrRolledBack is why a primary serves nothing while its log lacks the group's current epoch. Package replication returns it,
// and the executor turns it into a reply.
var ErrRolledBack = errors.New("this node is its group's primary, but its disk may be an older copy: see atoll status")
