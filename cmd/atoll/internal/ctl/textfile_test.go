package ctl

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// Text files and secrets must be readable in the encodings that editors use.
func TestSavedForms(t *testing.T) {
	const text = "the-secret-of-ütrecht\r\nmore\n"
	forms := map[string]string{"plain": text, "a byte-order mark": "\ufeff" + text}
	for name, order := range map[string]unicode.Endianness{"UTF-16LE": unicode.LittleEndian, "UTF-16BE": unicode.BigEndian} {
		encoded, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(text)
		if err != nil {
			t.Fatal(err)
		}
		forms[name] = encoded
	}
	for name, form := range forms {
		if got, err := readSecret("stdin", strings.NewReader(form)); err != nil || got != "the-secret-of-ütrecht" {
			t.Errorf("%s: the secret is %q, %v", name, got, err)
		}
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(form), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := config.ReadText(path); err != nil || string(got) != text {
			t.Errorf("%s: the file has %q, %v", name, got, err)
		}
	}
	const binary = "SET k \xff\x00\xfe"
	if got, err := io.ReadAll(config.DecodeText(strings.NewReader(binary))); err != nil || string(got) != binary {
		t.Errorf("bytes became %q, %v", got, err)
	}
	if got, err := readSecret("stdin", strings.NewReader("s\x00e\x00")); err == nil {
		t.Errorf("UTF-16 without a mark was read as %q", got)
	}
}
