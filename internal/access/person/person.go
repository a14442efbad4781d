// Package person identifies the people who sign in, in the records that they leave behind.
//
// A person has a name, which operators know, and a subject, which never changes. Two people may share a name, and one
// person may have had several.
package person

import (
	"slices"
	"strings"
)

// selectorLenMax bounds each list of a Selector, because revocations store it.
const selectorLenMax = 16

// Selector selects the records of one person.
type Selector struct {
	// Names begins with the name that an operator has given. The others are further names of the same subjects, and
	// select only records without a subject.
	Names    []string
	Subjects []string // Hashes of the claim sub, in hexadecimal.
}

// Matches reports whether a record belongs to the person. subject is empty if the record has only a name.
func (s Selector) Matches(name, subject string) bool {
	if name == "" {
		return false
	}
	if len(s.Names) > 0 && SameName(s.Names[0], name) {
		return true
	}
	if subject == "" {
		return slices.Contains(s.Names, name)
	}
	return slices.Contains(s.Subjects, subject)
}

// Widen adds the name and the subject of a record, if that belongs to the person.
func (s *Selector) Widen(name, subject string) {
	if subject == "" || !s.Matches(name, subject) {
		return
	}
	s.Names = appendNew(s.Names, name)
	s.Subjects = appendNew(s.Subjects, subject)
}

func appendNew(list []string, text string) []string {
	if len(list) == selectorLenMax || slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}

// SameName compares two names. It ignores the case only in email addresses. Other names may be ids in which it matters.
func SameName(a, b string) bool {
	return a == b || strings.Contains(a, "@") && strings.EqualFold(a, b)
}
