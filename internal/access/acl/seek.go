package acl

import "bytes"

// SeekKey lets a scan in byte order skip keys that are denied. It returns the least name, from key on, that begins with the
// literal prefix of a pattern that grants the access, or false if there is none. AllowsKey may still deny that name. The
// result must not be modified.
func (r *Rules) SeekKey(key []byte, need Access) (next []byte, ok bool) {
	if r == nil || r.keys.all {
		return key, true
	}
	for _, p := range r.keys.list {
		switch prefix := p.text[:p.literal]; {
		case p.access&need != need:
		case bytes.HasPrefix(key, prefix):
			return key, true
		case bytes.Compare(prefix, key) > 0 && (!ok || bytes.Compare(prefix, next) < 0):
			next, ok = prefix, true
		}
	}
	return next, ok
}
