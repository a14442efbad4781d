package family_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// bloomCount sends BF.MADD or BF.MEXISTS for the items numbered [from, to), and returns how many replies are 1.
func bloomCount(t *testing.T, c compare.Conn, name, key string, from, to int) (ones int) {
	t.Helper()
	for from < to {
		words := []string{name, key}
		for end := min(to, from+5000); from < end; from++ {
			words = append(words, "item:"+strconv.Itoa(from))
		}
		reply := exectest.Answer(t, c, words...)
		if len(reply.List) != len(words)-2 {
			t.Fatalf("%s answered %.200s", name, reply)
		}
		for _, v := range reply.List {
			if v.Kind != ':' {
				t.Fatalf("%s answered %s", name, v)
			}
			if v.Text == "1" {
				ones++
			}
		}
	}
	return ones
}

// A filter finds all its items, and others at about the requested rate. A full non-scaling filter is a little above that
// rate, because its number of hash functions is rounded up. The items are fixed, so the results are too.
func TestBloomFalsePositiveRate(t *testing.T) {
	sizetest.MediumOrLong(t)
	items := sizetest.Pick(t, 10_000, 100_000)
	for _, rate := range sizetest.Pick(t, []float64{0.1}, []float64{0.1, 0.01, 0.001}) {
		probes := int(1000 / rate)
		for _, c := range []struct {
			options     string
			least, most float64 // Multiples of the requested rate.
		}{
			{fmt.Sprint(items, " NONSCALING"), 0.7, 1.3},
			{fmt.Sprint(items), 0.3, 0.7},
			{fmt.Sprint(items / 100), 0.7, 1.3},
			{fmt.Sprint(items/20, " EXPANSION 1"), 0.7, 1.3},
		} {
			m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
			exectest.Expect(t, m.Bench, m.Session, fmt.Sprint("BF.RESERVE f ", rate, " ", c.options), "+OK")
			bloomCount(t, m, "BF.MADD", "f", 0, items)
			if found := bloomCount(t, m, "BF.MEXISTS", "f", 0, items); found != items {
				t.Errorf("%v %s: %d of %d items are found", rate, c.options, found, items)
			}
			got := float64(bloomCount(t, m, "BF.MEXISTS", "f", items, items+probes)) / float64(probes)
			t.Logf("BF.RESERVE f %v %s, with %d items: %.5f", rate, c.options, items, got)
			if got < c.least*rate || got > c.most*rate {
				t.Errorf("%v %s: the false-positive rate is %v", rate, c.options, got)
			}
		}
	}
}

// craftedBloom returns the header of a filter with n empty sub-filters.
func craftedBloom(n int, bytes uint64, hashes uint32) datatype.BloomHeader {
	h := datatype.NewBloomHeader(datatype.BloomExactSize|datatype.BloomHash64, 1)
	for range n {
		h = h.AppendFilter(datatype.SubFilter{Bytes: bytes, Capacity: 1, ErrorRate: 0.01, Hashes: hashes, BitsPerItem: (float64(hashes) - 0.5) / math.Ln2})
	}
	return h
}

func TestBloomOwnLimits(t *testing.T) {
	sizetest.MediumOrLong(t)
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	b, s := m.Bench, m.Session
	tooLarge := fmt.Sprintf("-ERR the Bloom filter would be too large: its limit is %d bytes", datatype.BloomBytesMax)
	tooMany := fmt.Sprintf("-ERR the Bloom filter would have too many sub-filters: the limit is %d", datatype.BloomFiltersMax)
	tooExact := fmt.Sprintf("-ERR the Bloom filter would need too many hash functions: the limit is %d", datatype.BloomHashesMax)
	exectest.Expect(t, b, s, "BF.RESERVE f 0.01 1000000000", tooLarge, "BF.INSERT f CAPACITY 1000000000 ITEMS a", tooLarge,
		"BF.RESERVE f 1e-310 1", tooExact, "BF.RESERVE f 5e-324 1", tooExact)
	for header, want := range map[string]string{
		string(craftedBloom(2, datatype.BloomBytesMax/2+8, 1)): tooLarge,
		string(craftedBloom(1, 1<<61+8, 1)):                    tooLarge, // The number of bits overflows.
		string(craftedBloom(datatype.BloomFiltersMax+1, 8, 1)): tooMany,
		string(craftedBloom(1, 8, datatype.BloomHashesMax+1)):  tooExact,
		string(craftedBloom(1, 8, 0)):                          "-ERR received bad data",
	} {
		if got := b.Do(t, s, "BF.LOADCHUNK", "f", "1", header); !strings.HasPrefix(got, want) {
			t.Errorf("the header %.80x: got %q, want %q", header, got, want)
		}
	}
	exectest.Expect(t, b, s, "DBSIZE", ":0", "BF.RESERVE f 1e-9 3000 EXPANSION 32768", "+OK", "BF.RESERVE many 1e-9 1 EXPANSION 1", "+OK")
	for key, want := range map[string]string{"f": tooLarge, "many": tooMany} {
		got := ":"
		for i := 0; got[0] == ':'; i++ {
			got = b.Do(t, s, "BF.ADD", key, strconv.Itoa(i))
		}
		before := exectest.ScanDump(t, m, key)
		if exectest.Expect(t, b, s, "BF.ADD "+key+" new", want, "BF.ADD "+key+" 0", ":0"); !slices.Equal(exectest.ScanDump(t, m, key), before) {
			t.Errorf("a refused add has changed %s", key)
		}
	}
	exectest.Expect(t, b, s, "BF.CARD f", ":3000", "BF.INFO many FILTERS", fmt.Sprintf("*1\r\n:%d", datatype.BloomFiltersMax))
}

