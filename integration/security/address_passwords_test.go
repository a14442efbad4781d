package security

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// A password with an unescaped delimiter is parsed as a port, a path, a query or a fragment. No command may print any part of it.
func TestPasswordsInAddressesAreNotPrinted(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		s.CreateNamespace("shop")
		const part = "Zq9+Secret"
		check := func(args ...string) {
			t.Helper()
			stdout, stderr, _ := s.CLI(args...)
			if text := stdout + stderr; strings.Contains(text, "Zq9+") || strings.Contains(text, "Zq9Secret") || strings.Contains(text, "Zq9%") {
				t.Errorf("%q prints %.300s", args, stderr+stdout)
			}
		}
		for _, command := range []string{
			"import --into shop redis://", "import --into shop ", "import kvrocks://", "import --into shop unix://", "export shop --to rediss://",
			"backup schedule --every 1h --to s3://", "backup list s3://", "ns list --admin-addr http://", "logout --admin-addr ",
			"config --admin-addr http://", "config --oidc-issuer https://", "config --join ", "config --client-url redis://", "config --timeout redis://",
			"access set a --claim a=b --role admin --issuer https://", "ns list redis://", "ns show redis://", "redis://",
		} {
			for _, password := range []string{"P", "/P=", "?P", "#P", "1/P", "1/P/P", "1?P", "P/P", "P?P", "P#P", "P@P/P", "P%P", "P P", `P"P`, "P://P"} {
				args := strings.Split(command, " ")
				args[len(args)-1] += "localhost:" + strings.ReplaceAll(password, "P", part) + "@127.0.0.1:1"
				check(args...)
			}
		}
		check("import", "--into", "shop", "redis://127.0.0.1:1?password="+part)
		check("ns", "list", "-token="+part)
		check("ns", "list", "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIn0.Zq9Secret")
		file := filepath.Join(t.TempDir(), "atoll.yaml")
		for _, text := range []string{"token: *Zq9Secret", "{token:Zq9Secret}", "token:" + part, "node-id: redis://:" + part + "@127.0.0.1"} {
			cluster.Must(t, os.WriteFile(file, []byte(text), 0o600))
			check("config", "--config", file)
		}
		if strings.Contains(s.Log()+s.MustCLI("audit", "list"), part) {
			t.Error("the password is in the log or in the audit log")
		}
	})
}
