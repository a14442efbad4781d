// Package tlsfiles builds a server's TLS configuration from PEM files, and reloads it when they change.
package tlsfiles

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/atolldb/atoll/internal/base/retry"
)

// reloadEvery is how often the files are checked for changes.
const reloadEvery = time.Second

// Files names the PEM files of a TLS server. They may be replaced while the server runs.
type Files struct {
	Cert string // The server's certificate, followed by any intermediate certificates.
	Key  string
	// ClientCA signs the certificates of clients; it is needed unless Clients is tls.NoClientCert.
	ClientCA string
	Clients  tls.ClientAuthType
}

// Certificates is the TLS configuration loaded from Files. It is reloaded when the files' content changes, so no signal
// is needed, which would be hard to arrange with containers and mounted secrets.
type Certificates struct {
	files   Files
	current atomic.Pointer[tls.Config]

	mu    sync.Mutex
	tried [3][]byte // The files' contents at the last reload attempt.
}

// Open loads the files, which must be valid. Run Watch to pick up later changes.
func Open(files Files) (*Certificates, error) {
	if (files.ClientCA == "") != (files.Clients == tls.NoClientCert) {
		return nil, errors.New("a client CA is required when client certificates are requested, and must not be set otherwise")
	}
	c := &Certificates{files: files}
	_, err := c.Reload()
	return c, err
}

// Reload builds a new TLS configuration if the files' content has changed since the last call. After an error the old
// configuration stays in use.
func (c *Certificates) Reload() (changed bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var held [3][]byte
	for i, name := range []string{c.files.Cert, c.files.Key, c.files.ClientCA} {
		if name == "" {
			continue
		}
		b, readErr := os.ReadFile(name)
		if readErr != nil {
			// Use the error's text in place of the file's content, so that the same error is reported only once.
			b, err = []byte(readErr.Error()), errors.Join(err, readErr)
		}
		held[i] = b
	}
	if c.current.Load() != nil && slices.EqualFunc(held[:], c.tried[:], bytes.Equal) {
		return false, nil
	}
	c.tried = held
	if err != nil {
		return false, fmt.Errorf("read certificates: %w", err)
	}
	config, err := c.parse(held)
	if err != nil {
		return false, err
	}
	c.current.Store(config)
	return true, nil
}

func (c *Certificates) parse(held [3][]byte) (*tls.Config, error) {
	pair, err := tls.X509KeyPair(CleanPEM(held[0]), CleanPEM(held[1]))
	if err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", c.files.Cert, c.files.Key, err)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientAuth: c.files.Clients}
	if c.files.Clients != tls.NoClientCert {
		config.ClientCAs = x509.NewCertPool()
		if !config.ClientCAs.AppendCertsFromPEM(CleanPEM(held[2])) {
			return nil, fmt.Errorf("client CA %s: it holds no certificate", c.files.ClientCA)
		}
		// A session ticket would admit a client whose CA has since been replaced.
		config.SessionTicketsDisabled = true
	}
	return config, nil
}

// CleanPEM converts the content of PEM files that were saved on Windows, and perhaps concatenated, to UTF-8 without
// byte-order marks. Package pem silently skips a block that follows such a mark.
func CleanPEM(data []byte) []byte {
	if decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data); err == nil {
		data = decoded
	}
	return bytes.ReplaceAll(data, []byte("\ufeff"), nil)
}

// Watch periodically reloads the certificate files if they have changed, until ctx ends.
func (c *Certificates) Watch(ctx context.Context, log *slog.Logger) {
	for range retry.Ticks(ctx, reloadEvery) {
		switch changed, err := c.Reload(); {
		case err != nil:
			log.Error("the changed TLS files are invalid; continuing with the last valid ones", "err", err)
		case changed:
			log.Info("TLS files reloaded", "not_after", c.current.Load().Certificates[0].Leaf.NotAfter)
		}
	}
}

// Current returns the last configuration that loaded successfully. The caller must not modify it.
func (c *Certificates) Current() *tls.Config { return c.current.Load() }

// Listen wraps l in a TLS listener that uses the current configuration for each new connection.
func (c *Certificates) Listen(l net.Listener) net.Listener {
	return tls.NewListener(l, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.Current(), nil },
	})
}
