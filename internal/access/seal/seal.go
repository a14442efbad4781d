// Package seal encrypts and authenticates small values that a client keeps for the server, such as cookies and sessions.
// It only combines the standard library's HKDF and AES-GCM.
package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
)

// Key seals and opens values.
type Key struct {
	ID   string // Eight hexadecimal digits that tell keys apart, and reveal nothing about them.
	aead cipher.AEAD
}

// NewKey derives the key for one purpose from a secret.
func NewKey(secret []byte, purpose string) (Key, error) {
	const keyBytes, idBytes = 32, 4
	key, err := hkdf.Key(sha256.New, secret, nil, purpose, keyBytes+idBytes)
	if err != nil {
		return Key{}, fmt.Errorf("derive a key: %w", err)
	}
	block, err := aes.NewCipher(key[:keyBytes])
	if err != nil {
		return Key{}, fmt.Errorf("use a derived key: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return Key{hex.EncodeToString(key[keyBytes:]), aead}, err
}

// Seal returns a value as text that is safe in a URL or a header. The text can be opened only under the same name.
func (k Key) Seal(name string, value []byte) string {
	return base64.RawURLEncoding.EncodeToString(k.aead.Seal(nil, nil, value, []byte(name)))
}

// Open returns the value that Seal was given. ok is false if the text was changed, or has another key or name.
func (k Key) Open(name, text string) (value []byte, ok bool) {
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		value, err = k.aead.Open(nil, nil, sealed, []byte(name))
	}
	return value, err == nil
}
