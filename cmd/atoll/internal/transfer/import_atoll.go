package transfer

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/follow"
)

// importAtoll imports from another Atoll by its feed of changes, or by a scan if the feed can't be read.
func importAtoll(ctx context.Context, p *cli.Program, l *importer.Live, f *importFlags, names []string) error {
	if err := follow.Probe(ctx, l.Source.Dial); errors.Is(err, follow.ErrNoFeed) {
		l.Log.Warn("the source is read as with --scan", "reason", err)
		return importScan(ctx, p, l, f, names)
	}
	source := scanSource(l)
	source.Left = f.checkLeaveOutAllowed
	run := follow.NewImport(source)
	stop := p.LogProgress(ctx, func() cli.Progress {
		now := run.Progress()
		if now.Phase != follow.Copying {
			return cli.Progress{Text: now.String()}
		}
		return cli.Progress{Text: now.String(), Done: min(now.Scanned, now.Total), Total: now.Total}
	})
	err := run.Run(ctx)
	stop()
	return finishImport(ctx, p, err, importedBy(l, names))
}
