package permission

import "github.com/atolldb/atoll/internal/access/acl"

// CheckKey checks a key that a command has found while it runs, such as a time series that matches a filter.
func CheckKey(r *acl.Rules, key []byte, need acl.Access) Denial {
	if r.AllowsKey(key, need) {
		return Denial{}
	}
	return Denial{Key, truncate(key, objectBytesMax)}
}
