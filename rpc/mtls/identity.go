package mtls

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

const (
	keyFile  = "node.key"      // PKCS #8
	certFile = "node.crt"      // The node's certificate, its CA, the CA's endorsement, and other trusted CAs.
	authFile = "authority.pem" // Metadata nodes only: the CA's certificate and key, its endorsement, and other trusted CAs.
)

// Identity is a node's private key and certificate, stored as files in a directory. It is safe for concurrent use.
// Changes apply to new connections without a restart.
type Identity struct {
	machine machine.Machine
	dir     string
	key     *ecdsa.PrivateKey

	conns     conns
	redialers redialers
	lockouts  chan *material // A certificate of this process that the cluster no longer accepts. It holds one.

	mu      sync.Mutex // Held while the files are being changed.
	current atomic.Pointer[material]
	ready   chan struct{} // closed once there is a certificate
	once    sync.Once
	now     func() time.Time
}

// material is the parsed content of the certificate file.
type material struct {
	pem  []byte
	tls  tls.Certificate
	leaf *x509.Certificate
	ca   *x509.Certificate
	pool *x509.CertPool
	peer Peer // This process's own identity, as its certificate states it.

	endorsement *x509.Certificate   // A certificate in which the previous CA names ca as its successor; nil for the first CA.
	trusted     []*x509.Certificate // ca, followed by other CAs that are trusted during a CA rotation.

	superseded chan struct{} // Closed when another material becomes the current one.
}

// trustedSums returns the SHA-256 of each trusted CA's certificate.
func (m *material) trustedSums() [][sha256.Size]byte {
	var sums [][sha256.Size]byte
	for _, ca := range m.trusted {
		sums = append(sums, sha256.Sum256(ca.Raw))
	}
	return sums
}

func newIdentity(dir string) *Identity {
	i := &Identity{dir: dir, ready: make(chan struct{}), lockouts: make(chan *material, 1), now: time.Now}
	i.redialers.i = i
	i.conns.open = map[*certConn]struct{}{}
	i.conns.latest = map[[sha256.Size]byte]Peer{}
	return i
}

// OpenIdentity loads the identity from a directory, which must exist and be private to this user. If there is no key
// yet, it generates one; the certificate is added later by Install. It fails with ErrDamage if a file is unusable.
func OpenIdentity(dir string) (*Identity, error) {
	return OpenIdentityOn(machine.Machine{}, dir)
}

// OpenIdentityOn is OpenIdentity on the machine m, through which the identity also dials.
func OpenIdentityOn(m machine.Machine, dir string) (*Identity, error) {
	i := newIdentity(dir)
	i.machine = m
	data, err := i.machine.ReadFile(filepath.Join(dir, keyFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := i.generateKey(); err != nil {
			return nil, fmt.Errorf("make the node's key: %w", err)
		}
	case err != nil:
		return nil, fmt.Errorf("read the node's key: %w", err)
	default:
		if i.key, err = parseKey(data); err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Join(dir, keyFile), err)
		}
	}
	if _, err := i.Reload(); err != nil {
		return nil, err
	}
	return i, nil
}

func (i *Identity) generateKey() error {
	var err error
	if i.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(i.key)
	if err != nil {
		return err
	}
	return atomicfile.WriteOn(i.machine, filepath.Join(i.dir, keyFile), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

func parseKey(data []byte) (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, fmt.Errorf("%w: the key is not PEM", ErrDamage)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamage, err)
	}
	ec, ok := key.(*ecdsa.PrivateKey)
	if !ok || ec.Curve != elliptic.P256() {
		return nil, fmt.Errorf("%w: the key is not ECDSA on P-256", ErrDamage)
	}
	return ec, nil
}

// Reload reads the certificate file again and reports whether it has changed. If the file is missing, the identity
// stays as it is.
func (i *Identity) Reload() (changed bool, err error) {
	i.mu.Lock()
	changed, err = i.reload()
	i.mu.Unlock()
	if changed {
		i.redialers.redial()
	}
	return changed, err
}

func (i *Identity) reload() (changed bool, err error) {
	path := filepath.Join(i.dir, certFile)
	data, err := i.machine.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the node's certificate: %w", err)
	}
	if m := i.current.Load(); m != nil && bytes.Equal(m.pem, data) {
		return false, nil
	}
	m, err := i.parse(data)
	if err != nil {
		return false, fmt.Errorf("%s: %w", path, err)
	}
	i.setCurrent(m)
	return true, nil
}

