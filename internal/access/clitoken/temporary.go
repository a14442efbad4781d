package clitoken

import (
	"slices"
	"time"
)

// Temporary tokens are marked by their labels rather than by a field of the request, so that the admin API also recognizes those
// of earlier releases' command lines.

// The labels of temporary tokens.
const (
	LabelCLI    = "atoll cli"
	LabelExport = "atoll export"
	LabelImport = "atoll import"
)

// TemporaryLifeMax bounds the lifetime of a temporary token.
const TemporaryLifeMax = 24 * time.Hour

// IsTemporary reports whether a token is temporary. The lifetime is checked too, since any user may choose the same label. expires
// is nil for a token that never expires.
func IsTemporary(label string, created time.Time, expires *time.Time) bool {
	const clockSkew = time.Hour
	if expires == nil || expires.Sub(created) > TemporaryLifeMax+clockSkew {
		return false
	}
	return slices.Contains([]string{LabelCLI, LabelExport, LabelImport}, label)
}
