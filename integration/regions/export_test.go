package regions

import (
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// movingAddress forwards connections to the address that it holds at the time, as a DNS name does.
func movingAddress(t *testing.T, to *atomic.Pointer[string]) string {
	l, err := cluster.Machine().Listen(t.Context(), "tcp", "127.0.0.1:0")
	cluster.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		running.Wait()
	})
	forward := func(client net.Conn) {
		defer client.Close()
		server, err := cluster.Dial(t.Context(), "tcp", *to.Load())
		if err != nil {
			return
		}
		defer server.Close()
		running.Go(func() {
			_, _ = io.Copy(client, server)
			_ = client.Close()
		})
		_, _ = io.Copy(server, client)
	}
	running.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			running.Go(func() { forward(client) })
		}
	})
	return l.Addr().String()
}

// TestExportAfterPromotion exports a write that the promotion then loses. Another cluster stands for the target.
func TestExportAfterPromotion(t *testing.T) {
	for _, how := range []string{"running", "repeated"} {
		simulatePromotion(t, how, promotionSmall, func(b *promotionBed) {
			target := cluster.StartServer(b.T)
			token := target.CreateNamespace("copy")
			var resp, admin atomic.Pointer[string]
			resp.Store(&b.Groups[0].Primary().RESPAddr)
			admin.Store(&b.Metas[0].HTTPAddr)
			args := []string{"export", "tenant1", "--to", "redis://:" + token + "@" + target.RESPAddr,
				"--resp-addr", movingAddress(b.T, &resp), "--admin-addr", movingAddress(b.T, &admin)}
			start := func() (kill func()) {
				export := b.Metas[0].Command(args...)
				export.Stderr = b.T.Output()
				cluster.Must(b.T, export.Start())
				return sync.OnceFunc(func() {
					_ = export.Signal(os.Kill) // A finishing run may have ended it.
					_ = export.Wait()
				})
			}
			kill := start()
			defer kill()
			b.await(target, token, "first", "GET", "k")
			b.Cut()
			b.set(0, "lost")
			b.await(target, token, "lost", "GET", "k")
			if how == "repeated" {
				kill()
			}
			b.East.Kill()
			b.run(b.West.Metas[0], promoteCommand, 0, "all groups take writes")
			resp.Store(&b.West.Groups[0][0].RESPAddr)
			admin.Store(&b.West.Metas[0].HTTPAddr)
			if how == "repeated" {
				defer start()()
			}
			b.await(target, token, "first", "GET", "k")
			b.run(b.Metas[0], strings.Join(args, " ")+" --finish --verify", 4, "Nothing is missing") // The east lacks the change.
		})
	}
}
