package ctl

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/rpc/porttest"
)

// chosen is hostile text with a bidirectional override, a line separator, an escape sequence and invisible characters.
const chosen = "a\u202eb\u2028c\x1b[2Jd\x7f\u0085\U000e0041e"

// Every command that prints records must escape hostile text: in tables, in JSON and in error messages.
func TestOutputIsEscaped(t *testing.T) {
	quoted, err := json.Marshal(chosen)
	if err != nil {
		t.Fatal(err)
	}
	fill := func(s string) string { return strings.ReplaceAll(s, `"?"`, string(quoted)) }
	const namespace = `{"id":8,"name":"?","state":"?","labels":{"k":"?"},"usage":{"over_soft":["?"]}}`
	for _, tt := range []struct{ line, body string }{
		{"token list acme", `{"tokens":[{"id":"?","role":"?","label":"?","namespace":"?"}]}`},
		{"ns show acme", namespace},
		{"ns list", `{"namespaces":[` + namespace + `]}`},
		{"ns list --deleted", `{"namespaces":[{"id":8,"name":"?","state":"?","waiting_for":["?"]}]}`},
		{"top --once", `{"namespaces":[` + namespace + `]}`},
		{"node list", `{"nodes":[{"id":"?","role":"?","resp_addr":"?","report":{"state":"?","note":"?"},"live":true}]}`},
		{"node show n1", `{"id":"?","version":"?","live":true,"report":{"state":"?","note":"?"}}`},
		{"audit list", `{"records":[{"revision":1,"actor":"?","source":"?","action":"?","changes":[{"record":"?","id":"?","field":"?","before":"?","after":"?"}]}]}`},
	} {
		for _, more := range []string{"", " -o json"} {
			a := newAPI(t, answer(200, fill(tt.body)))
			out, errs, code := a.cli("", strings.Fields(tt.line+more)...)
			if i := strings.IndexFunc(out, concealed); code != 0 || i >= 0 || !strings.Contains(out, `\u202e`) {
				t.Errorf("%s%s: exit code %d, %q, stderr %q", tt.line, more, code, out, errs)
			}
			if more != "" && !strings.Contains(strings.ReplaceAll(out, " ", ""), `\u202e`) {
				t.Errorf("%s: %s", tt.line, out)
			}
		}
	}
	a := newAPI(t, answer(409, fill(`{"status":409,"detail":"?"}`)))
	if _, errs, code := a.cli("", "ns", "show", "acme"); code != 1 || strings.ContainsFunc(errs, concealed) || !strings.Contains(errs, `a\u202eb`) {
		t.Errorf("a refusal: exit code %d, %q", code, errs)
	}
}

func concealed(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }

// The password in an admin URL must not appear in any command's output, or in a debug bundle.
func TestAddressesHideTheirPasswords(t *testing.T) {
	const password = "pass/word@of-the-url"
	nobody := porttest.Addr(t) // Nothing listens at this address.
	for _, addr := range []string{
		"http://ops:" + password + "@" + nobody, "ops:" + password + "@" + nobody, "http://ops:" + url.QueryEscape(password) + "@" + nobody,
		"https://" + nobody + "/?key=" + password, "http://" + nobody + "/" + password + "@" + nobody,
	} {
		dir := t.TempDir()
		file, bundle := filepath.Join(dir, "atoll.yaml"), filepath.Join(dir, "bundle.tar.gz")
		if err := os.WriteFile(file, []byte("admin-addr: \""+addr+"\"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, args := range [][]string{
			{"config"}, {"config", "-o", "json"}, {"config", "--resp-addr", addr}, {"config", "--join", addr}, {"config", "--from", "s3://" + addr},
			{"ns", "list"}, {"top", "--once"}, {"status"}, {"debug", "bundle", bundle, "--profile", "0s"}, {"ns", "list", "--help"},
		} {
			var out, errs bytes.Buffer
			run(t.Context(), append(args, "--config", file), []string{"ATOLL_TOKEN=t", "ATOLL_DATA_DIR=" + dir, "ATOLL_RESP_ADDR=" + nobody}, strings.NewReader(""), &out, &errs)
			text := out.String() + errs.String()
			if args[0] == "debug" {
				text += unpacked(t, bundle)
			}
			for _, part := range []string{"pass/word", "word@of", "of-the-url", "word%40of"} {
				if strings.Contains(text, part) {
					t.Errorf("%v with %s shows %q:\n%s", args, addr, part, text)
				}
			}
			if args[0] == "config" && len(args) == 1 && !strings.Contains(text, "xxxxx") {
				t.Errorf("config hides that there is something: %s", text)
			}
		}
	}
}

// unpacked returns the decompressed contents of a debug bundle, or "" if the file doesn't exist.
func unpacked(t *testing.T, path string) string {
	t.Helper()
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	return gunzip(t, f)
}

func gunzip(t *testing.T, r io.Reader) string {
	t.Helper()
	unzipped, err := gzip.NewReader(r)
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(unzipped)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// A command that prints two tables must still print a single JSON or YAML document.
func TestBackupsAsRecords(t *testing.T) {
	a := newAPI(t, answer(200, `{"revision":9,"schedule":{"place":"/b"},"state":{},"backups":[],"log":[{"first":1,"last":2}]}`))
	for _, form := range []string{"json", "yaml"} {
		out, stderr, code := a.cli("", "backup", "list", "-o", form)
		d := yaml.NewDecoder(strings.NewReader(out))
		var all, more any
		if err := d.Decode(&all); code != 0 || err != nil {
			t.Fatalf("%s: %v, exit code %d, stderr %q", form, err, code, stderr)
		}
		if err := d.Decode(&more); !errors.Is(err, io.EOF) {
			t.Errorf("%s: behind the record is %v: %v", form, more, err)
		}
	}
	if out, _, _ := a.cli("", "backup", "key", "-o", "yaml"); !strings.Contains(out, "key: AGE-SECRET-KEY-1") {
		t.Errorf("a key as YAML is %q", out)
	}
}
