package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

// A backup destination (a directory or bucket) belongs to the cluster whose ID is in ownerObject. That
// object also proves that the right volume is mounted, so only Claim writes it.
//
// Many S3-compatible servers ignore If-None-Match, and many network filesystems have no hard links. So Claim only
// assumes that a listing shows earlier writes. It writes an announcement object below claimsDir, and lists that
// directory. If it sees no other cluster's announcement, and there is still no owner, it writes ownerObject. When two
// clusters compete, the one that lists later sees either the other's announcement or the other's ownerObject. If each
// sees the other's announcement, both withdraw and retry after a random delay.
const (
	ownerObject = "cluster"
	claimsDir   = "claims/" // CLUSTER-RANDOM

	claimAttempts = 10
	claimWait     = time.Minute      // bounds one attempt
	claimExpiry   = 10 * time.Minute // After this, the announcement of a killed process is ignored.
)

var claimName = regexp.MustCompile(`^claims/([^/]+)-[a-z2-7]{26}$`)

var (
	// ErrOwned is returned for a backup destination that has another cluster's backups. Sharing it would mix up the two
	// clusters' logs.
	ErrOwned = errors.New("this destination has the backups of another cluster: choose another destination or prefix")
	// ErrUnclaimed is returned if the backup destination lacks the object that names its cluster, as an empty mount
	// point does.
	ErrUnclaimed = errors.New(`this destination lacks the file "cluster" that was written when backups were scheduled: mount the right volume there; ` +
		"to start over in an empty destination, run atoll backup schedule --off, and then schedule it again")
	// errContended is returned while another cluster is claiming the backup destination.
	errContended = errors.New("another cluster is claiming this destination: choose another destination, or try again in ten minutes")
)

// owner returns the ID of the cluster that has claimed the backup destination, or "".
func (r *Repo) owner(ctx context.Context) (string, error) {
	id, err := r.readAll(ctx, ownerObject, 1<<10)
	if errors.Is(err, ErrNotFound) {
		return "", nil
	}
	if id = bytes.TrimSpace(id); err == nil && len(id) == 0 {
		err = fmt.Errorf("%w (the destination's file %q, which should contain the id of its cluster, is empty)", ErrOwned, ownerObject)
	}
	return string(id), err
}

// checkOwnedBy returns ErrUnclaimed or ErrOwned unless the given cluster has claimed the backup destination.
func (r *Repo) checkOwnedBy(ctx context.Context, cluster string) error {
	switch owner, err := r.owner(ctx); {
	case err != nil:
		return err
	case owner == "":
		return ErrUnclaimed
	case owner != cluster:
		return fmt.Errorf("%w (the other cluster's id is %q)", ErrOwned, owner)
	}
	return nil
}

func (r *Repo) checkOwner(ctx context.Context) error {
	if r.Cluster == "" {
		return nil
	}
	return r.checkOwnedBy(ctx, r.Cluster)
}

// checkEncryptionKey returns ErrKey if this node has no encryption key, but the newest backup or the log after it is encrypted.
// Older backups are ignored, because earlier releases allowed turning encryption off. A different key is accepted, so
// that an operator can rotate keys.
func (r *Repo) checkEncryptionKey(ctx context.Context, list []Backup) error {
	if r.Key != nil {
		return nil
	}
	var newest Backup
	if len(list) > 0 {
		newest = list[len(list)-1]
	}
	parts, err := r.listLogParts(ctx)
	if err != nil {
		return err
	}
	id := newest.KeyID
	if n := len(parts); id == "" && n > 0 && parts[n-1].last > newest.Index {
		_, id = cutSuffix(parts[n-1].object)
	}
	if id == "" {
		return nil
	}
	return fmt.Errorf("%w: the backups in this destination are encrypted with the key %s, and this node has no backup-key; to turn encryption off, schedule a new destination", ErrKey, id)
}

// CheckMayWrite returns nil if this node may write to the backup destination. r.Cluster must have claimed the destination, and
// the node must not add unencrypted objects to encrypted backups. CheckMayWrite returns ErrUnclaimed, ErrOwned, ErrKey or a
// storage error.
func (r *Repo) CheckMayWrite(ctx context.Context) error {
	list, err := r.List(ctx)
	if err != nil {
		return err
	}
	return r.checkEncryptionKey(ctx, list)
}