// A command that would look at too many bits fails as a whole.
func TestBloomWorkIsBounded(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	const size = 1024
	m.Bench.Do(t, m.Session, "BF.LOADCHUNK", "f", "1", string(craftedBloom(1, size, datatype.BloomHashesMax)))
	words := append([]string{"BF.MADD", "f"}, slices.Repeat([]string{"item"}, 20_000)...)
	if got := m.Bench.Do(t, m.Session, words...); !strings.HasPrefix(got, "-ERR the command tests too many bits") {
		t.Errorf("got %.100q", got)
	}
	exectest.Expect(t, m.Bench, m.Session, "BF.CARD f", ":0", "BF.MADD f item item", "*2\r\n:1\r\n:0")
}

// The namespace's limits apply to the full size of a filter, although only the pieces that have a bit set are stored.
func TestBloomNamespaceLimits(t *testing.T) {
	for want, limits := range map[string]*atollpb.Limits{"-LIMIT bytes": {Bytes: exectest.HardLimit(100_000)}, "-LIMIT value bytes": {ValueBytes: exectest.HardLimit(100_000)}} {
		m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
		b, s := m.Bench, m.Session
		exectest.SetLimits(t, b, limits)
		exectest.Expect(t, b, s, "BF.RESERVE f 0.01 100000", want, "BF.INSERT f CAPACITY 100000 ITEMS a", want)
		if got := b.Do(t, s, "BF.LOADCHUNK", "f", "1", string(craftedBloom(1, 100_008, 1))); !strings.HasPrefix(got, want) {
			t.Errorf("BF.LOADCHUNK: got %q, want %q", got, want)
		}
		exectest.Expect(t, b, s, "DBSIZE", ":0", "BF.RESERVE f 0.01 3 EXPANSION 30000", "+OK", "BF.MADD f a b c", "*3\r\n:1\r\n:1\r\n:1")
		before := b.Node.Data.Usage(commandtest.AID)
		exectest.Expect(t, b, s, "BF.ADD f d", want, "BF.INFO f FILTERS", "*1\r\n:1", "BF.MEXISTS f c d", "*2\r\n:1\r\n:0")
		if after := b.Node.Data.Usage(commandtest.AID); after != before {
			t.Errorf("the usage went from %+v to %+v", before, after)
		}
	}
}

// A string, or a filter that has reserved nothing, may be sparse. It becomes dense under a long key, which the quota check
// must foresee.
func TestCopyOfSparseValueIsLimited(t *testing.T) {
	long := strings.Repeat("k", 64<<10)
	for _, create := range []string{"BF.INSERT f CAPACITY 1000000 ITEMS a b c d e f", "SETBIT f 10000000 1"} {
		m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
		b, s := m.Bench, m.Session
		exectest.SetFormat(t, b, feature.BloomReservation.Format()-1)
		b.Do(t, s, strings.Fields(create)...)
		exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(400_000)})
		exectest.Expect(t, b, s, "COPY f "+long, "-LIMIT bytes", "RENAME f "+long, "-LIMIT bytes", "RENAMENX f "+long, "-LIMIT bytes",
			"SET "+long+" v", "+OK", "RENAMENX f "+long, ":0", "COPY f "+long, ":0", "COPY f "+long+" REPLACE", "-LIMIT bytes",
			"RENAME f "+long, "-LIMIT bytes", "COPY f g", ":1", "RENAME f longer", "+OK")
	}
}

