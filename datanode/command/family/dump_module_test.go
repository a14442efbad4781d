package family_test

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// moduleDump is a DUMP payload without its footer, and the result of restoring it.
type moduleDump struct{ name, value, want string }

func unhex(text string) string {
	b, err := hex.DecodeString(text)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// moduleValue encodes a module's value from items that are already encoded.
func moduleValue(name string, version int, items ...string) string {
	return string(rdb.AppendModuleID([]byte{rdb.TypeModule}, name, version)) + strings.Join(items, "") + "\x00"
}

func uintItems(list ...uint64) string {
	var b []byte
	for _, n := range list {
		b = rdb.AppendModuleUint(b, n)
	}
	return string(b)
}

func doubleItem(f float64) string { return string(rdb.AppendModuleDouble(nil, f)) }

func stringItem(s string) string { return "\x05" + exectest.Lengthened(s) }

// jsonDumps returns values of RedisJSON with the reply of JSON.GET. Those in hexadecimal are from RedisJSON 8.10, as are
// their replies.
func jsonDumps() []moduleDump {
	return []moduleDump{
		{"object", unhex("078145e25238df912c04051fa56162016161a36174f56166f4616ef6616580616fa0617366c3a9012f220a00"), `{"b":1,"a":{"t":true,"f":false,"n":null},"e":[],"o":{},"s":"é\u0001/\"\n"}`},
		{"numbers", unhex("078145e25238df912c0405c3404d4053128ef93c00f98000f93e00fa47c35040fb3fb99940001f9afb430c6bf526340000fb4341c37937e08000fb3ee4f8b588e368f1fb3e7ad70af29abcaf482019012c1bffa000013b7f800801fff600"), `[1.0,-0.0,1.5,100000.5,0.1,1000000000000000.0,1e16,0.00001,1e-7,-1,300,18446744073709551615,-9223372036854775808,null]`},
		{"typed integers", unhex("078145e25238df912c0405c3404e405b1788d84d440100ff00d84842ff02d84e4801000000ffff0000201606d4fe0100d84f504011400000ff2000400720240390eefeff40160282011b20146000202804000efad5fe200c40192000000000"), `[[1,255],[-1,2],[1,65535],[-300,1],[1,4294967295],[-70000,1],[1,18446744073709551615],[-5000000000,1]]`},
		{"typed floats", unhex("078145e25238df912c04052683d85444003e8040d85548cdcccc3d0000003fd856509a9999999999b93f9a9999999999c93f00"), `[[1.5,2.25],[0.1,0.5],[0.1,0.2]]`},
		{"FP16", unhex("078145e25238df912c04050dd8544a662e4842ff7b0200cdb400"), `[0.1,3.14,65504.0,1e-7,-0.3]`},
		{"BF16", unhex("078145e25238df912c04050eda0001000048cd3d4940ad609abe00"), `[0.1,3.14,9.972771014849226e19,-0.3]`},
		{"FP32", unhex("078145e25238df912c040513d85550cdcccc3dd00f4940e7841155a5d4685300"), `[0.1,3.14159,1e13,1000000000000.0]`},
		{"compressed", unhex("078145e25238df912c0405c30b3f0381783c61e0300001616100"), `["aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"]`},
		{"scalar", unhex("078145e25238df912c0405010700"), `7`},
		{"text", moduleValue(rdb.ModuleJSON, 3, stringItem(`{"b": 1.50, "a": "\u0041"}`)), `{"b":1.50,"a":"A"}`},
		{"text as an integer", moduleValue(rdb.ModuleJSON, 3, "\x05\xc0\x07"), `7`},
		{"text without an index", moduleValue(rdb.ModuleJSON, 2, stringItem(`[1]`), uintItems(0)), `[1]`},
		{"text with an index", moduleValue(rdb.ModuleJSON, 2, stringItem(`[1]`), uintItems(1), stringItem("key"), stringItem("index")), `[1]`},
		{"tree", moduleValue(rdb.ModuleJSON, 0, uintItems(32, 2, 128), stringItem("b"), uintItems(64, 5, 1, 8, math.MaxUint64, 4), doubleItem(2), uintItems(16), "\x05\xc0\x01",
			uintItems(16), stringItem("0"), uintItems(128), stringItem("a"), uintItems(2), stringItem("x\ty")), `{"b":[null,-1,2.0,true,false],"a":"x\ty"}`},
	}
}

// redisFilter is from Redis 8, after BF.RESERVE k 0.01 4 and BF.MADD k a b c d e f g.
const redisFilter = "07813016e5a289bef80402070202020502020204047b14ae47e17a743f020804e9862fb2350e2640024040020005083a45a08e50d629230204" +
	"0208047b14ae47e17a643f0209044af7d49edef02840024080020005100109c00484400812388000d040090089020300"

// subFilterItems encodes a sub-filter with one item, from version 1 on.
func subFilterItems(bits uint64, array string) string {
	return uintItems(4) + doubleItem(0.005) + uintItems(8) + doubleItem(11) + uintItems(bits, 0) + array + uintItems(1)
}

// bloomDumps returns values of RedisBloom with the reply of BF.CARD.
func bloomDumps() []moduleDump {
	array := stringItem("\x01\x02\x03\x04\x05\x06\x07\x08")
	return []moduleDump{
		{"two sub-filters", unhex(redisFilter), ":7"},
		{"version 3", moduleValue(rdb.ModuleBloom, 3, uintItems(1, 1, 5), subFilterItems(64, array)), ":1"},
		{"version 1", moduleValue(rdb.ModuleBloom, 1, uintItems(1, 1), subFilterItems(64, array)), ":1"},
		{"version 0", moduleValue(rdb.ModuleBloom, 0, uintItems(1, 1, 8), doubleItem(0.02), uintItems(6), doubleItem(8), array, uintItems(1)), ":1"},
		{"bits that look like a number", moduleValue(rdb.ModuleBloom, 4, uintItems(1, 1, 5, 2), subFilterItems(64, "\x05\xc2"+string(binary.LittleEndian.AppendUint32(nil, 12345678)))), ":1"},
		{"compressed", moduleValue(rdb.ModuleBloom, 4, uintItems(1, 1, 5, 2), subFilterItems(8*9000, "\x05"+exectest.CompressedZeros(9000))), ":1"},
	}
}

// Each encoding version of both modules is restored over another value and with an expiry, and survives DUMP and RESTORE.
func TestRestoreModules(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 10)} {
		b := commandtest.New(t)
		b.Env.Data.Limits = limits
		s := b.Session(t, commandtest.AWriteSecret)
		for read, dumps := range map[string][]moduleDump{"JSON.GET": jsonDumps(), "BF.CARD": bloomDumps()} {
			for _, d := range dumps {
				exectest.Expect(t, b, s, "SET k v", "+OK")
				restored := b.Do(t, s, "RESTORE", "k", "4102444800000", exectest.Sealed(14, d.value), "REPLACE", "ABSTTL")
				restored += b.Do(t, s, "RESTORE", "again", "0", exectest.BulkOf(b.Do(t, s, "DUMP", "k")), "REPLACE")
				for _, key := range []string{"k", "again"} {
					if got := b.Do(t, s, read, key); !strings.HasSuffix("\n"+got, "\n"+d.want+"\r\n") {
						t.Errorf("%s: RESTORE answers %q, and %s is %q, want %q", d.name, restored, key, got, d.want)
					}
				}
				exectest.Expect(t, b, s, "PEXPIRETIME k", ":4102444800000")
				if err := datatypetest.Check(b.Node.Data, commandtest.AID, 0); err != nil {
					t.Errorf("%s: %v", d.name, err)
				}
				b.Do(t, s, "RESTORE", "k", "1", exectest.Sealed(14, d.value), "REPLACE", "ABSTTL")
				exectest.Expect(t, b, s, "EXISTS k", ":0")
			}
		}
	}
}

