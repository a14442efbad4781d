package family_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
)

// No value of a type is created while the cluster may have nodes that can't read it.
func TestEveryTypeNeedsItsFormat(t *testing.T) {
	b, revision := commandtest.New(t), uint64(200)
	session := b.Session(t, commandtest.AWriteSecret)
	for _, s := range keytypetest.Samples(t) {
		for format := uint64(1); !s.Large && format <= s.Type.MinFormatVersion(); format++ {
			revision++
			view := commandtest.FullView(revision)
			view.Cluster.FormatVersion = format
			b.InstallView(t, view)
			reply := b.Do(t, session, s.WriteCommands(s.Key)[0]...)
			allowed := format == s.Type.MinFormatVersion()
			if stored := b.Do(t, session, "EXISTS", s.Key) == ":1\r\n"; stored != allowed || strings.HasPrefix(reply, "-") == allowed {
				t.Errorf("%s at format version %d: the reply is %q, and the key exists: %t", s.Key, format, reply, stored)
			}
		}
	}
}

// Each command that creates a value of a module's type is refused at the last format version without that type.
func TestModuleWritesWaitForTheFormatVersion(t *testing.T) {
	for name, tt := range map[string]struct {
		format uint64
		writes [][]string
	}{
		"ReJSON-RL": {2, [][]string{exectest.Line("JSON.SET k $ 1"), exectest.Line("JSON.MSET k $ 1"), exectest.Line("JSON.MERGE k $ 1")}},
		"MBbloom--": {2, [][]string{
			exectest.Line("BF.RESERVE k 0.01 10"), exectest.Line("BF.ADD k a"), exectest.Line("BF.MADD k a"), exectest.Line("BF.INSERT k ITEMS a"),
			{"BF.LOADCHUNK", "k", "1", string(craftedBloom(1, 8, 1))},
		}},
		"TDIS-TYPE": {3, [][]string{exectest.Line("TDIGEST.CREATE k"), {"RESTORE", "k", "0", exectest.Sealed(12, unhex(redisDigest))}}},
		"TSDB-TYPE": {3, [][]string{exectest.Line("TS.CREATE k"), exectest.Line("TS.ADD k 1 1"), exectest.Line("TS.DECRBY k 1")}},
	} {
		b := commandtest.New(t)
		exectest.SetFormat(t, b, tt.format)
		s := b.Session(t, commandtest.AWriteSecret)
		for _, words := range tt.writes {
			if got := b.Do(t, s, words...); !strings.HasPrefix(got, "-ERR values of the type "+name+" can't be stored until") {
				t.Errorf("%s: got %q", words[0], got)
			}
		}
		exectest.Expect(t, b, s, "BF.EXISTS k a", ":0", "DBSIZE", ":0")
	}
}