// However a filter is created, it counts with its full size from the start, also after it has scaled.
func TestBloomReservesItsSize(t *testing.T) {
	const capacity, size = "300000", 400_000
	header := string(craftedBloom(1, size, 1))
	for name, create := range map[string][][]string{
		"reserve":   {exectest.Line("BF.RESERVE f 0.01 " + capacity)},
		"insert":    {exectest.Line("BF.INSERT f CAPACITY " + capacity + " ITEMS a")},
		"loadchunk": {{"BF.LOADCHUNK", "f", "1", header}},
		"scale":     {exectest.Line("BF.RESERVE f 0.01 10 EXPANSION 30000"), append(exectest.Line("BF.MADD f"), numberedItems(15)...)},
		"copy":      {exectest.Line("BF.RESERVE g 0.01 " + capacity), exectest.Line("COPY g f"), exectest.Line("DEL g")},
		"long name": {exectest.Line("BF.RESERVE g 0.01 " + capacity), {"RENAME", "g", strings.Repeat("f", 500)}},
		"restore":   {exectest.Line("BF.RESERVE g 0.01 " + capacity), exectest.Line("EVAL return(redis.call('restore','f',0,redis.call('dump','g'))) 0"), exectest.Line("DEL g")},
	} {
		m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
		replies := m.Bench.Pipeline(t, m.Session, create...)
		if used := m.Store().Usage(commandtest.AID).Bytes; used < size || used > size*3/2 {
			t.Errorf("%s: the filter counts as %d bytes after %q", name, used, replies)
		}
		exectest.Expect(t, m.Bench, m.Session, "FLUSHALL", "+OK")
	}
}

// A filter that was accepted can be filled, whatever else takes the rest of the quota.
func TestReservedBloomFillsAtTheLimit(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	b, s := m.Bench, m.Session
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1 << 20)})
	exectest.Expect(t, b, s, "BF.RESERVE a 0.01 300000", "+OK", "BF.RESERVE b 0.01 300000", "+OK", "BF.RESERVE c 0.01 300000", "-LIMIT bytes",
		"BF.RESERVE small 0.01 2", "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(m.Store().Usage(commandtest.AID).Bytes))})
	bloomCount(t, m, "BF.MADD", "a", 0, 5000)
	exectest.Expect(t, b, s, "BF.ADD a x", ":1", "BF.INSERT a ITEMS y", "*1\r\n:1", "BF.LOADCHUNK b 10001 "+strings.Repeat("x", 10_000), "+OK",
		"MULTI", "+OK", "BF.MADD b x y z", "+QUEUED", "EXEC", "*1\r\n*3", "EVAL return(redis.call('bf.add','b','w')) 0", ":1",
		"BF.MADD small x y", "*2\r\n:1\r\n:1", "BF.ADD small z", "-LIMIT bytes", "BF.ADD new x", "-LIMIT bytes", "DEL a b small", ":3")
	if used := m.Store().Usage(commandtest.AID); used != (store.Counters{}) {
		t.Errorf("%+v are left", used)
	}
}

// A filter of an earlier format version counts only its stored pieces, also after the upgrade.
func TestBloomOfEarlierFormatReservesNothing(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	exectest.SetFormat(t, m.Bench, feature.BloomReservation.Format()-1)
	exectest.Expect(t, m.Bench, m.Session, "BF.RESERVE f 0.01 300000", "+OK")
	exectest.SetFormat(t, m.Bench, feature.BloomReservation.Format())
	exectest.Expect(t, m.Bench, m.Session, "BF.ADD f a", ":1")
	if used := m.Store().Usage(commandtest.AID).Bytes; used > 1000 {
		t.Errorf("the filter counts as %d bytes", used)
	}
}