// DUMP writes a filter byte for byte as Redis does, and a document in the text encoding that Redis 8 loads.
func TestDumpModules(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "RESTORE", "filter", "0", exectest.Sealed(14, unhex(redisFilter)))
	exectest.Expect(t, b, s, "BF.EXISTS filter a", ":1", "BF.EXISTS filter g", ":1", "BF.EXISTS filter z", ":0", `JSON.SET document $ {"a":1}`, "+OK")
	for key, want := range map[string]string{"filter": unhex(redisFilter), "document": unhex("078145e25238df912c03") + "\x05\x07{\"a\":1}\x00"} {
		if got := exectest.BulkOf(b.Do(t, s, "DUMP", key)); got != exectest.Sealed(10, want) {
			t.Errorf("%s: %q, want %q", key, got, exectest.Sealed(10, want))
		}
	}
}

// A malformed value, or one beyond a limit, is refused, and the key keeps its value.
func TestRestoreBadModules(t *testing.T) {
	sizetest.MediumOrLong(t)
	const bad, deep, large = "-ERR Bad data format", "limit is 127 nested", "limit is 67108864 bytes"
	cbor := func(data string) string { return moduleValue(rdb.ModuleJSON, 4, stringItem(data)) }
	filter := func(items ...string) string { return moduleValue(rdb.ModuleBloom, 4, items...) }
	array := stringItem("12345678")
	// Each of these zero bytes becomes six bytes of text.
	expanding, _ := rdb.AppendLZF(nil, append([]byte{0x7a, 0, 0xc0, 0, 0}, make([]byte, 12<<20)...), 1<<20)
	dumps := []moduleDump{
		{"unknown version", moduleValue(rdb.ModuleJSON, 5, stringItem("1")), bad},
		{"cuckoo filter", moduleValue("MBbloomCF", 4, uintItems(1)), bad},
		{"invalid text", moduleValue(rdb.ModuleJSON, 3, stringItem("{")), bad},
		{"item after the text", moduleValue(rdb.ModuleJSON, 3, stringItem("1"), uintItems(1)), bad},
		{"deep text", moduleValue(rdb.ModuleJSON, 3, stringItem(strings.Repeat("[", 128)+strings.Repeat("]", 128))), deep},
		{"duplicates at many levels", moduleValue(rdb.ModuleJSON, 3, stringItem(strings.Repeat(`{"a":0,"a":`, 127)+`"`+strings.Repeat("x", 1<<20)+`"`+strings.Repeat("}", 127))), "-LIMIT JSON work"},
		{"deep tree", moduleValue(rdb.ModuleJSON, 0, strings.Repeat(uintItems(64, 1), 100_000), uintItems(1)), deep},
		{"tree with a huge count", moduleValue(rdb.ModuleJSON, 0, uintItems(64, math.MaxUint64, 1)), bad},
		{"deep CBOR", cbor(strings.Repeat("\x81", 100_000) + "\x01"), deep},
		{"CBOR with a huge count", cbor("\x9b\xff\xff\xff\xff\xff\xff\xff\xff\x01"), bad},
		{"CBOR that expands", moduleValue(rdb.ModuleJSON, 4, "\x05\xc3", string(rdb.AppendLength(rdb.AppendLength(nil, uint64(len(expanding))), 5+12<<20)), string(expanding)), large},
		{"CBOR with a second document", cbor("\x01\x01"), bad},
		{"CBOR that is not UTF-8", cbor("\x61\xff"), bad},
		{"number as a name", cbor("\xa1\x01\x01"), bad},
		{"infinity", cbor("\xf9\x7c\x00"), bad},
		{"unknown tag", cbor("\xd8\x41\x42\x00\x01"), bad},
		{"part of an element", cbor("\xd8\x45\x43\x00\x01\x02"), bad},
		{"no sub-filter", filter(uintItems(0, 0, 5, 2)), bad},
		{"wrong sum of items", filter(uintItems(2, 1, 5, 2), subFilterItems(64, array)), bad},
		{"short bit array", filter(uintItems(1, 1, 5, 2), subFilterItems(128, array)), bad},
		{"options beyond 32 bits", filter(uintItems(1, 1, 1<<32|5, 2), subFilterItems(64, array)), bad},
		{"damaged second array", filter(uintItems(2, 2, 5, 2), subFilterItems(64, array), subFilterItems(64, "\x05\xc3\x02\x08\xff\xff")), bad},
		{"huge filter", filter(uintItems(1, 1, 5, 2), subFilterItems(1<<40, array)), "limit is 536870912 bytes"},
		{"many sub-filters", filter(uintItems(513, 513, 5, 2), strings.Repeat(subFilterItems(64, array), 513)), "limit is 512"},
	}
	for _, whole := range append(jsonDumps(), bloomDumps()...) {
		for n := range len(whole.value) {
			dumps = append(dumps, moduleDump{"a part of " + whole.name, whole.value[:n], bad})
		}
	}
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET k v", "+OK")
	for _, d := range dumps {
		if got := b.Do(t, s, "RESTORE", "k", "0", exectest.Sealed(14, d.value), "REPLACE"); !strings.Contains(got, d.want) {
			t.Errorf("%s: %q, want %q", d.name, got, d.want)
		}
	}
	exectest.Expect(t, b, s, "TYPE k", "+string")
}

