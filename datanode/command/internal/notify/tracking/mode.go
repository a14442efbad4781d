package tracking

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
)

const (
	// prefixesMax is the maximum number of BCAST prefixes per connection. Redis has no limit. The limit bounds the
	// overlap check, which compares each prefix with all others.
	prefixesMax    = 1024
	prefixBytesMax = 4096
	// prefixOverhead is the estimated memory of a BCAST prefix without its text, in bytes.
	prefixOverhead = 256
)

const (
	errTrackingPrefix      = family.Error("ERR PREFIX option requires BCAST mode to be enabled")
	errTrackingBcastSwitch = family.Error("ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.")
	errTrackingMixed       = family.Error("ERR OPTIN and OPTOUT are not compatible with BCAST")
	errTrackingBoth        = family.Error("ERR You can't specify both OPTIN mode and OPTOUT mode")
	errTrackingSwitch      = family.Error("ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.")
	errTrackingMany        = family.Error("LIMIT prefixes: a connection may track at most 1024 prefixes of at most 4096 bytes each, nothing was changed")
	prefixesMustNotMatch   = "'. Prefixes for a single client must not overlap."
)

// Mode holds the options of CLIENT TRACKING. It must not be changed after Client.SetMode.
type Mode struct {
	Redirect                         int64 // The ID of the session that receives the invalidations; 0 for no redirection.
	Broadcast, OptIn, OptOut, NoLoop bool
	Prefixes                         []string // The BCAST prefixes, which ValidateAndMerge sorts.
}

// Bytes estimates the memory that the prefixes take. m may be nil.
func (m *Mode) Bytes() (n int) {
	if m != nil {
		for _, p := range m.Prefixes {
			n += len(p) + prefixOverhead
		}
	}
	return n
}

// TracksRead reports whether a read must be recorded in the tracking table, given whether CLIENT CACHING preceded it. It
// returns false for a nil mode.
func (m *Mode) TracksRead(caching bool) bool {
	return m != nil && !m.Broadcast && (!m.OptIn || caching) && !(m.OptOut && caching)
}

// ForAllReads returns a mode that tracks every read, or m itself if that is BCAST. m may be nil.
func (m *Mode) ForAllReads() *Mode {
	switch {
	case m == nil:
		return new(Mode)
	case m.Broadcast:
		return m
	}
	return &Mode{NoLoop: m.NoLoop}
}

// RedirectID returns the ID of the client to which invalidations are redirected, 0 if they aren't redirected, and -1 if
// tracking is off.
func (m *Mode) RedirectID() int64 {
	if m == nil {
		return -1
	}
	return m.Redirect
}

// ValidateAndMerge checks the new tracking options m. before holds the session's current options, and may be nil. Merge returns
// an error if m is invalid or conflicts with before. Otherwise it adds the prefixes of before to m and returns "".
func (m *Mode) ValidateAndMerge(before *Mode) family.Error {
	switch {
	case !m.Broadcast && len(m.Prefixes) > 0:
		return errTrackingPrefix
	case before != nil && before.Broadcast != m.Broadcast:
		return errTrackingBcastSwitch
	case m.Broadcast && (m.OptIn || m.OptOut):
		return errTrackingMixed
	case m.OptIn && m.OptOut:
		return errTrackingBoth
	case before != nil && (m.OptIn && before.OptOut || m.OptOut && before.OptIn):
		return errTrackingSwitch
	case !m.Broadcast:
		return ""
	}
	var had []string
	if before != nil {
		had = before.Prefixes
	}
	if len(had)+len(m.Prefixes) > prefixesMax || slices.ContainsFunc(m.Prefixes, func(p string) bool { return len(p) > prefixBytesMax }) {
		return errTrackingMany
	}
	for i, p := range m.Prefixes {
		if at := slices.IndexFunc(had, func(o string) bool { return overlap(p, o) }); at >= 0 {
			return family.Error("ERR Prefix '" + p + "' overlaps with an existing prefix '" + had[at] + prefixesMustNotMatch)
		}
		if at := slices.IndexFunc(m.Prefixes[i+1:], func(o string) bool { return overlap(p, o) }); at >= 0 {
			return family.Error("ERR Prefix '" + p + "' overlaps with another provided prefix '" + m.Prefixes[i+1+at] + prefixesMustNotMatch)
		}
	}
	if len(m.Prefixes) == 0 {
		m.Prefixes = []string{""} // The empty prefix matches every key.
	}
	m.Prefixes = append(m.Prefixes, had...)
	slices.Sort(m.Prefixes)
	m.Prefixes = slices.Compact(m.Prefixes)
	return ""
}

// overlap reports whether either string is a prefix of the other.
func overlap(a, b string) bool {
	n := min(len(a), len(b))
	return a[:n] == b[:n]
}