// Whatever a command stores in an existing filter that has reserved nothing, a limit just below that refuses it.
func TestBloomGrowthIsEstimated(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	b, s := m.Bench, m.Session
	exectest.SetFormat(t, b, feature.BloomReservation.Format()-1)
	long := strings.Repeat("k", 3000)
	for _, c := range [][2]string{
		{"BF.RESERVE f 0.0001 1000000", "BF.MADD f a b c"},
		{"BF.INSERT f ERROR 1e-300 CAPACITY 3 ITEMS a b c", "BF.MADD f d e f g h i"},
		{"BF.RESERVE " + long + " 0.01 1000000", "BF.ADD " + long + " a"},
		{"BF.RESERVE " + long + " 0.01 1000000", "BF.LOADCHUNK " + long + " 4000 x"},
		{"BF.RESERVE f 0.01 1000000", "BF.LOADCHUNK f 10001 " + strings.Repeat("x", 10_000)},
	} {
		b.Pipeline(t, s, []string{"FLUSHALL"}, strings.Fields(c[0]), strings.Fields(c[1]))
		grown := b.Node.Data.Usage(commandtest.AID).Bytes
		b.Pipeline(t, s, []string{"FLUSHALL"}, strings.Fields(c[0]))
		exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(grown - 1))})
		exectest.Expect(t, b, s, c[1], "-LIMIT bytes")
		exectest.SetLimits(t, b, nil)
	}
}

// As in Redis, the commands have no events of their own, and every write invalidates the key in clients' caches.
func TestBloomEventsAndTracking(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "EAnm")
	l, s, cache := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret)
	exectest.Expect(t, b, cache, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK")
	for _, step := range [][2]string{
		{"BF.RESERVE f 0.01 100000", "new f"}, {"BF.ADD f a", ""}, {"BF.ADD f a", ""}, {"BF.LOADCHUNK f 2 x", ""}, {"DEL f", "del f"}, {"BF.ADD f a", "new f"},
	} {
		b.Do(t, cache, "BF.EXISTS", "f", "a")
		exectest.EventsOf(l)
		b.Do(t, s, strings.Fields(step[0])...)
		if got := strings.Join(exectest.EventsOf(l), ", "); got != step[1] {
			t.Errorf("%s: the events are %q, want %q", step[0], got, step[1])
		}
		if got := exectest.Pushed(cache); !strings.HasSuffix(got, exectest.Frame("*", "f")) {
			t.Errorf("%s: the caching client got %q", step[0], got)
		}
	}
}

// An add stores no more than a piece for each hash function, however large the filter is.
func TestBloomAddStoresFewRows(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	exectest.Expect(t, m.Bench, m.Session, "BF.RESERVE f 0.01 380000000", "+OK", "BF.ADD f a", ":1", "BF.MEXISTS f a b", "*2\r\n:1\r\n:0")
	if usage, _ := strconv.Atoi(exectest.Answer(t, m, "MEMORY", "USAGE", "f").Text); usage < 8<<10 || usage > 9<<10 {
		t.Errorf("the filter takes %d bytes, want 8 pieces of 1 KiB", usage)
	}
}

// Filters keep their bits through scaling, copies under long keys and a restart, and the store's check accepts them.
func TestBloomSurvivesAndVerifies(t *testing.T) {
	sizetest.MediumOrLong(t)
	const items = 5000
	options := storetest.Options(t, vfs.NewMem(), "data")
	long := strings.Repeat("k", 20_000)
	var want [][2]string
	t.Run("write", func(t *testing.T) {
		b := commandtest.NewOver(t, storetest.OpenWith(t, options))
		m := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}
		bloomCount(t, m, "BF.MADD", "f", 0, items)
		want = exectest.ScanDump(t, m, "f")
		b.Pipeline(t, m.Session, exectest.LoadChunks("loaded", want)...)
		exectest.Expect(t, b, m.Session, "BF.ADD small a", ":1", "EXPIREAT f 33177117420", ":1", "COPY f "+long, ":1", "COPY "+long+" short", ":1",
			"COPY f moved", ":1", "RENAME moved "+long[:100], "+OK", "EXPIRETIME short", ":33177117420",
			"COPY f changed", ":1", "BF.ADD changed new", ":1")
		var tx store.Tx
		m.Store().Namespace(commandtest.AID).Begin(&tx, store.TxOptions{})
		if row, _ := tx.Get(tx.DB(0), []byte(long[:100])); 1<<row.Piece < 100 {
			t.Errorf("pieces of %d bytes are shorter than their key", 1<<row.Piece)
		}
		tx.End()
		// These pieces are committed in steps, while the command is still adding.
		exectest.Expect(t, b, m.Session, "BF.INSERT spilled CAPACITY 10000000 ITEMS "+strings.Join(numberedItems(items), " "), "*5000")
		if err := datatypetest.Check(m.Store(), commandtest.AID, 0); err != nil {
			t.Error(err)
		}
	})
	check := store.Check{Namespaces: []uint64{commandtest.AID}, Row: datatype.CheckRow, Say: func(f replog.Finding) { t.Error(f.What) }}
	if sum, err := store.Verify(t.Context(), options, check); err != nil || sum.Rows < items {
		t.Fatalf("%d rows were checked: %v", sum.Rows, err)
	}
	data, err := store.Open(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = data.Close() })
	b := commandtest.NewOver(t, data)
	m := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}
	for _, key := range []string{"f", "loaded", "short", long, long[:100]} {
		if !slices.Equal(exectest.ScanDump(t, m, key), want) {
			t.Errorf("the filter %.20s differs", key)
		}
	}
	for _, key := range []string{"f", "short", "spilled"} {
		if found := bloomCount(t, m, "BF.MEXISTS", key, 0, items); found != items {
			t.Errorf("%s has %d of %d items", key, found, items)
		}
	}
}

