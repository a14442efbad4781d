// Package info writes the text of INFO. It chooses the sections of a reply, and has a method for each section that is
// more than a list of other packages' figures. The fields have the names, order and formats that Redis gives them,
// because monitoring tools parse them.
package info

import (
	"fmt"
	"slices"
	"strings"
)

// Writer collects the text of a reply to INFO.
type Writer struct {
	strings.Builder
	Admin bool // The reply is for an admin. For a tenant, each section shows only the figures of its namespace.
}

// Section is one section of INFO. A client asks for it by its title, in any case.
type Section struct {
	Title string
	Flags Flags
	Write func() // Writes the fields. It is called only if the reply includes the section.
}

// Flags say which replies include a section. Without flags, a plain INFO includes it for every client.
type Flags uint8

const (
	// OnRequest leaves the section out of a plain INFO and of INFO default.
	OnRequest Flags = 1 << iota
	// AdminOnly hides the section from tenants.
	AdminOnly
)

// WriteRequestedSections writes those of the sections that the client has asked for and may see. names are the arguments of INFO.
func (w *Writer) WriteRequestedSections(sections []Section, names [][]byte) {
	for _, s := range sections {
		if (s.Flags&AdminOnly != 0 && !w.Admin) || !s.isRequested(names) {
			continue
		}
		if w.Len() > 0 {
			w.WriteString("\r\n")
		}
		w.WriteString("# " + s.Title + "\r\n")
		s.Write()
	}
}

func (s *Section) isRequested(names [][]byte) bool {
	byDefault := s.Flags&OnRequest == 0
	if len(names) == 0 {
		return byDefault
	}
	return slices.ContainsFunc(names, func(name []byte) bool {
		is := func(word string) bool { return len(name) == len(word) && strings.EqualFold(string(name), word) }
		return is("all") || is("everything") || (is("default") && byDefault) || is(s.Title)
	})
}

// WriteField writes one field.
func (w *Writer) WriteField(name string, value any) { fmt.Fprintf(w, "%s:%v\r\n", name, value) }

// WriteBoolField writes a field whose value is 1 for true and 0 for false.
func (w *Writer) WriteBoolField(name string, value bool) {
	n := 0
	if value {
		n = 1
	}
	w.WriteField(name, n)
}
