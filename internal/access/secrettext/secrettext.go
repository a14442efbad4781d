// Package secrettext recognizes the secrets that Atoll generates by their form, so that a secret that was typed in the
// wrong place can be refused or hidden. A secret that a user has chosen has no such form, except as the password in an address.
package secrettext

import "regexp"

// Hidden replaces a secret in a message.
const Hidden = "(redacted)"

// generated matches a token's secret, a join token or a person's session, even one that has lost its end.
var generated = regexp.MustCompile(`atoll_[0-9A-Za-z]{40}|atoll[js]_[\w-]{32,}`)

// jwt matches a signed token of an identity provider.
var jwt = regexp.MustCompile(`eyJ[\w-]+\.eyJ[\w-]+\.[\w-]+`)

// Contains reports whether text contains a generated secret.
func Contains(text string) bool { return generated.MatchString(text) }

// Hide replaces the generated secrets and the JWTs in text with Hidden.
func Hide(text string) string {
	return generated.ReplaceAllLiteralString(jwt.ReplaceAllLiteralString(text, Hidden), Hidden)
}
