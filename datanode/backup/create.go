package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// CreateBackup uploads the save (a snapshot of the node's store) in dir, and returns the new backup. It can be retried after a
// failure at any point: stored objects aren't uploaded again, and the backup only becomes visible once all of it has
// been stored and read back. The error is *Damaged if an object repeatedly reads back differently from what was
// uploaded.
func (r *Repo) CreateBackup(ctx context.Context, dir string, of Store, at At, p *Progress) (*Manifest, Backup, error) {
	m := &Manifest{Format: manifestFormat, Store: of, At: at}
	b := Backup{Name: nameOf(of, at), Index: at.Index, KeyID: r.Key.ID()}
	b.object = manifestsDir + b.Name + ".json" + r.Key.suffix()
	had, err := r.takeInventory(ctx, m)
	if err != nil {
		return nil, b, err
	}
	infos, err := r.listSave(dir, m)
	if err != nil {
		return nil, b, fmt.Errorf("list the save: %w", err)
	}
	p.setTotals(m)
	p.Total.Add(m.Bytes) // Each byte counts twice: it is uploaded, and then read back.
	maps.DeleteFunc(r.sums, func(name string, _ fileSum) bool { return infos[name] == nil })
	for i := range m.Files {
		f := &m.Files[i]
		sent, err := r.uploadIfMissing(ctx, f, filepath.Join(dir, filepath.FromSlash(f.Name)), infos[f.Name], had, p)
		if err != nil {
			return nil, b, err
		}
		if sent {
			m.NewBytes += f.Size
			p.Bytes.Add(f.Size)
		} else {
			p.Total.Add(-2 * f.Size)
		}
		p.FilesDone.Add(1)
	}
	if err := r.commitManifest(ctx, m, b.object); err != nil {
		return nil, b, err
	}
	r.last = b.Name
	return m, b, nil
}

// listSave adds the name and size of each file below dir to the manifest m.
func (r *Repo) listSave(dir string, m *Manifest) (map[string]fs.FileInfo, error) {
	infos := map[string]fs.FileInfo{}
	root := dir + string(filepath.Separator) // The separator makes WalkDir follow a symbolic link.
	return infos, r.Machine.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		infos[name] = info
		m.Files = append(m.Files, File{Name: name, Size: info.Size()})
		m.Bytes += info.Size()
		return nil
	})
}

// inventory lists a cluster's stored files, by object name.
type inventory struct {
	cluster string
	stored  map[string]Object // including the markers that flag damaged sstables
	known   map[string]bool   // Objects that an earlier backup refers to, and so has already verified.
}

// listObjects lists a cluster's objects.
func (r *Repo) listObjects(ctx context.Context, cluster string) (map[string]Object, error) {
	all := map[string]Object{}
	for _, dir := range [...]string{tablesDir, savesDir, damagedDir + tablesDir} {
		objects, err := r.objects(ctx, dir+cluster+"/")
		if err != nil {
			return nil, err
		}
		maps.Copy(all, objects)
	}
	return all, nil
}

func (r *Repo) takeInventory(ctx context.Context, next *Manifest) (had inventory, err error) {
	had = inventory{cluster: next.ClusterID, known: map[string]bool{}}
	list, err := r.List(ctx)
	if err == nil {
		err = r.checkEncryptionKey(ctx, list)
	}
	if err == nil {
		had.stored, err = r.listObjects(ctx, had.cluster)
	}
	if err != nil {
		return had, err
	}
	for _, b := range slices.Backward(list) { // This store's newest backup shares most sstables with the new one.
		m, err := r.Manifest(ctx, b)
		if err != nil || m.Store != next.Store {
			continue // Its sstables count as unverified, and are read back before reuse.
		}
		for _, f := range m.Files {
			had.known[f.Object] = true
		}
		break
	}
	return had, nil
}

// fileSum is a cached checksum, valid while the file still matches info.
type fileSum struct {
	info fs.FileInfo
	sum  string
}

// checksum returns a file's checksum, from a cache if possible. The sstables in a snapshot are hard links, so an
// unchanged sstable has the same inode, size and modification time as in the previous snapshot, and isn't read again.
// The cache isn't persisted, because the data directory may be replaced while the process is stopped.
func (r *Repo) checksum(ctx context.Context, f *File, path string, info fs.FileInfo) (string, error) {
	if old, ok := r.sums[f.Name]; ok && isTable(f) && os.SameFile(old.info, info) && old.info.Size() == info.Size() && old.info.ModTime().Equal(info.ModTime()) {
		return old.sum, nil
	}
	sum, err := sumOf(ctx, fileContent(r.Machine, path))
	if err != nil {
		return "", fmt.Errorf("read the save: %w", err)
	}
	if r.sums == nil {
		r.sums = map[string]fileSum{}
	}
	r.sums[f.Name] = fileSum{info, sum}
	return sum, nil
}

