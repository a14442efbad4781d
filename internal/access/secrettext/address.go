package secrettext

import (
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"
)

// Mask replaces the secret parts of an address.
const Mask = "xxxxx"

var (
	scheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*://`)
	// Without a scheme, only a port tells user:password@host from other text.
	passwordInText = regexp.MustCompile(`(?s)^[^:]*://[^:]*:(.+)@|^[^:]*:(.+)@[^@\s]*:\d+(?:/\S*)?$`)
)

func cutScheme(address string) (prefix, rest string) {
	prefix = scheme.FindString(address)
	return prefix, address[len(prefix):]
}

// HasStrayAt reports whether an address has an @ after the point at which a URL's host ends. That is what a password with an unescaped
// /, ? or # gives. A parser then takes parts of the password for the host, the port, the path or the query, so none may be printed.
func HasStrayAt(address string) bool {
	_, rest := cutScheme(address)
	end := strings.IndexAny(rest, "/?#")
	return end > 0 && strings.Contains(rest[end:], "@")
}

// MaskAddress returns host:port or a URL without its user, password and query. The address needn't be valid.
func MaskAddress(address string) string {
	prefix, rest := cutScheme(address)
	rest, query, hasQuery := strings.Cut(rest, "?")
	if strings.Contains(query, "@") { // The question mark may be in a password, or the @ in a query.
		return prefix + Mask
	}
	if hasQuery {
		rest += "?" + Mask
	}
	if i := strings.LastIndexByte(rest, '@'); i >= 0 {
		rest = Mask + rest[i:]
	}
	return prefix + rest
}

// HidePasswords masks the passwords of those inputs that are addresses, wherever a message quotes them.
func HidePasswords(message string, inputs ...string) string {
	for _, input := range inputs {
		match := passwordInText.FindStringSubmatch(input)
		if match == nil {
			continue
		}
		password := match[1] + match[2]
		quoted := strconv.Quote(password)
		for _, form := range []string{password, quoted[1 : len(quoted)-1], url.PathEscape(password), path.Clean(password)} {
			message = strings.ReplaceAll(message, form+"@", Mask+"@")
		}
	}
	return message
}
