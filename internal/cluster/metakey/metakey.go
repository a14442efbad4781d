// Package metakey encrypts the snapshot of the metadata that a scheduled backup can include.
//
// The snapshot has the cluster's private keys, which data nodes must not read. The backup key can't protect it, because every data
// node has that key. So the operator makes a second age key, the metadata key, and gives the cluster only its public half, the
// recipient. A metadata node encrypts the snapshot to the recipient, and a data node stores the result like any other file of a backup.
package metakey

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/atolldb/atoll/internal/host/machine"
)

const (
	fileBytesMax = 64 << 10
)

// The errors of package age may quote a secret key, so these replace them.
var (
	errRecipient = errors.New("not a public age key, which begins with age1")
	errFile      = errors.New("the file has no age key: generate one with atoll backup key")
)

// ID returns a fingerprint of a public age key, or "" if there is none.
func ID(recipient string) string {
	if recipient == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(recipient))
	return hex.EncodeToString(sum[:4])
}

// Encrypt returns a writer that encrypts to a recipient. The output is complete only after Close.
func Encrypt(w io.Writer, recipient string) (io.WriteCloser, error) {
	parsed, err := age.ParseX25519Recipient(recipient) //nolint:staticcheck // Backup keys are of this kind.
	if err != nil || parsed.String() != recipient {
		return nil, errRecipient
	}
	return age.Encrypt(w, parsed)
}

// CheckRecipient returns an error unless Encrypt accepts the recipient.
func CheckRecipient(recipient string) error {
	_, err := Encrypt(io.Discard, recipient)
	return err
}

// Key is a metadata key, or only its public half.
type Key struct {
	Recipient string
	identity  *age.X25519Identity
}

// ReadFile reads the first secret or public age key in a file. Other lines are ignored.
func ReadFile(m machine.Machine, path string) (Key, error) {
	f, err := m.Open(path)
	if err != nil {
		return Key{}, err
	}
	text, err := io.ReadAll(io.LimitReader(f, fileBytesMax))
	if err = errors.Join(err, f.Close()); err != nil {
		return Key{}, err
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if identity, err := age.ParseX25519Identity(line); err == nil {
			return Key{Recipient: identity.Recipient().String(), identity: identity}, nil
		}
		if CheckRecipient(line) == nil {
			return Key{Recipient: line}, nil
		}
	}
	return Key{}, errFile
}

// Decrypt returns a reader of a snapshot that was encrypted to the key with the given ID.
func (k Key) Decrypt(r io.Reader, id string) (io.Reader, error) {
	if k.identity == nil {
		return nil, errors.New("a public key can't decrypt: give the secret metadata key, which begins with AGE-SECRET-KEY-1")
	}
	if own := ID(k.Recipient); own != id {
		return nil, fmt.Errorf("the metadata is encrypted with the key %s, and the given key is %s", id, own)
	}
	return age.Decrypt(r, k.identity)
}
