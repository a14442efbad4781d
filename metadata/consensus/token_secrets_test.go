package consensus

import (
	"regexp"
	"strings"
	"testing"
)

func TestDerivedSecrets(t *testing.T) {
	t.Parallel()
	key := []byte(strings.Repeat("k", 32))
	one := DeriveSecret(key, "caller", "a-key-of-16-bytes", "id")
	if !regexp.MustCompile(`^atoll_[0-9A-Za-z]{40}$`).MatchString(one) {
		t.Errorf("secret %q has another form than a random one", one)
	}
	if DeriveSecret(key, "caller", "a-key-of-16-bytes", "id") != one {
		t.Error("the same key makes another secret")
	}
	// A retry may reach a node of another release, so the derivation must never change.
	if want := "atoll_BaLbeNYTTx3qVnmSw0OjrXmtwmuBjTxKvsh2Rwi6"; one != want {
		t.Errorf("secret %q, released as %q", one, want)
	}
	for name, other := range map[string]string{
		"cluster": DeriveSecret([]byte(strings.Repeat("l", 32)), "caller", "a-key-of-16-bytes", "id"),
		"caller":  DeriveSecret(key, "caller2", "a-key-of-16-bytes", "id"),
		"key":     DeriveSecret(key, "caller", "b-key-of-16-bytes", "id"),
		"split":   DeriveSecret(key, "callera", "-key-of-16-bytes", "id"),
		"id":      DeriveSecret(key, "caller", "a-key-of-16-bytes", "id2"),
	} {
		if other == one {
			t.Errorf("another %s makes the same secret", name)
		}
	}
	if strings.Contains(one, "caller") {
		t.Error("the secret shows its caller")
	}
}
