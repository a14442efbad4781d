package ctl

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

func TestConfigSaysWhereFrom(t *testing.T) {
	file := filepath.Join(t.TempDir(), "atoll.yaml")
	if err := os.WriteFile(file, []byte("write-buffer: 32MiB\nmax-clients: 7\njoin: [a:1, b:2]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out, errs bytes.Buffer
	environ := []string{"ATOLL_MAX_CLIENTS=8", "ATOLL_TOKEN=a-secret", "ATOLL_CONFIG=" + file}
	code := run(t.Context(), []string{"config", "--changed", "-o", "json", "--idle-timeout", "90s", "--block-cache=256MiB"}, environ, nil, &out, &errs)
	var list []config.Setting
	if err := json.Unmarshal(out.Bytes(), &list); code != 0 || err != nil {
		t.Fatalf("exit code %d, %v, stderr %q", code, err, errs.String())
	}
	want := []config.Setting{
		{Key: "config", Value: file, From: "ATOLL_CONFIG"},
		{Key: "join", Value: "a:1,b:2", From: file},
		{Key: "write-buffer", Value: "32MiB", From: file},
		{Key: "max-clients", Value: "8", From: "ATOLL_MAX_CLIENTS"},
		{Key: "idle-timeout", Value: "1m30s", From: "--idle-timeout"},
		{Key: "token", Value: "(set)", From: "ATOLL_TOKEN"},
		{Key: "output", Value: "json", From: "--output"},
	}
	if len(list) != len(want) {
		t.Fatalf("%+v", list)
	}
	for i := range want {
		if list[i] != want[i] {
			t.Errorf("%+v, want %+v", list[i], want[i])
		}
	}
	if strings.Contains(out.String(), "a-secret") {
		t.Error("it shows the token")
	}

	out.Reset()
	if code := run(t.Context(), []string{"config"}, nil, nil, &out, &errs); code != 0 || !strings.Contains(out.String(), "resp-addr") || !strings.Contains(out.String(), "700") {
		t.Errorf("exit code %d, %q", code, out.String())
	}
	errs.Reset()
	if code := run(t.Context(), []string{"config", "--max-clients", "0"}, nil, nil, &out, &errs); code != 1 || !strings.Contains(errs.String(), "--max-clients") {
		t.Errorf("exit code %d, %q", code, errs.String())
	}
}
