package raftfsm

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/atolldb/atoll/rpc/ident"
)

// The size limits of values that callers supply, in bytes.
const (
	NameBytesMax  = 255
	LabelBytesMax = 128
	AddrBytesMax  = 255
	HashBytes     = 32 // HMAC-SHA-256
)

// DefaultNamespace is the name of the namespace that InitCluster makes.
const DefaultNamespace = "__namespace"

// ValidateName checks the name of a new namespace. The name must be 1 to NameBytesMax bytes of UTF-8, without spaces,
// '/', control characters or invisible format characters. These names are reserved: "*" and "default", which have
// special meanings in NAMESPACE GET and AUTH; "." and ".."; and names that start with "__".
func ValidateName(name string) *Error {
	switch {
	case name == "":
		return refuse(CodeInvalid, "name", "name is empty: it takes 1 to %d bytes", NameBytesMax)
	case len(name) > NameBytesMax:
		return refuse(CodeInvalid, "name", "name is %d bytes long: it must be 1 to %d bytes", len(name), NameBytesMax)
	case !utf8.ValidString(name):
		return refuse(CodeInvalid, "name", "name is not valid UTF-8")
	case strings.HasPrefix(name, "__"):
		return refuse(CodeInvalid, "name", `name starts with "__", which is reserved`)
	case strings.Contains(name, "/"):
		return refuse(CodeInvalid, "name", "name must not contain '/'")
	case name == "*":
		return refuse(CodeInvalid, "name", `name can't be "*", which stands for all namespaces`)
	case name == "default":
		return refuse(CodeInvalid, "name", `name can't be "default", which AUTH accepts in place of any namespace's name`)
	case name == "." || name == "..":
		return refuse(CodeInvalid, "name", "name can't be '.' or '..', which can't be used in an HTTP path")
	}
	for _, r := range name {
		switch {
		case unicode.IsControl(r) || isSpace(r): // the set of control characters is the same in every Unicode version
			return refuse(CodeInvalid, "name", "name must not contain spaces or control characters")
		case isFormat(r):
			return refuse(CodeInvalid, "name", "name must not contain the invisible format character %U", r)
		case r == unicode.ReplacementChar:
			return replaced("name")
		}
	}
	return nil
}

// replaced returns the error for a text that contains U+FFFD. A decoder has substituted that character for invalid
// UTF-8, so the text is not what the caller meant.
func replaced(field string) *Error {
	return refuse(CodeInvalid, field, "%s contains U+FFFD, which stands for bytes that were not UTF-8", field)
}

// validateID checks the syntax of an id, such as a node id or a token id. field is the name used in the error.
func validateID(field, id string) *Error {
	if err := ident.Check(id); err != nil {
		return refuse(CodeInvalid, field, "%s %v", field, err)
	}
	return nil
}

// validateText checks a free text such as a label or a version.
func validateText(field, text string, bytesMax int) *Error {
	if len(text) > bytesMax {
		return refuse(CodeInvalid, field, "%s is %d bytes long: the maximum is %d bytes", field, len(text), bytesMax)
	}
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return refuse(CodeInvalid, field, "%s has control characters or is not valid UTF-8", field)
	}
	if strings.ContainsRune(text, unicode.ReplacementChar) {
		return replaced(field)
	}
	return nil
}

// validateAddr checks that an advertised address has the form host:port. An IPv6 host must be in brackets.
func validateAddr(field, addr string) *Error {
	i := strings.LastIndexByte(addr, ':')
	host, forbidden := addr[:max(i, 0)], ":[]/ "
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host, forbidden = host[1:len(host)-1], "[]/ "
	}
	port, err := strconv.ParseUint(addr[i+1:], 10, 16)
	if err != nil || port == 0 || host == "" || strings.ContainsAny(host, forbidden) {
		return refuse(CodeInvalid, field, "%s %q must have the form host:port", field, addr)
	}
	return validateText(field, addr, AddrBytesMax)
}
