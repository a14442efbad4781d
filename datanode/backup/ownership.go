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

// A file of a save is stored as DIR/CLUSTER/DIGEST-COPY-FILE. The digest names the content, so no backup can replace what another one needs. The cluster's
// id proves who may delete the object. COPY is 0 unless earlier copies are archived. FILE is the base name, for people who restore by hand.
//
// Earlier releases named objects by table number and by backup. Manifests list their objects' names, so either release reads the other's backups.
var (
	contentName   = regexp.MustCompile(`^(?:tables|saves)/([^/]+)/[0-9a-f]{64}-\d+-[^/]+$`)
	numberedTable = regexp.MustCompile(`^tables/([^/]+)/\d+/\d+\.sst$`)
	numberedFile  = regexp.MustCompile(`^saves/(\d{8}t\d{6}\.\d{3}z-\d+-[0-9a-z]+)/` +
		`(?:save\.json|view\.base|log/[0-9a-f]{16}\.log|pebble/(?:MANIFEST-\d+|OPTIONS-\d+|\d+\.log|marker\.[^/]+))$`)
)

// objectName names a copy of a file whose checksum is set.
func (r *Repo) objectName(cluster string, f *File, copyNumber int) string {
	dir := savesDir
	if isTable(f) {
		dir = tablesDir
	}
	return fmt.Sprintf("%s%s/%s-%d-%s%s", dir, cluster, r.Key.blind(f.SHA256), copyNumber, path.Base(f.Name), r.Key.suffix())
}

func isTable(f *File) bool { return strings.HasSuffix(f.Name, ".sst") }

// diskName returns the start of a disk's incarnation, with which the names of its backups end.
func diskName(incarnation string) string {
	return strings.ToLower(incarnation[:min(len(incarnation), 8)])
}

// diskOf returns the diskName in a backup's name.
func diskOf(backup string) string { return backup[strings.LastIndexByte(backup, '-')+1:] }

// manifestOrigin is the cluster and the disk that a manifest comes from.
type manifestOrigin struct{ cluster, incarnation string }

// ownership is the evidence of which objects a cluster may delete. The claim alone isn't enough: the place may hold
// foreign files, another cluster's place, or a second cluster's backups from a release whose claim wasn't atomic.
type ownership struct {
	cluster      string
	incarnations map[string]bool // of the cluster's disks, in lower case
	disks        map[string]bool // the same, as diskOf returns them
	backups      map[string]bool // object names of the cluster's manifests
}

// ownership finds out which of the listed backups are the cluster's. A manifest that can't be read is the cluster's if its disk is in Incarnations, or
// a readable one has the same disk.
func (r *Repo) ownership(ctx context.Context, list []Backup) (ownership, error) {
	own := ownership{r.Cluster, map[string]bool{}, map[string]bool{}, map[string]bool{}}
	origins, newest := map[string]manifestOrigin{}, ""
	for _, b := range list {
		o, ok := r.origins[b.object]
		if !ok {
			m, err := r.Manifest(ctx, b)
			if isDamaged(err) || errors.Is(err, ErrKey) || errors.Is(err, errArchived) || errors.Is(err, ErrNotFound) {
				continue
			}
			if err != nil {
				return own, err
			}
			o = manifestOrigin{m.ClusterID, m.Incarnation}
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
		own.addDisk(incarnation)
	}
	for _, o := range origins {
		if o.cluster == own.cluster {
			own.addDisk(o.incarnation)
		}
	}
	for _, b := range list {
		o, ok := origins[b.object]
		own.backups[b.object] = ok && o.cluster == own.cluster || !ok && own.disks[diskOf(b.Name)]
	}
	return own, nil
}

func (o ownership) addDisk(incarnation string) {
	o.incarnations[strings.ToLower(incarnation)], o.disks[diskName(incarnation)] = true, true
}

// object reports whether the cluster has stored a file of a save under a name.
func (o ownership) object(name string) bool {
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
