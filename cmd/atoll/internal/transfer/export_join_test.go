package transfer

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/importer"
)

func TestNoIndexesFromReleaseWithoutSearch(t *testing.T) {
	client, server := net.Pipe()
	var serving sync.WaitGroup
	defer serving.Wait()
	defer func() { _ = client.Close() }()
	serving.Go(func() {
		for in := importer.NewConn(server); ; {
			command, err := in.ReadReply()
			reply := "+OK\r\n"
			switch line := fmt.Sprintf("%s", command); {
			case err != nil:
				return
			case strings.Contains(line, "rdb-indexes"):
				reply = "-ERR Unrecognized REPLCONF option: rdb-indexes\r\n"
			case line == "[SYNC]": // The export has had to wait.
				reply = "\n\n$EOF:mark\r\nREDIS0010"
			}
			_, _ = io.WriteString(server, reply)
		}
	})
	var stderr strings.Builder
	j := &rdbJoiner{out: io.Discard, stderr: &stderr, noIndexes: true}
	if _, err := j.requestFile(t.Context(), importer.NewConn(client)); err != nil {
		t.Error(err)
	}
	if strings.Count(stderr.String(), "waits for its turn") != 1 {
		t.Errorf("the wait was reported as %q", stderr.String())
	}
}
