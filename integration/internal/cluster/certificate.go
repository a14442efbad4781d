package cluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// SelfSigned writes a self-signed certificate for 127.0.0.1, and its key.
func SelfSigned(t *testing.T, dir string) (cert, key string) {
	t.Helper()
	return SelfSignedBetween(t, dir, time.Time{}, time.Now().Add(time.Hour))
}

// SelfSignedBetween is SelfSigned with a period of validity.
func SelfSignedBetween(t *testing.T, dir string, notBefore, notAfter time.Time) (cert, key string) {
	t.Helper()
	own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	Must(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: notBefore, NotAfter: notAfter, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &own.PublicKey, own)
	Must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(own)
	Must(t, err)
	cert, key = filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key")
	for name, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: keyDER}} {
		Must(t, os.WriteFile(name, pem.EncodeToMemory(block), 0o600))
	}
	return cert, key
}
