package tlsfiles

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

func TestFilesSavedOnWindows(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, certErr := x509.CreateCertificate(nil, template, template, public, private)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(certErr, keyErr); err != nil {
		t.Fatal(err)
	}
	save := func(kind string, der []byte) string {
		return "\ufeff" + strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})), "\n", "\r\n")
	}
	chain := save("CERTIFICATE", der) + save("CERTIFICATE", der)
	wideKey, err := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().String(save("PRIVATE KEY", key))
	if err != nil {
		t.Fatal(err)
	}
	config, err := new(Certificates).parse([3][]byte{[]byte(chain), []byte(wideKey)})
	if err != nil {
		t.Fatal(err)
	}
	if got := len(config.Certificates[0].Certificate); got != 2 {
		t.Errorf("the chain has %d certificates, want 2", got)
	}
}
