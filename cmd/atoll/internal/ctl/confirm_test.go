//go:build linux

package ctl

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/cmd/atoll/internal/ptytest"
)

// typed returns a terminal that has one line of pending input.
func typed(t *testing.T, line string) *os.File {
	t.Helper()
	keyboard, terminal := ptytest.Open(t)
	if _, err := keyboard.WriteString(line + "\n"); err != nil {
		t.Fatal(err)
	}
	return terminal
}

// Permanent deletions need a confirmation if stdin is a terminal.
func TestLossIsConfirmed(t *testing.T) {
	for _, tt := range []struct {
		line, answer string // An empty answer means that stdin is not a terminal.
		done         bool
	}{
		{"ns delete acme --now", "", true},
		{"ns delete acme --now", "yes", true},
		{"ns delete acme --now", "y", false},
		{"ns delete acme --now --yes", "no", true},
		{"ns delete acme", "no", true},
		{"ns purge 7", "no", false},
		{"ns purge 7", "yes", true},
	} {
		a := newAPI(t, answer(200, `{"revision":9}`))
		var out, errs bytes.Buffer
		environ := []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}
		var code int
		if tt.answer == "" {
			code = run(t.Context(), strings.Fields(tt.line), environ, strings.NewReader(""), &out, &errs)
		} else {
			code = run(t.Context(), strings.Fields(tt.line), environ, typed(t, tt.answer), &out, &errs)
		}
		if done := len(a.bodies) == 1; done != tt.done || (code == 0) != tt.done {
			t.Errorf("%s, answered %q: exit code %d, sent %q, stderr %q", tt.line, tt.answer, code, a.bodies, &errs)
		}
	}
}

func TestRestorePromptSaysWhatIsReplaced(t *testing.T) {
	for line, want := range map[string]string{
		"ns restore acme --at 15m":               `Replace the data of "acme"`,
		"ns restore acme --at 15m --only user:*": `Overwrite the keys of "acme" that match "user:*"`,
	} {
		var out, errs bytes.Buffer
		environ := []string{"ATOLL_ADMIN_ADDR=" + newAPI(t, answer(200, `{}`)).url, "ATOLL_TOKEN=admin-token"}
		code := run(t.Context(), strings.Fields(line), environ, typed(t, "no"), &out, &errs)
		if code == 0 || !strings.Contains(errs.String(), want) {
			t.Errorf("%s: exit code %d, stderr %q, want %q", line, code, &errs, want)
		}
	}
}

// Without a node argument, the metadata service chooses the target. There is no confirmation prompt.
func TestChoiceOfNewPrimary(t *testing.T) {
	const list = `{"nodes":[{"id":"a","group":1,"role":"primary","live":true},{"id":"b","group":1,"role":"replica","live":true}]}`
	for _, tt := range []struct{ line, sent, stderr string }{
		{"group set-primary", "{}", ""},
		{"group set-primary 1", "{}", ""},
		{"group set-primary b", `{"target":"b"}`, ""},
		{"group set-primary 1 b --accept-loss --insist", `{"target":"b","accept_loss":true,"insist":true}`, "the number of lost writes is unknown: x lacks at least 7 log entries that other nodes have written"},
		{"group set-primary b --accept-loss", `{"target":"b","accept_loss":true}`, "x has every log entry that other nodes have reported, but they may have written more"},
		{"group set-primary c", "", `node "c" was not found`},
		{"group set-primary 1 b c", "", "usage: atoll group set-primary [[GROUP] NODE]"},
	} {
		a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost {
				answer(200, list)(w, r)
				return
			}
			lost := 0
			if strings.Contains(tt.line, "--insist") {
				lost = 7
			}
			answer(200, fmt.Sprintf(`{"group":{"id":1,"primary":"x"},"lost_entries":%d}`, lost))(w, r)
		})
		_, stderr, code := a.cli("", strings.Fields(tt.line)...)
		sent := slices.Contains(a.bodies, "POST /v1/groups/1/promote "+tt.sent)
		if sent != (tt.sent != "") || (code == 0) != sent || !strings.Contains(stderr, tt.stderr) {
			t.Errorf("%s: exit code %d, sent %q, stderr %q", tt.line, code, a.bodies, stderr)
		}
	}
}

// Replacing a primary's data needs a confirmation, since the forced failover may lose writes. The old data is never deleted.
func TestReplacingAPrimaryIsAsked(t *testing.T) {
	const list = `{"nodes":[{"id":"a","group":1,"role":"primary"},{"id":"b","group":1,"role":"replica","live":true,"report":{"state":"serving","written":{"index":7},"applied_index":5}}]}`
	for _, tt := range []struct {
		answer string
		done   bool
	}{{"yes", true}, {"no", false}} {
		dir := t.TempDir()
		err := errors.Join(os.Mkdir(filepath.Join(dir, "data"), 0o700), os.WriteFile(filepath.Join(dir, "data", "rows"), []byte("x"), 0o600),
			os.WriteFile(filepath.Join(dir, datadir.MarkerFile), []byte(`{"format":1,"node_id":"a"}`), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				answer(200, `{"group":{"id":1,"primary":"b"}}`)(w, r)
				return
			}
			answer(200, list)(w, r)
		})
		var out, errs bytes.Buffer
		code := run(t.Context(), []string{"node", "replace-data", "--data-dir", dir}, []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}, typed(t, tt.answer), &out, &errs)
		kept, err := filepath.Glob(filepath.Join(dir, datadir.ReplacedPrefix+"*", "data", "rows"))
		if err != nil {
			t.Fatal(err)
		}
		_, left := os.Stat(filepath.Join(dir, "data"))
		if (code == 0) != tt.done || (len(kept) == 1) != tt.done || (left != nil) != tt.done || (len(a.bodies) == 2) != tt.done ||
			!strings.Contains(errs.String(), "Force a failover to b, whose log ends at entry 7, and lose all later writes?") {
			t.Errorf("answered %q: exit code %d, kept %q, left %v, sent %q, stderr %q", tt.answer, code, kept, left, a.bodies, &errs)
		}
	}
}

func TestTwoMetadataNodesAreWarnedOf(t *testing.T) {
	for voters, warned := range map[string]bool{`{"id":"a"}`: false, `{"id":"a"},{"id":"b"}`: true, `{"id":"a"},{"id":"b"},{"id":"c"}`: false} {
		a := newAPI(t, answer(200, `{"voters":[`+voters+`]}`))
		for _, command := range []string{"status", "meta list"} {
			_, stderr, code := a.cli("", strings.Fields(command)...)
			if code != 0 || strings.Contains(stderr, "there are two metadata nodes") != warned {
				t.Errorf("%s with %s: exit code %d, %q", command, voters, code, stderr)
			}
		}
	}
}
