package scan_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// restorer is a fake target that stores each value in a node with RESTORE.
type restorer struct {
	t *testing.T
	b *commandtest.Bench
	s *command.Session

	modules bool // See Reader.Modules.
}

func newRestorer(t *testing.T) *restorer {
	b := commandtest.New(t)
	return &restorer{t: t, b: b, s: b.Session(t, commandtest.AWriteSecret), modules: true}
}

func (r *restorer) Load(_ context.Context, v *importer.Value) error {
	dump := append(append([]byte{v.Form}, v.Body...), 11, 0)
	dump = binary.LittleEndian.AppendUint64(dump, rdb.Sum(0, dump))
	if got := r.b.Do(r.t, r.s, "RESTORE", string(v.Key), fmt.Sprint(v.ExpireMS), string(dump), "REPLACE", "ABSTTL"); got != "+OK\r\n" {
		return errors.New(got)
	}
	return nil
}

func (r *restorer) Apply(_ context.Context, _ bool, commands ...importer.Command) error {
	for _, c := range commands {
		words := []string{}
		for _, a := range c.Args {
			words = append(words, string(a))
		}
		r.b.Do(r.t, r.s, words...)
	}
	return nil
}

func (r *restorer) expect(steps [][2]string) {
	r.t.Helper()
	for _, step := range steps {
		got := strings.Join(strings.Fields(lengths.ReplaceAllString(r.b.Do(r.t, r.s, strings.Fields(step[0])...), "")), " ")
		if got != step[1] {
			r.t.Errorf("%s: %.200q, want %.200q", step[0], got, step[1])
		}
	}
}

// lengths matches the array and bulk string headers of a RESP reply.
var lengths = regexp.MustCompile(`(?m)^[*$]\d+\r$`)

