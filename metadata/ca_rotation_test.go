package metadata

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// adminOf returns a client of a node's admin API, with the token of the node that began the cluster.
func (p *process) adminOf(first *process) *adminapi.Client {
	p.t.Helper()
	token, err := os.ReadFile(filepath.Join(first.dir, "admin-token"))
	if err != nil {
		p.t.Fatal(err)
	}
	c, err := adminapi.NewClient("http://"+p.node.config.HTTPAddr, strings.TrimSpace(string(token)), hosttest.Connect)
	if err != nil {
		p.t.Fatal(err)
	}
	return c
}

// voters starts three metadata nodes with certificates.
func voters(t *testing.T) []*process {
	t.Helper()
	first := newSecure(t, "m1", nil)
	first.ready()
	all := []*process{first, newSecure(t, "m2", first), newSecure(t, "m3", first)}
	for _, p := range all {
		p.until("three voters", func() bool { return len(p.node.Status().Voters) == 3 && p.node.Status().Ready() == nil })
	}
	return all
}

// beginRotation starts a rotation of the certificate authority, and returns the new authority's certificate.
func beginRotation(c *adminapi.Client, p *process) []byte {
	p.t.Helper()
	made, err := c.BeginCARotation(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	p.until("the next authority", func() bool { return p.node.consensus.State().Revision() >= made.Revision })
	return p.node.consensus.State().Authority().Next.Cert
}

// awaitCertificates waits until each node has a certificate from the given authority.
func awaitCertificates(ca []byte, nodes ...*process) {
	for _, p := range nodes {
		p.t.Helper()
		p.until("a certificate of the next authority", func() bool { return bytes.Equal(p.identity.CACertificate(), ca) })
	}
}

func refusedFor(err error, text string) bool {
	p, ok := errors.AsType[*adminapi.Problem](err)
	return ok && p.Type == adminapi.ProblemPrefix+adminapi.CodePrecondition && strings.Contains(err.Error(), text)
}

// During a rotation, voters and data nodes renew their certificates by themselves. The rotation waits for a node that
// is down, even across a change of leader. A node that a forced finish has locked out rejoins with a join token and its
// old directory, and its stale state doesn't take it back to the old authority.
func TestReplacementOfTheAuthority(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		all := voters(t)
		first, second, third := all[0], all[1], all[2]
		admin := second.adminOf(first)
		node := newIdentity(t)
		first.enrols(node, first.invites("", mtls.Data), "n1", mtls.Data)
		conn := second.dialAs(node)
		data := newDataNode(t, "n1")
		joined, err := atollpb.NewMetadataClient(conn).Join(t.Context(), data.join)
		if err != nil {
			t.Fatal(err)
		}
		reports := func() {
			t.Helper()
			second.until("a report", func() bool { // there may be no leader for a while
				_, err := atollpb.NewMetadataClient(conn).Report(t.Context(), &atollpb.ReportRequest{ClusterId: joined.ClusterId, Report: data.report})
				return err == nil
			})
		}
		renews := func() {
			t.Helper()
			r, err := atollpb.NewEnrolmentClient(conn).Renew(t.Context(), &atollpb.RenewRequest{ClusterId: joined.ClusterId, NodeId: "n1"})
			if err == nil {
				err = node.Install(mtls.Credential{Cert: r.Cert, CA: r.Ca, Endorsement: r.Endorsement, Trusted: r.Trusted})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		finishes := func(late string) {
			t.Helper()
			second.until("the refusal of a finish", func() bool {
				_, err := admin.FinishCARotation(t.Context(), adminapi.FinishAuthority{})
				return refusedFor(err, late)
			})
		}

		old := second.node.consensus.State().Authority().Cert
		third.stop()
		next := beginRotation(admin, second)
		awaitCertificates(next, first, second)
		reports() // with the old certificate
		finishes("from m3, n1:")
		if err := first.node.consensus.Transfer(t.Context(), ""); err != nil {
			t.Log(err) // another node was the leader
		}
		renews()
		reports()
		finishes("from m3:")
		third.start()
		awaitCertificates(next, third)
		second.until("every node's certificate", func() bool { return len(second.node.consensus.State().NodesWithOldCertificates()) == 0 })
		second.until("the end", func() bool { // the leadership has moved
			_, err := admin.FinishCARotation(t.Context(), adminapi.FinishAuthority{})
			return err == nil || refusedFor(err, "is not being replaced")
		})
		for _, p := range all {
			p.until("the old authority gone", func() bool {
				a, err := p.identity.StoredAuthority()
				return err == nil && bytes.Equal(a.CA.Raw, next) && p.node.consensus.State().Authority().Next == nil
			})
		}
		reports()
		if !second.identity.IsPredecessorCA(sha256.Sum256(old)) {
			t.Error("the old authority is forgotten")
		}

		third.stop()
		last := beginRotation(admin, second)
		awaitCertificates(last, first, second)
		renews()
		reports()
		finishes("from m3:")
		if _, err := admin.FinishCARotation(t.Context(), adminapi.FinishAuthority{Force: true}); err != nil {
			t.Fatal(err)
		}
		comesBack(t, all, next, last)
	})
}

// comesBack checks that a locked-out voter is rejected, and lets it rejoin with a join token.
func comesBack(t *testing.T, all []*process, old, next []byte) {
	t.Helper()
	first, third := all[0], all[2]
	for _, p := range all[:2] {
		p.until("that the third is locked out", func() bool {
			_, err := third.identity.DialRaft(t.Context(), p.addr)
			return errors.Is(err, mtls.ErrReplaced)
		})
	}
	third.start()
	_, err := third.node.consensus.Read(shortly(t))
	if err == nil || !bytes.Equal(third.identity.CACertificate(), old) {
		t.Errorf("it takes part: %v", err)
	}
	third.stop()
	first.enrols(third.identity, first.invites("m3", mtls.Meta), "m3", mtls.Meta)
	third.start()
	if err := renewOwnCertificate(third.identity, time.Now()); err != nil {
		t.Error(err)
	}
	third.until("that it is back", func() bool {
		a, err := third.identity.StoredAuthority()
		return err == nil && bytes.Equal(a.CA.Raw, next) && len(third.node.consensus.State().NodesWithOldCertificates()) == 0
	})
	if !bytes.Equal(third.identity.CACertificate(), next) {
		t.Error("its own state has taken it back to the old authority")
	}
}

func shortly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

// A removed metadata node's certificate stays valid until the authority is replaced, and no longer.
func TestRemovedMetadataNodeIsOut(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		all := voters(t)
		first, removed := all[0], all[2]
		admin := first.adminOf(first)
		own, _ := removed.identity.OwnName()
		removed.until("that it has kept the authority", func() bool { a, err := removed.identity.StoredAuthority(); return err == nil && a != nil })
		removed.stop()
		first.until("the removal", func() bool { _, err := admin.RemoveMetadataNode(t.Context(), "m3"); return err == nil })
		conn, err := removed.identity.DialRaft(t.Context(), first.addr)
		if err != nil {
			t.Fatalf("the certificate of %s is worth nothing already: %v", own.NodeID, err)
		}
		defer conn.Close()
		shown, err := admin.CertificateAuthority(t.Context())
		if err != nil || !slices.ContainsFunc(shown.Nodes, func(n adminapi.AuthorityNode) bool { return n.ID == "m3" && n.Removed }) {
			t.Errorf("it is not shown: %+v, %v", shown, err)
		}

		next := beginRotation(admin, first)
		awaitCertificates(next, all[0], all[1])
		first.until("the end", func() bool {
			_, err := admin.FinishCARotation(t.Context(), adminapi.FinishAuthority{})
			return err == nil
		})
		if err := conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("what it had open goes on: %v", err)
		}
		for _, p := range all[:2] {
			p.until("that it is out", func() bool {
				_, err := removed.identity.DialRaft(t.Context(), p.addr)
				return errors.Is(err, mtls.ErrReplaced)
			})
			// The dialer above gave up after checking the server's certificate. This client skips that check, so the server
			// must reject it.
			a, err := removed.identity.StoredAuthority()
			if err != nil {
				t.Fatal(err)
			}
			p.handshake(a, own.Name, time.Now())
		}
		shown, err = admin.CertificateAuthority(t.Context())
		if err != nil || slices.ContainsFunc(shown.Nodes, func(n adminapi.AuthorityNode) bool { return n.ID == "m3" }) || len(shown.Unrenewed) != 0 {
			t.Errorf("it is shown: %+v, %v", shown, err)
		}
		if got := first.node.refusals.drainToCommand().Refusals; !slices.ContainsFunc(got, func(r raftfsm.Refusal) bool { return r.Reason == raftfsm.RefusedForeign }) {
			t.Errorf("refusals %+v", got)
		}
	})
}

