// Package awstest has stand-ins for the AWS services that backups use: the three sources of a role's credentials, and an S3 server
// that accepts only what they have issued. They run only on a simulated network, so a test that uses them can't reach a real
// metadata address, whatever the code under test does.
package awstest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/atolldb/atoll/internal/access/awsrole"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

const (
	// Lifetime is how long the credentials of a Cloud are valid.
	Lifetime = 15 * time.Minute
	// Secret is a part of every secret key and token of a Cloud, so that a test can search for leaks.
	Secret = "s3cr3t"

	bucket  = "backups"
	roleARN = "arn:aws:iam::123456789012:role/atoll"
)

// Kinds returns all sources of credentials.
func Kinds() []awsrole.Kind {
	return []awsrole.Kind{awsrole.WebIdentity, awsrole.Container, awsrole.Instance}
}

// Cloud is one source of credentials, and an S3 server with a bucket.
type Cloud struct {
	Destination string // A backup destination in the bucket.
	Endpoint    string // The source's URL.

	t         *testing.T
	kind      awsrole.Kind
	tokenFile string
	objects   *s3mem.Backend

	mu        sync.Mutex
	fault     Fault
	repaired  chan struct{} // Closed when the fault ends.
	token     string        // The only token that the source accepts.
	tokens    int
	issued    map[string]credential // By access key.
	requests  int
	partKeys  []string
	s3Refused int
}

// Start starts the servers on a simulated machine. They stop with the test.
func Start(t *testing.T, m machine.Machine, kind awsrole.Kind) *Cloud {
	t.Helper()
	if m.IsReal() {
		t.Fatal("tests of roles must run on a simulated network")
	}
	c := &Cloud{
		t: t, kind: kind, tokenFile: filepath.Join(t.TempDir(), "token"), objects: s3mem.New(),
		repaired: make(chan struct{}), issued: map[string]credential{},
	}
	c.check(c.objects.CreateBucket(bucket))
	c.RotateToken()
	c.Endpoint = "http://" + c.serve(m, http.HandlerFunc(c.serveSource))
	c.Destination = "s3+http://" + c.serve(m, c.authenticated(gofakes3.New(c.objects).Server())) + "/" + bucket + "/atoll"
	return c
}

func (c *Cloud) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *Cloud) serve(m machine.Machine, handler http.Handler) (addr string) {
	listener, err := m.Listen(c.t.Context(), "tcp", "127.0.0.1:0")
	c.check(err)
	server := &http.Server{Handler: handler}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // It ends with ErrServerClosed.
	c.t.Cleanup(func() {
		_ = server.Close()
		serving.Wait()
	})
	return listener.Addr().String()
}

// Environ returns the variables that lead a process to the source, as NAME=value.
func (c *Cloud) Environ() []string {
	switch c.kind {
	case awsrole.WebIdentity:
		return []string{"AWS_WEB_IDENTITY_TOKEN_FILE=" + c.tokenFile, "AWS_ROLE_ARN=" + roleARN, "AWS_ENDPOINT_URL_STS=" + c.Endpoint}
	case awsrole.Container:
		return []string{"AWS_CONTAINER_CREDENTIALS_FULL_URI=" + c.Endpoint + containerPath, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + c.tokenFile}
	}
	return []string{"AWS_EC2_METADATA_SERVICE_ENDPOINT=" + c.Endpoint}
}

// RotateToken replaces the token in the file, as Kubernetes does. The source refuses the earlier one from then on.
func (c *Cloud) RotateToken() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tokens++
	c.token = fmt.Sprint("identity-", Secret, "-", c.tokens)
	c.check(os.WriteFile(c.tokenFile, []byte(c.token), 0o600))
}

// SaveToken writes the current token to its file again, with other bytes before and after it.
func (c *Cloud) SaveToken(before, after string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.check(os.WriteFile(c.tokenFile, []byte(before+c.token+after), 0o600))
}

// Requests returns the number of requests that the source has received.
func (c *Cloud) Requests() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requests
}

// Getenv returns a function that looks variables up in a list of NAME=value. The last entry of a name counts.
func Getenv(environ ...string) func(string) string {
	return func(name string) string {
		for _, entry := range slices.Backward(environ) {
			if value, ok := strings.CutPrefix(entry, name+"="); ok {
				return value
			}
		}
		return ""
	}
}

// ClearEnvironment removes AWS's variables from the test's process, where minio-go would find them. TestMain calls it.
func ClearEnvironment() {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") {
			_ = os.Unsetenv(name) // It fails only for an invalid name.
		}
	}
}

// Host is a computer that is alone on a simulated network. It records every dial, and reaches only its own listeners.
type Host struct {
	*machinetest.Process

	mu     sync.Mutex
	dialed []string
}

// NewHost returns a new Host.
func NewHost() *Host {
	return &Host{Process: machinetest.NewNetwork(1).NewComputer("host").NewProcess()}
}

// Machine returns the machine whose dials h records.
func (h *Host) Machine() machine.Machine { return machine.Simulated(h) }

// Dial implements machine.Network.
func (h *Host) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	h.mu.Lock()
	h.dialed = append(h.dialed, addr)
	h.mu.Unlock()
	return h.Process.Dial(ctx, network, addr)
}

// Dialed returns the different addresses that were dialed, in sorted order and separated by spaces.
func (h *Host) Dialed() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(h.dialed))), " ")
}
