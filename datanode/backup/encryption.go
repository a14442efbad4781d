package backup

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/atolldb/atoll/internal/cluster/metakey"
)

// ErrKey is returned for encrypted objects if the key is missing or wrong.
var ErrKey = errors.New("the backup's key is missing or wrong")

// Key encrypts objects in the age format (https://age-encryption.org/v1), so the age tool can decrypt them too. A nil
// Key leaves objects unencrypted.
type Key struct {
	identity *age.X25519Identity
	id       string
	empty    int64 // size of an empty object
}

const (
	sealedSuffix = ".age"
	// age seals chunks of 64 KiB, each with a tag.
	sealedChunk = 64 << 10
	sealedTag   = 16
)

// NewKey makes a key.
func NewKey() (string, error) {
	id, err := age.GenerateX25519Identity() //nolint:staticcheck // Earlier releases read no other kind of key.
	if err != nil {
		return "", err
	}
	return id.String(), nil
}

// ParseKey parses a key from NewKey or age-keygen: a line that starts with AGE-SECRET-KEY-1. Comments and blank lines
// are ignored. If there is nothing else, ParseKey returns nil.
func ParseKey(text string) (*Key, error) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		id, err := age.ParseX25519Identity(line)
		if err != nil { // The error's text may include a part of the key.
			return nil, errors.New("the backup key is not a valid age key: it must begin with AGE-SECRET-KEY-1; generate one with atoll backup key")
		}
		r, err := age.EncryptReader(bytes.NewReader(nil), id.Recipient())
		if err != nil {
			return nil, err
		}
		n, err := io.Copy(io.Discard, r)
		return &Key{id, metakey.ID(id.Recipient().String()), n}, err
	}
	return nil, nil
}

// ID returns a fingerprint of the key that reveals nothing secret, or "" for a nil Key. The names of encrypted objects
// include it, so that a backup never reuses an object that has another key.
func (k *Key) ID() string {
	if k == nil {
		return ""
	}
	return k.id
}

// nameDigest returns the digest to use in the name of an object whose content has the checksum sum. With a key, the digest
// is an HMAC, so that nobody can confirm a guess of the content from the name.
func (k *Key) nameDigest(sum string) string {
	if k == nil {
		return sum
	}
	mac := hmac.New(sha256.New, []byte(k.identity.String()))
	mac.Write([]byte(sum))
	return hex.EncodeToString(mac.Sum(nil))
}

// suffix returns the suffix of the names of objects that are encrypted with k.
func (k *Key) suffix() string {
	if k == nil {
		return ""
	}
	return "." + k.id + sealedSuffix
}

// cutSuffix splits an object name into the name without its encryption suffix, and the ID of the key. The ID is "" for
// an unencrypted object.
func cutSuffix(name string) (plain, id string) {
	plain, sealed := strings.CutSuffix(name, sealedSuffix)
	if i := strings.LastIndexByte(plain, '.'); sealed && i > 0 {
		return plain[:i], plain[i+1:]
	}
	return name, ""
}

// encryptedSize returns the stored size of an object with n bytes of content.
func (k *Key) encryptedSize(n int64) int64 {
	if k == nil {
		return n
	}
	chunks := max((n+sealedChunk-1)/sealedChunk, 1)
	return k.empty + n + (chunks-1)*sealedTag
}

func (k *Key) encrypt(r io.Reader) (io.Reader, error) {
	if k == nil {
		return r, nil
	}
	return age.EncryptReader(r, k.identity.Recipient())
}

// decrypt returns a reader that decrypts the named object, if it is encrypted.
func (k *Key) decrypt(name string, r io.Reader) (io.Reader, error) {
	switch _, id := cutSuffix(name); {
	case id == "":
		return r, nil
	case k == nil:
		return nil, fmt.Errorf("%w: %s is encrypted, and there is no backup-key in the configuration", ErrKey, name)
	case k.id != id:
		return nil, fmt.Errorf("%w: %s is encrypted with the key %s, and backup-key is %s", ErrKey, name, id, k.id)
	}
	return age.Decrypt(r, k.identity)
}
