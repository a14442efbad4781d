package help

import (
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// Widths are in columns.
const (
	widthMin  = 80 // Also the width of help that goes to a pipe or a file.
	widthMax  = 120
	indentMax = 33 // Of descriptions. A longer name gets a line of its own.
	gap       = 2  // Between a name and its description.
)

func widthOf(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil {
			return min(max(width, widthMin), widthMax)
		}
	}
	return widthMin
}

// row is a command or a flag. Its name includes its indentation.
type row struct{ heading, name, text string }

// page is a help text that is wrapped to a width.
type page struct {
	strings.Builder
	width int
}

// writeText fills the paragraphs of a description. Indented lines are tables or examples, and stay as they are.
func (p *page) writeText(text string) {
	paragraph := ""
	for line := range strings.Lines(strings.Trim(text, "\n") + "\n") {
		if !strings.ContainsAny(line[:1], " \t\n") {
			paragraph += line
			continue
		}
		p.writeWrapped("", paragraph)
		p.WriteString(line)
		paragraph = ""
	}
	p.writeWrapped("", paragraph)
}

// writeRows writes rows in two columns, with a heading wherever it changes.
func (p *page) writeRows(rows []row) {
	indent := 0
	for _, r := range rows {
		indent = max(indent, min(len(r.name)+gap, indentMax))
	}
	for i, r := range rows {
		if i == 0 || r.heading != rows[i-1].heading {
			p.WriteString("\n" + r.heading + ":\n")
		}
		if len(r.name)+gap > indent || strings.TrimSpace(r.text) == "" {
			p.WriteString(r.name + "\n")
			r.name = ""
		}
		p.writeWrapped(r.name+strings.Repeat(" ", indent-len(r.name)), r.text)
	}
}

// writeWrapped writes the words of text after prefix, and indents further lines by the length of prefix.
func (p *page) writeWrapped(prefix, text string) {
	for words := strings.Fields(text); len(words) > 0; prefix = strings.Repeat(" ", len(prefix)) {
		line := prefix + words[0]
		for words = words[1:]; len(words) > 0 && len(line)+1+len(words[0]) <= p.width; words = words[1:] {
			line += " " + words[0]
		}
		p.WriteString(line + "\n")
	}
}
