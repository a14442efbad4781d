package rdb

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/fstest"
)

// logRecords returns one line for each record of an AOF, followed by its error or torn tail, if any.
func logRecords(l *Log) (list []string) {
	for {
		rec, err := l.Next()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				list = append(list, err.Error())
			} else if l.Torn != "" {
				list = append(list, l.Torn)
			}
			return list
		}
		if rec.Kind == Command {
			list = append(list, fmt.Sprintf("%d %s", rec.DB, rec.Args))
		} else {
			list = append(list, fmt.Sprintf("%d %s=%q", rec.DB, rec.Name, rec.Value))
		}
	}
}

func words(lines ...string) string {
	var b strings.Builder
	for _, line := range lines {
		list := strings.Fields(line)
		fmt.Fprintf(&b, "*%d\r\n", len(list))
		for _, w := range list {
			fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(w), w)
		}
	}
	return b.String()
}

func TestLog(t *testing.T) {
	base := "REDIS0010\xfe\x02\x00\x01a\x01v" + noSum
	incr := words("SELECT 3", "SET b 1", "MULTI", "INCR b", "EXEC")
	manifest := "file x.1.base.rdb seq 1 type b\nfile x.1.incr.aof seq 1 type h\nfile \"x.3.incr.aof\" seq 3 type i\nfile x.2.incr.aof seq 2 type i\n"
	many := func(last string) map[string]string {
		return map[string]string{"appendonlydir/x.manifest": manifest, "appendonlydir/x.1.base.rdb": base, "appendonlydir/x.2.incr.aof": incr, "appendonlydir/x.3.incr.aof": last}
	}
	for _, test := range []struct {
		name  string
		files map[string]string
		want  string
	}{
		{"a manifest", many("#TS:1700000000\r\n" + words("DEL b")), `2 a="\x01v" | 3 [SET b 1] | 3 [MULTI] | 3 [INCR b] | 3 [EXEC] | 0 [DEL b]`},
		{"a torn end", many(words("DEL b", "SET long text")[:50]), `2 a="\x01v" | 3 [SET b 1] | 3 [MULTI] | 3 [INCR b] | 3 [EXEC] | 0 [DEL b] | appendonlydir/x.3.incr.aof ends within the command that begins at byte 20`},
		{"an empty end", many(""), `2 a="\x01v" | 3 [SET b 1] | 3 [MULTI] | 3 [INCR b] | 3 [EXEC]`},
		{"a torn file in the middle", map[string]string{"x.manifest": "file a seq 1 type i\nfile b seq 2 type i\n", "a": words("DEL b")[:10], "b": words("DEL c")}, `a: not a complete, valid RDB file: it ends within a command`},
		{"a missing file", map[string]string{"x.manifest": "file a seq 1 type i\n"}, `open a: file does not exist`},
		{"an old log", map[string]string{"appendonly.aof": words("SELECT 1", "SET a b"), "dump.rdb": base}, `1 [SET a b]`},
		{"one with an RDB file before", map[string]string{"appendonly.aof": base + words("SET a b")}, `2 a="\x01v" | 0 [SET a b]`},
		{"a cut RDB file", map[string]string{"appendonly.aof": base[:15]}, `appendonly.aof: not a complete, valid RDB file: it ends after 15 bytes`},
		{"damage", map[string]string{"appendonly.aof": words("SET a b") + "\x00\x00\x00\x00\n"}, `0 [SET a b] | appendonly.aof: not a complete, valid RDB file: at byte 32: a command has "\x00\x00\x00\x00" where * and a number were expected`},
		{"a bad manifest", map[string]string{"x.manifest": "file ../a seq 1 type i"}, `not a complete, valid RDB file: line 1 of x.manifest is invalid: "file ../a seq 1 type i"`},
		{"an empty manifest", map[string]string{"x.manifest": "# nothing\n"}, `not a complete, valid RDB file: x.manifest lists 0 base files and 0 incremental files, but a manifest must list at least one file and at most one base file`},
		{"offsets in the manifest", map[string]string{"x.manifest": "file a seq 1 type i startoffset 0 endoffset 9\r\nseq 2 type i file \"b c\"", "a": words("DEL a"), "b c": ""}, `0 [DEL a]`},
		{"an RDB file", map[string]string{"dump.rdb": base, "temp-12.rdb": ""}, `2 a="\x01v"`},
		{"one from redis-cli --rdb -", map[string]string{"x.rdb": base + strings.Repeat("0a", 20)}, `2 a="\x01v"`},
		{"two RDB files", map[string]string{"a.rdb": base, "b.rdb": base}, `not a complete, valid RDB file: the directory has several files, so name the one to import: a.rdb, b.rdb`},
		{"nothing", map[string]string{"redis.conf": ""}, `not a complete, valid RDB file: the directory has no AOF manifest, no *.aof file and no *.rdb file`},
	} {
		folder := fstest.MapFS{}
		for name, data := range test.files {
			folder[name] = &fstest.MapFile{Data: []byte(data)}
		}
		l, err := OpenLog(folder, 1<<20)
		got := fmt.Sprint(err)
		if err == nil {
			got = strings.Join(logRecords(l), " | ")
		}
		if got != test.want {
			t.Errorf("%s:\n%s\nwant\n%s", test.name, got, test.want)
		}
	}
}

func FuzzLog(f *testing.F) {
	f.Add([]byte("file a seq 1 type i\n"), []byte(words("SELECT 1", "SET a b")))
	f.Add([]byte("file \"a\" seq 1 type b\n"), []byte("REDIS0010\xfe\x02\x00\x01a\x01v"+noSum+words("SET a b")+"#TS:1\n"))
	f.Add([]byte("file a seq 1 type b\nfile a seq 2 type i"), []byte("*1\r\n$-1\r\n"))
	f.Fuzz(func(t *testing.T, manifest, file []byte) {
		l, err := OpenLog(fstest.MapFS{"x.manifest": {Data: manifest}, "a": {Data: file}}, 1<<16)
		if err != nil {
			return
		}
		for range 1 << 20 {
			if _, err := l.Next(); err != nil {
				return
			}
		}
	})
}

// KeepMax limits the size of values, but not of commands.
func TestKeepMax(t *testing.T) {
	long := strings.Repeat("x", 50)
	l := OpenLogFile(fstest.MapFS{"a": {Data: []byte("REDIS0010\x00\x01a\x32" + long + noSum + words("DEL "+long))}}, "a", 1<<20)
	l.KeepMax = 20
	if got := strings.Join(logRecords(l), " | "); got != `0 a="" | 0 [DEL `+long+"]" {
		t.Error(got)
	}
}