// RESTORE, IMPORT LOAD and a restore of single keys all respect the namespace's limits and the cluster's format version.
func TestRestoreModulesIsGated(t *testing.T) {
	source := commandtest.New(t)
	at := source.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, source, at, `JSON.SET document $ "`+strings.Repeat("x", 20_000)+`"`, "+OK", "BF.RESERVE filter 0.01 20000", "+OK")
	for want, restrict := range map[string]func(*commandtest.Bench){
		"LIMIT bytes": func(b *commandtest.Bench) {
			exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(10_000)})
		},
		"LIMIT value bytes": func(b *commandtest.Bench) {
			exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(10_000)})
		},
		"until every node": func(b *commandtest.Bench) {
			view := commandtest.FullView(200)
			view.Cluster.FormatVersion = 2
			b.InstallView(t, view)
		},
	} {
		b := commandtest.New(t)
		restrict(b)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"})
		for _, key := range []string{"document", "filter"} {
			dump := exectest.BulkOf(source.Do(t, at, "DUMP", key))
			replies := []string{
				b.Do(t, s, "RESTORE", key, "0", dump),
				b.Do(t, s, "IMPORT", "LOAD", "i", "0", "0", "REDIS", "NEW", "0", key, "0", dump[:len(dump)-10]),
			}
			if want != "LIMIT bytes" || key == "document" { // Copying rows only counts those that exist, and the filter has none.
				replies = append(replies, copyIn(t, source, b, key))
			}
			for i, got := range replies {
				if !strings.Contains(got, want) {
					t.Errorf("%s, way %d: %q, want %q", key, i, got, want)
				}
			}
		}
		exectest.Expect(t, b, s, "DBSIZE", ":0")
	}
}

