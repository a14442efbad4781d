package clienturl

import (
	"net/url"
	"regexp"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"redis://atoll.example.com":  "redis://atoll.example.com:6379",
		"REDISS://db_1:06380/":       "rediss://db_1:6380",
		"rediss://[2001:db8::1]:443": "rediss://[2001:db8::1]:443",
	} {
		if a, err := Parse(text); err != nil || a.String() != want {
			t.Errorf("%s: got %v, %v; want %s", text, a, err, want)
		}
	}
	for text, want := range map[string]string{
		"":                         "redis or rediss URL",
		"atoll.example.com:6379":   "redis or rediss URL",
		"https://atoll":            "redis or rediss URL",
		"redis://:6379":            "with a host",
		"redis://:a-secret@atoll":  "a password",
		"redis://atoll/1":          "a database",
		"redis://atoll?p=a-secret": "a query",
		"redis://0.0.0.0:6379":     "can connect to",
		`redis://a"b$(c)`:          "DNS name",
		"redis://atoll:0":          "between 1 and 65535",
		"redis://atoll:65536":      "between 1 and 65535",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "a-secret") {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func FuzzConnectionString(f *testing.F) {
	f.Add("rediss://atoll:1", "", "atoll_secret")
	f.Add("redis://[::1]", "a b:c", `$(x)&;'"@/+%`)
	plain := regexp.MustCompile(`^[\w.~%:/@\[\]-]+$`)
	f.Fuzz(func(t *testing.T, text, user, secret string) {
		a, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(a.String()); err != nil || again != a {
			t.Errorf("%v is parsed as %v, %v", a, again, err)
		}
		connection := a.WithCredentials(user, secret)
		u, err := url.Parse(connection)
		if err != nil || !plain.MatchString(connection) {
			t.Fatalf("%s: %v", connection, err)
		}
		if user == "" {
			user = "default"
		}
		if password, _ := u.User.Password(); u.User.Username() != user || password != secret || u.Host != a.HostPort() {
			t.Errorf("%s is not for %q with %q", connection, user, secret)
		}
	})
}
