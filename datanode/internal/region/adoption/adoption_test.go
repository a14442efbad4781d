package adoption

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/recovery/viewtrust"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const promoted = "a1-10 M50-60"

func open(t *testing.T, dir string, view *atollpb.ViewFrame) *Adopter {
	identity, err := membership.OpenIdentity(dir, "n")
	if err != nil {
		t.Fatal(err)
	}
	views := tenanttest.OpenViews(t)
	tenanttest.Install(t, views, view)
	trust := &viewtrust.Monitor{View: views.Current, Log: slog.New(slog.DiscardHandler)}
	a, err := Open(Config{Identity: identity, Views: views, Trust: trust, GroupID: func() uint32 { return 2 }})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func (a *Adopter) serves() bool { return a.cfg.Trust.Check(a.cfg.Views.Current()) == nil }

func TestInstall(t *testing.T) {
	reported := func(view uint64, lineageID string, revision uint64) *receipt {
		return &receipt{view, &atollpb.ReportBranchResponse{HistoryId: lineageID, Revision: revision}}
	}
	for _, c := range []struct {
		name, old, next string
		receipt         *receipt
		groupCreated    uint64
		want            error
	}{
		{"nothing was lost", "a1-10", promoted, nil, 5, nil},
		{"a restore", "a1-20", "a1-10 R50-60", nil, 5, nil},
		{"not reported", "a1-20", promoted, nil, 5, errNotReported},
		{"reported", "a1-20", promoted, reported(20, "M", 60), 5, nil},
		{"the new view is from before the report", "a1-20", promoted, reported(20, "M", 61), 5, errNotReported},
		{"the old view has changed since", "a1-20", promoted, reported(19, "M", 60), 5, errNotReported},
		{"another promotion has lost the report", "a1-20", "a1-10 M50-55 N90-95", reported(20, "M", 60), 5, errNotReported},
		{"the group was lost", "a1-20", promoted, reported(20, "M", 60), 15, errGroupLost},
	} {
		old := lineagetest.View(c.old)
		old.Groups = []*atollpb.Group{{Id: 2, CreatedRevision: c.groupCreated}}
		a := open(t, t.TempDir(), old)
		a.receipt.Store(c.receipt)
		change, err := new(tenant.Assembler).Add(lineagetest.View(c.next))
		if err == nil {
			_, err = a.cfg.Views.Install(change)
		}
		if !errors.Is(err, c.want) || a.serves() != (c.want == nil) {
			t.Errorf("%s: got %v, want %v; serves: %v", c.name, err, c.want, a.serves())
		}
	}
}

func TestRestartDoesNotResume(t *testing.T) {
	dir := t.TempDir()
	a := open(t, dir, lineagetest.View("a1-20"))
	a.observe(lineagetest.Claim(promoted))
	if err := a.storeSuccessor(); err != nil {
		t.Fatal(err)
	}
	if open(t, dir, lineagetest.View("a1-20")).serves() {
		t.Error("the node serves its old view")
	}
	if !open(t, dir, lineagetest.View(promoted)).serves() {
		t.Error("the node doesn't serve the new view")
	}
}

func TestOnlyPlausibleClaimsStopDurably(t *testing.T) {
	for _, c := range []struct {
		name, secondRegion, claim string
		voter, announced, stops   bool
	}{
		{name: "one region", claim: promoted},
		{name: "one region, announced", claim: promoted, voter: true, announced: true},
		{name: "one region, from a metadata node", claim: promoted, voter: true, stops: true},
		{name: "two regions", secondRegion: "west", claim: promoted, stops: true},
		{name: "two regions, announced", secondRegion: "west", claim: promoted, announced: true, stops: true},
		{name: "no room above it", secondRegion: "west", claim: "a1-10 M50-18446744073709551615"},
		{name: "ends before it begins", secondRegion: "west", claim: "a1-10 M90-60"},
	} {
		view := lineagetest.View("a1-20")
		view.Cluster.MetadataNodes = []*atollpb.MetadataNode{{Id: "m1"}, {Id: "m2", Region: c.secondRegion}}
		trust := open(t, t.TempDir(), view).cfg.Trust
		claim := lineagetest.Claim(c.claim)
		claim.Voter = c.voter
		if c.announced {
			failback.Receive(&gate.Gate{Own: trust.Claim, Observe: trust.Observe}, view.Cluster, &atollpb.AnnounceRequest{Promoted: claim})
		} else {
			trust.Observe(claim, lineage.Superseding)
		}
		if (trust.Successor() != nil) != c.stops {
			t.Errorf("%s: the successor is %v", c.name, trust.Successor())
		}
	}
}
