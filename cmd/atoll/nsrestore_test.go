//go:build linux

package main

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestRestorePromptShowsTheRequestedMoment(t *testing.T) {
	a := newAPI(t, answer(200, `{"restore":{"state":"done"}}`))
	var out, errs bytes.Buffer
	code := run(t.Context(), []string{"ns", "restore", "acme", "--at", "10 minutes ago"}, []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}, typed(t, "yes"), &out, &errs)
	shown, err := time.Parse(time.DateTime, regexp.MustCompile(`\d{4}-\S+ \S+`).FindString(errs.String()))
	if code != 0 || err != nil || len(a.bodies) != 1 || !strings.Contains(a.bodies[0], `"`+shown.Format(time.RFC3339)+`"`) {
		t.Errorf("exit code %d, asked %q, sent %q", code, &errs, a.bodies)
	}
}
