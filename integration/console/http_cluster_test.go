package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func httpSignIn(t *testing.T, p *cluster.Process, token string) *webtest.Client {
	t.Helper()
	b := webtest.NewClient(t, "http://"+p.HTTPAddr)
	b.Get("/sign-in").Submit("token", token).WantRedirect("/")
	return b
}

func httpToken(t *testing.T, p *cluster.Process, namespace, role string) adminapi.CreatedToken {
	t.Helper()
	created, err := p.Admin().CreateToken(t.Context(), namespace, adminapi.CreateToken{Role: role}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
	return created.Token
}

func httpWantKeys(t *testing.T, p *cluster.Process, token string, want int64) {
	t.Helper()
	if got, err := p.Do(t.Context(), token, "DBSIZE"); got != want {
		t.Fatalf("the namespace has %v keys, want %d: %v", got, want, err)
	}
}

func TestHTTPConsoleSwitchedOff(t *testing.T) {
	sizetest.MediumOrLong(t)
	p := cluster.StartServer(t, "--console=false")
	b := webtest.NewClient(t, "http://"+p.HTTPAddr)
	for _, path := range []string{"/", "/sign-in", "/namespaces", "/static/console.css"} {
		b.Get(path).Want(http.StatusNotFound, `"status":404`)
	}
	bearer := "Bearer " + p.AdminToken()
	b.Post(adminapi.ConsoleLinksPath, nil, "Authorization", bearer).Want(http.StatusNotFound)
	b.Get("/v1/namespaces", "Authorization", bearer).Want(http.StatusOK, `"namespaces"`)
}

func TestHTTPWhoSeesKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	p := cluster.StartServer(t, "--log-level", "debug")
	owner, rival := p.CreateNamespace("acme"), p.CreateNamespace("rival")
	cluster.Must(t, p.Redis(p.AdminToken()).ConfigSet(t.Context(), "slowlog-log-slower-than", "0").Err())
	cluster.Must(t, p.Redis(owner).Set(t.Context(), "private-key", "private-value", 0).Err())
	const base = "/namespaces/acme"
	withData := map[string]string{ // The pages that show data, and what they show.
		"/keys": "private-key", "/keys/value?key=private%2Dkey": "private-value", "/keys/largest": "private-key",
		"/keys/count?prefix=p": "1 key", "/slowlog/arguments": "private-key private-value", "/keys/hot?duration_ms=100": "No key was used",
	}
	audited := func(token adminapi.CreatedToken) string {
		records, err := p.Admin().Audit(t.Context(), adminapi.AuditFilter{Actor: token.ID, Namespace: "acme"})
		cluster.Must(t, err)
		return fmt.Sprint(records)
	}

	tokens := []string{rival, httpToken(t, p, "default", "viewer").Secret, httpToken(t, p, "default", "operator").Secret}
	for _, token := range tokens {
		b := httpSignIn(t, p, token)
		for path := range withData {
			b.Get(base + path).Want(http.StatusForbidden)
		}
		b.Post(base+"/prompt", map[string][]string{"command": {`GET "private\x2dkey"`}}).Want(http.StatusForbidden)
		if token != rival {
			b.Get(base+"/slowlog").Want(http.StatusOK, "SET")
		}
		for _, path := range []string{"/", "/namespaces", "/audit", base, base + "/recovery", "/namespaces/rival/slowlog/arguments", "/namespaces/rival/keys"} {
			b.Get(path)
		}
		for _, page := range b.Seen {
			if strings.Contains(page.Body, "private-") {
				t.Errorf("%s shows another tenant's data", page.Path)
			}
		}
	}

	reader, admin := httpToken(t, p, "acme", "read-only"), httpToken(t, p, "default", "admin")
	for _, token := range []adminapi.CreatedToken{reader, admin} {
		b := httpSignIn(t, p, token.Secret)
		b.Get(base+"/slowlog").Want(http.StatusOK, "SET")
		if records := audited(token); records != "[]" {
			t.Errorf("a page without data is audited: %s", records)
		}
		for path, want := range withData {
			b.Get(base+path).Want(http.StatusOK, want)
		}
		b.Get(base+"/prompt").Submit("command", "GET private-key").Want(http.StatusOK, "private-value")
	}
	httpSignIn(t, p, reader.Secret).Get(base+"/prompt").Submit("command", "DEL private-key").Want(http.StatusOK, "(error)")
	httpWantKeys(t, p, owner, 1)
	records := strings.ToLower(audited(admin))
	for _, want := range []string{"read keys", "read slow log", "run get", "127.0.0.1:"} {
		if !strings.Contains(records, want) || strings.Contains(records, "private-") {
			t.Errorf("want %q and no data in the admin's audit records: %s", want, records)
		}
	}
	if records := audited(reader); records != "[]" {
		t.Errorf("a tenant's access to its own data is audited: %s", records)
	}
	if log := p.Log(); slices.ContainsFunc(append(tokens, reader.Secret, admin.Secret, "private-"), func(s string) bool { return strings.Contains(log, s) }) {
		t.Error("the log contains a token or a tenant's data")
	}
}

