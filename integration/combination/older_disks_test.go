package combination

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func (r *run) awaitProblem(code string) {
	r.site.home.Meta.RetryUntil("reporting "+code, func(ctx context.Context) error {
		diagnosis, err := r.site.admin.Problems(ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(diagnosis.Problems, func(p adminapi.ClusterProblem) bool { return p.Code == code }) {
			return fmt.Errorf("the problems are %v", diagnosis.Problems)
		}
		return nil
	})
}

// rollBackMetadata makes the metadata service lose a namespace that the data nodes know.
func rollBackMetadata(r *run) func() {
	meta := r.site.home.Meta
	older := r.t.TempDir()
	meta.CopyFiles(older)
	meta.CreateNamespace("forgotten")
	meta.Kill()
	meta.RestoreFiles(older)
	meta.Start()
	r.awaitProblem("metadata_outdated")
	_, err := r.site.admin.RunCommand(r.t.Context(), r.cells[0].name, adminapi.RunCommand{Command: "DEL absent"})
	if err == nil || !strings.Contains(err.Error(), "outdated") {
		r.t.Errorf("the error of a command through the admin API is %v", err)
	}
	return func() { meta.MustCLI("meta", "recover") }
}

// rollBackReplicas lets two older disks elect a primary, so that the group stops when the former primary returns. The cells are
// read-only until then, because the writes that the older disks accept would be lost.
func rollBackReplicas(r *run) func() {
	home := r.site.home
	allowWrites := readOnly(r)
	token := home.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "newer", Group: home.ID, Durability: "durable"})
	older := []string{r.t.TempDir(), r.t.TempDir()}
	for i, replica := range r.site.replicas {
		replica.CopyFiles(older[i])
	}
	for range 2 { // The second entry records that the first one is committed.
		_, err := r.site.primary.Do(r.t.Context(), token, "INCR", "counter")
		cluster.Must(r.t, err)
	}
	for _, node := range home.Nodes {
		node.Kill()
	}
	for i, replica := range r.site.replicas {
		replica.RestoreFiles(older[i])
		replica.Start()
	}
	witness := r.site.idOf(r.site.primary)
	home.Await("seeing another primary", func(s adminapi.GroupStatus) bool { return s.Primary != witness })
	r.site.primary.Start()
	r.awaitProblem("newer_data")
	allowWrites() // It waits for the nodes, which have then applied the halt too.
	return func() {
		_, _, err := home.Meta.CLI("group", "set-primary", fmt.Sprint(max(home.ID, 1)), witness, "--accept-loss")
		cluster.Must(r.t, err)
	}
}
