package combination

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// An import and a console session begin on a standby, and last through a switch and its reverse. Neither is a form of request.
func TestImportAndConsoleAcrossRegions(t *testing.T) {
	sizetest.MediumOrLong(t)
	cluster.NeedProgram(t, "redis-server")
	cluster.TolerateStalls(t)
	r := cluster.StartRegions(t, cluster.Shape{Groups: []int{1}, Servers: true})
	west := r.West.Metas[0]
	token := west.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme"})
	console := webtest.NewClient(t, "http://"+west.HTTPAddr)
	console.Get("/sign-in").Submit("token", west.AdminToken()).WantRedirect("/")

	sourceAddr, _ := cluster.StartRedis(t, "redis-server", "--repl-diskless-sync-delay", "0")
	source := cluster.NewRedis(&redis.Options{Addr: sourceAddr})
	defer source.Close()
	args := []string{"import", "redis://" + sourceAddr, "--into", "acme", "--resp-addr", west.RESPAddr}
	output, err := os.Create(filepath.Join(t.TempDir(), "import.log"))
	cluster.Must(t, err)
	defer output.Close()
	importer := west.Command(args...)
	importer.Stderr = output
	cluster.Must(t, importer.Start())

	for _, active := range []string{"east", "west", "east"} {
		switchTo(west, active)
		want, err := source.Incr(t.Context(), "counter").Result()
		cluster.Must(t, err)
		for _, node := range []*cluster.Process{r.East.Metas[0], west} {
			node.RetryUntil("having the imported write", func(ctx context.Context) error {
				if got, err := node.Do(ctx, token, "GET", "counter"); got != fmt.Sprint(want) {
					return fmt.Errorf("the counter is %v, want %d: %w\n%s", got, want, err, cluster.ReadText(output.Name()))
				}
				return nil
			})
		}
		console.Get("/").Want(http.StatusOK, active+" 1 data, 1 metadata active")
		console.Get("/namespaces/acme/keys").Want(http.StatusOK, "counter")
	}

	cluster.Must(t, importer.Signal(os.Interrupt))
	_ = importer.Wait() // An interrupted import is unfinished.
	if _, stderr, err := west.CLI(append(args, "--finish")...); err != nil {
		t.Fatalf("finish the import: %v\n%s", err, stderr)
	}
	if got, err := west.Do(t.Context(), token, "INCR", "counter"); got != int64(4) {
		t.Errorf("after the import, INCR answers %v: %v", got, err)
	}
}