func TestHTTPConfirmations(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	p := cluster.StartServer(t)
	token, b := p.CreateNamespace("acme"), httpSignIn(t, p, p.AdminToken())
	cluster.Must(t, p.Redis(token).MSet(t.Context(), "a:1", "v", "a:2", "v", "b:1", "v").Err())

	// The form counts by itself, whatever its URL says, and doesn't delete without a prefix.
	form := b.Get("/namespaces/acme/keys/delete?prefix=a:&count=0&counted=0").Want(http.StatusOK, "The count has found 2 keys.")
	form = form.Submit("confirm", "a:").Want(http.StatusUnprocessableEntity, "The count has found 2 keys.")
	_, values := form.Form("confirm", "acme")
	b.Post("/namespaces/acme/keys/delete?prefix=", values).Want(http.StatusBadRequest, "Search for a prefix or a pattern first.")
	httpWantKeys(t, p, token, 3)
	form.Submit("confirm", "acme").Follow().Want(http.StatusOK, "Deleted 2 keys.")
	httpWantKeys(t, p, token, 1)

	b.Get("/backups/schedule").Submit("place", t.TempDir(), "keep_last", "5", "keep_daily", "5", "keep_weekly", "5").WantRedirect("/backups")
	for _, count := range []string{"keep_last", "keep_daily", "keep_weekly"} {
		b.Get("/backups/schedule").Submit(count, "6").WantRedirect("/backups")
		question := b.Get("/backups/schedule").Submit(count, "2").Want(http.StatusUnprocessableEntity, "Type backups to confirm")
		question = question.Submit("confirm", "yes").Want(http.StatusUnprocessableEntity)
		if _, saved := b.Get("/backups/schedule").Form(); saved.Get(count) != "6" {
			t.Errorf("%s is %s before the confirmation", count, saved.Get(count))
		}
		question.Submit("confirm", "backups").WantRedirect("/backups")
	}
	backups, err := p.Admin().Backups(t.Context())
	cluster.Must(t, err)
	if s := backups.Schedule; s.KeepLast != 2 || s.KeepDaily != 2 || s.KeepWeekly != 2 {
		t.Errorf("the schedule is %+v", s)
	}
	p.Stop() // It may be writing a backup to the temporary directory.
}

func TestHTTPDataNodeDown(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	g := cluster.StartGroup(t, 1)
	data, token := g.Nodes[0], g.CreateNamespace("acme")
	cluster.Must(t, data.Redis(token).MSet(t.Context(), "a:1", "v", "a:2", "v").Err())
	b := httpSignIn(t, g.Meta, g.Meta.AdminToken())
	const base, message = "/namespaces/acme", "is down or not answering, so the request was not executed."
	deletion, prompt, restore := b.Get(base+"/keys/delete?prefix=a:"), b.Get(base+"/prompt"), b.Get(base+"/restore")
	data.Stop()

	for _, path := range []string{"/keys", "/keys/value?key=a:1", "/keys/largest", "/keys/hot", "/keys/count?prefix=a", "/slowlog", "/prompt"} {
		b.Get(base+path).Want(http.StatusServiceUnavailable, message, "Settings") // The namespace's tabs are still there.
	}
	for _, path := range []string{"/", "/namespaces", base, base + "/recovery", base + "/tokens", base + "/settings"} {
		b.Get(path).Want(http.StatusOK)
	}
	b.Get(base+"/tokens/new").Submit().Want(http.StatusOK, "these data nodes have not applied it yet: "+g.IDs[0], "Copy the token now")
	deletion = deletion.Submit("confirm", "acme").Want(http.StatusServiceUnavailable, message, "0 keys deleted so far")
	prompt = prompt.Submit("command", "SET b v").Want(http.StatusServiceUnavailable, message)
	restore = restore.Submit("at", "1 second ago", "into", "copy", "confirm", "acme").Want(http.StatusServiceUnavailable, g.IDs[0])
	if _, values := restore.Form(); values.Get("into") != "copy" {
		t.Errorf("the form has lost its values: %v", values)
	}
	b.Get("/namespaces/copy").Want(http.StatusNotFound)

	data.Restart()
	data.RetryUntil("reachable", func(ctx context.Context) error {
		_, err := g.Meta.Admin().CountKeysPage(ctx, "acme", adminapi.KeyQuery{})
		return err
	})
	httpWantKeys(t, data, token, 2)
	prompt.Submit().Want(http.StatusOK, "SET b v", "OK")
	deletion.Submit().Follow().Want(http.StatusOK, "Deleted 2 keys.")
	httpWantKeys(t, data, token, 1)
}