func dial(t *testing.T, k *kvrockstest.Instance) *importer.Conn {
	t.Helper()
	c, err := k.Dial(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// read copies keys into the node. For each key that was skipped or converted, it returns the kind of the report entry.
func (r *restorer) read(c *importer.Conn, keys ...string) map[string]string {
	r.t.Helper()
	left := map[string]string{}
	reader := scan.Reader{Conn: c, Target: r, Modules: r.modules, Now: time.Now, Left: func(l scan.Left) error { left[l.Key] = l.Kind(); return nil }}
	if err := reader.CopyKeys(r.t.Context(), keys); err != nil {
		r.t.Fatal(err)
	}
	return left
}

// Every type is read from a current Kvrocks, and from older versions that lack some commands.
func TestReadsEveryType(t *testing.T) {
	long := strings.Repeat("long", 5000)
	at := time.Now().Add(time.Hour).UnixMilli()
	lines := []string{
		"SET string v", "SET long " + long, "RPUSH list b a " + long, "HSET hash f v g " + long, "SADD set 1 2 x", "ZADD zset 0.1 m -0.25 n inf o", "SETBIT bits 9 1",
		"SIADD ints 7 0 1099511627776", `JSON.SET json $ {"a":1}`, "BF.ADD bloom x", "PFADD hll x",
		fmt.Sprint("PEXPIREAT hash ", at), fmt.Sprint("PEXPIREAT json ", at),
	}
	for i := range 250 {
		lines = append(lines, fmt.Sprintf("XADD stream %d-%d n %d text t%s", 1000+i/2, 5+i%2, i, long[:i*7]))
	}
	lines = append(lines, "XADD stream 5000-1 a b", "XDEL stream 5000-1", "XGROUP CREATE stream g 0", "XREADGROUP GROUP g y COUNT 2 STREAMS stream >")
	for version, without := range map[string][]string{"current": nil, "2.9": {"XPENDING"}, "2.7": {"XPENDING", "DUMP", "PEXPIRETIME", "BITFIELD_RO"}} {
		t.Run(version, func(t *testing.T) {
			k, to := kvrockstest.Start(t, kvrockstest.Options{Without: without}), newRestorer(t)
			k.DoLines("", lines...)
			k.Do("", []string{"SET", "empty", ""})
			want := map[string]string{"bloom": "Bloom filter", "hll": "HyperLogLog", "ints": "sorted integers as set"}
			for _, newer := range []struct{ command, key, kind string }{{"TDIGEST.CREATE", "digest", "t-digest"}, {"TS.CREATE", "series", "time series"}} {
				if k.HasCommand(t, newer.command) {
					k.Do("", []string{newer.command, newer.key})
					want[newer.key] = newer.kind
				}
			}
			to.expect([][2]string{{"MSET nobody old bloom old", "+OK"}})
			left := to.read(dial(t, k), strings.Fields("nobody string empty long list hash set zset bits ints json bloom hll digest series stream")...)
			to.expect([][2]string{
				{"GET string", "v"}, {"EXISTS empty", ":1"}, {"STRLEN empty", ":0"}, {"GET long", long}, {"LRANGE list 0 -1", "b a " + long}, {"HMGET hash f g", "v " + long},
				{"SORT set ALPHA", "1 2 x"}, {"ZRANGE zset 0 -1", "n m o"}, {"ZRANGEBYSCORE zset 0.1 0.1", "m"}, {"ZSCORE zset o", "inf"}, {"GET bits", "\x00@"},
				{"SORT ints", "0 7 1099511627776"}, {"JSON.GET json", `{"a":1}`}, {"EXISTS bloom nobody", ":0"}, {"PTTL string", ":-1"},
				{"XLEN stream", ":250"}, {"XRANGE stream 1001-5 + COUNT 1", "1001-5 n 2 text tlonglonglonglo"},
			})
			for _, key := range []string{"hash", "json"} {
				got, _ := strconv.ParseInt(strings.Trim(to.b.Do(t, to.s, "PEXPIRETIME", key), ":\r\n"), 10, 64)
				// PTTL is relative, so the reply's latency adds to the time.
				if got != at && (version != "2.7" || got < at-1 || got > at+60_000) {
					t.Errorf("%s expires at %d, want %d", key, got, at)
				}
			}
			info := to.b.Do(t, to.s, "XINFO", "STREAM", "stream")
			for _, want := range []string{"last-generated-id\r\n$6\r\n5000-1", "max-deleted-entry-id\r\n$6\r\n5000-1", "entries-added\r\n:251", "groups\r\n:1"} {
				if !strings.Contains(info, want) {
					t.Errorf("the stream lacks %q: %.400q", want, info)
				}
			}
			if without == nil {
				to.expect([][2]string{{"XPENDING stream g", ":2 1000-5 1000-6 y 2"}, {"XPENDING stream g IDLE 600000 - + 10", ""}})
			} else {
				want["stream"] = "pending entries of a stream, since the source has no XPENDING"
			}
			if !maps.Equal(left, want) {
				t.Errorf("left out or converted: %v, want %v", left, want)
			}
		})
	}
}

// A target that can't store JSON documents gets their text as strings.
func TestDocumentsAsStrings(t *testing.T) {
	k, to := kvrockstest.Start(t, kvrockstest.Options{}), newRestorer(t)
	k.DoLines("", `JSON.SET json $ {"a":1}`)
	to.modules = false
	if left := to.read(dial(t, k), "json"); left["json"] != "JSON document as string" {
		t.Errorf("left out or converted: %v", left)
	}
	to.expect([][2]string{{"GET json", `{"a":1}`}})
}

// A document beyond Atoll's limits arrives as a string, as all documents did in earlier releases. Without DUMP and its
// name in INFO, the source passes for a Redis that forbids DUMP.
func TestDeepDocumentAsString(t *testing.T) {
	for _, without := range [][]string{nil, {"DUMP"}} {
		k, to := kvrockstest.Start(t, kvrockstest.Options{Without: without}), newRestorer(t)
		deep := strings.Repeat("[", 128) + strings.Repeat("]", 128)
		k.DoLines("", "JSON.SET deep $ "+deep, "JSON.SET flat $ 1")
		c := dial(t, k)
		if without != nil {
			c = importer.NewConn(censored{c.Conn, []string{"kvrocks_version"}})
		}
		if left := to.read(c, "deep", "flat"); !maps.Equal(left, map[string]string{"deep": "JSON document as string"}) {
			t.Errorf("without %v: left out or converted: %v", without, left)
		}
		to.expect([][2]string{{"GET deep", deep}, {"JSON.GET flat", "1"}})
	}
}

// Strings that look like numbers must be imported unchanged, although Kvrocks' DUMP encodes them as integers.
func TestNumbersStayText(t *testing.T) {
	k, to := kvrockstest.Start(t, kvrockstest.Options{}), newRestorer(t)
	k.DoLines("", "SET a 007", "SET b 0612345678", "SET c -0", "SET d 00", "SET e +5", "HSET h 007 x zip 01234", "SADD s 1 01", "ZADD z 1 1 2 01", "RPUSH l 007",
		"SETBIT bits 2 1", "SETBIT bits 3 1", "SETBIT bits 10 1", "SETBIT bits 11 1")
	to.read(dial(t, k), "a", "b", "c", "d", "e", "h", "s", "z", "l", "bits")
	to.expect([][2]string{
		{"MGET a b c d e bits", "007 0612345678 -0 00 +5 00"}, {"HMGET h 007 zip", "x 01234"}, {"SORT s ALPHA", "01 1"}, {"ZRANGE z 0 -1", "1 01"}, {"LRANGE l 0 -1", "007"},
	})
}

// Each consumer must end up in its own group only, although Kvrocks' XINFO CONSUMERS also lists the consumers of later groups.
func TestConsumersStayInTheirGroups(t *testing.T) {
	k, to := kvrockstest.Start(t, kvrockstest.Options{}), newRestorer(t)
	k.DoLines("", "XADD st 1-1 a b", "XGROUP CREATE st g1 0", "XGROUP CREATE st g2 0", "XGROUP CREATE st a-long-name 0", "XGROUP CREATE st e 0",
		"XREADGROUP GROUP g1 reader COUNT 1 STREAMS st >", "XGROUP CREATECONSUMER st g1 both", "XGROUP CREATECONSUMER st g2 both", "XGROUP CREATECONSUMER st g2 second",
		"XGROUP CREATECONSUMER st a-long-name third")
	to.read(dial(t, k), "st")
	for group, want := range map[string]string{"e": "", "g1": "both reader", "g2": "both second", "a-long-name": "third"} {
		var got []string
		for _, m := range regexp.MustCompile(`name\r\n\$\d+\r\n(\w+)`).FindAllStringSubmatch(to.b.Do(t, to.s, "XINFO", "CONSUMERS", "st", group), -1) {
			got = append(got, m[1])
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s has the consumers %q, want %q", group, got, want)
		}
	}
}

// Kvrocks 2.10 sends nil for an empty field or value of a stream entry.
func TestEmptyStreamFields(t *testing.T) {
	k, to := kvrockstest.Start(t, kvrockstest.Options{}), newRestorer(t)
	k.Do("", []string{"XADD", "s", "1-1", "", "v", "f", ""})
	old := kvrockstest.New(t)
	old.Answer = func(_ string, args []string) (f kvrockstest.Fault) {
		if args[0] == "XRANGE" {
			f.Raw = "*1\r\n*2\r\n$3\r\n1-1\r\n*4\r\n$-1\r\n$1\r\nv\r\n$1\r\nf\r\n$-1\r\n"
		}
		return f
	}
	old.Put(kvrockstest.Default, "s", kvrockstest.StreamOf(kvrockstest.Stream{}), 0)
	for _, addr := range []string{k.Addr(), old.Addr()} {
		c, err := (&importer.Address{Network: "tcp", Host: addr}).Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		to.read(c, "s")
		_ = c.Close()
		if got := to.b.Do(t, to.s, "XRANGE", "s", "-", "+"); !strings.HasSuffix(got, "*4\r\n$0\r\n\r\n$1\r\nv\r\n$1\r\nf\r\n$0\r\n\r\n") {
			t.Errorf("the stream has %q", got)
		}
	}
}

// hookConn calls before ahead of each write that contains the given command.
type hookConn struct {
	net.Conn
	command string
	before  func()
}

func (c hookConn) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "\r\n"+c.command+"\r\n") {
		c.before()
	}
	return c.Conn.Write(p)
}

