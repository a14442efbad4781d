package importer

import (
	"bytes"
	"compress/gzip"
	"crypto/sha1"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/klauspost/compress/zstd"
)

// dumpOf returns an RDB file with these records, and without a checksum.
func dumpOf(records string) string {
	return "REDIS0010" + records + "\xff\x00\x00\x00\x00\x00\x00\x00\x00"
}

// logOf returns an append-only file with these commands. An underscore stands for a space within a word.
func logOf(lines ...string) string {
	var log []byte
	for _, line := range lines {
		words := strings.Fields(line)
		for i := range words {
			words[i] = strings.ReplaceAll(words[i], "_", " ")
		}
		log = respclient.AppendCommand(log, words...)
	}
	return string(log)
}

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.String()
}

// importFiles writes files to a temporary directory, and imports path, which is relative to it. The file "-" is standard input.
func (m *move) importFiles(path string, files map[string]string) error {
	dir := m.t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			m.t.Fatal(err)
		}
	}
	if path != Stdin {
		path = filepath.Join(dir, path)
	}
	l := m.live()
	f := &File{Path: path, Stdin: strings.NewReader(files[Stdin]), SpoolDir: l.SpoolDir, SpoolMax: 1000, Routes: l.Routes, Skip: l.Skip, ValueMax: l.ValueMax, Log: l.Log}
	err := f.Run(m.t.Context())
	m.report = ReportOf(l.Targets())
	return err
}

func (m *move) importFile(text string) error { return m.importFiles("f", map[string]string{"f": text}) }

// The same key is imported from every form of input: compressed files, directories, manifests and standard input.
func TestFilesAsPeopleHaveThem(t *testing.T) {
	dump := dumpOf("\x00\x01k\x01v")
	packer, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	manifest := map[string]string{"a.manifest": "file base seq 1 type b\nfile incr seq 1 type i startoffset 0\n", "base": dump, "incr": ""}
	m := newMove(t, Address{})
	for _, test := range []struct {
		path  string
		files map[string]string
	}{
		{"dump.rdb.gz", map[string]string{"dump.rdb.gz": gzipped(dump)}},
		{"dump.rdb.zst", map[string]string{"dump.rdb.zst": string(packer.EncodeAll([]byte(dump), nil))}},
		{"backup", map[string]string{"backup": gzipped(logOf("SET k v"))}},
		{".", map[string]string{"dump.rdb": dump, "redis.conf": "port 1"}},
		{".", map[string]string{"dump.rdb.gz": gzipped(dump)}},
		{".", manifest},
		{"a.manifest", manifest},
		{Stdin, map[string]string{Stdin: dump}},
		{Stdin, map[string]string{Stdin: gzipped(dump)}},
	} {
		if err := m.importFiles(test.path, test.files); err != nil || m.ask("GETDEL k") != "$1\r\nv\r\n" || len(m.report) > 0 {
			t.Errorf("%s of %q: %v, report %v", test.path, test.files, err, m.report)
		}
	}
	if err := m.importFiles(Stdin, map[string]string{Stdin: strings.Repeat(logOf("SET k v"), 100)}); err == nil || !strings.Contains(err.Error(), "--spool-max") {
		t.Errorf("input above the bound: %v", err)
	}
}