// After a crash, a node's stored copy of the authority may move its certificate to a newer authority, but never to an
// older one.
func TestOwnRenewalNeverGoesBack(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		now, name := time.Now(), mtls.Name{ClusterID: "c1", NodeID: "m1", Roles: []mtls.Role{mtls.Meta}}
		made := func() *mtls.Authority {
			t.Helper()
			cert, key, err := mtls.NewAuthority("c1", now)
			if err != nil {
				t.Fatal(err)
			}
			a, err := mtls.ReadAuthority(cert, key)
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		old, next, other := made(), made(), made()
		endorsement, err := old.Endorse(next.CA, "c1", now)
		if err == nil {
			err = next.SetRotationCerts(endorsement, old.CA.Raw)
		}
		if err != nil {
			t.Fatal(err)
		}
		const life = 100 * 24 * time.Hour
		for _, tt := range []struct {
			name           string
			issuer, stored *mtls.Authority
			signed         time.Time
			want           *mtls.Authority
			renewed        bool
		}{
			{"nothing to do", old, old, now, old, false},
			{"it has ended", old, old, now.Add(-life), old, true},
			{"killed between two files", old, next, now, next, true},
			{"and long ago", old, next, now.Add(-life), next, true},
			{"its state was behind", next, old, now, next, false},
			{"and long ago", next, old, now.Add(-life), next, false},
			{"of nobody's", old, other, now.Add(-life), old, false},
		} {
			i := newIdentity(t)
			err := errors.Join(sign(i, tt.issuer, name, tt.signed), i.StoreAuthority(tt.stored))
			before := i.NotAfter()
			if err = errors.Join(err, renewOwnCertificate(i, now)); err != nil {
				t.Fatal(err)
			}
			renewed := !bytes.Equal(i.CACertificate(), tt.issuer.CA.Raw) || !i.NotAfter().Equal(before)
			if !bytes.Equal(i.CACertificate(), tt.want.CA.Raw) || renewed != tt.renewed {
				t.Errorf("%s: renewed %v", tt.name, renewed)
			}
		}
	})
}