// Between TYPE and the read of the value, a list becomes empty, and other keys change their type.
func TestKeysChangeWhileRead(t *testing.T) {
	k, to := kvrockstest.Start(t, kvrockstest.Options{}), newRestorer(t)
	k.DoLines("", "RPUSH queue job", "HSET other f v", "XADD stream 1-1 f v")
	to.expect([][2]string{{"RPUSH queue old", ":1"}})
	change := sync.OnceFunc(func() { k.DoLines("", "LPOP queue", "DEL other stream", "SADD other m", "SET stream text") })
	to.read(importer.NewConn(hookConn{dial(t, k).Conn, "LRANGE", change}), "queue", "other", "stream")
	to.expect([][2]string{{"EXISTS queue", ":0"}, {"SMEMBERS other", "m"}, {"GET stream", "text"}})
}

// A bitmap above max-bitmap-to-string-mb must be imported or reported, although Kvrocks rejects GET and DUMP for it.
func TestLargeBitmap(t *testing.T) {
	sizetest.MediumOrLong(t)
	small := map[string]string{"max-bitmap-to-string-mb": "1"}
	k, to := kvrockstest.Start(t, kvrockstest.Options{Config: small}), newRestorer(t)
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	lines := []string{"SETBIT bm 20000000 1", "SETBIT bm 0 1", "SETBIT bm 7 1", "SETBIT bm 65535 1", "SETBIT bm 65536 1", "SETBIT tail 9000000 1", "SETBIT tail 9100001 0"}
	for range 40 {
		lines = append(lines, fmt.Sprintf("SETBIT bm %d 1", rng.IntN([]int{200, 20_000, 20_000_000}[rng.IntN(3)])))
	}
	k.DoLines("", append(lines, "SETBIT zeros 9000000 0")...)
	left := to.read(dial(t, k), "bm", "tail", "zeros")
	for _, line := range lines {
		to.b.Do(t, to.s, strings.Fields(strings.Replace(line, " ", " want-", 1))...)
	}
	for _, key := range []string{"bm", "tail"} {
		if got, want := to.b.Do(t, to.s, "GET", key), to.b.Do(t, to.s, "GET", "want-"+key); got != want {
			at := 0
			for at < min(len(got), len(want)) && got[at] == want[at] {
				at++
			}
			t.Errorf("at byte %d of the reply %s is %.20q, want %.20q", at, key, got[at:], want[at:])
		}
	}
	if len(left) != 1 || !strings.Contains(left["zeros"], "max-bitmap-to-string-mb") {
		t.Errorf("left out: %v", left)
	}
	old := kvrockstest.Start(t, kvrockstest.Options{Config: small, Without: []string{"BITFIELD_RO"}})
	old.DoLines("", lines[0])
	if left := to.read(dial(t, old), "bm"); left["bm"] == "" {
		t.Error("without BITFIELD_RO the bitmap isn't reported")
	}
}

