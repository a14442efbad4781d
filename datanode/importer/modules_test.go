package importer

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// recordOf returns a key of a node as the record of an RDB file.
func recordOf(m *move, key string) string {
	_, dump, _ := strings.Cut(m.ask("DUMP "+key), "\r\n")
	return fmt.Sprintf("%s%c%s%s", dump[:1], len(key), key, dump[1:len(dump)-len("\r\n")-10])
}

// A cluster that can't store JSON documents and Bloom filters yet gets neither. They count as values of modules, as do
// cuckoo filters for any cluster.
func TestModulesByFormat(t *testing.T) {
	source := newMove(t, Address{})
	source.ask("JSON.SET document $ [1]", "BF.ADD filter a")
	cuckoo := "\x07\x01c" + string(rdb.AppendModuleID(nil, "MBbloomCF", 4)) + "\x00"
	file := dumpOf(recordOf(source, "document") + recordOf(source, "filter") + cuckoo)
	for format, want := range map[uint64]struct {
		stop, keys string
		left       map[string]int64
	}{
		2: {"module ReJSON-RL, " + needsUpgrade, ":0\r\n", map[string]int64{"module ReJSON-RL": 1, "module MBbloom--": 1, "module MBbloomCF": 1}},
		3: {"module MBbloomCF", ":2\r\n", map[string]int64{"module MBbloomCF": 1}},
	} {
		m, view := newMove(t, Address{}), commandtest.FullView(200)
		view.Cluster.FormatVersion = format
		m.node.bench.InstallView(t, view)
		if err := m.importFile(file); err == nil || !strings.HasSuffix(err.Error(), want.stop) {
			t.Errorf("format %d: the import ends with %v", format, err)
		}
		m.leaveOut = true
		if err := m.importFile(file); err != nil {
			t.Fatal(err)
		}
		if got, keys := counts(m.report), m.ask("DBSIZE"); !reflect.DeepEqual(got, want.left) || keys != want.keys {
			t.Errorf("format %d: %q keys, and the report is %v", format, keys, got)
		}
	}
}

// A large document and a large filter arrive by commands. A document beyond a limit is refused with that limit.
func TestLargeModuleValues(t *testing.T) {
	sizetest.MediumOrLong(t)
	noise := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	source, m := newMove(t, Address{}), newMove(t, Address{})
	source.ask(fmt.Sprintf(`JSON.SET document $ ["%x"]`, noise), "BF.RESERVE filter 0.01 1 EXPANSION 2000", "BF.RESERVE sparse 0.01 4000000", "BF.ADD sparse a")
	var add strings.Builder
	add.WriteString("BF.MADD filter")
	for i := range 2100 { // The third sub-filter is the large one.
		fmt.Fprint(&add, " ", i)
	}
	source.ask(add.String())
	deep := JSONValue(fmt.Appendf(nil, `%s"%x"%s`, strings.Repeat("[", 128), noise, strings.Repeat("]", 128)))
	m.valueMax, m.leaveOut = 64<<20, true
	if err := m.importFile(dumpOf(recordOf(source, "document") + recordOf(source, "filter") + "\x07\x04deep" + string(deep.Body) + recordOf(source, "sparse"))); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"document", "filter", "sparse"} {
		if got, want := m.ask("DUMP "+key), source.ask("DUMP "+key); got != want {
			t.Errorf("%s has %d bytes, and differs from the source's %d", key, len(got), len(want))
		}
		if _, large := (&Value{Form: rdb.TypeModule, Body: []byte(recordOf(source, key)[2+len(key):])}).parseIfLarge(); !large {
			t.Errorf("%s isn't sent by commands", key)
		}
	}
	if got := counts(m.report); !reflect.DeepEqual(got, map[string]int64{"key refused with document is nested deeper than 127 levels": 1}) {
		t.Errorf("the report is %v", got)
	}
}

