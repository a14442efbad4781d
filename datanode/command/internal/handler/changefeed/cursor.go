package changefeed

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/access/seal"
	"github.com/cespare/xxhash/v2"
)

const (
	// cursorFormat is authenticated with each cursor, so a cursor of another format can't be opened.
	cursorFormat = "cursor 1"
	// cursorLength is the length of a sealed cursor's text.
	cursorLength = 112
)

// position is a reader's place in the log.
type position struct {
	Index  uint64 // The last entry that has been read, at least in part.
	Sum    uint32 // That entry's checksum.
	Offset uint32 // Where the unread part of its payload begins, or 0 if there is none.
	Issuer uint64 // Identifies an open log that is known to have the entry (openLog.issuer).
}

// cursor is what a client keeps. Its fields have fixed sizes, because the length of a varint would show through the encryption.
type cursor struct {
	Shard    uint64
	PlacedBy uint64
	History  uint64 // The hash of the issuing node's history.
	Epoch    uint64 // The issuing node's epoch.
	At       position
}

func hashHistory(history string) uint64 { return xxhash.Sum64String(history) }

// isAheadOf reports whether a replica may have yet to apply the cursor's entry. Once it is in a later epoch, it has applied
// all that has survived of the cursor's epoch.
func (c *cursor) isAheadOf(applied store.Applied) bool {
	if c.Epoch == applied.Epoch {
		return c.At.Index > applied.Index
	}
	return c.Epoch > applied.Epoch
}

// cursorKey returns a key of the namespace's own, so that no tenant can use up the nonces of another tenant's key.
func (s *Source) cursorKey() (seal.Key, error) {
	return seal.NewKey(s.Secret, fmt.Sprint("atoll changes cursor ", s.Namespace))
}

func (s *Source) sealCursor(at position) (string, error) {
	key, err := s.cursorKey()
	if err != nil {
		return "", err
	}
	c := cursor{Shard: s.Shard, PlacedBy: s.PlacedBy, History: hashHistory(s.Applied.History), Epoch: s.Applied.Epoch, At: at}
	plain, err := binary.Append(nil, binary.BigEndian, &c)
	if err != nil {
		return "", fmt.Errorf("encode a cursor: %w", err)
	}
	return key.Seal(cursorFormat, plain), nil
}

// openCursor decrypts a cursor, and checks that it belongs to the shard's current stay in this group.
func (s *Source) openCursor(text string) (c cursor, err error) {
	key, err := s.cursorKey()
	if err != nil {
		return c, err
	}
	plain, ok := key.Open(cursorFormat, text)
	if !ok {
		return c, errForeign
	}
	if _, err := binary.Decode(plain, binary.BigEndian, &c); err != nil {
		return c, errForeign
	}
	if c.Shard != s.Shard || c.PlacedBy != s.PlacedBy {
		return c, errMoved
	}
	return c, nil
}

// EpochID returns a text that changes whenever writes that the shard's clients have read may have been lost. It is the same on all
// members of the group, and differs between shards.
func (s *Source) EpochID() (string, error) {
	const idBytes = 12
	purpose := fmt.Sprintf("atoll changes epoch %d %d %d %s", s.Shard, s.PlacedBy, s.Applied.Epoch, s.Applied.History)
	id, err := hkdf.Key(sha256.New, s.Secret, nil, purpose, idBytes)
	if err != nil {
		return "", fmt.Errorf("derive the id of an epoch: %w", err)
	}
	return hex.EncodeToString(id), nil
}
