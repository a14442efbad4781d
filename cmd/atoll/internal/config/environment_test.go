package config

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The variables of the compose file, and those that Kubernetes sets, must not cause warnings.
func TestForeignVariables(t *testing.T) {
	file, err := os.ReadFile("../../../../deploy/compose/docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	taken := regexp.MustCompile(`\$\{(ATOLL_\w+)`).FindAllStringSubmatch(string(file), -1)
	if len(taken) < 6 {
		t.Fatalf("%d variables were found", len(taken))
	}
	environ := []string{
		"ATOLL_SERVICE_HOST=10.0.0.1", "ATOLL_SERVICE_PORT=6379", "ATOLL_SERVICE_PORT_RESP=6379", "ATOLL_PORT=tcp://10.0.0.1:6379",
		"ATOLL_PORT_6379_TCP=tcp://10.0.0.1:6379", "ATOLL_PORT_6379_TCP_ADDR=10.0.0.1", "ATOLL_DATA_SERVICE_HOST=10.0.0.1", "ATOLL_DATA_PORT=tcp://10.0.0.1:6379",
	}
	for _, m := range taken {
		environ = append(environ, m[1]+"=1")
	}
	if unknown := unknownVariables(environ); len(unknown) > 0 {
		t.Errorf("warned of %v", unknown)
	}
	mistyped := []string{"ATOLL_RESP_PORT=6379", "ATOLL_MAX_CLIENT=1", "ATOLL_IMAGES=x"}
	if unknown := unknownVariables(mistyped); !slices.Equal(unknown, []string{"ATOLL_RESP_PORT", "ATOLL_MAX_CLIENT", "ATOLL_IMAGES"}) {
		t.Errorf("warned of %v alone", unknown)
	}
}

// namesVariables reports whether the variables in a file of the repository are meant to be set. The changelog may name former ones.
func namesVariables(name string) bool {
	switch {
	case name == "CHANGELOG.md", strings.HasSuffix(name, "_test.go"):
		return false
	case path.Ext(name) == ".md", path.Ext(name) == ".html":
		return true
	case path.Ext(name) == ".go":
		return strings.HasPrefix(name, "cmd/atoll/") || strings.HasPrefix(name, "metadata/")
	}
	return strings.HasPrefix(name, "deploy/") && !strings.HasPrefix(name, "deploy/compose/backups/")
}

// No command may warn of a variable that another command reads, or that the docs or the deployment files tell users to set.
func TestNamedVariablesAreKnown(t *testing.T) {
	root := os.DirFS("../../../..")
	variable := regexp.MustCompile(`\bATOLL_[A-Z0-9_]*[A-Z0-9]\b`) // It skips a prefix that a template completes, such as ATOLL_OIDC_.
	namedIn := map[string]string{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && strings.HasPrefix(entry.Name(), ".") {
			return fs.SkipDir
		}
		if !entry.Type().IsRegular() || !namesVariables(name) {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		for _, found := range variable.FindAllString(string(text), -1) {
			namedIn[found] = name
		}
		return err
	})
	if err != nil || namedIn["ATOLL_TARGET_PASSWORD"] == "" {
		t.Fatalf("%d variables were found: %v", len(namedIn), err)
	}
	for name, file := range namedIn {
		if len(unknownVariables([]string{name + "=1"})) > 0 {
			t.Errorf("%s names %s, which is neither a key nor in otherVariables", file, name)
		}
	}
}