// Probe is like CheckMayWrite, but also tests writing, listing and deleting an object. It returns ErrUnclaimed only if the
// backup destination is otherwise usable.
func (r *Repo) Probe(ctx context.Context) error {
	checked := r.CheckMayWrite(ctx)
	if checked != nil && !errors.Is(checked, ErrUnclaimed) {
		return checked
	}
	if err := r.withClaimMarker(ctx, r.Cluster, func(bool) error { return nil }); err != nil {
		return err
	}
	return checked
}

// Claim reserves the backup destination for a cluster, unless another cluster owns it. If several clusters call Claim
// concurrently, at most one succeeds.
func (r *Repo) Claim(ctx context.Context, clusterID string) error {
	for i := 1; ; i++ {
		if err := r.checkOwnedBy(ctx, clusterID); !errors.Is(err, ErrUnclaimed) {
			return err
		}
		err := r.tryClaim(ctx, clusterID)
		if !errors.Is(err, errContended) || i == claimAttempts {
			return err
		}
		if !retry.Sleep(ctx, mathrand.N(time.Duration(i)*100*time.Millisecond)) {
			return err
		}
	}
}

// tryClaim is one attempt of Claim.
func (r *Repo) tryClaim(ctx context.Context, cluster string) error {
	ctx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	if err := r.checkExistingBackupsOwner(ctx, cluster); err != nil {
		return err
	}
	return r.withClaimMarker(ctx, cluster, func(contended bool) error {
		if contended {
			return errContended
		}
		if err := r.checkOwnedBy(ctx, cluster); !errors.Is(err, ErrUnclaimed) {
			return err
		}
		return r.putText(ctx, ownerObject, cluster)
	})
}

// checkExistingBackupsOwner checks a backup destination that has no owner on record. It returns an error if there are backups, and
// the newest one belongs to another cluster or can't be read.
func (r *Repo) checkExistingBackupsOwner(ctx context.Context, cluster string) error {
	list, err := r.list(ctx)
	if err != nil || len(list) == 0 {
		return err
	}
	m, err := r.Manifest(ctx, list[len(list)-1])
	if err == nil && m.ClusterID != cluster {
		err = fmt.Errorf("%w (the other cluster's id is %q)", ErrOwned, m.ClusterID)
	}
	return err
}

// withClaimMarker writes an object that says that the cluster is about to claim the backup destination, calls f, and deletes
// the object. contended tells f whether another cluster has such an object too.
func (r *Repo) withClaimMarker(ctx context.Context, cluster string, f func(contended bool) error) (err error) {
	name := claimsDir + cluster + "-" + strings.ToLower(rand.Text())
	if err := r.putText(ctx, name, cluster); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.delete(ctx, name)) }()
	all, err := r.objects(ctx, claimsDir)
	if err != nil {
		return err
	}
	own, ok := all[name]
	if !ok {
		return fmt.Errorf("the object %s was just written, but is missing from the storage's listing: the destination must list new objects immediately", name)
	}
	for _, o := range all {
		if m := claimName.FindStringSubmatch(o.Name); m != nil && m[1] != cluster && own.Put.Sub(o.Put) < claimExpiry {
			return f(true)
		}
	}
	return f(false)
}

// putText stores a small object that isn't encrypted.
func (r *Repo) putText(ctx context.Context, name, text string) error {
	return r.withRetry(ctx, func(ctx context.Context, _ func()) error {
		return r.Storage.Put(ctx, name, strings.NewReader(text), int64(len(text)))
	})
}

// Unclaim releases r.Cluster's claim on the backup destination, for a caller that didn't schedule backups after all. A
// destination that contains backups stays claimed.
func (r *Repo) Unclaim(ctx context.Context) error {
	if err := r.checkOwnedBy(ctx, r.Cluster); err != nil {
		return err
	}
	if list, err := r.list(ctx); err != nil || len(list) > 0 {
		return err
	}
	return r.delete(ctx, ownerObject)
}
