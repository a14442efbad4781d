package layout

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

const readmeLinesMax = 100

// checkPages limits the README's length. Details belong under docs/.
func checkPages(t *tree) (bad []string) {
	if lines := bytes.Count(t.pages["README.md"], []byte("\n")); lines > readmeLinesMax {
		bad = append(bad, fmt.Sprintf("README.md: %d lines, above %d", lines, readmeLinesMax))
	}
	return bad
}

var testName = regexp.MustCompile(`\bTest[A-Z]\w*`)

// checkTestNames requires that every test that a page names exists. A page may also name the prefix of several tests.
func checkTestNames(t *tree) (bad []string) {
	var tests []string
	for _, s := range t.sources {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test {
				tests = append(tests, f.Name.Name)
			}
		}
	}
	for _, page := range slices.Sorted(maps.Keys(t.pages)) {
		for _, name := range testName.FindAllString(string(t.pages[page]), -1) {
			if !slices.ContainsFunc(tests, func(test string) bool { return strings.HasPrefix(test, name) }) {
				bad = append(bad, fmt.Sprintf("%s: there is no %s", page, name))
			}
		}
	}
	return bad
}

var moduleLine = regexp.MustCompile(`(?m)^(replace|exclude)\b.*`)

// checkModule keeps "go install" possible: it refuses a module whose go.mod replaces or excludes others.
func checkModule(t *tree) (bad []string) {
	text, err := fs.ReadFile(t.root, "go.mod")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return []string{err.Error()}
	}
	for _, line := range moduleLine.FindAllString(string(text), -1) {
		bad = append(bad, fmt.Sprintf("go.mod: %q keeps go install from working", line))
	}
	return bad
}

var (
	inlineCode = regexp.MustCompile("`[^`]+`")
	pageLink   = regexp.MustCompile(`\]\(\s*([^()\s]+)(?:\s+"[^"]*")?\s*\)|(?m:^\[[^\]]+\]:\s*(\S+))`)
	linkText   = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
)

// checkLinks follows every link from a Markdown file to a file, folder or heading of the repository.
func checkLinks(t *tree) (bad []string) {
	for _, name := range slices.Sorted(maps.Keys(t.pages)) {
		text, _ := outsideBlocks(t.pages[name])
		for _, m := range pageLink.FindAllStringSubmatch(inlineCode.ReplaceAllString(text, ""), -1) {
			target := m[1] + m[2]
			if strings.Contains(target, ":") { // a URL
				continue
			}
			file, anchor, _ := strings.Cut(target, "#")
			to := name
			if file != "" {
				to = path.Join(path.Dir(name), file)
			}
			if _, err := fs.Stat(t.root, to); err != nil {
				bad = append(bad, fmt.Sprintf("%s links %s: no such file", name, to))
				continue
			}
			if _, headings := outsideBlocks(t.pages[to]); anchor != "" && !headings[anchor] {
				bad = append(bad, fmt.Sprintf("%s: no heading #%s in %s", name, anchor, to))
			}
		}
	}
	return bad
}

// outsideBlocks returns a page's text without its code blocks, and the anchors of its headings.
func outsideBlocks(page []byte) (text string, anchors map[string]bool) {
	var b strings.Builder
	anchors = map[string]bool{}
	inside := false
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			inside = !inside
			continue
		}
		if inside {
			continue
		}
		b.WriteString(line)
		if title := strings.TrimLeft(line, "#"); title != line && strings.HasPrefix(title, " ") {
			first := anchorOf(title)
			anchor := first
			for n := 1; anchors[anchor]; n++ {
				anchor = fmt.Sprintf("%s-%d", first, n)
			}
			anchors[anchor] = true
		}
	}
	return b.String(), anchors
}

// anchorOf returns GitHub's anchor for a heading: lower case, without punctuation, with hyphens for spaces.
func anchorOf(title string) string {
	title = linkText.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), "$1")
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return r
		}
		return -1
	}, title)
}
