package consensus

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"strings"

	"github.com/atolldb/atoll/internal/access/secrettext"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

const (
	secretPrefix = "atoll_"
	secretChars  = 40
	base62       = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	secretMin    = 16 // minimum length of a secret in a token file that the operator supplies
	secretMax    = 512
)

// NewSecret returns a new token's secret: "atoll_" and 40 random characters (238 bits).
func NewSecret() string {
	b := []byte(secretPrefix)
	for range secretChars {
		n, err := rand.Int(rand.Reader, big.NewInt(int64(len(base62))))
		if err != nil {
			panic(err) // crypto/rand never fails
		}
		b = append(b, base62[n.Int64()])
	}
	return string(b)
}

// secretDomain separates DeriveSecret from HashSecret, which use the same HMAC key. Secrets can't contain control
// characters, so no stored token hash can equal the HMAC from which another secret was derived.
const secretDomain = "\x00atoll token secret\x00"

// DeriveSecret derives a token's secret deterministically, so that a retried request returns the same secret. The
// result has the format of NewSecret, and comes from an HMAC-SHA-256 of the caller, the idempotency key and the token
// id under the cluster's key.
//
// The state holds only the SHA-256 of the idempotency key, so the secret can't be derived from the state alone. Every
// new token has a new id, so repeating a request that the state has forgotten doesn't revive a secret that may have
// been revoked.
func DeriveSecret(key []byte, caller, idempotencyKey, id string) string {
	h := hmac.New(sha256.New, key)
	for _, part := range []string{secretDomain, caller, idempotencyKey, id} {
		h.Write(binary.AppendUvarint(nil, uint64(len(part)))) // the length prefix makes the encoding unambiguous
		h.Write([]byte(part))
	}
	n, base := new(big.Int).SetBytes(h.Sum(nil)), big.NewInt(int64(len(base62)))
	b := []byte(secretPrefix)
	for range secretChars { // 62^40 is below 2^239
		digit := new(big.Int)
		n.DivMod(n, base, digit)
		b = append(b, base62[digit.Int64()])
	}
	return string(b)
}

// HashSecret returns the hash under which the state stores a token: the HMAC-SHA-256 of its secret under the cluster's
// key.
func HashSecret(key []byte, secret string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(secret))
	return h.Sum(nil)
}

// MisplacedSecret is the message for a field that IsSecret has found to hold a secret.
const MisplacedSecret = "the value looks like a token's secret or a join token, which must not be stored in this field: nothing was stored"

// IsSecret reports whether a text that should be a name, an id or a label is a secret: it has the form of a generated
// secret, or a token has it. A short secret may be an ordinary word, and doesn't count. Neither does a text that already
// names something, which could otherwise never be changed or deleted.
func IsSecret(s *raftfsm.State, text string) bool {
	if len(text) < secretMin || !secrettext.Contains(text) && s.TokenByHash(HashSecret(s.Cluster().GetTokenKey(), text)) == nil {
		return false
	}
	return s.NamespaceByName(text) == nil && s.Token(text) == nil && s.Node(text) == nil && s.Invite(text) == nil && metadataNode(s.Cluster(), text) == nil
}

// TokenKeyID returns a fingerprint of the cluster's token key, as 8 hexadecimal digits. It doesn't reveal the key.
func TokenKeyID(key []byte) string { return hex.EncodeToString(HashSecret(key, keyDomain)[:4]) }

// keyDomain is the HMAC input for a key's fingerprint. Its control characters distinguish it from every secret.
const keyDomain = "\x00atoll token key\x00"

// writeAdminSecret generates the secret of an admin token, and writes it to a file.
func writeAdminSecret(m machine.Machine, path string) (string, error) {
	secret := NewSecret()
	if err := atomicfile.WriteOn(m, path, []byte(secret+"\n")); err != nil {
		return "", fmt.Errorf("write admin token file: %w", err)
	}
	return secret, nil
}

// adminSecret returns the admin secret from its file, and creates the file if it doesn't exist. The file is written
// before the token is created, so a crash in between loses nothing.
func adminSecret(m machine.Machine, path string) (string, error) {
	data, err := m.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return writeAdminSecret(m, path)
	}
	if err != nil {
		return "", fmt.Errorf("read admin token file: %w", err)
	}
	secret := strings.TrimSpace(string(data))
	if len(secret) < secretMin || len(secret) > secretMax {
		return "", fmt.Errorf("admin token file %s holds %d bytes, but a token must be %d to %d bytes long", path, len(secret), secretMin, secretMax)
	}
	if err := m.Chmod(path, 0o600); err != nil {
		return "", fmt.Errorf("protect admin token file: %w", err)
	}
	return secret, nil
}
