package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// later makes Prune see every object as older than grace.
func later() time.Time { return time.Now().Add(2 * grace) }

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

func verifyAll(t *testing.T, r *Repo, want int) {
	t.Helper()
	list, err := r.List(t.Context())
	if must(t, err); len(list) != want {
		t.Fatalf("%d backups are listed, want %d: %v", len(list), want, list)
	}
	for _, b := range list {
		if damaged, err := r.Verify(t.Context(), b, new(Progress)); err != nil || len(damaged) > 0 {
			t.Errorf("%s: %v, %v", b.Name, damaged, err)
		}
	}
}

// storeNumbered stores a backup with the object names that release 8e4d95e used, and returns those names.
func storeNumbered(t *testing.T, dir string, of Store, at At, table int) (objects []string) {
	m, name := &Manifest{Format: 1, Store: of, At: at}, nameOf(of, at)
	for _, file := range []string{fmt.Sprintf("pebble/%06d.sst", table), "pebble/MANIFEST-000001", "pebble/OPTIONS-000003", "log/000000000000000a.log", "view.base", "save.json"} {
		f := File{Name: file, Object: "saves/" + name + "/" + file, Size: 1, SHA256: "2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"}
		if strings.HasSuffix(file, ".sst") {
			f.Object = fmt.Sprintf("tables/%s/%d/%06d.sst", strings.ToLower(of.Incarnation), of.Generation, table)
		}
		writeFile(t, filepath.Join(dir, f.Object), "x")
		m.Files, objects = append(m.Files, f), append(objects, f.Object)
	}
	data, err := m.encodeWithChecksum()
	must(t, err)
	writeFile(t, filepath.Join(dir, "backups", name+".json"), string(data))
	return objects
}

// A data directory that is rolled back to a copy reuses sstable numbers for other content, of the same or a different size.
func TestRepeatedTableNumbers(t *testing.T) {
	each(t, func(t *testing.T, r *Repo) {
		for i, rows := range []string{"first", "other", "the third"} {
			save := fakeSave(t, 1)
			writeFile(t, filepath.Join(save, "pebble/000007.sst"), rows)
			run(t, r, i+1, save)
		}
		verifyAll(t, r, 3)
	})
}

// An sstable is hashed again for its object name only if its size or modification time has changed.
func TestUnchangedTableIsNotRead(t *testing.T) {
	r, save := newRepo(t, t.TempDir(), ""), fakeSave(t)
	table := filepath.Join(save, "pebble/000007.sst")
	writeFile(t, table, "first")
	first, _ := run(t, r, 1, save)
	info, err := os.Stat(table)
	must(t, err)
	writeFile(t, table, "other")
	must(t, os.Chtimes(table, time.Time{}, info.ModTime())) // Hide the change, so that the hash shows a second read.
	second, _, err := r.CreateBackup(t.Context(), save, origin, moment(2), new(Progress))
	if must(t, err); second.Files[0] != first.Files[0] {
		t.Errorf("the table was read again: %+v", second.Files[0])
	}
	must(t, os.Chtimes(table, time.Time{}, info.ModTime().Add(time.Second)))
	run(t, r, 3, save)
}

func TestPutNeverReplaces(t *testing.T) {
	each(t, func(t *testing.T, r *Repo) {
		for i, text := range []string{"one", "one", "two", "one"} {
			if _, err := r.writeIfAbsent(t.Context(), "log/x"+r.Key.suffix(), 3, content([]byte(text))); (err != nil) != (text == "two") {
				t.Errorf("put %d: %v", i, err)
			}
		}
	})
}

// Prune leaves foreign files, a nested destination and another cluster's backups alone, whatever their names.
func TestTidyLeavesForeignFiles(t *testing.T) {
	dir := t.TempDir()
	r := newRepo(t, dir, "")
	must(t, r.Claim(t.Context(), "c"))
	for _, name := range []string{
		"saves/game.sav", "tables/prices.csv", "tables/rocksdb/1/000004.sst", "damaged/photo.jpg", "partial/draft.txt", "log/syslog", "backups/db.json",
		"tables/c/notes.txt", "tables/other/" + strings.Repeat("0", 64) + "-0-000004.sst", "saves/" + nameOf(origin, moment(1)) + "/pebble/notes.txt",
	} {
		writeFile(t, filepath.Join(dir, name), "not Atoll's")
		must(t, os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Now().Add(-2*grace)))
	}
	other, at := Store{NodeID: "b", Incarnation: "KLMNOPQRST"}, moment(0)
	at.ClusterID = "other"
	storeNumbered(t, dir, other, at, 4)
	for _, nested := range []string{"backups/b", "tables/b", "saves/b", "partial"} {
		must(t, os.MkdirAll(filepath.Join(dir, nested), 0o700))
		inner := newRepo(t, filepath.Join(dir, nested), "")
		must(t, inner.Claim(t.Context(), "other"))
		_, _, err := inner.CreateBackup(t.Context(), fakeSave(t, 1), other, at, new(Progress))
		must(t, err)
	}
	before := files(t, dir)
	run(t, r, 1, fakeSave(t, 1))
	run(t, r, 2, fakeSave(t, 2))
	r.Now = later
	if gone, err := r.Prune(t.Context(), Keep{}); err != nil || len(gone) != 1 {
		t.Errorf("removed %v, %v", gone, err)
	}
	after := files(t, dir)
	for name, text := range before {
		if after[name] != text {
			t.Errorf("%s was removed or changed", name)
		}
	}
	if n := len(after) - len(before); n != 4 {
		t.Errorf("%d objects of the cluster are left, want a manifest and three files", n)
	}
	verifyAll(t, r, 2)
}

