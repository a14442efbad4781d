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
	var namespaces []imported
	for i, c := range results {
		namespaces = append(namespaces, imported{k.migrations[i].to, []*importer.Target{k.migrations[i].target}})
		sum.Keys += c.Keys
		sum.Different += c.Different
		for _, d := range c.First {
			d.Namespace = i
			sum.First = append(sum.First, d)
		}
	}
	verdict := printComparison(k.Program, &sum, namespaces, k.flags.finish)
	if errors.Is(verdict, cli.ErrIncomplete) && errors.Join(faults...) != nil { // Exit code 5 would hide that a namespace couldn't be compared.
		verdict = nil
	}
	return errors.Join(append(faults, verdict)...)
}

// compare compares one namespace. It also fails if the namespace or its token is missing.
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
	return true, printComparison(p, &c, routedBy(l, names), l.Finish)
}

// routedBy pairs the targets of l.Routes with the names of their namespaces.
func routedBy(l *importer.Live, names []string) (namespaces []imported) {
	for i, name := range names {
		namespaces = append(namespaces, imported{name, l.Routes.Targets[i : i+1]})
	}
	return namespaces
}

func printDifferences(p *cli.Program, c *scan.Comparison, namespaces []imported) {
	for _, d := range c.First[:min(len(c.First), differencesShown)] {
		fmt.Fprintln(p.Stdout, differenceLine(d, namespaces[d.Namespace].name))
	}
}

// printComparison also prints the function libraries that an import leaves out, unless an import is finishing and reports them itself.
func printComparison(p *cli.Program, c *scan.Comparison, namespaces []imported, finishing bool) error {
	printDifferences(p, c, namespaces)
	var report importer.Report
	if !finishing {
		report = printReport(p, namespaces)
	}
	fmt.Fprintf(p.Stdout, "%d keys are compared, %d differ.\n", c.Keys, c.Different)
	if c.Different > 0 {
		return errors.New("the source and the namespaces differ")
	}
	if report.Count(importer.LeftOut) > 0 {
		return fmt.Errorf("%w: the import leaves out function libraries, as listed above", cli.ErrIncomplete)
	}
	return nil
}