// Install stores a new certificate with its CA certificates, and makes gRPC clients reconnect with it.
func (i *Identity) Install(c Credential) error {
	i.mu.Lock()
	err := i.install(c)
	i.mu.Unlock()
	if err == nil {
		i.redialers.redial()
	}
	return err
}

func (i *Identity) install(c Credential) error {
	data := appendCerts(nil, c.Cert, c.CA)
	if len(c.Endorsement) > 0 {
		data = appendCerts(data, c.Endorsement)
	}
	data = appendCerts(data, c.Trusted...)
	m, err := i.parse(data)
	if err != nil {
		return fmt.Errorf("install a certificate: %w", err)
	}
	if err := atomicfile.WriteOn(i.machine, filepath.Join(i.dir, certFile), data); err != nil {
		return fmt.Errorf("write the node's certificate: %w", err)
	}
	i.setCurrent(m)
	return nil
}

func appendCerts(data []byte, certs ...[]byte) []byte {
	for _, der := range certs {
		data = append(data, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return data
}

// setCurrent makes m the current certificate. Connections to peers whose CA is no longer trusted are closed after CutWait.
func (i *Identity) setCurrent(m *material) {
	old := i.current.Swap(m)
	i.once.Do(func() { close(i.ready) })
	if old == nil {
		return
	}
	close(old.superseded)
	trusted := m.trustedSums()
	gone := slices.DeleteFunc(old.trustedSums(), func(ca [sha256.Size]byte) bool { return slices.Contains(trusted, ca) })
	if len(gone) > 0 {
		time.AfterFunc(CutWait, func() { i.conns.closeDistrusted(gone, i.current.Load().trustedSums()) })
	}
}

// CertificateChanged returns a channel that is closed at the next change of this process's certificate or trusted CAs.
func (i *Identity) CertificateChanged() <-chan struct{} {
	m := i.current.Load()
	if m == nil {
		return i.ready
	}
	return m.superseded
}

// awaitCertificate returns the current certificate. If the process has no certificate yet, it waits until one is installed or ctx
// ends.
func (i *Identity) awaitCertificate(ctx context.Context) (*material, error) {
	select {
	case <-i.ready:
		return i.current.Load(), nil
	case <-ctx.Done():
		return nil, ErrNoIdentity
	}
}

// parse parses a certificate file. The node's certificate must match the private key and be signed by the CA that
// follows it. Validity periods are not checked, because an expired certificate still identifies the node.
func (i *Identity) parse(data []byte) (*material, error) {
	m := &material{pem: data, superseded: make(chan struct{})}
	certs, err := parseCerts(data)
	if err != nil {
		return nil, err
	}
	if len(certs) < 2 {
		return nil, fmt.Errorf("%w: the file must hold the node's certificate and the authority's, in PEM", ErrDamage)
	}
	m.leaf, m.ca = certs[0], certs[1]
	m.endorsement, m.trusted = sortCerts(certs[2:])
	m.trusted = append([]*x509.Certificate{m.ca}, m.trusted...)
	if !i.key.PublicKey.Equal(m.leaf.PublicKey) {
		return nil, fmt.Errorf("%w: it doesn't match the node's key", ErrDamage)
	}
	if err := m.leaf.CheckSignatureFrom(m.ca); err != nil {
		return nil, fmt.Errorf("%w: it was not signed by the authority in the same file: %w", ErrDamage, err)
	}
	if m.peer, err = peerOf(m.leaf); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamage, err)
	}
	m.tls.PrivateKey, m.tls.Leaf = i.key, m.leaf
	m.pool = x509.NewCertPool()
	m.tls.Certificate = [][]byte{m.leaf.Raw, m.ca.Raw}
	if m.endorsement != nil {
		m.tls.Certificate = append(m.tls.Certificate, m.endorsement.Raw)
	}
	for at, ca := range m.trusted {
		m.pool.AddCert(ca)
		if at > 0 { // Present the older CAs too, for peers that don't know the new CA yet.
			m.tls.Certificate = append(m.tls.Certificate, ca.Raw)
		}
	}
	return m, nil
}

// parseCerts reads every certificate of a file.
func parseCerts(data []byte) (certs []*x509.Certificate, err error) {
	for {
		block, rest := pem.Decode(data)
		if block == nil {
			return certs, nil
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%w: certificate %d: %w", ErrDamage, len(certs)+1, err)
		}
		certs, data = append(certs, cert), rest
	}
}

