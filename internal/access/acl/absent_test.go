package acl

import (
	"strings"
	"testing"
)

func TestDenyingAbsentCommands(t *testing.T) {
	for _, name := range absentNames {
		text := "+@all -set -" + strings.ToUpper(name)
		rules, err := Parse(text)
		if err != nil || !rules.AllowsCommand(Lookup("get")) || rules.AllowsCommand(Lookup("set")) {
			t.Errorf("%s: %v", text, err)
		}
		if FirstAbsent(text) != "-"+name || FirstAbsent("~"+name) != "" {
			t.Errorf("%s needs the wrong format version", name)
		}
		if _, err := Parse("-" + name + "q"); err == nil {
			t.Errorf("a typo of %s is accepted", name)
		}
		if _, err := Parse("+" + name); err == nil && Lookup(name) == 0 {
			t.Errorf("%s can be allowed", name)
		}
	}
}
