package compare

import "time"

// Deprecated: Use AwaitConsistent.
func (k *Cacher) Settle(ask Conn, within time.Duration) error { return k.AwaitConsistent(ask, within) }

// Deprecated: Use ReadInvalidations.
func (k *Cacher) Listen(within time.Duration) error { return k.ReadInvalidations(within) }
