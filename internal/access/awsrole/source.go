// Package awsrole gets the temporary credentials of an AWS role, and renews them.
//
// The providers of minio-go speak the three protocols. On their own they would take whichever source the environment offers, end
// at the instance's role if a variable is missing, fall back to IMDSv1, and wait without a limit. So the operator names one source,
// and this package decides where the requests go, bounds them, checks the answers, and words the errors.
//
// Only the process's environment chooses the endpoint. A backup destination, which comes from the admin API, has no influence on it.
package awsrole

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/singleflight"

	"github.com/atolldb/atoll/internal/host/machine"
)

// Kind is a source of credentials. The values are those of the configuration key backup-credentials.
type Kind string

// The kinds of sources.
const (
	WebIdentity Kind = "web-identity" // STS exchanges a token in a file for credentials.
	Container   Kind = "container"    // The endpoint of ECS or of EKS Pod Identity.
	Instance    Kind = "instance"     // The metadata service of EC2, with IMDSv2.
)

// expiryMargin is how long credentials must still be valid to be used after their renewal has failed.
const expiryMargin = 30 * time.Second

// Error says why a Source has no credentials. Its text has no secrets.
type Error struct {
	Kind Kind
	// Transient is set if a prompt retry is worth making.
	Transient bool
	cause     error
}

func (e *Error) Error() string {
	return fmt.Sprintf("get the credentials of the %s role: %v", e.Kind, e.cause)
}

// transientError marks the cause of an Error as transient.
type transientError struct{ error }

func (e transientError) Unwrap() error { return e.error }

// Source is a credentials.Provider that any number of S3 clients may share. It sends no request until credentials are needed.
//
// Credentials are renewed when half of their remaining lifetime has passed. If that fails, they stay in use, and the next attempt
// follows the same rule. So an outage of the source only matters if it lasts until they expire.
type Source struct {
	kind    Kind
	machine machine.Machine
	getenv  func(string) string
	renewal singleflight.Group

	mu      sync.Mutex
	current credentials.Value // Zero if there are none.
	renewAt time.Time
}

// New returns a Source that getenv configures with AWS's standard variables. A missing or wrong variable is an error of each
// retrieval, and not of New: a node must serve its data even if it can't make backups.
func New(kind Kind, m machine.Machine, getenv func(string) string) *Source {
	return &Source{kind: kind, machine: m, getenv: getenv}
}

// Kind returns the kind that New was given.
func (s *Source) Kind() Kind { return s.kind }

// Retrieve returns credentials that have not expired, or an *Error. It takes at most fetchTimeout.
func (s *Source) Retrieve() (credentials.Value, error) {
	s.mu.Lock()
	current, renewAt := s.current, s.renewAt
	s.mu.Unlock()
	if time.Now().Before(renewAt) {
		return current, nil
	}
	renewed, err, _ := s.renewal.Do("", func() (any, error) { return s.renew() })
	return renewed.(credentials.Value), err
}

// RetrieveWithCredContext is Retrieve. It ignores the caller's context, because other callers may wait for the same renewal.
func (s *Source) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return s.Retrieve()
}

// IsExpired always reports true, so that an S3 client keeps no copy of its own, and calls Retrieve for each request.
func (s *Source) IsExpired() bool { return true }

// Discard forgets credentials that the storage has called expired or invalid. If their renewal fails, the error then names that cause.
func (s *Source) Discard() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = credentials.Value{}
	s.renewAt = time.Time{}
}

// RenewNext makes the next retrieval ask for new credentials, after the storage has denied a request. The current ones stay in use if
// the renewal fails, because they may only lack one permission.
func (s *Source) RenewNext() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewAt = time.Time{}
}

func (s *Source) renew() (credentials.Value, error) {
	fetched, err := s.fetch()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.current = fetched
	} else if time.Until(s.current.Expiration) < expiryMargin {
		_, transient := errors.AsType[transientError](err)
		return credentials.Value{}, &Error{Kind: s.kind, Transient: transient, cause: err}
	}
	// The time is derived from the expiration, so that it follows the wall clock, which also advances while the machine is suspended.
	s.renewAt = s.current.Expiration.Add(-time.Until(s.current.Expiration) / 2)
	return s.current, nil
}
