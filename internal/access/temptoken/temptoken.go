// Package temptoken recognizes the tokens that the command line creates for its own use. They are marked by their labels
// rather than by a field of the request, so that the admin API also recognizes those of earlier releases' command lines.
package temptoken

import (
	"slices"
	"time"
)

// The labels of temporary tokens.
const (
	LabelCLI    = "atoll cli"
	LabelExport = "atoll export"
	LabelImport = "atoll import"
)

// LifeMax bounds the lifetime of a temporary token.
const LifeMax = 24 * time.Hour

// Is reports whether a token is temporary. The lifetime is checked too, since any user may choose the same label. expires
// is nil for a token that never expires.
func Is(label string, created time.Time, expires *time.Time) bool {
	const clockSkew = time.Hour
	if expires == nil || expires.Sub(created) > LifeMax+clockSkew {
		return false
	}
	return slices.Contains([]string{LabelCLI, LabelExport, LabelImport}, label)
}