// copyIn copies a key's rows from one node to another, as a restore does, and returns the reason for a refusal.
func copyIn(t *testing.T, from, to *commandtest.Bench, key string) string {
	var tx store.Tx
	from.Node.Data.Namespace(commandtest.AID).Begin(&tx, store.TxOptions{})
	defer tx.End()
	return job.ErrorText(to.Executor.CopyKeyFromStore(t.Context(), commandtest.AID, datatype.Space{Tx: &tx, DB: tx.DB(0), Buf: new(datatype.Buffers)}, []byte(key)))
}

// Redis replicates an add to a full filter, which must not stop an import. An item that only Atoll refuses must stop it,
// although its error is within an array.
func TestImportBloomErrors(t *testing.T) {
	b := commandtest.New(t)
	exectest.SetLimits(t, b, &atollpb.Limits{ValueBytes: exectest.HardLimit(1000)})
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "BF.RESERVE full 0.001 1 NONSCALING", "+OK", "BF.RESERVE growing 0.001 1 EXPANSION 10000", "+OK", "BF.ADD full a", ":1")
	exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"})
	exectest.Expect(t, b, s, "IMPORT APPLY i 0 1 STRICT 0 3 BF.ADD full b 0 4 BF.MADD full a c", ":2")
	if got := b.Do(t, s, strings.Fields("IMPORT APPLY i 1 2 STRICT 0 4 BF.MADD growing a b")...); !strings.HasPrefix(got, "-IMPORTAT 0 LIMIT value bytes") {
		t.Errorf("a filter that can't grow: %q", got)
	}
	exectest.Expect(t, b, s, "BF.CARD growing", ":0")
}
