// Package ident validates IDs: the node IDs that operators choose, and the IDs that nodes generate. Both the
// configuration and the metadata state machine check an ID before they store anything.
package ident

import (
	"errors"
	"fmt"
)

// BytesMax bounds an id.
const BytesMax = 64

// Check validates an ID: it must have 1 to BytesMax characters of [A-Za-z0-9._-], and must not be "." or "..", which
// can't be segments of an HTTP path. The error text is meant to follow the name of the field.
func Check(id string) error {
	if id == "" || len(id) > BytesMax {
		return fmt.Errorf("is %d bytes long: it must be 1 to %d bytes", len(id), BytesMax)
	}
	if id == "." || id == ".." {
		return errors.New("can't be '.' or '..', which can't be used in an HTTP path")
	}
	for i := range len(id) {
		c := id[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return errors.New("may contain only letters, digits, '.', '_' and '-'")
		}
	}
	return nil
}
