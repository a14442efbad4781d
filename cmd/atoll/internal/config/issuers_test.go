package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestIssuers(t *testing.T) {
	const url = "issuer: 'https://a.example'"
	for text, want := range map[string]string{
		"[{" + url + ", client_id: 0123, until-expiry: yes}]":    `[{"issuer":"https://a.example","client-id":"0123","until-expiry":true}]`,
		"[{" + url + ", audiences: 'a, b', scopes: [010]}]":      `"audiences":["a","b"],"scopes":["010"]`,
		"[&a {" + url + "}, {<<: *a, name: b}]":                  `{"name":"b","issuer":"https://a.example"}`,
		"[{" + url + ", audience: a}]":                           `entry 1: "audience": unknown key`,
		"[{" + url + ", client_id: a, client-id: b}]":            "set twice",
		"[{" + url + ", until-expiry: 1h}]":                      `entry 1: "until-expiry"`,
		"[{" + url + ", keys-file: a, discovery-token-file: b}]": "leave out either",
		"[{name: a}]":                         "issuer is missing",
		"[{issuer: 'https://a:b@a.example'}]": "must not have a user",
		"{" + url + "}":                       "expected a list",
		"https://a.example":                   "expected a list",
	} {
		for file, environ := range map[string][]string{"oidc-issuers: " + text: nil, "": {"ATOLL_OIDC_ISSUERS=" + text}} {
			c, err := load(t, file, environ)
			got := fmt.Sprint(err)
			if err == nil {
				got = formatIssuers(c.Issuers())
			}
			if !strings.Contains(got, want) {
				t.Errorf("%s%s: got %s, want %s", file, environ, got, want)
			}
		}
	}
}