// Kvrocks' BITFIELD and GETBIT use different bit orders, so an import can't preserve the results of both. The key must be reported.
func TestBitfieldsAreReported(t *testing.T) {
	k, to := kvrockstest.StartReal(t, kvrockstest.Options{}), newRestorer(t)
	if got := k.DoLines("", "BITFIELD counters SET u8 0 1", "GETBIT counters 0"); got != int64(1) {
		t.Skip("this Kvrocks orders bits as Redis does")
	}
	if left := to.read(dial(t, k), "counters"); !strings.Contains(left["counters"], "BITFIELD") {
		t.Errorf("reported: %v", left)
	}
	to.expect([][2]string{{"GETBIT counters 0", ":1"}, {"BITFIELD counters GET u8 0", ":128"}})
}

// The scan must visit every key, although Kvrocks' SCAN skips a key if the key that its cursor names has been deleted.
func TestWalkWhileKeysAreDeleted(t *testing.T) {
	const keys, count = 300, 20
	name := func(i int) string { return fmt.Sprintf("k%03d", i) }
	for pattern, doomed := range map[string]func(page []string) []string{
		"the last key":      func(page []string) []string { return page[len(page)-1:] },
		"the whole page":    func(page []string) []string { return page },
		"all but the first": func(page []string) []string { return page[1:] },
		"random keys": func(page []string) []string {
			return slices.DeleteFunc(slices.Clone(page), func(string) bool { return rand.IntN(4) == 0 })
		},
	} {
		t.Run(pattern, func(t *testing.T) {
			k, lines := kvrockstest.Start(t, kvrockstest.Options{}), []string{}
			for i := range keys {
				lines = append(lines, "SET "+name(i)+" v")
			}
			k.DoLines("", lines...)
			r, visited := scan.Reader{Conn: dial(t, k)}, map[string]bool{}
			for c := (scan.Cursor{}); !c.Done; {
				err := r.VisitNextPage(t.Context(), &c, count, func(page []string) error {
					for _, key := range page {
						visited[key] = true
					}
					if len(page) > 0 {
						k.Do("", append([]string{"DEL", "none"}, doomed(page)...))
					}
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			for i := range keys {
				if !visited[name(i)] {
					t.Errorf("%s was skipped", name(i))
				}
			}
		})
	}
}
