package backup

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/atolldb/atoll/internal/access/awsrole"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/place"
)

// Storage is an object store for backups. Names are slash-separated paths of lower-case letters, digits, dots, dashes
// and underscores.
type Storage interface {
	// Put atomically and durably stores an object of the given size, and replaces any object of that name.
	Put(ctx context.Context, name string, r io.Reader, size int64) error
	// Get returns an object's content, or ErrNotFound.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List calls each for all objects whose names start with prefix, in ascending order. prefix must end in a slash.
	List(ctx context.Context, prefix string, each func(Object)) error
	// Delete removes an object, if there is one.
	Delete(ctx context.Context, name string) error
}

// Object describes a stored object.
type Object struct {
	Name  string
	Size  int64
	Put   time.Time // by the storage's clock
	Class string    // S3 storage class; empty in a directory
}

// inColdStorage reports whether the object is in a storage class that can't be read without a restore request.
func (o Object) inColdStorage() bool { return o.Class == "GLACIER" || o.Class == "DEEP_ARCHIVE" }

// uploadCleaner is a Storage in which a process that is killed during Put leaves an unfinished upload.
type uploadCleaner interface {
	// cleanUploads removes the unfinished uploads that began before the given time. If the storage knows an upload's
	// object name, the upload is only removed if own returns true for that name.
	cleanUploads(ctx context.Context, before time.Time, own func(name string) bool) error
}

var (
	// ErrNotFound is returned for an object that doesn't exist.
	ErrNotFound = errors.New("there is no such object")
	// ErrColdStorage is returned for an object that a lifecycle rule has moved to cold storage.
	ErrColdStorage = errors.New("the object is in cold storage: restore it in the bucket first")
)

// Credentials are a node's keys for S3-compatible storage. Without an access key, requests are not signed.
type Credentials struct{ AccessKey, SecretKey string }

// Open returns the Storage for a backup destination, in the syntax of place.Parse: a directory, which must exist, or an
// S3 bucket. The error is place.ErrInvalid.
func Open(text string, c Credentials) (Storage, error) {
	return OpenOn(machine.Machine{}, text, c)
}

// OpenOn is Open on the machine m.
func OpenOn(m machine.Machine, text string, c Credentials) (Storage, error) {
	return openStorage(m, text, c, nil)
}

// OpenWithRole is like OpenOn, but signs the requests to a bucket with the temporary credentials of a role.
func OpenWithRole(m machine.Machine, text string, role *awsrole.Source) (Storage, error) {
	return openStorage(m, text, Credentials{}, role)
}

func openStorage(m machine.Machine, text string, keys Credentials, role *awsrole.Source) (Storage, error) {
	p, err := place.Parse(text)
	if err != nil {
		return nil, err
	}
	if p.Dir != "" {
		return &directory{m, p.Dir}, nil
	}
	return openS3(m, p, keys, role)
}
