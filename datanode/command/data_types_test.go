package command_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/keytype/keytypetest"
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
