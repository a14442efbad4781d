package backupjob

import "time"

// These methods were released through aliases of their types in other packages.

// Deprecated: Use CompleteUntil.
func (f FetchResult) Reached() time.Time { return f.CompleteUntil() }