// Backups with the object names of release 8e4d95e are listed, verified, fetched and pruned alongside new ones. This includes backups from
// a disk that no longer makes any.
func TestNumberedBackups(t *testing.T) {
	dir := t.TempDir()
	r := newRepo(t, dir, "")
	must(t, r.Claim(t.Context(), "c"))
	r.Now = later
	retired := Store{NodeID: "b", Incarnation: "KLMNOPQRST", Generation: 1}
	old := [][]string{storeNumbered(t, dir, retired, moment(1), 1), storeNumbered(t, dir, origin, moment(2), 1), storeNumbered(t, dir, origin, moment(3), 2)}
	run(t, r, 4, fakeSave(t, 1, 2))
	b, err := r.Find(t.Context(), nameOf(origin, moment(2)))
	must(t, err)
	_, err = r.Fetch(t.Context(), b, t.TempDir(), new(Progress))
	must(t, err)
	for _, keep := range []int{4, 2} {
		_, err := r.Prune(t.Context(), Keep{Last: keep})
		must(t, err)
		verifyAll(t, r, keep)
	}
	for _, name := range append(old[0], old[1]...) {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is left: %v", name, err)
		}
	}
}

// After the clock is set back, the new backup isn't the newest by name. Prune must retain it anyway.
func TestTidyKeepsTheBackupJustMade(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	run(t, r, 100, fakeSave(t, 1))
	run(t, r, 1, fakeSave(t, 2))
	_, err := r.Prune(t.Context(), Keep{Last: 1})
	must(t, err)
	verifyAll(t, r, 2)
}

// Backups made with a key that the node no longer has retain their objects. They don't prevent the removal of the current key's unused
// objects.
func TestTidyWithAnEarlierKey(t *testing.T) {
	dir := t.TempDir()
	repos := [...]*Repo{newRepo(t, dir, newKey(t)), newRepo(t, dir, newKey(t))}
	_, first := run(t, repos[0], 1, fakeSave(t, 1))
	run(t, repos[1], 2, fakeSave(t, 1))
	want := files(t, dir)
	_, b := run(t, repos[1], 3, fakeSave(t, 2))
	must(t, repos[1].delete(t.Context(), b.object))
	repos[1].Now = later
	if _, err := repos[1].Prune(t.Context(), Keep{Last: 2}); err != nil || !maps.Equal(files(t, dir), want) {
		t.Errorf("%d objects are left, want %d: %v", len(files(t, dir)), len(want), err)
	}
	if gone, err := repos[1].Prune(t.Context(), Keep{Last: 1}); err != nil || len(gone) != 1 || gone[0] != first.Name {
		t.Errorf("removed %v, %v", gone, err)
	}
}

// After a key change, another node makes the backups. Backups with the old key are pruned only if their disk is known to belong to the
// cluster. The log is pruned in either case.
func TestTidyWithAnEarlierKeyOfAnotherDisk(t *testing.T) {
	dir, other := t.TempDir(), Store{NodeID: "b", Incarnation: "KLMNOPQRST"}
	_, first, err := newRepo(t, dir, newKey(t)).CreateBackup(t.Context(), fakeSave(t, 1), other, moment(1), new(Progress))
	must(t, err)
	for _, index := range []uint64{101, 501} {
		writeFile(t, filepath.Join(dir, (&part{first: index, last: index}).name()), "x")
	}
	r := newRepo(t, dir, newKey(t))
	run(t, r, 5, fakeSave(t, 1))
	if gone, err := r.Prune(t.Context(), Keep{}); err != nil || len(gone) > 0 {
		t.Errorf("without proof, removed %v, %v", gone, err)
	}
	if parts, err := r.listLogParts(t.Context()); err != nil || len(parts) != 1 {
		t.Errorf("the log has the parts %v, %v", parts, err)
	}
	r.Incarnations = []string{other.Incarnation}
	if gone, err := r.Prune(t.Context(), Keep{}); err != nil || len(gone) != 1 || gone[0] != first.Name {
		t.Errorf("removed %v, %v", gone, err)
	}
}

// Files get the group permissions of the destination directory, so that nodes with different user ids can share it. The default mode 0755
// doesn't make them world-readable.
func TestFileModes(t *testing.T) {
	for root, want := range map[fs.FileMode]fs.FileMode{0o700: 0o700, 0o755: 0o750, 0o770 | fs.ModeSetgid: 0o770, 0o777: 0o777} {
		dir := t.TempDir()
		must(t, os.Chmod(dir, root))
		r := newRepo(t, dir, "")
		must(t, r.Claim(t.Context(), "c"))
		run(t, r, 1, fakeSave(t, 1))
		must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			mode := want &^ 0o111
			if info.IsDir() {
				mode = want | fs.ModeDir | root&fs.ModeSetgid
			}
			if path != dir && info.Mode() != mode {
				t.Errorf("below %v, %s has %v, want %v", root, path, info.Mode(), mode)
			}
			return err
		}))
	}
}
