package ctl

import (
	"crypto/tls"
	"crypto/x509"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestBenchExplainsAnUnknownCertificate(t *testing.T) {
	web := httptest.NewTLSServer(nil)
	defer web.Close()
	f := benchFlags{conns: 1, keys: 1}
	server := benchTarget{addr: web.Listener.Addr().String(), tls: &tls.Config{RootCAs: x509.NewCertPool()}}
	_, err := f.runWorkload(t.Context(), server, "get", 1, 1, 0)
	if err == nil || !strings.Contains(err.Error(), "TLS handshake: ") || !strings.Contains(err.Error(), "use --ca") {
		t.Errorf("%v, want a failed handshake and a hint at --ca", err)
	}
}
