package signin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/person"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
)

func TestP6NoClaimImitatesAnotherIssuersPerson(t *testing.T) {
	var issuers Issuers
	for _, name := range []string{"", "a", "a-b", strings.Repeat("x", 20)} {
		issuers = append(issuers, &Provider{Config: Config{Name: name, Issuer: "https://id.example/" + name}})
	}
	typed := []string{"ada@example.com", "Ada Lovelace", strings.Repeat("x", 58), strings.Repeat("x", 100)}
	claims := append([]string{"A~ada@example.com"}, typed...)
	for _, p := range issuers {
		for _, text := range typed {
			claims = append(claims, p.prefix()+text, p.personName(text), fmt.Sprintf("%q %q", p.Issuer, text))
			name, subject := issuers.ParsePerson("user:" + p.prefix() + text)
			if name != p.personName(text) || len(name) > nameBytesMax || subject != fmt.Sprintf("%x", p.hashSubject(text)) {
				t.Errorf("%q of %q is parsed as %s %s", text, p.Name, name, subject)
			}
			for _, other := range issuers {
				if StandsFor(other.prefix()+text, name) != (other == p) {
					t.Errorf("%q is wrongly compared with %q", other.prefix()+text, name)
				}
			}
		}
	}
	for i, p := range issuers {
		for _, other := range issuers[:i] {
			for _, a := range claims {
				for _, b := range claims {
					if person.SameName(p.personName(a), other.personName(b)) || p.hashSubject(a) == other.hashSubject(b) {
						t.Fatalf("%q of %q is %q of %q", a, p.Name, b, other.Name)
					}
				}
			}
		}
	}
}

func TestCheckIssuers(t *testing.T) {
	first := Config{Name: "a", Issuer: "https://a.example", ClientID: "c"}
	for want, change := range map[string]func(*Config){
		"<nil>":              func(*Config) {},
		"needs a name":       func(c *Config) { c.Name = "" },
		"lower-case":         func(c *Config) { c.Name = "a~b" },
		"same name":          func(c *Config) { c.Name = first.Name },
		"same URL":           func(c *Config) { c.Issuer = first.Issuer },
		"must have no name":  func(c *Config) { c.Issuer = "https://id.example" },
		"needs audiences":    func(c *Config) { c.ClientID = "" },
		"in place of client": func(c *Config) { c.KeysFile = "keys" },
		"not an https URL":   func(c *Config) { c.Issuer = "http://b.example" },
	} {
		second := Config{Name: "b", Issuer: "https://b.example", ClientID: "c"}
		change(&second)
		if err := CheckIssuers(Config{Issuer: "https://id.example"}, []Config{first, second}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestIssuerWithoutClient(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		c.ClientID = ""
		for audience, want := range map[string]string{"ci": "", "": "its audience", oidctest.ClientID: "its audience"} {
			c.want(audience, c.check(c.standIn.Token(oidctest.Claims{"aud": audience})), want)
		}
	})
}

func TestUntilExpiry(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		claims := oidctest.Claims{"exp": c.clock.Add(48 * time.Hour).Unix()}
		c.clock = c.clock.Add(47 * time.Hour)
		c.want("by default", c.check(c.standIn.Token(claims)), "until-expiry")
		c.UntilExpiry = true
		if got := c.identity(claims).ExpiresMs / 1000; got != claims["exp"] {
			t.Errorf("the access ends at %d, want %d", got, claims["exp"])
		}
		c.clock = c.clock.Add(time.Hour + time.Second)
		c.want("after its expiry", c.check(c.standIn.Token(claims)), "it expired at")
	})
}

func TestScopes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		for _, claims := range []oidctest.Claims{{"scope": "read write x"}, {"scp": "read write x"}, {"scp": []string{"read", "write", "x"}}} {
			for name := range claims {
				who := c.identity(claims)
				for value, want := range map[string]bool{"write": true, "read write x": true, "x read": true, "writ": false, "read admin": false, " ": false} {
					if who.Matches(rule(name+"="+value)) != want {
						t.Errorf("%q must match %v: %v", value, claims, want)
					}
				}
			}
		}
	})
}

func (c *client) writeFile(name, text string) {
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func TestKeysFile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		c.KeysFile = filepath.Join(t.TempDir(), "keys")
		c.want("a missing file", c.CheckFiles(), "keys-file")
		for range 2 {
			withdrawn := c.standIn.Token()
			c.standIn.RotateKey()
			keys := httptest.NewRecorder()
			c.standIn.ServeHTTP(keys, httptest.NewRequest(http.MethodGet, "/id/keys", nil))
			c.writeFile(c.KeysFile, keys.Body.String())
			c.want("the file's key", c.check(c.standIn.Token()), "")
			c.want("another key", c.check(withdrawn), "its signature")
			c.clock = c.clock.Add(keysLife)
		}
		c.writeFile(c.KeysFile, `{"keys":[`)
		c.want("a damaged file at the start", c.CheckFiles(), "not a JSON Web Key Set")
		c.want("a damaged file later", c.check(c.standIn.Token()), "")
		if n := c.standIn.Requests.Load(); n != 2 {
			t.Errorf("the provider has had %d requests, but the test made only 2", n)
		}
	})
}

func TestDiscoveryToken(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		for _, token := range []string{"first", "rotated"} {
			c.clock = c.clock.Add(keysLife)
			c.standIn.RotateKey()
			c.standIn.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
				denied := r.Header.Get("Authorization") != "Bearer "+token
				if denied {
					w.WriteHeader(http.StatusForbidden)
				}
				return denied
			})
			c.want("without "+token, c.check(c.standIn.Token()), ErrUnavailable.Error()+": read its configuration: the status is 403: the issuer needs a valid discovery-token-file")
			if c.DiscoveryTokenFile == "" {
				c.DiscoveryTokenFile = filepath.Join(t.TempDir(), "token")
			}
			c.writeFile(c.DiscoveryTokenFile, token+"\n")
			c.want("with "+token, c.check(c.standIn.Token()), "")
		}
	})
}
