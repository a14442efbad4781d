package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// verify compares each namespace with the source, and checks that it accepts the source's token. ignoreLeft accepts keys of types that can't be imported.
func (k *kvrocksRun) verify(ctx context.Context, ignoreLeft bool) error {
	defer k.verifying.Store(nil)
	c := scan.Comparison{IgnoreUnreadable: ignoreLeft}
	var names []string
	var faults []error
	for i, m := range k.moves {
		k.verifying.Store(&progress{text: fmt.Sprintf("comparing: %d of %d namespaces, %d keys", i, len(k.moves), c.Keys), done: int64(i), total: int64(len(k.moves))})
		names = append(names, m.to)
		tokens, err := m.tokens(ctx)
		if problem, ok := errors.AsType[*adminapi.Problem](err); ok && problem.Status == http.StatusNotFound {
			faults = append(faults, fmt.Errorf("the namespace %s is missing", m.to))
			continue
		}
		if err == nil {
			if _, err = m.checkToken(ctx, tokens); m.needsToken {
				faults = append(faults, fmt.Errorf("the namespace %s doesn't accept its Kvrocks token", m.to))
			}
		}
		known := len(c.First)
		if err == nil {
			err = k.source.Compare(ctx, m.from, &c)
		}
		if err != nil {
			return fmt.Errorf("compare the namespace %s: %w", m.to, err)
		}
		for ; known < len(c.First); known++ {
			c.First[known].Namespace = i
		}
	}
	return errors.Join(append(faults, k.printComparison(&c, names))...)
}

// verifyKvrocks is --verify for a redis:// source that is a Kvrocks. done is false for any other source.
func (p *program) verifyKvrocks(ctx context.Context, l *importer.Live, names []string) (done bool, err error) {
	conn, err := l.Source.Dial(ctx)
	if err != nil {
		return false, nil // the ordinary comparison reports it
	}
	info, err := scan.ReadInfo(ctx, conn)
	if _ = conn.Close(); err != nil || !info.Kvrocks() {
		return false, nil
	}
	c := scan.Comparison{IgnoreUnreadable: l.Finish} // an import gets this far only if --leave-out has accepted them
	if err := scanSource(l).Compare(ctx, &c); err != nil {
		return true, err
	}
	return true, p.printComparison(&c, names)
}

func (p *program) printComparison(c *scan.Comparison, names []string) error {
	for _, d := range c.First[:min(len(c.First), differencesShown)] {
		fmt.Fprintf(p.stdout, "%q in database %d: %s\n", d.Key, d.DB, fmt.Sprintf(d.What, names[d.Namespace]))
	}
	fmt.Fprintf(p.stdout, "%d keys are compared, %d differ.\n", c.Keys, c.Different)
	if c.Different > 0 {
		return errors.New("the source and the namespaces differ")
	}
	return nil
}
