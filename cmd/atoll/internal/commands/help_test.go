package commands

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
)

// find returns the command with a path, and fails the test if there is none.
func find(t *testing.T, root *cobra.Command, path string) *cobra.Command {
	t.Helper()
	c, rest, err := root.Find(strings.Fields(strings.TrimPrefix(path, "atoll")))
	if err != nil || len(rest) > 0 {
		t.Fatalf("there is no command %q: %v", path, err)
	}
	return c
}

func TestBriefsNameWhatExists(t *testing.T) {
	root := Tree(&cli.Program{})
	for path, brief := range briefs() {
		c := find(t, root, path)
		for name := range strings.FieldsSeq(brief.Flags) {
			if c.Flags().Lookup(name) == nil {
				t.Errorf("%s has no flag --%s", path, name)
			}
		}
		for name := range strings.FieldsSeq(brief.Commands) {
			find(t, c, name)
		}
		if have := strings.Count(c.Long, "\n\n"); brief.Paragraphs > 0 && brief.Paragraphs >= have {
			t.Errorf("%s has %d paragraphs after its summary, so a brief of %d leaves none out", path, have, brief.Paragraphs)
		}
	}
}

func TestRecoveriesNameEveryCommandThatRecovers(t *testing.T) {
	root := Tree(&cli.Program{})
	var listed []*cobra.Command
	for _, r := range recoveries() {
		path, flag, hasFlag := strings.Cut(r.command, " --")
		c := find(t, root, path)
		if hasFlag && c.Flags().Lookup(flag) == nil {
			t.Errorf("%s has no flag --%s", path, flag)
		}
		listed = append(listed, c)
	}
	recovers := regexp.MustCompile(`^(restore|recover|undelete|unflush|replace-data|promote)$`)
	for _, parent := range root.Commands() {
		for _, c := range parent.Commands() {
			if recovers.MatchString(c.Name()) && !slices.Contains(listed, c) {
				t.Errorf("the table of recoveries lacks %s", c.CommandPath())
			}
		}
	}
}

func TestManualHasTheSameRecoveries(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	var got []recovery
	for _, m := range regexp.MustCompile("(?m)^\\| ([^|]+) \\| \\[`([^`]+)`\\]").FindAllStringSubmatch(string(page), -1) {
		got = append(got, recovery{m[1], m[2]})
	}
	if !slices.Equal(got, recoveries()) {
		t.Errorf("docs/backup.md has\n%q\nand the help has\n%q", got, recoveries())
	}
}