func numberedItems(n int) (items []string) {
	for i := range n {
		items = append(items, "item:"+strconv.Itoa(i))
	}
	return items
}

func TestCheckRowOfBloom(t *testing.T) {
	header := craftedBloom(2, 8, 3)
	wrongCount := slices.Clone(header)
	binary.LittleEndian.PutUint64(wrongCount, 1)
	for name, c := range map[string]struct {
		row   store.Row
		valid bool
	}{
		"inline":        {store.Row{Data: append(slices.Clone(header), make([]byte, 16)...)}, true},
		"spread":        {store.Row{Spread: true, Length: 16, Data: header}, true},
		"without bits":  {store.Row{Data: header}, false},
		"short header":  {store.Row{Data: header[:50]}, false},
		"empty":         {store.Row{Spread: true}, false},
		"wrong length":  {store.Row{Spread: true, Length: 24, Data: header}, false},
		"wrong counter": {store.Row{Spread: true, Length: 16, Data: wrongCount}, false},
	} {
		c.row.Type = store.TypeBloom
		if err := datatype.CheckRow(c.row); (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzBloomLoadChunk checks that every header that is accepted gives a working filter, which can be dumped and loaded again.
func FuzzBloomLoadChunk(f *testing.F) {
	f.Add([]byte(craftedBloom(1, 8, 3)), int64(9), "12345678")
	f.Add([]byte(craftedBloom(3, 1001, 20)), int64(1500), strings.Repeat("x", 300))
	f.Add([]byte(datatype.NewBloomHeader(0, 2).AppendFilter(datatype.SubFilter{Bytes: 8, Capacity: 1, ErrorRate: 0.3, Hashes: 1, BitsPerItem: 1, Log2Bits: 5})), int64(-1), "")
	b := commandtest.New(f)
	s := b.Session(f, commandtest.AWriteSecret)
	f.Fuzz(func(t *testing.T, header []byte, cursor int64, chunk string) {
		m := &exectest.MemoryServer{TB: t, Bench: b, Session: s}
		exectest.Answer(t, m, "DEL", "f", "copy")
		if reply := exectest.Answer(t, m, "BF.LOADCHUNK", "f", "1", string(header)); reply.Kind == '-' {
			exectest.Expect(t, b, s, "EXISTS f", ":0")
			return
		}
		if got := exectest.Answer(t, m, "BF.SCANDUMP", "f", "0").List[1].Text; got != string(header) {
			t.Fatalf("the header became %x", got)
		}
		exectest.Answer(t, m, "BF.LOADCHUNK", "f", fmt.Sprint(cursor), chunk)
		for _, item := range []string{"a", "b", chunk} {
			if reply := exectest.Answer(t, m, "BF.ADD", "f", item); reply.Kind == ':' && exectest.Answer(t, m, "BF.EXISTS", "f", item).Text != "1" || strings.Contains(reply.Text, "internal") {
				t.Fatalf("the item %q is missing after the reply %s", item, reply)
			}
		}
		if reply := exectest.Answer(t, m, "BF.LOADCHUNK", "copy", "1", exectest.Answer(t, m, "BF.SCANDUMP", "f", "0").List[1].Text); reply.Text != "OK" {
			t.Fatalf("the filter's own header is refused: %s", reply)
		}
		if err := datatypetest.Check(m.Store(), commandtest.AID, 0); err != nil {
			t.Fatal(err)
		}
	})
}
