package ctl

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func consoleLink() adminapi.ConsoleLink {
	return adminapi.ConsoleLink{URL: "https://ops.example.com/atoll/sign-in?code=abc", ExpiresAt: time.Date(2026, 12, 22, 9, 30, 0, 0, time.Local)}
}

func TestConsole(t *testing.T) {
	a := newAPI(t, answerJSON(consoleLink()))
	if stdout, stderr, code := a.cli("", "console"); code != 0 || stdout != consoleLink().URL+"\n" || stderr != "" {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	a = newAPI(t, answer(404, `{"type":"urn:atoll:problem:not_found","status":404,"detail":"there is nothing at /sign-in/links"}`))
	if stdout, stderr, code := a.cli("", "console"); code == 0 || stdout != "" || !strings.Contains(stderr, "has no console: that node runs with --console=false") {
		t.Errorf("without a console: exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
}
