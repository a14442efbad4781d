package atomicfile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for _, content := range []string{"first, the longer one", "second"} {
		if err := os.WriteFile(path+".tmp", []byte("left by a crash"), 0o644); err != nil { //nolint:gosec // what a crash may leave
			t.Fatal(err)
		}
		if err := Write(path, []byte(content)); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if err != nil || string(got) != content {
			t.Errorf("the file holds %q, %v; want %q", got, err, content)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("the file is %v, %v; want its owner's only", info.Mode(), err)
		}
		if _, err := os.Stat(path + ".tmp"); !os.IsNotExist(err) {
			t.Errorf("the temporary file: %v", err)
		}
	}
}

// If the rename fails, Write returns an error and leaves no temporary file.
func TestWriteFails(t *testing.T) {
	path := filepath.Join(t.TempDir(), "directory")
	if err := os.MkdirAll(filepath.Join(path, "full"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := Write(path, []byte("x")); err == nil {
		t.Error("a file took a directory's place")
	}
	if _, err := os.Stat(path + ".tmp"); !os.IsNotExist(err) {
		t.Errorf("the temporary file: %v", err)
	}
}

// Changing a field of a sealed record invalidates its checksum.
func TestSeal(t *testing.T) {
	type record struct {
		Name     string `json:"name"`
		Checksum string `json:"checksum"`
	}
	r := record{Name: "x"}
	if err := Seal(&r, &r.Checksum); err != nil {
		t.Fatal(err)
	}
	if r.Checksum != "4c9f7326" || !Sealed(&r, &r.Checksum) {
		t.Errorf("the record is %+v", r)
	}
	if r.Name = "y"; Sealed(&r, &r.Checksum) {
		t.Error("a changed record is sealed")
	}
}