// uploadIfMissing uploads a file unless an intact copy is already stored, and reports whether it did. It sets f.SHA256 and
// f.Object.
func (r *Repo) uploadIfMissing(ctx context.Context, f *File, path string, info fs.FileInfo, had inventory, p *Progress) (sent bool, err error) {
	if f.Size == 0 { // some servers refuse an empty object
		return false, nil
	}
	if f.SHA256, err = r.checksum(ctx, f, path, info); err != nil {
		return false, err
	}
	intact := false
	for n := 0; ; n++ {
		f.Object = r.objectName(had.cluster, f, n)
		if intact, err = r.isIntact(ctx, f, had); !errors.Is(err, ErrColdStorage) {
			break
		}
	}
	if err == nil && !intact {
		err = r.uploadAndVerify(ctx, f, path, p)
	}
	if _, marked := had.stored[damagedDir+f.Object]; err == nil && marked {
		err = r.delete(ctx, damagedDir+f.Object)
	}
	return !intact, err
}

// isIntact reports whether a file's object is stored with the right content. It returns ErrColdStorage if the object is
// in cold storage, where a restore couldn't read it.
func (r *Repo) isIntact(ctx context.Context, f *File, had inventory) (bool, error) {
	o, stored := had.stored[f.Object]
	_, marked := had.stored[damagedDir+f.Object]
	var err error
	switch {
	case !stored:
		return false, nil
	case o.inColdStorage():
		return false, ErrColdStorage
	case marked || !isTable(f) || !had.known[f.Object] || o.Size != r.Key.encryptedSize(f.Size):
		err = r.downloadAndVerify(ctx, f, discard)
	case o.Class == "INTELLIGENT_TIERING": // a listing doesn't show whether it is in cold storage
		err = r.withObjectReader(ctx, f.Object, func(io.Reader) error { return nil })
	}
	if isDamaged(err) {
		return false, nil
	}
	return err == nil, err
}

// sendsMax is the maximum number of uploads of an object that keeps reading back damaged.
const sendsMax = 2

// uploadAndVerify uploads an object that is missing or damaged, and reads it back. Overwriting is safe, because the object's name
// is derived from its content. If an sstable stays damaged, uploadAndVerify flags it with a marker object but doesn't delete it:
// earlier backups may refer to it, and the fault may be in the download.
func (r *Repo) uploadAndVerify(ctx context.Context, f *File, path string, p *Progress) (err error) {
	open := p.newMeter().wrapReader(fileContent(r.Machine, path))
	for range sendsMax {
		if _, err = r.write(ctx, f.Object, f.Size, open); err != nil {
			return err
		}
		if err = r.downloadAndVerify(ctx, f, p.newMeter().wrapWriter(discard)); !isDamaged(err) {
			return err
		}
	}
	delete(r.sums, f.Name) // the local file may have changed
	return errors.Join(err, r.markDamaged(ctx, []*Damaged{{Object: f.Object, What: err.Error()}}))
}

// commitManifest stores a manifest, which makes the backup visible. It first checks that all objects still exist. The volume
// may have been swapped, or another node may have garbage-collected an old object that this backup reuses.
func (r *Repo) commitManifest(ctx context.Context, m *Manifest, object string) error {
	stored, err := r.listObjects(ctx, m.ClusterID)
	if err != nil {
		return err
	}
	for _, f := range m.Files {
		if _, ok := stored[f.Object]; !ok && f.Size > 0 {
			return &Damaged{f.Object, "has disappeared during the backup"}
		}
	}
	data, err := m.encodeWithChecksum()
	if err != nil {
		return err
	}
	f := &File{Object: object, Size: int64(len(data))}
	for range sendsMax {
		if f.SHA256, err = r.writeIfAbsent(ctx, object, f.Size, content(data)); err != nil {
			return err
		}
		if err = r.downloadAndVerify(ctx, f, discard); !isDamaged(err) {
			return err
		}
		if failed := r.delete(ctx, object); failed != nil {
			return errors.Join(err, failed)
		}
	}
	return err
}
