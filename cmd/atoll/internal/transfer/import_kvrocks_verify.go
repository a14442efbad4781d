package transfer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// verifyParallel is the number of namespaces that are compared concurrently. Speed matters, because with --finish the
// applications can't write until the comparison ends.
const verifyParallel = 8

// verify compares each namespace with the source, and checks that the namespace accepts its Kvrocks token. With
// ignoreLeft, keys of types that can't be imported don't count as differences.
func (k *kvrocksRun) verify(ctx context.Context, ignoreLeft bool) error {
	defer k.verifying.Store(nil)
	show := func(done int64) {
		k.verifying.Store(&cli.Progress{Text: fmt.Sprintf("comparing: %d of %d namespaces", done, len(k.migrations)), Done: done, Total: int64(len(k.migrations))})
	}
	show(0)
	results, faults := make([]scan.Comparison, len(k.migrations)), make([]error, len(k.migrations))
	var done atomic.Int64
	var work sync.WaitGroup
	slots := make(chan struct{}, verifyParallel)
	for i, m := range k.migrations {
		slots <- struct{}{}
		work.Go(func() {
			results[i].IgnoreUnreadable = ignoreLeft
			faults[i] = k.compare(ctx, m, &results[i])
			show(done.Add(1))
			<-slots
		})
	}
	if work.Wait(); ctx.Err() != nil {
		return context.Cause(ctx)
	}
	var sum scan.Comparison
	var names []string
	for i, c := range results {
		names, sum.Keys, sum.Different = append(names, k.migrations[i].to), sum.Keys+c.Keys, sum.Different+c.Different
		for _, d := range c.First {
			d.Namespace = i
			sum.First = append(sum.First, d)
		}
	}
	return errors.Join(append(faults, printComparison(k.Program, &sum, names))...)
}

// compare compares the keys of one namespace. It also fails if the namespace or its token is missing.
func (k *kvrocksRun) compare(ctx context.Context, m *migration, c *scan.Comparison) error {
	tokens, err := m.importedTokens(ctx)
	if problem, ok := errors.AsType[*adminapi.Problem](err); ok && problem.Status == http.StatusNotFound {
		return fmt.Errorf("the namespace %s is missing", m.to)
	}
	if err == nil {
		_, err = m.checkToken(ctx, tokens)
	}
	if err == nil {
		err = k.source.Compare(ctx, m.from, c)
	}
	switch {
	case err != nil:
		return fmt.Errorf("compare the namespace %s: %w", m.to, err)
	case m.needsToken:
		return fmt.Errorf("the namespace %s doesn't accept its Kvrocks token", m.to)
	}
	return nil
}

// verifyKvrocks implements --verify for a redis:// source that turns out to be a Kvrocks server. done is false for any
// other source.
func verifyKvrocks(ctx context.Context, p *cli.Program, l *importer.Live, names []string) (done bool, err error) {
	conn, err := l.Source.Dial(ctx)
	if err != nil {
		return false, nil // The caller falls back to the Redis comparison, which reports the error.
	}
	info, err := scan.ReadInfo(ctx, conn)
	if _ = conn.Close(); err != nil || !info.IsKvrocks() {
		return false, nil
	}
	// With --finish, the import only gets here if --leave-out allowed it to skip unreadable keys.
	c := scan.Comparison{IgnoreUnreadable: l.Finish}
	if err := scanSource(l).Compare(ctx, &c); err != nil {
		return true, err
	}
	return true, printComparison(p, &c, names)
}

func printComparison(p *cli.Program, c *scan.Comparison, names []string) error {
	for _, d := range c.First[:min(len(c.First), differencesShown)] {
		fmt.Fprintf(p.Stdout, "%q in database %d: %s\n", d.Key, d.DB, fmt.Sprintf(d.What, names[d.Namespace]))
	}
	fmt.Fprintf(p.Stdout, "%d keys are compared, %d differ.\n", c.Keys, c.Different)
	if c.Different > 0 {
		return errors.New("the source and the namespaces differ")
	}
	return nil
}
