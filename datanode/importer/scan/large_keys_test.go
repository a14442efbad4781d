package scan_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
)

// A large key that keeps changing is read once by the copy and once at the end, if that comes before the key is due.
func TestLargeKeyIsPostponed(t *testing.T) {
	t.Parallel()
	const appends = 5
	dialRaw := redisWith(t, []string{"--notify-keyspace-events", "EA"}, []string{"RPUSH", "list", incompressible(2 << 20)})
	client, now, reads, looks := compare.NewConn(dialRaw()), time.Now(), 0, 0
	s, to := finishing(t, nil)
	s.Now = func() time.Time { return now }
	s.Dial = func(context.Context) (*importer.Conn, error) {
		return importer.NewConn(hookConn{hookConn{dialRaw(), "DUMP", func() { reads++ }}, "INFO", func() {
			if !s.Copied.Load() {
				return
			}
			if now, looks = now.Add(time.Second/4), looks+1; looks <= appends {
				if _, err := client.Do([]string{"RPUSH", "list", "x"}); err != nil {
					t.Error(err)
				}
			}
		}}), nil
	}
	if leftOut(t, s); reads != 2 {
		t.Errorf("the list was read %d times", reads)
	}
	to.expect([][2]string{{"LLEN list", fmt.Sprint(":", 1+appends)}})
}

func incompressible(bytes int) string {
	var b strings.Builder
	for b.Len() < bytes {
		b.WriteString(rand.Text())
	}
	return b.String()
}