// A file that isn't a usable RDB or append-only file is rejected before Replace deletes anything.
func TestNoDump(t *testing.T) {
	dump, log := dumpOf("\x00\x01a\x01v\x00\x01b\x01v"), gzipped(strings.Repeat(logOf("INCR n"), 10_000))
	m := newMove(t, Address{})
	m.replace = true
	m.ask("SET precious 1")
	for text, want := range map[string]string{
		"":          "0 bytes",
		"REDI":      `begins with "REDI"`,
		"REDIS00":   "ends after 7 bytes",
		"*3\r\n$3":  "neither an RDB header nor a whole command",
		"# notes\n": "neither an RDB header nor a whole command",
		`<?xml version="1.0"?><Error><Code>NoSuchKey</Code></Error>`: "<?xml",
		string(make([]byte, 4096)):                                   "neither an RDB header nor a whole command",
		string(make([]byte, 1<<20)):                                  "is not terminated",
		"PK\x03\x04":                                                 "zip",
		gzipped(""):                                                  "0 bytes",
		gzipped("d" + string(make([]byte, 256)) + "ustar"):           "tar archive",
		log[:len(log)-10]:                                            "is truncated",
		dump[:16]:                                                    "ends after 16 bytes",
		dumpOf("\x06\x03key\x81\x85\xe9\x65\xa2\xdc\xa9\x78\x00"): `"key" is a value of the module hellotype`,
	} {
		err := m.importFile(text)
		if err == nil || !strings.Contains(err.Error(), want) || m.ask("GET precious") != "$1\r\n1\r\n" || m.ask("IMPORT STATE") != "*0\r\n" {
			t.Fatalf("%.40q: %v, want %q; precious is %q", text, err, want, m.ask("GET precious"))
		}
	}
}

// Relative expiry times in an append-only file count from the time of the import, as they do when Redis loads the file.
func TestRelativeExpiriesInLog(t *testing.T) {
	m := newMove(t, Address{})
	from := time.Now().UnixMilli()
	err := m.importFile(logOf("SET a v EX 5000", "SETEX b 5000 v", "PSETEX c 5000000 v", "MSET d v e v f v", "MULTI", "EXPIRE d 5000", "PEXPIRE e 5000000", "EXEC",
		"GETEX f px 5000000", "HSET h f v", "HEXPIRE h 5000 FIELDS 1 f", "HSETEX i EX 5000 FIELDS 1 f v", "MSETEX 1 g v EX 5000", "HSETEX j FIELDS 1 EX 5", "MSETEX 1 EX 5"))
	if err != nil {
		t.Fatal(err)
	}
	for key := range strings.FieldsSeq("a b c d e f g h i") {
		line := "PEXPIRETIME " + key
		if key >= "h" {
			line = "H" + line + " FIELDS 1 f"
		}
		reply := m.ask(line)
		ms, _ := strconv.ParseInt(strings.TrimSpace(reply[strings.LastIndex(reply, ":")+1:]), 10, 64)
		if ms -= 5_000_000; ms < from || ms > time.Now().UnixMilli() {
			t.Errorf("%s is %q", line, reply)
		}
	}
	if got := m.ask("HGET j EX") + m.ask("GET EX"); got != "$1\r\n5\r\n$1\r\n5\r\n" || m.report.Count(Converted) != 9 {
		t.Errorf("names that look like options: %q; report %v", got, m.report)
	}
}

// EVALSHA in an append-only file finds scripts from an earlier SCRIPT LOAD, and from the file's RDB preamble.
func TestScriptsInOldLog(t *testing.T) {
	a, b := "return redis.call('INCR','n')", "return redis.call('INCRBY','n',10)"
	m := newMove(t, Address{})
	err := m.importFile(dumpOf(fmt.Sprintf("\xfa\x03lua%c%s", len(b), b)) +
		logOf("SCRIPT LOAD "+strings.ReplaceAll(a, " ", "_"), fmt.Sprintf("EVALSHA %X 0", sha1.Sum([]byte(a))), fmt.Sprintf("EVALSHA %x 0", sha1.Sum([]byte(b)))))
	if got := m.ask("GET n"); err != nil || got != "$2\r\n11\r\n" {
		t.Errorf("%v, n is %q", err, got)
	}
}

// Only Redis before 7.0 writes failed commands to its append-only file. In a newer file, a command that fails on Atoll would be
// a lost write, so the import must fail.
func TestFailureInTransaction(t *testing.T) {
	for version, passes := range map[string]bool{"6.2.0": true, "7.0.0": false} {
		err := newMove(t, Address{}).importFile(dumpOf("\xfa\x09redis-ver\x05"+version) + logOf("MULTI", "SET a v NEWOPTION", "EXEC"))
		if _, refused := errors.AsType[*Refusal](err); refused == passes || passes && err != nil {
			t.Errorf("Redis %s: %v", version, err)
		}
	}
}

