package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newStage returns a build stage for deploy/Dockerfile whose program is the test itself. Its files lack the mode bits of umask.
func newStage(t *testing.T, umask os.FileMode) string {
	if runtime.GOOS != "linux" {
		t.Skip("the test's own binary must be for Linux")
	}
	dir := t.TempDir()
	for _, name := range []string{"data", "tmp", "backups"} {
		must(t, os.MkdirAll(filepath.Join(dir, "out", name), 0o777&^umask))
	}
	for _, name := range []string{"LICENSE", "THIRD-PARTY-NOTICES"} {
		must(t, os.WriteFile(filepath.Join(dir, "out", name), []byte(name), 0o666&^umask))
	}
	self, err := os.Executable()
	must(t, err)
	must(t, os.Symlink(self, filepath.Join(dir, "out", "atoll")))
	return dir
}

func build(t *testing.T, dockerfile, stageDir, epoch string) ([]byte, error) {
	output := filepath.Join(t.TempDir(), "image.tar")
	args := []string{"--dockerfile", dockerfile, "--stage", stageDir, "--tag", "example.com:5000/atoll", "--label", "a=b=c", "--output", output}
	if err := run(args, epoch); err != nil {
		return nil, err
	}
	return os.ReadFile(output)
}

// unpack returns an archive's contents by name, and a line for each entry.
func unpack(t *testing.T, archive []byte) (contents map[string][]byte, listing string) {
	contents = map[string][]byte{}
	r := tar.NewReader(bytes.NewReader(archive))
	for {
		h, err := r.Next()
		if err == io.EOF {
			return contents, listing
		}
		must(t, err)
		contents[h.Name], err = io.ReadAll(r)
		must(t, err)
		listing += fmt.Sprintf("%v %d:%d %d %s\n", h.FileInfo().Mode(), h.Uid, h.Gid, h.ModTime.Unix(), h.Name)
	}
}

func TestImageOfTheDockerfile(t *testing.T) {
	archive, err := build(t, "../../Dockerfile", newStage(t, 0o077), "86400")
	must(t, err)
	again, err := build(t, "../../Dockerfile", newStage(t, 0), "86400")
	must(t, err)
	if !bytes.Equal(archive, again) {
		t.Error("two builds differ")
	}

	contents, _ := unpack(t, archive)
	var manifest []manifestEntry
	must(t, json.Unmarshal(contents["manifest.json"], &manifest))
	if got := manifest[0].RepoTags[0]; got != "example.com:5000/atoll:latest" {
		t.Errorf("the tag is %s", got)
	}
	const wantFiles = `-rwxr-xr-x 0:0 86400 atoll
-rw-r--r-- 0:0 86400 LICENSE
-rw-r--r-- 0:0 86400 THIRD-PARTY-NOTICES
drwxr-xr-x 65532:65532 86400 data/
drwxr-xr-x 65532:65532 86400 tmp/
drwxr-xr-x 0:0 86400 var/
drwxr-xr-x 65532:65532 86400 var/backups/
`
	if _, files := unpack(t, contents[manifest[0].Layers[0]]); files != wantFiles {
		t.Errorf("the layer has:\n%s", files)
	}
	var config imageConfig
	must(t, json.Unmarshal(contents[manifest[0].Config], &config))
	want := runConfig{
		User:         "65532:65532",
		Env:          []string{"ATOLL_DATA_DIR=/data", "ATOLL_CONTAINER=true"},
		Volumes:      map[string]struct{}{"/data": {}},
		ExposedPorts: map[string]struct{}{"6379/tcp": {}, "7379/tcp": {}, "8379/tcp": {}, "9380/tcp": {}},
		Entrypoint:   []string{"/atoll"},
		Cmd:          []string{"server"},
		Labels:       map[string]string{"a": "b=c"},
	}
	if !reflect.DeepEqual(config.Config, want) || config.Architecture != runtime.GOARCH || config.Created.Unix() != 86400 {
		t.Errorf("the configuration is %+v", config)
	}
}

func TestRefusals(t *testing.T) {
	stageDir := newStage(t, 0o022)
	for _, tt := range []struct{ lines, epoch, want string }{
		{"RUN true", "", "RUN true: the instruction is not supported"},
		{"FROM debian", "", "not supported"},
		{`ENV A="b c"`, "", "must match"},
		{"ENV A=$B", "", "must match"},
		{"CMD server", "", "must match"},
		{"CMD [server]", "", "invalid character"},
		{"COPY --from=build /out/atoll /bin/", "", "must match"},
		{"COPY --from=build /out/gone /gone", "", "no such file"},
		{"COPY --from=build /out /out", "", "is not empty"},
		{"", "", "ENTRYPOINT is not a file"},
		{"COPY --from=build /out/LICENSE /a\nENTRYPOINT [\"/a\"]", "", "read the build information of /a"},
		{"", "yesterday", "SOURCE_DATE_EPOCH"},
	} {
		dockerfile := filepath.Join(t.TempDir(), "Dockerfile")
		must(t, os.WriteFile(dockerfile, []byte("\nFROM scratch\n"+tt.lines), 0o600))
		if _, err := build(t, dockerfile, stageDir, tt.epoch); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q: got %v, want %q", tt.lines, err, tt.want)
		}
	}
}
