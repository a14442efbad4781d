package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"
)

// A backed-up file is stored as DIR/CLUSTER/DIGEST-COPY-FILE:
//
//   - CLUSTER is the ID of the only cluster that may delete the object.
//   - DIGEST is derived from the content, so no backup can overwrite data that another backup needs.
//   - COPY is 0, unless the file had to be uploaded again because earlier copies were moved to cold storage.
//   - FILE is the file's base name, for people who restore by hand.
//
// Earlier releases named objects by sstable number and by backup. Manifests list their objects' names, so old and new
// releases can read each other's backups.
var (
	contentName   = regexp.MustCompile(`^(?:tables|saves)/([^/]+)/[0-9a-f]{64}-\d+-[^/]+$`)
	numberedTable = regexp.MustCompile(`^tables/([^/]+)/\d+/\d+\.sst$`)
	numberedFile  = regexp.MustCompile(`^saves/(\d{8}t\d{6}\.\d{3}z-\d+-[0-9a-z]+)/` +
		`(?:save\.json|view\.base|log/[0-9a-f]{16}\.log|pebble/(?:MANIFEST-\d+|OPTIONS-\d+|\d+\.log|marker\.[^/]+))$`)
)

// objectName returns the object name for copy number copyNumber of a file. f.SHA256 must be set.
func (r *Repo) objectName(cluster string, f *File, copyNumber int) string {
	dir := savesDir
	if isTable(f) {
		dir = tablesDir
	}
	return fmt.Sprintf("%s%s/%s-%d-%s%s", dir, cluster, r.Key.nameDigest(f.SHA256), copyNumber, path.Base(f.Name), r.Key.suffix())
}

func isTable(f *File) bool { return strings.HasSuffix(f.Name, ".sst") }

// diskName shortens an incarnation, the ID of a node's data directory, to the form that ends the names of that node's
// backups.
func diskName(incarnation string) string {
	return strings.ToLower(incarnation[:min(len(incarnation), 8)])
}

// diskOf returns the last part of a backup's name, which identifies the data directory that was backed up.
func diskOf(backup string) string { return backup[strings.LastIndexByte(backup, '-')+1:] }

// manifestOrigin is the cluster, the disk and the epoch that a manifest comes from.
type manifestOrigin struct {
	cluster, incarnation string
	epoch                uint64
}

// ownership decides which stored objects a cluster may delete. Owning the backup destination isn't enough. The
// destination may also hold unrelated files, another cluster's backup directory, or backups of a second cluster from a
// release that didn't reliably prevent sharing.
type ownership struct {
	cluster      string
	incarnations map[string]bool // IDs of the cluster's data directories, in lower case
	disks        map[string]bool // the same, as diskOf returns them
	backups      map[string]bool // object names of the cluster's manifests
}

// resolveOwnership determines which of the listed backups belong to the cluster. If a manifest can't be read, the data
// directory ID in the backup's name decides. That ID must be in r.Incarnations, or in one of the cluster's readable
// manifests.
func (r *Repo) resolveOwnership(ctx context.Context, list []Backup) (ownership, error) {
	own := ownership{r.Cluster, map[string]bool{}, map[string]bool{}, map[string]bool{}}
	origins, newest := map[string]manifestOrigin{}, ""
	for _, b := range list {
		o, ok := r.origins[b.object]
		if !ok {
			m, err := r.Manifest(ctx, b)
			if isDamaged(err) || errors.Is(err, ErrKey) || errors.Is(err, ErrColdStorage) || errors.Is(err, ErrNotFound) {
				continue
			}
			if err != nil {
				return own, err
			}
			o = manifestOrigin{m.ClusterID, m.Incarnation, m.Epoch}
		}
		origins[b.object], newest = o, o.cluster
	}
	r.origins = origins
	if own.cluster == "" {
		owner, err := r.owner(ctx)
		if err != nil {
			return own, err
		}
		own.cluster = cmp.Or(owner, newest)
	}
	for _, incarnation := range r.Incarnations {
		own.addIncarnation(incarnation)
	}
	for _, o := range origins {
		if o.cluster == own.cluster {
			own.addIncarnation(o.incarnation)
		}
	}
	for _, b := range list {
		o, ok := origins[b.object]
		own.backups[b.object] = ok && o.cluster == own.cluster || !ok && own.disks[diskOf(b.Name)]
	}
	return own, nil
}

func (o ownership) addIncarnation(incarnation string) {
	o.incarnations[strings.ToLower(incarnation)], o.disks[diskName(incarnation)] = true, true
}

// ownsObject reports whether the named object is a backed-up file that belongs to the cluster.
func (o ownership) ownsObject(name string) bool {
	name, _ = cutSuffix(name)
	if m := contentName.FindStringSubmatch(name); m != nil {
		return m[1] == o.cluster
	}
	if m := numberedTable.FindStringSubmatch(name); m != nil {
		return o.incarnations[m[1]]
	}
	m := numberedFile.FindStringSubmatch(name)
	return m != nil && o.disks[diskOf(m[1])]
}
