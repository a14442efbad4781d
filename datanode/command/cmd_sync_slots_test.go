package command_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// exportClient is a client that reads the reply to SYNC at a fixed rate.
type exportClient struct {
	done     chan struct{}
	received strings.Builder
	closed   bool
}

// complete waits for the export's end, and reports whether the client has got the whole file with its end marker.
func (c *exportClient) complete() bool {
	<-c.done
	head, file, _ := strings.Cut(strings.TrimLeft(c.received.String(), "\n"), "\r\n")
	mark, marked := strings.CutPrefix(head, "$EOF:")
	return marked && strings.HasSuffix(file, mark)
}

// newExportingNode returns a node with five tenants, whose secrets are exportSecret(0) to exportSecret(4). The last has no keys.
func newExportingNode(t *testing.T, mebibytes int) *commandtest.Bench {
	b, view := commandtest.New(t), commandtest.FullView(101)
	for i := range 5 {
		id, name := uint64(100+i), fmt.Sprint("tenant", i)
		view.Namespaces = append(view.Namespaces, &atollpb.Namespace{
			Id: id, Name: name, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_ASYNC,
		})
		view.Tokens = append(view.Tokens, commandtest.Token(name, id, exportSecret(i), atollpb.Role_ROLE_READ_WRITE))
	}
	b.InstallView(t, view)
	value := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	for i := range 4 {
		s := b.Session(t, exportSecret(i))
		for key := range 16 * mebibytes {
			b.Do(t, s, "SET", fmt.Sprint(key), string(value))
		}
	}
	return b
}

func exportSecret(tenant int) string { return fmt.Sprint("export-secret-", tenant) }

func startExport(t *testing.T, b *commandtest.Bench, tenant, bytesPerSecond int) *exportClient {
	c, closed := &exportClient{done: make(chan struct{})}, make(chan struct{})
	s := b.Registry.Open(command.Peer{}, 0, time.Now(), func() { close(closed) })
	exectest.Expect(t, b, s, "AUTH "+exportSecret(tenant), "+OK", "REPLCONF capa eof rdb-only 1", "+OK")
	s.Out.Reset(0)
	read := func() error {
		select {
		case <-time.After(time.Duration(s.Out.Len()) * time.Second / time.Duration(bytesPerSecond)):
		case <-closed:
			c.closed = true
			return net.ErrClosed
		}
		c.received.Write(s.Out.Bytes())
		s.Out.Reset(0)
		return nil
	}
	go func() {
		defer close(c.done)
		defer b.Registry.Remove(s)
		_ = b.Executor.Execute(t.Context(), s, pipelineOf("SYNC"), read)
		_ = read()
	}()
	bubbletest.Wait()
	return c
}

func TestCrawlingExportYields(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := newExportingNode(t, 4)
		var earlier []*exportClient
		for tenant, rate := range []int{600_000, 100_000, 100_000, 600_000} {
			earlier = append(earlier, startExport(t, b, tenant, rate))
		}
		began := time.Now()
		newcomer := startExport(t, b, 4, 1<<30)
		if !newcomer.complete() || time.Since(began) > 6*time.Second || newcomer.received.String()[0] != '$' {
			t.Errorf("after %v, the newcomer got %.100q", time.Since(began), newcomer.received.String())
		}
		for tenant, c := range earlier {
			yields := tenant == 2 // It is the newer of the slowest two.
			if c.complete() == yields || c.closed != yields {
				t.Errorf("tenant %d: the file is complete: %t, the connection is closed: %t", tenant, c.complete(), c.closed)
			}
		}
	})
}

func TestExportWaitsForItsTurn(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := newExportingNode(t, 10)
		var earlier []*exportClient
		for tenant := range 4 {
			earlier = append(earlier, startExport(t, b, tenant, 1_200_000))
		}
		newcomer := startExport(t, b, 4, 1<<30)
		exectest.Expect(t, b, b.Session(t, exportSecret(4)), "SYNC", "-ERR an export of this namespace is already running")
		if !newcomer.complete() || !strings.HasPrefix(newcomer.received.String(), "\n\n\n$EOF:") {
			t.Errorf("the newcomer got %.100q", newcomer.received.String())
		}
		for tenant, c := range earlier {
			if !c.complete() {
				t.Errorf("tenant %d has made progress, but lost its export", tenant)
			}
		}
	})
}

// The node closes the sessions whose credentials a new view makes invalid. An export must be among them from its start, and must not
// depend on that check having run.
func TestExportEndsIfTokenChangesDuringWait(t *testing.T) {
	for name, change := range map[string]func(*atollpb.ViewFrame){
		"revoked": func(*atollpb.ViewFrame) {},
		"narrowed": func(f *atollpb.ViewFrame) {
			f.Tokens = append(f.Tokens, exectest.AppToken("t-app", commandtest.AID, exectest.AppSecret, "-sync"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := commandtest.New(t)
				exectest.SetRules(t, b, "-get")
				s, release := b.Session(t, exectest.AppSecret), b.Executor.FillExports(t)
				time.AfterFunc(time.Second, func() {
					f := commandtest.FullView(b.Node.Views.Current().Revision() + 1)
					change(f)
					if s.CredentialsValid(b.InstallView(t, f), 0) {
						t.Error("the node would not close the session")
					}
					release()
				})
				exectest.Expect(t, b, s, "SYNC", "-NOAUTH")
			})
		})
	}
}

func TestExportEndedBeforeFirstByteGetsError(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.SetLimits(t, b, &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(10)})
		exectest.Expect(t, b, s, "SETRANGE k 100000 v", ":100001")
		release, reply := b.Executor.FillExports(t), make(chan string)
		go func() { reply <- b.Do(t, s, "SYNC") }()
		bubbletest.Wait()
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET k", "$100001") // The debt stalls the export while it measures its file.
		release()
		defer b.Executor.FillExports(t)()
		got := <-reply
		if closing, _ := s.Closing(); closing || !strings.HasPrefix(got, "-ERR the node has ended the export") {
			t.Errorf("the reply is %.100q, and the connection closes: %t", got, closing)
		}
	})
}
