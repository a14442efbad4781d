// Package goldentest checks the files that tests generate, such as the reference pages.
package goldentest

import (
	"flag"
	"os"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the generated files")

// Check fails the test unless the file at path contains want. With the flag -update, it writes the file first.
func Check(tb testing.TB, path, want string) {
	tb.Helper()
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			tb.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		tb.Fatal(err)
	}
	if string(got) != want {
		tb.Errorf("%s is out of date: in this package's folder, run go test -run %s -update", path, tb.Name())
	}
}
