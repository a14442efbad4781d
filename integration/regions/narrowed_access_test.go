package regions

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

func TestNarrowedAccessWhileCutOff(t *testing.T) {
	simulatePromotion(t, "commands", cluster.Shape{Groups: []int{2}}, func(b *promotionBed) {
		east, data := b.Metas[0], b.Groups[0].Primary()
		file := func(text string) string {
			path := filepath.Join(b.T.TempDir(), "file.yaml")
			cluster.Must(b.T, os.WriteFile(path, []byte(text), 0o600))
			return path
		}
		b.Cut()
		for _, step := range []struct {
			command string
			code    int
		}{
			{"ns apply --yes -f " + file("namespaces: [{name: a, tokens: [{label: web}]}]"), 0},
			{"ns apply --yes -f " + file("namespaces: [{name: a, tokens: [{label: web, rules: -get}]}, {name: b}]"), 4},
			{"ns apply --yes -f " + file("namespaces: [{name: a, tokens: [{label: web, rules: +@all}]}]"), 0},
			{"token create a", 0}, {"ns suspend a", 4}, {"ns resume a", 0}, {"ns update a --read-only on", 4}, {"ns update a --label a=b", 0}, {"ns delete a", 4},
			{"access set a --claim a=b --role admin", 0}, {"access set a --claim a=b --role operator", 4},
			{"access apply -f " + file("[{name: a, claims: {a: b}, role: viewer}, {name: b, claims: {a: b}, role: viewer}]"), 4},
			{"access remove b", 4}, {"cluster update --require-token on", 4},
		} {
			b.run(east, step.command, step.code)
		}
		for _, step := range []struct {
			args []any
			want string
		}{
			{[]any{"NAMESPACE", "ADD", "c", "the-first-secret"}, "OK"},
			{[]any{"NAMESPACE", "SET", "c", "the-first-secret"}, "OK"},
			{[]any{"NAMESPACE", "SET", "c", "the-second-secret"}, "MAYBE the change is committed"},
			{[]any{"NAMESPACE", "DEL", "c"}, "MAYBE the change is committed"},
		} {
			if got := fmt.Sprint(data.Do(b.T.Context(), east.AdminToken(), step.args...)); !strings.Contains(got, step.want) {
				b.T.Errorf("%v: got %s, want %s", step.args, got, step.want)
			}
		}
	})

	// The command that the error names ends the old token in the promoted region, and makes no second token where it has run.
	simulatePromotion(t, "rotation", cluster.Shape{Groups: []int{2}}, func(b *promotionBed) {
		east, west := b.Metas[0], b.West.Metas[0]
		tokens, err := east.Admin().Tokens(b.T.Context(), "tenant1")
		cluster.Must(b.T, err)
		b.Cut()
		stdout, stderr, err := east.CLI("token", "rotate", "tenant1", tokens[0].ID, "--overlap", "0s")
		_, repeat, named := strings.Cut(stderr, "safe to repeat: atoll ")
		if cluster.ExitCode(err) != 4 || !named {
			b.T.Fatalf("%v\n%s%s", err, stdout, stderr)
		}
		secret := strings.Fields(stdout)[7]
		b.run(east, repeat, 4, secret)
		b.await(b.Groups[0].Primary(), secret, "first", "GET", "k")
		b.East.Kill()
		b.run(west, promoteCommand, 0)
		b.run(west, repeat, 4) // Now the east lacks the change.
		b.await(b.West.Data()[0], b.tokens[0], "WRONGPASS", "GET", "k")
	})
}
