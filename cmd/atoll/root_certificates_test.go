package main

import (
	"crypto/x509"
	"os"
	"os/exec"
	"testing"
)

// The program has root certificates even on a system without any, such as the container image. Go loads the certificate pool
// only once, so the test runs in a new process.
func TestRootCertificates(t *testing.T) {
	if os.Getenv("SSL_CERT_FILE") != os.DevNull {
		c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestRootCertificates$")
		c.Env = append(os.Environ(), "SSL_CERT_FILE="+os.DevNull, "SSL_CERT_DIR="+t.TempDir())
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	if pool, err := x509.SystemCertPool(); err != nil || pool.Equal(x509.NewCertPool()) {
		t.Fatalf("there are no root certificates: %v", err)
	}
}