func TestCanonicalJSON(t *testing.T) {
	for _, c := range []struct {
		a, b  string
		equal bool
	}{
		{`{"a":1,"b":{"d":1,"c":"\u0041\/"}}`, `{"b":{"c":"A/","d":1},"a":1}`, true},
		{`[1.50,1E2,1e21,-0,10000000000000000]`, `[1.5,100.0,1e+21,-0.0,1e16]`, true},
		{`123456789012345678901234567890`, `1.2345678901234568e29`, true},
		{`[0.10000000149011612,0.0999755859375,1e20]`, `[0.1,0.1,1.0000000200408773e20]`, true}, // Redis' typed arrays
		{`{"a":0.10000000149011612}`, `{"a":0.1}`, false},
		{`[0.1]`, `[0.1000001]`, false},
		{`9007199254740993`, `9007199254740992`, false},
		{`18446744073709551615`, `18446744073709551614`, false},
		{`[1,2]`, `[2,1]`, false},
		{`"1"`, `1`, false},
		{`1e400`, `2e400`, false},
	} {
		if a, b := CanonicalJSON([]byte(c.a)), CanonicalJSON([]byte(c.b)); string(a) == string(b) != c.equal {
			t.Errorf("%s becomes %s, and %s becomes %s", c.a, a, c.b, b)
		}
	}
}

// Verify compares the content of documents and filters. The source is a second node.
func TestVerifyModules(t *testing.T) {
	source, m := newMove(t, Address{}), newMove(t, Address{})
	source.ask(`JSON.SET same $ {"a":1.0,"b":2}`, "JSON.SET other $ [1]", "BF.ADD equal a", "BF.ADD bits a", "BF.RESERVE capacity 0.01 100")
	m.ask(`JSON.SET same $ {"b":2,"a":1.00}`, "JSON.SET other $ [2]", "BF.ADD equal a", "BF.ADD bits b", "BF.RESERVE capacity 0.01 101")
	got := differences(t, source, m, "same", "other", "equal", "bits", "capacity")
	if want := map[string]string{"other": differsValue, "bits": differsValue, "capacity": differsValue}; !reflect.DeepEqual(got, want) {
		t.Errorf("the differences are %v", got)
	}
}

// Verify reads the content of every type, and so tells a large sample from a small one.
func TestVerifyEveryType(t *testing.T) {
	source, m := newMove(t, Address{}), newMove(t, Address{})
	write := func(to *move, s keytypetest.Sample, key string) {
		to.node.bench.Pipeline(t, to.node.bench.Session(t, commandtest.AWriteSecret), s.WriteCommands(key)...)
	}
	var keys []string
	want := map[string]string{}
	for _, s := range keytypetest.Samples(t) {
		other := "other-" + s.Key
		keys, want[other] = append(keys, s.Key, other), differsValue
		write(source, s, s.Key)
		write(m, s, s.Key)
		write(source, s, other)
		s.Large = !s.Large
		write(m, s, other)
	}
	if got := differences(t, source, m, keys...); !reflect.DeepEqual(got, want) {
		t.Errorf("the differences are %v; want %v", got, want)
	}
}

// documentCounter records the number of JSON.GET commands in each write.
type documentCounter struct {
	net.Conn
	counts []int
}

func (c *documentCounter) Write(p []byte) (int, error) {
	c.counts = append(c.counts, bytes.Count(p, []byte("JSON.GET")))
	return c.Conn.Write(p)
}

// A server buffers the replies to a whole pipeline, so Verify requests only a few documents at a time.
func TestVerifyBoundsDocumentPipelines(t *testing.T) {
	source, keys := newMove(t, Address{}), make([]string, 20)
	for i := range keys {
		keys[i] = fmt.Sprint("k", i)
		source.ask("JSON.SET " + keys[i] + " $ 1")
	}
	c, err := source.node.dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	counter := &documentCounter{Conn: c.Conn}
	in := inspector{conn: NewConn(counter), seed: maphash.MakeSeed()}
	if _, err := in.digestKeys(t.Context(), keys); err != nil {
		t.Fatal(err)
	}
	if want := []int{0, 8, 8, 4}; !reflect.DeepEqual(counter.counts, want) { // The first pipeline reads the types.
		t.Errorf("the pipelines request %v documents, want %v", counter.counts, want)
	}
}