// sortCerts splits a list into the CA certificates and the endorsement, in which the previous CA names its successor.
func sortCerts(certs []*x509.Certificate) (endorsement *x509.Certificate, authorities []*x509.Certificate) {
	for _, c := range certs {
		if c.IsCA {
			authorities = append(authorities, c)
		} else {
			endorsement = c
		}
	}
	return endorsement, authorities
}

// OwnName returns the identity in this process's certificate, or false if there is no certificate yet.
func (i *Identity) OwnName() (Peer, bool) {
	m := i.current.Load()
	if m == nil {
		return Peer{}, false
	}
	return m.peer, true
}

// Certificates returns this process's certificate and the certificate of the CA that signed it. Both are nil until the
// process has a certificate.
func (i *Identity) Certificates() (own, authority *x509.Certificate) {
	m := i.current.Load()
	if m == nil {
		return nil, nil
	}
	return m.leaf, m.ca
}

// CACertificate returns the DER certificate of the CA that signed this process's certificate, or nil if the process has no
// certificate yet.
func (i *Identity) CACertificate() []byte {
	m := i.current.Load()
	if m == nil {
		return nil
	}
	return m.ca.Raw
}

// PublicKey returns this process's public key, and the SHA-256 of its PKIX encoding.
func (i *Identity) PublicKey() (public *ecdsa.PublicKey, sum [sha256.Size]byte) {
	der, err := x509.MarshalPKIXPublicKey(&i.key.PublicKey)
	if err != nil {
		panic(err) // A P-256 key can always be encoded.
	}
	return &i.key.PublicKey, sha256.Sum256(der)
}

// CertificateRequest returns a PKCS #10 request in DER for the process's key.
func (i *Identity) CertificateRequest() ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, i.key)
	if err != nil {
		return nil, fmt.Errorf("request a certificate: %w", err)
	}
	return der, nil
}

// NeedsRenewal reports whether the process needs a new certificate: it has none yet, or two thirds of the validity period have
// passed.
func (i *Identity) NeedsRenewal() bool {
	m := i.current.Load()
	if m == nil {
		return true
	}
	life := m.leaf.NotAfter.Sub(m.leaf.NotBefore)
	return i.now().After(m.leaf.NotBefore.Add(life * 2 / 3))
}

// NotAfter returns when the certificate expires, or the zero time if there is no certificate yet.
func (i *Identity) NotAfter() time.Time {
	m := i.current.Load()
	if m == nil {
		return time.Time{}
	}
	return m.leaf.NotAfter
}

// StoreAuthority stores the cluster's CA, with its key, in a metadata node's directory. The copy in the Raft state is
// available only once there is a leader. If all metadata nodes' certificates expired while they were down, they need
// the local copy to renew them and elect a leader.
func (i *Identity) StoreAuthority(a *Authority) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	key, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		return fmt.Errorf("write the key of the cluster's certificate authority: %w", err)
	}
	data := append(appendCerts(nil, a.CA.Raw), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if a.endorsement != nil {
		data = appendCerts(data, a.endorsement.Raw)
	}
	for _, ca := range a.trusted {
		data = appendCerts(data, ca.Raw)
	}
	path := filepath.Join(i.dir, authFile)
	if had, err := i.machine.ReadFile(path); err == nil && bytes.Equal(had, data) {
		return nil
	}
	if err := atomicfile.WriteOn(i.machine, path, data); err != nil {
		return fmt.Errorf("write the cluster's certificate authority: %w", err)
	}
	return nil
}

// StoredAuthority returns the CA that StoreAuthority has stored, or nil if there is none.
func (i *Identity) StoredAuthority() (*Authority, error) {
	path := filepath.Join(i.dir, authFile)
	data, err := i.machine.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the cluster's certificate authority: %w", err)
	}
	cert, rest := pem.Decode(data)
	key, rest := pem.Decode(rest)
	if cert == nil || key == nil {
		return nil, fmt.Errorf("%s: %w: the file must hold the authority's certificate and key, in PEM", path, ErrDamage)
	}
	a, err := ReadAuthority(cert.Bytes, key.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", path, ErrDamage, err)
	}
	more, err := parseCerts(rest)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	a.endorsement, a.trusted = sortCerts(more)
	return a, nil
}
