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
)

const (
	readmeLinesMax = 100
	indexPage      = "docs/README.md"

	// The most words, as wc -w counts them. New text must replace old: don't raise these.
	manualWordsMax    = 25700
	referenceWordsMax = 50000
	markdownWordsMax  = 115000
)

// checkPages limits the length of the README, the manual, the reference and all pages together. It also requires that the index links to
// every page of the manual and the reference, so that each is two links away from the README.
func checkPages(t *tree) (bad []string) {
	if lines := bytes.Count(t.pages["README.md"], []byte("\n")); lines > readmeLinesMax {
		bad = append(bad, fmt.Sprintf("README.md: %d lines, above %d", lines, readmeLinesMax))
	}
	var manual, reference, total int
	for _, name := range slices.Sorted(maps.Keys(t.pages)) {
		folder := path.Dir(name)
		words := len(bytes.Fields(t.pages[name]))
		total += words
		if folder == "docs" {
			manual += words
		}
		if strings.HasPrefix(name, "docs/reference/") {
			reference += words
		}
		if (folder == "docs" || folder == "docs/reference") && name != indexPage &&
			!slices.Contains(linksOf(t.pages[indexPage]), strings.TrimPrefix(name, "docs/")) {
			bad = append(bad, fmt.Sprintf("%s doesn't link to %s", indexPage, name))
		}
	}
	limit := func(part string, words, wordsMax int) {
		if words > wordsMax {
			bad = append(bad, fmt.Sprintf("%s has %d words, above %d: delete as much as you add", part, words, wordsMax))
		}
	}
	limit("the manual", manual, manualWordsMax)
	limit("the reference", reference, referenceWordsMax)
	limit("all Markdown", total, markdownWordsMax)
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