// Each failed command in a transaction from Redis before 7.0 is counted once, even if connections break. The writes that a
// script made before it failed remain.
func TestFailuresInOldTransactionsAreCounted(t *testing.T) {
	t.Parallel()
	m := newMove(t, Address{})
	m.node.rand, m.node.breaks = rand.New(rand.NewPCG(seedtest.Seed(t), 0)), 20
	failing := logOf("MULTI", "INCR n", "LPUSH n x", "SET a v NEWOPTION", "INCR n", "EXEC")
	script := logOf("MULTI", "EVAL redis.call('INCR','n')_error('late') 0", "EXEC")
	if err := m.importFile(failing + failing + logOf("INCR n") + failing + script); err != nil {
		t.Fatal(err)
	}
	if got := m.ask("GET n"); got != "$1\r\n8\r\n" || m.report.Count(LeftOut) != 7 || len(m.report) != 3 {
		t.Errorf("n is %q, report %v", got, m.report)
	}
	err := newMove(t, Address{}).importFile(logOf("MULTI", "SET a v NEWOPTION", "NOSUCH a", "EXEC"))
	if r, _ := errors.AsType[*Refusal](err); r == nil || r.Command != "NOSUCH a" {
		t.Errorf("an unknown command: %v", err)
	}
}

// The report counts everything in a file that isn't imported unchanged.
func TestFileReport(t *testing.T) {
	const module = "\x81\x85\xe9\x65\xa2\xdc\xa9\x78\x00"
	code := "redis.register_function('f', function() return 7 end)"
	records := fmt.Sprintf("\xf6\x03lib\x03LUA\x00%c%s", len(code), code) + "\xf7" + module + "\x02\x02\x02\x01\x00" + "\xf3\x01attr\x00\x00\x01a\x01v" + "\xfe\x01\x07\x01m" + module + "\x00"
	m := newMove(t, Address{})
	m.to, m.skip = map[int]Route{0: {}}, map[string]bool{"NOSUCH": true}
	if err := m.importFile(dumpOf(records) + logOf("NOSUCH a", "MULTI", "SET b 1") + "*1\r\n$4\r\nEX"); err != nil {
		t.Fatal(err)
	}
	want := map[string]int64{
		"function library of a preview of Redis 7.0": 1, "data of module hellotype": 1, "metadata that modules keep for a key": 1, "key in database 1": 1,
		"command NOSUCH (--skip)": 1, "incomplete command at the end of the log": 1, "transaction without EXEC at the end of the log": 1,
	}
	if got := counts(m.report); !reflect.DeepEqual(got, want) {
		t.Errorf("the report is %v", got)
	}
	if got := m.ask("FCALL f 0"); got != ":7\r\n" {
		t.Errorf("the function answers %q", got)
	}
}

// If only one part of a multi-part append-only file is imported, the report names the other parts, because their data is missing.
func TestOnePartOfLog(t *testing.T) {
	m := newMove(t, Address{})
	files := map[string]string{"a.manifest": "file base seq 1 type b\nfile one seq 1 type i\nfile two seq 2 type i\n", "base": dumpOf(""), "one": logOf("SET k v"), "two": ""}
	if err := m.importFiles("one", files); err != nil || m.report.Count(Unselected) != 1 || m.report[0].Names[0] != "base" {
		t.Errorf("%v, report %v", err, m.report)
	}
}

// If a directory has both an RDB file and an append-only file, nothing shows which of them the server used. So the report names
// the file that wasn't read.
func TestDumpBesideLog(t *testing.T) {
	m := newMove(t, Address{})
	err := m.importFiles(".", map[string]string{"appendonly.aof": logOf("SET k stale"), "dump.rdb": dumpOf("\x00\x01k\x01v")})
	if err != nil || m.report.Count(Unselected) != 1 || m.report[0].Names[0] != "dump.rdb" {
		t.Errorf("%v, report %v", err, m.report)
	}
}
