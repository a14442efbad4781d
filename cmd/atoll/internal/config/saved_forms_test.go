package config

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// Variables that are filled from a Kubernetes Secret, or from a file that was saved on Windows, have line ends and
// byte-order marks.
func TestVariablesFromFiles(t *testing.T) {
	for _, k := range Keys() {
		value := k.Default
		switch {
		case k.Name == FileKey:
			value = os.DevNull
		case k.Kind == kindText || k.Kind == kindID:
			value = "some-value"
		}
		want, err := load(t, "", []string{EnvName(k.Name) + "=" + value})
		if err != nil {
			t.Fatal(err)
		}
		for _, form := range []string{value + "\n", value + "\r\n", value + "\r", "\ufeff" + value + "\r\n\r\n"} {
			got, err := load(t, "", []string{EnvName(k.Name) + "=" + form})
			if err != nil {
				t.Errorf("%s=%q: %v", k.Name, form, err)
			} else if !reflect.DeepEqual(got.values[k.Name], want.values[k.Name]) {
				t.Errorf("%s=%q is read as %q", k.Name, form, got.values[k.Name])
			}
		}
	}
}

func TestBlankSecretIsRefused(t *testing.T) {
	if _, err := load(t, "", []string{"ATOLL_BACKUP_KEY=\n"}); err == nil || !strings.Contains(err.Error(), "ATOLL_BACKUP_KEY") {
		t.Errorf("a blank key would turn encryption off: %v", err)
	}
}

// A node needs its join token only once, so the token's file or Secret may have been emptied since.
func TestBlankJoinTokenIsUnset(t *testing.T) {
	if c, err := load(t, "", []string{"ATOLL_JOIN_TOKEN=\n"}); err != nil || c.Text("join-token") != "" {
		t.Errorf("got %v, %v", c, err)
	}
}

func TestExistingDataDirKeepsItsName(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data\r")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if c, err := load(t, "", []string{"ATOLL_DATA_DIR=" + dir}); err != nil || c.Text("data-dir") != dir {
		t.Errorf("got %v, %v", c, err)
	}
}

func TestUnquotedYAMLValues(t *testing.T) {
	for line, want := range map[string]string{
		"from-at: 2026-12-22T09:30:00Z":      "2026-12-22T09:30:00Z",
		"from_at: 2026-12-22 09:30:00":       "2026-12-22 09:30:00",
		"from-at: 2026-12-22T09:30:00+01:00": "2026-12-22T09:30:00+01:00",
		"from: 2026-12-22":                   "2026-12-22",
		"node-id: 2026-12-22":                "2026-12-22",
		"node-id: 01":                        "1",
		"backup-access-key: 0123":            "0123",
		"token: 12345678901234567890123456":  "12345678901234567890123456",
		"token: 1e10":                        "1e10",
		"token: True":                        "True",
		"token: |\n  a-secret":               "a-secret",
	} {
		key, _, _ := strings.Cut(line, ":")
		c, err := load(t, line+"\n", nil)
		if err != nil {
			t.Errorf("%s: %v", line, err)
		} else if got := c.Text(Hyphenate(key)); got != want {
			t.Errorf("%s is read as %q", line, got)
		}
	}
	c, err := load(t, "from: &a 0x10\nsentinel-names: [1.10, 2026-12-22, *a]\n", nil)
	if err != nil || !slices.Equal(c.List("sentinel-names"), []string{"1.10", "2026-12-22", "0x10"}) {
		t.Errorf("a list: %v, %v", c, err)
	}
}
