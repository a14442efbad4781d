package acl

import (
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/internal/access/secrettext"
)

// UserBytesMax is the maximum length of a token's user name.
const UserBytesMax = 64

// DefaultUser is the user of sessions without a token, as in Redis.
const DefaultUser = "default"

// CheckUser returns an error if a token may not have this user name. The empty name means that the token has none. A
// token without a name is known by its id, so no name may look like one.
func CheckUser(name string) error {
	switch {
	case len(name) > UserBytesMax:
		return fmt.Errorf("the user name is too long: it has %d bytes, and at most %d are allowed", len(name), UserBytesMax)
	case secrettext.Contains(name):
		return errors.New("the user name contains a secret, but user names are public")
	case !isPrintable(name):
		return fmt.Errorf("the user name %s contains a space, a control character or invalid UTF-8", quote(name))
	case name == DefaultUser:
		return fmt.Errorf("the user name %q is reserved for clients that send no name", name)
	case strings.HasPrefix(name, "tok_"), len(name) == 32 && strings.Trim(name, "0123456789abcdef") == "":
		return fmt.Errorf("the user name %q looks like a token's id: it may not begin with tok_ or be 32 hexadecimal digits", name)
	}
	return nil
}
