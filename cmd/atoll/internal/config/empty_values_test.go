package config

import (
	"strings"
	"testing"
)

func TestEmptyValuesInListsAreWarnedOf(t *testing.T) {
	const issuers = "[{name: a, issuer: 'https://a.example', audiences: [a], ca: }]"
	for _, file := range []string{"oidc-audiences: [a, '']", "oidc-audiences: [a, ~]", "oidc-issuers: " + issuers, `oidc-issuers: "` + issuers + `"`} {
		c, err := load(t, file, nil)
		if err != nil {
			t.Fatal(err)
		}
		if len(c.FileWarnings) != 1 || !strings.Contains(c.FileWarnings[0], "it has no value") {
			t.Errorf("%s gives the warnings %q", file, c.FileWarnings)
		}
	}
}
