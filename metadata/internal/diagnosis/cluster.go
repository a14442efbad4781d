package diagnosis

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// A certificate counts as a problem in the last fifth of its validity period. Nodes and ACME clients normally renew
	// earlier, when a third is left.
	certificateLifeShare = 5
	authorityNotice      = 180 * 24 * time.Hour
)

func (f *finder) checkVoters() {
	for _, v := range f.Voters {
		about := subject.MetadataNode(v.ID)
		restart := "start it or, if it is running, check its network and the volume of its --data-dir: " +
			"changes and failovers need a majority of the metadata nodes. If it is permanently gone, run atoll meta remove " + v.ID
		if v.NonVoter {
			restart = "start it or, if it is running, check its network and see atoll status there: " +
				"a promotion needs a majority of its region's metadata nodes. If it is permanently gone, run atoll meta remove " + v.ID
		}
		switch {
		case v.Silent > 0:
			f.addProblem(trouble.MetadataNodeDown, about, "has not answered the leader for "+rounded(v.Silent), restart)
		case !v.Reached:
			f.addProblem(trouble.MetadataNodeDown, about, "does not answer", restart)
		case v.Health == nil:
			f.addProblem(trouble.NotReported, about, "runs an earlier release, which does not report its disk and certificates", "upgrade it")
		case v.Health.Stopped != "":
			f.addProblem(trouble.MetadataNodeDown, about, "is out of service: "+v.Health.Stopped,
				"read its log and check the volume of its --data-dir; it returns by itself when its disk responds again, and needs a restart after other faults")
		case v.Health.DiskFull:
			f.addGeneralProblem(trouble.MetadataDiskFull, about, "its disk is full, so it can't store changes")
		}
		f.checkCertificates(about, v.Health.GetCertificates())
	}
	if len(f.votingNodes()) == 2 && !f.isSwitchingRegions() {
		f.addGeneralProblem(trouble.TwoMetadataNodes, subject.Cluster(), "there are two metadata nodes, and the loss of either stops changes and failovers")
	}
}

// votingNodes returns the metadata nodes that count towards a majority.
func (f *finder) votingNodes() []Voter {
	return slices.DeleteFunc(slices.Clone(f.Voters), func(v Voter) bool { return v.NonVoter })
}

func (f *finder) checkCertificates(about subject.Ref, list []*atollpb.CertificateLife) {
	for _, c := range list {
		action := "replace the certificate and key files that --" + c.Port + "-tls-cert and --" + c.Port + "-tls-key name: the node reloads them without a restart"
		if c.Port == "cluster" {
			action = "see the node's log for why it can't renew the certificate; if the certificate expires, the node needs a new join token (atoll node invite --for ID)"
		}
		f.checkExpiry(about, "its "+c.Port+" certificate", time.UnixMilli(c.NotAfterMs), millis(c.NotAfterMs-c.NotBeforeMs)/certificateLifeShare, action)
	}
}

func (f *finder) checkExpiry(about subject.Ref, what string, notAfter time.Time, notice time.Duration, action string) {
	switch left := notAfter.Sub(f.Now); {
	case left < 0:
		f.addProblem(trouble.CertificateExpired, about, what+" expired "+rounded(-left)+" ago", action)
	case left < notice:
		f.addProblem(trouble.CertificateExpires, about, what+" expires in "+rounded(left), action)
	}
}

func (f *finder) checkAuthority() {
	a := f.State.Authority()
	if a == nil {
		return
	}
	if a.Next != nil {
		f.addProblem(trouble.AuthorityRotation, subject.Cluster(), "the certificate authority is being replaced, and the old one is still trusted",
			"atoll tls show lists the nodes that have yet to renew; then run atoll tls finish")
	}
	cert, err := x509.ParseCertificate(a.Cert)
	if err != nil {
		f.addProblem(trouble.NotReported, subject.Cluster(), "the certificate authority can't be read: "+err.Error(), "see atoll tls show")
		return
	}
	f.checkExpiry(subject.Cluster(), "the certificate authority", cert.NotAfter, authorityNotice, trouble.AuthorityRotation.Action())
}

func (f *finder) isUpgradeHeld() bool {
	if f.State.Format() >= rpc.FormatNewest {
		return false
	}
	return slices.ContainsFunc(f.Voters, func(v Voter) bool { return v.UpgradeHold }) ||
		slices.ContainsFunc(f.Reports, control.Report.GetUpgradeHold)
}

func (f *finder) checkUpgrade() {
	held := f.isUpgradeHeld()
	if len(f.Behind) == 0 {
		if held {
			f.addProblem(trouble.UpgradePending, subject.Cluster(), fmt.Sprintf("the upgrade is held at format version %d: all nodes are upgraded, and can still return to the earlier release", f.State.Format()),
				"run atoll upgrade finish, which can't be undone: newer features are refused until then")
		}
		return
	}
	var ids []string
	for _, b := range f.Behind {
		if !slices.Contains(ids, b.NodeID) { // An atoll server is behind in both its roles.
			ids = append(ids, b.NodeID)
		}
	}
	afterwards := "without ATOLL_UPGRADE_HOLD, there is no way back afterwards"
	if held {
		afterwards = "the upgrade is held, so run atoll upgrade finish afterwards"
	}
	f.addProblem(trouble.UpgradePending, subject.Cluster(), fmt.Sprintf("the cluster stays at format version %d because these nodes are down or run an earlier release: %s", f.State.Format(), strings.Join(ids, ", ")),
		"upgrade, start or remove these nodes: newer features are refused until then; "+afterwards)
}
