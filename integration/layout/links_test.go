package layout

import (
	"fmt"
	"go/ast"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const (
	repositoryURL = "https://github.com/atolldb/atoll/blob/main/"
	packageDocs   = "/usr/share/doc/atoll/"
)

var (
	inlineCode = regexp.MustCompile("`[^`]+`")
	pageLink   = regexp.MustCompile(`\]\(\s*([^()\s]+)(?:\s+"[^"]*")?\s*\)|(?m:^\[[^\]]+\]:\s*(\S+))`)
	htmlAnchor = regexp.MustCompile(`<a id="([^"]+)">`)
	linkText   = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	pageName   = regexp.MustCompile(`[\w:/.-]*\w\.md\b(?:#[\w-]+)?`)
)

// TestPackageLinks follows the links of the Debian package's manual within that package. The pages that the program's messages and the
// package's configuration files name must be there too.
func TestPackageLinks(t *testing.T) {
	t.Parallel()
	cluster.NeedProgram(t, "bash")
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "../../deploy/package/manual", dir).CombinedOutput(); err != nil {
		t.Fatalf("deploy/package/manual: %v\n%s", err, out)
	}
	packaged, err := readTree(os.DirFS(dir))
	if err != nil || packaged.pages[indexPage] == nil {
		t.Fatalf("the package lacks %s: %v", indexPage, err)
	}
	repository, err := readRepository()
	if err != nil {
		t.Fatal(err)
	}
	bad := checkLinks(packaged)
	for _, m := range mentionsOf(repository) {
		if target, installed := strings.CutPrefix(m.target, packageDocs); installed || m.message {
			bad = append(bad, packaged.follow(m.file, target)...)
		}
	}
	for _, line := range bad {
		t.Error("in the package:", line)
	}
}

// checkLinks follows every link from a Markdown file to a file, folder or heading of the tree.
func checkLinks(t *tree) (bad []string) {
	for _, name := range slices.Sorted(maps.Keys(t.pages)) {
		for _, target := range linksOf(t.pages[name]) {
			switch {
			case strings.Contains(target, ":"): // a URL
			case strings.HasPrefix(target, "#"):
				bad = append(bad, t.follow(name, name+target)...)
			default:
				bad = append(bad, t.follow(name, path.Join(path.Dir(name), target))...)
			}
		}
	}
	return bad
}

// checkMentions follows the names of pages in messages, comments, alerts and other deployment files.
func checkMentions(t *tree) (bad []string) {
	for _, m := range mentionsOf(t) {
		if !strings.HasPrefix(m.target, packageDocs) {
			bad = append(bad, t.follow(m.file, strings.TrimPrefix(m.target, repositoryURL))...)
		}
	}
	return bad
}

// follow reports a problem unless the tree has the target: a path from its root, with an optional anchor.
func (t *tree) follow(from, target string) []string {
	file, anchor, _ := strings.Cut(target, "#")
	if _, err := fs.Stat(t.root, file); err != nil {
		return []string{fmt.Sprintf("%s links %s: no such file", from, file)}
	}
	if _, headings := outsideBlocks(t.pages[file]); anchor != "" && !headings[anchor] {
		return []string{fmt.Sprintf("%s: no heading #%s in %s", from, anchor, file)}
	}
	return nil
}

// linksOf returns the targets of a page's links.
func linksOf(page []byte) (targets []string) {
	text, _ := outsideBlocks(page)
	for _, m := range pageLink.FindAllStringSubmatch(inlineCode.ReplaceAllString(text, ""), -1) {
		targets = append(targets, m[1]+m[2])
	}
	return targets
}

// mention is the name of a page in a file that isn't Markdown.
type mention struct {
	file, target string
	message      bool // The name is in a string of the program, so users see it.
}

// mentionsOf returns every page that the program's strings name, and the pages of the manual that comments and deployment files name.
func mentionsOf(t *tree) (all []mention) {
	for _, s := range t.sources {
		for _, comment := range s.file.Comments {
			for _, target := range pageNamesIn(comment.Text()) {
				if strings.HasPrefix(target, "docs/") {
					all = append(all, mention{file: s.name, target: target})
				}
			}
		}
		if s.test {
			continue
		}
		for node := range ast.Preorder(s.file) {
			if literal, ok := node.(*ast.BasicLit); ok {
				for _, target := range pageNamesIn(literal.Value) {
					all = append(all, mention{file: s.name, target: target, message: true})
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.deployment)) {
		for _, target := range pageNamesIn(string(t.deployment[name])) {
			if strings.Contains(target, "docs/") || strings.HasPrefix(target, packageDocs) {
				all = append(all, mention{file: name, target: target})
			}
		}
	}
	return all
}

func pageNamesIn(text string) []string {
	if !strings.Contains(text, ".md") { // This is much faster than the regular expression.
		return nil
	}
	return pageName.FindAllString(text, -1)
}

// outsideBlocks returns a page's text without its code blocks, and the anchors of its headings and <a id> elements.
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
		for _, m := range htmlAnchor.FindAllStringSubmatch(line, -1) {
			anchors[m[1]] = true
		}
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
