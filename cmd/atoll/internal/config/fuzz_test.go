package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

// FuzzConfig loads any file, variable and flag. The result must be an error, or a configuration in which every value
// has its key's type.
func FuzzConfig(f *testing.F) {
	for _, s := range []string{
		"resp-addr: 127.0.0.1:1\njoin: [a:1, b:2]\nmax-clients: 7\ndiscard-data: true\nwrite-buffer: 32MiB\n", "resp-socket-mode: '0770'\n", "a: &a [*a]\n", "{}", "- 1\n",
		"log-level: 1e3\nidle-timeout: 1h\n", "? {a: b}\n: c\n", "max-clients: 0x10\n", "token: !!binary aGk=\n", "bulk-max: 9223372036854775807\n",
	} {
		f.Add(s, "ATOLL_WRITE_BUFFER=2MiB", "--output=json")
	}
	f.Add("", "ATOLL_JOIN= a:1 ,,b:2", "--resp-addr=[::1]:0")
	f.Fuzz(func(t *testing.T, file, variable, arg string) {
		flags := pflag.NewFlagSet("fuzz", pflag.ContinueOnError)
		flags.Usage = func() {}
		var names []string
		for _, k := range Keys() {
			names = append(names, k.Name)
		}
		AddFlags(flags, names)
		if flags.Parse([]string{arg}) != nil {
			return
		}
		environ := []string{variable}
		// Don't let the fuzzer read arbitrary files.
		if !strings.HasPrefix(arg, "--config") && !strings.HasPrefix(variable, "ATOLL_CONFIG=") {
			path := filepath.Join(t.TempDir(), "atoll.yaml")
			if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
				t.Fatal(err)
			}
			environ = append(environ, "ATOLL_CONFIG="+path)
		}
		c, err := Load(flags, environ)
		if err != nil {
			if err.Error() == "" {
				t.Error("an error without a word")
			}
			return
		}
		for _, k := range Keys() {
			switch k.Kind {
			case kindInt, kindSize, kindMode:
				_ = c.Int(k.Name)
			case kindDuration:
				_ = c.Duration(k.Name)
			case kindBool:
				_ = c.Bool(k.Name)
			case kindAddrs, kindNames:
				_ = c.List(k.Name)
			case kindIssuers:
				c.Issuers()
			default:
				_ = c.Text(k.Name)
			}
		}
		if n := c.Int("max-clients"); n < 1 || n > 1_000_000 {
			t.Errorf("max-clients is %d", n)
		}
		if d := c.Duration("auth-timeout"); d < time.Second || d > time.Hour {
			t.Errorf("auth-timeout is %v", d)
		}
	})
}
